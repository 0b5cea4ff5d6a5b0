import ApusBase

/// Compares the contents of the replicas of each partition that this node owns, one range at a time (D223;
/// `docs/internals/decisions/0065-recovering-and-comparing-state-stores.md`).
///
/// The owner asks all in-sync replicas for a digest at its commit position. The request precedes every later
/// commit on the same connection, so no replica has passed that position. A difference is only reported,
/// because the digests do not show which replica is right.
package struct ReplicaComparison: Sendable {
    /// A partition that this node owns.
    package struct Subject: Sendable {
        var commitPosition: LogPosition
        /// The nodes of the in-sync replicas, including this one.
        var nodes: Set<NodeID>

        package init(commitPosition: LogPosition, nodes: Set<NodeID>) {
            self.commitPosition = commitPosition
            self.nodes = nodes
        }
    }

    /// A message for several nodes, which may include this one.
    package struct Broadcast: Hashable, Sendable {
        package var message: ComparisonMessage
        package var nodes: Set<NodeID>
    }

    private struct Round: Sendable {
        var range: ComparisonMessage.ContentRange
        var nodes: Set<NodeID>
        var digests: [NodeID: ComparisonMessage.Digest] = [:]
    }

    /// The pause before each pass over all partitions.
    static let pauseTicks: Int = 15
    static let timeoutTicks: Int = 10
    /// The number of requests for one range, after which the rest of its partition waits for the next pass.
    static let attemptsMax: Int = 3

    package private(set) var partition: PartitionID
    package private(set) var cursor: [UInt8]
    private let localNode: NodeID
    private let partitionCount: Int
    private var round: Round?
    private var ticksToWait: Int = Self.pauseTicks
    private var attemptCount: Int = 0
    /// The nodes that are known to have matched in all ranges before `cursor`.
    private var matchingNodes: Set<NodeID> = []

    package init(me: NodeID, partitionCount: Int, resuming partition: PartitionID, after cursor: [UInt8]) {
        localNode = me
        self.partitionCount = partitionCount
        self.partition = partition
        self.cursor = cursor
    }

    /// Advances time by one second, and returns the next request if it is due.
    package mutating func tick(subject: (PartitionID) -> Subject?) -> Broadcast? {
        ticksToWait = max(0, ticksToWait - 1)
        while ticksToWait == 0 {
            guard attemptCount < Self.attemptsMax, let subject = subject(partition), subject.nodes.count > 1
            else {
                moveToNextPartition()
                continue
            }
            let range = ComparisonMessage.ContentRange(position: subject.commitPosition, cursor: cursor)
            round = Round(range: range, nodes: subject.nodes)
            attemptCount += 1
            ticksToWait = Self.timeoutTicks
            return Broadcast(message: ComparisonMessage(partition, .request(range)), nodes: subject.nodes)
        }
        return nil
    }

    /// Records a digest, and returns the partition's verdict if it is now known.
    package mutating func receive(_ message: ComparisonMessage, from node: NodeID) -> Broadcast? {
        guard case .digest(let range, let digest) = message.body, message.partition == partition,
            range == round?.range, round?.nodes.contains(node) == true
        else { return nil }
        round?.digests[node] = digest
        guard let round, round.digests.count == round.nodes.count, let own = round.digests[localNode] else {
            return nil
        }
        // Replication resolves different logs, which a forced promotion can cause.
        guard round.digests.values.allSatisfy({ $0.recordHash == own.recordHash }) else { return nil }
        let differing: [NodeID] = round.digests.filter { $0.value != own }.keys.sorted()
        matchingNodes = cursor.isEmpty ? round.nodes : matchingNodes.intersection(round.nodes)
        if differing.isEmpty, let next = own.nextCursor {
            move(to: next)
            return nil
        }
        let verdict = Broadcast(
            message: ComparisonMessage(partition, .verdict(differing: differing)),
            nodes: differing.isEmpty ? matchingNodes : round.nodes)
        moveToNextPartition()
        return verdict.nodes.count > 1 ? verdict : nil
    }

    private mutating func move(to cursor: [UInt8]) {
        self.cursor = cursor
        round = nil
        attemptCount = 0
        ticksToWait = 0
    }

    private mutating func moveToNextPartition() {
        move(to: [])
        partition = PartitionID((Int(partition.rawValue) + 1) % partitionCount)
        if partition.rawValue == 0 { ticksToWait = Self.pauseTicks }
    }
}
