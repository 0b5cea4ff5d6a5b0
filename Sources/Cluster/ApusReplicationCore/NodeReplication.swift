import ApusBase
import DequeModule

/// Holds all replicas of one process and batches their effects.
///
/// Each round produces one journal batch and normally one frame per peer, so the number of syncs and frames
/// does not grow with the number of partitions. `ProcessReplicas` owns this value.
package struct NodeReplication: Sendable {
    /// The effects of one round of events. The driver must start the journal writes, then send the frames,
    /// and then perform the actions.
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
    /// A bit set of the partitions that have received an event in this round.
    private var dirtyPartitions: [UInt64] = []
    /// A reusable buffer for one event's effects.
    private var effects: [ReplicaEffect] = []
    private var writes: [(partition: PartitionID, write: LogWrite)] = []
    /// The ticket (sequence number) of each partition's last journal write in this round, or 0 if the
    /// partition has not written.
    private var tickets: [UInt64] = []
    private var actions: [(partition: PartitionID, effect: ReplicaEffect)] = []
    private var outbox: [(node: NodeID, groups: [ReplicationFrame.Group])] = []
    private var batches = Deque<(batch: UInt64, tickets: [(partition: PartitionID, ticket: UInt64)])>()
    private var nextBatch: UInt64 = 1

    package init(me: NodeIncarnation) { self.localInstance = me }

    package mutating func add(_ replica: Replica) {
        replicas.add(replica)
        partitions = replicas.partitions
        while tickets.count <= Int(replica.partition.rawValue) { tickets.append(0) }
        while dirtyPartitions.count * 64 < tickets.count { dirtyPartitions.append(0) }
    }

    package mutating func handle(_ event: ReplicaEvent, of partition: PartitionID, now: UInt64) {
        guard replicas.handle(event, of: partition, now: now, &effects) else { return }
        dirtyPartitions[Int(partition.rawValue / 64)] |= 1 << UInt64(partition.rawValue % 64)
        takeEffects(of: partition)
    }

    /// Passes a tick or a link change to the owners and the damaged replicas. Other replicas do not use these
    /// events, and skipping them saves most of an idle node's CPU time.
    package mutating func handleAll(_ event: ReplicaEvent, now: UInt64) {
        for partition in partitions
        where replicas.ownedEpoch(of: partition) != nil || replicas.isDamaged(partition) {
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
        var written: [(partition: PartitionID, ticket: UInt64)] = []
        written.reserveCapacity(writes.count)
        for word in dirtyPartitions.indices {
            while dirtyPartitions[word] != 0 {
                let index = word * 64 + dirtyPartitions[word].trailingZeroBitCount
                dirtyPartitions[word] &= dirtyPartitions[word] - 1
                let partition = PartitionID(index)
                if replicas.handle(.flush, of: partition, now: now, &effects) { takeEffects(of: partition) }
                if tickets[index] != 0 { written.append((partition, exchange(&tickets[index], with: 0))) }
            }
        }
        var round = Round()
        if !writes.isEmpty {
            round.batch = nextBatch
            nextBatch += 1
            swap(&round.writes, &writes)
            // Reserve capacity for the next round, which is likely to have a similar size.
            writes.reserveCapacity(round.writes.count)
            batches.append((round.batch, written))
        }
        if !actions.isEmpty {
            swap(&round.actions, &actions)
            actions.reserveCapacity(round.actions.count)
        }
        outbox.sort { $0.node < $1.node }
        for (node, groups) in outbox {
            for frame in Self.frames(groups) { round.frames.append((node, frame)) }
        }
        outbox.removeAll(keepingCapacity: true)
        return round
    }

    private mutating func takeEffects(of partition: PartitionID) {
        guard !effects.isEmpty else { return }
        defer { effects.removeAll(keepingCapacity: true) }
        for effect in effects {
            switch effect {
            case .persist(let ticket, let write):
                writes.append((partition, write))
                tickets[Int(partition.rawValue)] = ticket
            case .send(let message, let node):
                let index = outbox.firstIndex { $0.node == node } ?? outbox.count
                if index == outbox.count { outbox.append((node, [])) }
                outbox[index].groups.append(ReplicationFrame.Group(partition: partition, message: message))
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
