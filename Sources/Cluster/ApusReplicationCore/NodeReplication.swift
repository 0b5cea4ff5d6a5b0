import ApusBase
import DequeModule

/// Holds all replicas of one process and batches their effects.
///
/// Each round produces one journal batch and normally one frame per peer, so the number of syncs and frames
/// does not grow with the number of partitions. `ProcessReplicas` owns this value.
package struct NodeReplication: Sendable {
    /// The effects of one round of events. Perform the writes, the frames and the actions in that order.
    package struct Round: Sendable {
        /// The number of the atomic journal batch for `writes`. Pass it to `didPersist(batch:now:)` after the
        /// sync.
        package var batch: UInt64 = 0
        package var writes: [(partition: PartitionID, write: LogWrite)] = []
        package var frames: [(node: NodeID, frame: ReplicationFrame)] = []
        /// All effects other than `.persist` and `.send`.
        package var actions: [(partition: PartitionID, effect: ReplicaEffect)] = []

        package var isEmpty: Bool { writes.isEmpty && frames.isEmpty && actions.isEmpty }
    }

    /// The maximum size of the records in one frame. A larger message is sent alone.
    static let frameBytesMax = 4 << 20

    package let localInstance: NodeIncarnation
    package private(set) var replicas = ReplicaTable()
    private var partitions: [PartitionID] = []
    /// The partitions that have received an event in this round.
    private var dirtyPartitions: [PartitionID] = []
    private var isDirty: [Bool] = []
    /// A reusable buffer for one event's effects.
    private var effects: [ReplicaEffect] = []
    private var writes: [(partition: PartitionID, write: LogWrite)] = []
    private var tickets: [(partition: PartitionID, ticket: UInt64)] = []
    private var actions: [(partition: PartitionID, effect: ReplicaEffect)] = []
    private var outbox: [NodeID: [ReplicationFrame.Group]] = [:]
    private var batches = Deque<(batch: UInt64, tickets: [(partition: PartitionID, ticket: UInt64)])>()
    private var nextBatch: UInt64 = 1

    package init(me: NodeIncarnation) { self.localInstance = me }

    package mutating func add(_ replica: Replica) {
        replicas.add(replica)
        partitions = replicas.partitions
        isDirty = [Bool](repeating: false, count: Int(partitions.last?.rawValue ?? 0) + 1)
        for partition in dirtyPartitions { isDirty[Int(partition.rawValue)] = true }
    }

    package mutating func handle(_ event: ReplicaEvent, of partition: PartitionID, now: UInt64) {
        guard replicas.handle(event, of: partition, now: now, &effects) else { return }
        if !isDirty[Int(partition.rawValue)] {
            isDirty[Int(partition.rawValue)] = true
            dirtyPartitions.append(partition)
        }
        takeEffects(of: partition)
    }

    /// Passes a tick or a link change to the replicas of the partitions that this process owns. Followers
    /// ignore both, and visiting them would dominate an idle node's work.
    package mutating func handleAll(_ event: ReplicaEvent, now: UInt64) {
        for partition in partitions where replicas.ownedEpoch(of: partition) != nil {
            handle(event, of: partition, now: now)
        }
    }

    package mutating func receive(_ frame: ReplicationFrame, from sender: NodeIncarnation, now: UInt64) {
        for group in frame.groups {
            handle(.received(group.message, from: sender), of: group.partition, now: now)
        }
    }

    /// Reports that a journal batch and all earlier batches are synced.
    package mutating func didPersist(batch: UInt64, now: UInt64) {
        while let first = batches.first, first.batch <= batch {
            batches.removeFirst()
            for (partition, ticket) in first.tickets {
                handle(.persisted(ticket: ticket), of: partition, now: now)
            }
        }
    }

    /// Flushes the affected replicas, and returns all effects since the last round.
    package mutating func finishRound(now: UInt64) -> Round {
        guard !dirtyPartitions.isEmpty else { return Round() }
        dirtyPartitions.sort()
        for partition in dirtyPartitions {
            isDirty[Int(partition.rawValue)] = false
            if replicas.handle(.flush, of: partition, now: now, &effects) { takeEffects(of: partition) }
        }
        dirtyPartitions.removeAll(keepingCapacity: true)
        var round = Round()
        if !writes.isEmpty {
            round.batch = nextBatch
            nextBatch += 1
            round.writes = writes
            batches.append((round.batch, lastTickets()))
            writes = []
            tickets.removeAll(keepingCapacity: true)
        }
        swap(&round.actions, &actions)
        for node in outbox.keys.sorted() {
            for frame in Self.frames(outbox[node] ?? []) { round.frames.append((node, frame)) }
        }
        outbox.removeAll(keepingCapacity: true)
        return round
    }

    /// Returns each partition's highest write ticket in this round.
    private func lastTickets() -> [(partition: PartitionID, ticket: UInt64)] {
        var last: [(partition: PartitionID, ticket: UInt64)] = []
        last.reserveCapacity(tickets.count)
        for next in tickets.sorted(by: <) {
            if last.last?.partition == next.partition { last.removeLast() }
            last.append(next)
        }
        return last
    }

    private mutating func takeEffects(of partition: PartitionID) {
        guard !effects.isEmpty else { return }
        defer { effects.removeAll(keepingCapacity: true) }
        for effect in effects {
            switch effect {
            case .persist(let ticket, let write):
                writes.append((partition, write))
                tickets.append((partition, ticket))
            case .send(let message, let node):
                outbox[node, default: []].append(
                    ReplicationFrame.Group(partition: partition, message: message))
            default: actions.append((partition, effect))
            }
        }
    }

    private static func frames(_ groups: [ReplicationFrame.Group]) -> [ReplicationFrame] {
        if groups.count <= ReplicationFrame.groupsMax,
            groups.reduce(0, { $0 + $1.message.recordBytes }) <= frameBytesMax
        {
            return [ReplicationFrame(groups)]
        }
        var frames: [ReplicationFrame] = []
        var current: [ReplicationFrame.Group] = []
        var bytes = 0
        for group in groups {
            let size = group.message.recordBytes
            let isFull = bytes + size > frameBytesMax || current.count >= ReplicationFrame.groupsMax
            if isFull, !current.isEmpty {
                frames.append(ReplicationFrame(current))
                current = []
                bytes = 0
            }
            current.append(group)
            bytes += size
        }
        if !current.isEmpty { frames.append(ReplicationFrame(current)) }
        return frames
    }
}
