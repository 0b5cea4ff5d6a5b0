import ApusBase
import ApusReplicationCore

/// Per-partition queues of durable records that are waiting to be committed and applied. `Applier` accesses
/// the queues under a lock.
struct ApplyQueue {
    private struct Slot {
        var records: [SealedRecord] = []
        /// The index of the first record that `take` has not returned yet.
        var head = 0
        var bytes = 0
        var commitPosition: LogPosition
        /// The position that precedes the queued records.
        var takenPosition: LogPosition
        /// Truncations that were appended and are not durable yet.
        var pendingTruncations: [LogPosition] = []
        /// A snapshot that must be installed before more records are applied.
        var pendingReset: LogReset?
        /// Whether the partition has committed records that wait for a round.
        var isReady = false
        /// Whether the partition is in `urgentPartitions`.
        var isUrgent = false

        /// The last position that may be applied. It is capped at any pending truncation, because the queued
        /// records after that position are about to be replaced.
        var applyLimit: LogPosition { min(commitPosition, pendingTruncations.min() ?? commitPosition) }
        var canApply: Bool {
            pendingReset == nil && head < records.count && records[head].position <= applyLimit
        }
    }

    /// The partitions to apply in addition to the urgent ones.
    enum Selection: Equatable {
        case none
        case all
    }

    /// The minimum number of rounds in a sweep, so that more records share the fixed cost of a transaction.
    static let sweepRoundsMin: Int = 4
    /// The maximum number of partitions that a sweep applies in one round. With more active partitions, the
    /// sweep takes longer, so the rate of transactions does not grow with the partition count (D80).
    static let partitionsPerRoundMax: Int = 64

    /// Returns the maximum number of rounds between two visits of a partition.
    static func sweepRoundsMax(partitionCount: Int) -> Int {
        max(sweepRoundsMin, partitionCount / partitionsPerRoundMax)
    }

    private let urgentBytes: Int
    private var slots: [Slot]
    /// The next partition that the sweep visits.
    private var sweepIndex: Int = 0
    private var urgentPartitions: [Int] = []
    /// Partitions that must be checkpointed so that the journal can shrink.
    private var checkpointRequests: Set<Int> = []
    var isClosing = false

    /// Creates empty queues. `applied` has each partition's initial commit position. A partition becomes
    /// urgent once `urgentBytes` of its records are queued.
    init(applied: [LogPosition], urgentBytes: Int) {
        self.urgentBytes = urgentBytes
        slots = applied.map { Slot(commitPosition: $0, takenPosition: $0) }
    }

    /// Queues records that have become durable, and processes the truncations and snapshot resets among
    /// `entries`.
    /// - Returns: Whether any partition must be applied immediately, and the total size of the discarded
    ///   records.
    mutating func add(
        _ entries: ArraySlice<JournalEntry>, marks: [DurableMark]
    ) -> (isUrgent: Bool, truncatedBytes: Int) {
        var truncatedBytes = 0
        var isUrgent = false
        for entry in entries {
            switch entry {
            case .record(let record):
                let index = Int(record.partition.rawValue)
                slots[index].records.append(record)
                slots[index].bytes += record.bytes.count
            case .control(let control):
                let index = Int(control.partition.rawValue)
                switch control.kind {
                case .truncate(let position): truncatedBytes += truncateQueue(index, after: position)
                case .reset(let reset):
                    truncatedBytes += self.reset(index, to: reset)
                    if markUrgent(index) { isUrgent = true }
                case .adopt, .epochStart: continue
                }
            }
        }
        for mark in marks where updateReadiness(Int(mark.partition.rawValue)) { isUrgent = true }
        return (isUrgent, truncatedBytes)
    }

    /// Registers a truncation that is appended but not yet durable.
    mutating func expectTruncation(_ partition: PartitionID, after position: LogPosition) {
        let index = Int(partition.rawValue)
        // Committed records are final on all replicas, and the state store cannot roll them back (R7).
        precondition(
            position >= slots[index].commitPosition,
            """
            cannot truncate partition \(index) after record \(position.rawValue): record \
            \(slots[index].commitPosition.rawValue) is committed
            """)
        slots[index].pendingTruncations.append(position)
    }

    private mutating func truncateQueue(_ index: Int, after position: LogPosition) -> Int {
        if !slots[index].pendingTruncations.isEmpty { slots[index].pendingTruncations.removeFirst() }
        var bytes = 0
        while slots[index].records.count > slots[index].head, let last = slots[index].records.last,
            last.position > position
        {
            bytes += last.bytes.count
            slots[index].records.removeLast()
        }
        slots[index].bytes -= bytes
        return bytes
    }

    /// Prepares a partition for a snapshot: discards its queued records, and moves its commit position to the
    /// snapshot's position. Returns the number of discarded bytes.
    private mutating func reset(_ index: Int, to reset: LogReset) -> Int {
        let bytes = slots[index].bytes
        slots[index].records = []
        slots[index].head = 0
        slots[index].bytes = 0
        slots[index].commitPosition = reset.mark.position
        slots[index].takenPosition = reset.mark.position
        slots[index].pendingReset = reset
        return bytes
    }

    /// Advances the committed positions, and returns whether a partition should be applied immediately.
    mutating func commit(_ marks: [DurableMark]) -> Bool {
        var isUrgent = false
        for mark in marks {
            let index = Int(mark.partition.rawValue)
            guard mark.position > slots[index].commitPosition else { continue }
            slots[index].commitPosition = mark.position
            if updateReadiness(index) { isUrgent = true }
        }
        return isUrgent
    }

    private mutating func updateReadiness(_ index: Int) -> Bool {
        guard slots[index].canApply else { return false }
        slots[index].isReady = true
        guard slots[index].bytes >= urgentBytes else { return false }
        return markUrgent(index)
    }

    private mutating func markUrgent(_ index: Int) -> Bool {
        guard !slots[index].isUrgent else { return false }
        slots[index].isUrgent = true
        urgentPartitions.append(index)
        return true
    }

    /// Marks the partitions as urgent, and returns whether the applier thread must be woken.
    mutating func requestApply(_ partitions: [PartitionID]) -> Bool {
        var isNew = false
        for partition in partitions where markUrgent(Int(partition.rawValue)) { isNew = true }
        return isNew
    }

    mutating func requestCheckpoint(_ partitions: [PartitionID]) {
        for partition in partitions { checkpointRequests.insert(Int(partition.rawValue)) }
    }

    /// Returns the partitions to apply now, and those to checkpoint afterwards.
    mutating func takeDuePartitions(_ selection: Selection) -> (apply: [Int], sync: [Int]) {
        let sync = checkpointRequests.sorted()
        checkpointRequests.removeAll()
        var apply = Set(urgentPartitions)
        apply.formUnion(sync)
        switch selection {
        case .none: break
        case .all: apply.formUnion(slots.indices.filter { slots[$0].isReady })
        }
        for index in apply {
            slots[index].isReady = false
            slots[index].isUrgent = false
        }
        urgentPartitions.removeAll()
        return (apply.sorted(), sync)
    }

    /// Advances the sweep by one round, and returns the visited partitions that have committed records.
    /// The sweep visits all partitions in turn.
    mutating func advanceSweep() -> [Int] {
        let length: Int = max(slots.count, Self.sweepRoundsMin)
        var ready: [Int] = []
        for _ in 0..<length / Self.sweepRoundsMin where ready.count < Self.partitionsPerRoundMax {
            if sweepIndex < slots.count, slots[sweepIndex].isReady { ready.append(sweepIndex) }
            sweepIndex = (sweepIndex + 1) % length
        }
        return ready
    }

    func committedPosition(_ index: Int) -> LogPosition { slots[index].commitPosition }

    func takenPosition(_ index: Int) -> LogPosition { slots[index].takenPosition }

    /// Extends an applied position over the committed records that directly follow it and only start epochs.
    func readablePosition(_ index: Int, applied: LogPosition) -> LogPosition {
        let slot = slots[index]
        guard slot.pendingReset == nil else { return applied }
        var position = applied
        for record in slot.records[slot.head...] {
            guard record.position == position.next, record.position <= slot.applyLimit, record.startsEpoch
            else { break }
            position = record.position
        }
        return position
    }

    /// Returns the snapshot that must be installed before more records are applied, if any.
    func pendingReset(_ index: Int) -> LogReset? { slots[index].pendingReset }

    /// Resumes a partition after its snapshot is installed.
    mutating func endReset(_ index: Int) {
        slots[index].pendingReset = nil
        _ = updateReadiness(index)
    }

    /// Requeues a partition that could not be applied, for a later round.
    mutating func postpone(_ index: Int) { _ = updateReadiness(index) }

    /// Removes and returns a partition's next committed records.
    mutating func take(_ index: Int, recordsMax: Int) -> ArraySlice<SealedRecord> {
        let slot = slots[index]
        guard slot.pendingReset == nil else { return [] }
        let limit = slot.applyLimit
        var end = slot.head
        while end < slot.records.count, end - slot.head < recordsMax,
            slot.records[end].position <= limit
        {
            end += 1
        }
        let taken = slot.records[slot.head..<end]
        slots[index].takenPosition.rawValue += UInt64(taken.count)
        slots[index].bytes -= taken.reduce(0) { $0 + $1.bytes.count }
        if end == slot.records.count {
            slots[index].records = []
            slots[index].head = 0
        } else if end > slot.records.count / 2 {
            slots[index].records = Array(slot.records[end...])
            slots[index].head = 0
        } else {
            slots[index].head = end
        }
        return taken
    }
}
