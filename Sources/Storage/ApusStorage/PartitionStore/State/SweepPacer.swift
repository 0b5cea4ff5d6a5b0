import ApusBase

/// Spreads the partitions of a round over the applier's interval (D80). Applying them together would occupy a
/// core and the disk for long enough to delay every commit of a request.
struct SweepPacer {
    private let spacing: Duration
    private var waiting: ArraySlice<Int> = []
    /// When the first waiting partition is due.
    private var dueTime: Duration = .zero

    init(interval: Duration) { spacing = interval / ApplyQueue.partitionsPerRoundMax }

    var nextDueTime: Duration? { waiting.isEmpty ? nil : dueTime }

    /// Schedules a round's partitions. Any that remain from the previous round become due at once.
    mutating func beginRound(of partitions: [Int], at now: Duration) {
        dueTime = now - spacing * waiting.count
        waiting = ArraySlice(Array(waiting) + partitions)
    }

    /// Returns all partitions that are due, so that a slow applier catches up instead of pausing.
    mutating func takeDue(at now: Duration) -> [PartitionID] {
        var due: [PartitionID] = []
        while dueTime <= now, !waiting.isEmpty {
            due.append(PartitionID(waiting.removeFirst()))
            dueTime += spacing
        }
        return due
    }
}
