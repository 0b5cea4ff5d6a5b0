import DequeModule

/// The result of one call of `StateStore.reclaim`.
enum Reclamation {
    case finished
    case worked
    /// Reclamation must be retried later, because a snapshot is open, the file is locked or the disk is full.
    case postponed
}

/// Schedules disk space reclamation for the applier thread: which state store to shrink next, and when.
struct SpaceReclaimer {
    /// Partitions that may have reclaimable space, in processing order.
    private var candidates = Deque<Int>()
    private var isCandidate: [Bool]
    /// The partitions that were modified, or whose reclamation was postponed, since the last round.
    private var changedPartitions: Set<Int> = []
    private var wasDiskLow = false
    /// The earliest time of the next step.
    private var pausedUntil = Duration.zero

    /// Creates a scheduler. `unfinished` lists the partitions that still had reclaimable space when the node
    /// last stopped.
    init(partitionCount: Int, unfinished: [Int]) {
        isCandidate = Array(repeating: false, count: partitionCount)
        changedPartitions = Set(unfinished)
    }

    /// When the next step is due; nil if there is no work before the next round.
    var nextStepTime: Duration? { candidates.isEmpty ? nil : pausedUntil }

    mutating func recordChange(of index: Int) { changedPartitions.insert(index) }

    /// Queues the changed partitions, or all partitions if disk space has just become low.
    mutating func beginRound(isDiskLow: Bool) {
        let indices = isDiskLow && !wasDiskLow ? Array(isCandidate.indices) : changedPartitions.sorted()
        for index in indices { enqueue(index) }
        changedPartitions = []
        wasDiskLow = isDiskLow
    }

    mutating func next() -> Int? {
        guard let index = candidates.popFirst() else { return nil }
        isCandidate[index] = false
        return index
    }

    /// Requeues a partition after a reclamation step, and delays the next step by the duration of this one.
    /// Reclamation therefore uses at most half of the thread's time.
    mutating func didWork(on index: Int, from start: Duration, to end: Duration) {
        pausedUntil = end + (end - start)
        enqueue(index)
    }

    private mutating func enqueue(_ index: Int) {
        guard !isCandidate[index] else { return }
        isCandidate[index] = true
        candidates.append(index)
    }
}
