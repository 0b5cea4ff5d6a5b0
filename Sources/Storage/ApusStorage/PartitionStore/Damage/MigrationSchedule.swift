/// Decides which state store receives checksums next, and when. Only one is migrated at a time, which bounds
/// the additional disk space.
struct MigrationSchedule {
    /// The pause between two passes. A later pass retries postponed files, and finds received snapshots.
    static let pauseRounds: Int = 60

    private var remaining: Range<Int> = 0..<0
    private var roundsToWait: Int = 0
    private var pausedUntil: Duration = .zero

    /// When the next step is due; nil if there is no work before the next round.
    var nextStepTime: Duration? { remaining.isEmpty ? nil : pausedUntil }

    mutating func beginRound(partitionCount: Int) {
        guard remaining.isEmpty else { return }
        roundsToWait -= 1
        guard roundsToWait < 0 else { return }
        roundsToWait = Self.pauseRounds
        remaining = 0..<partitionCount
    }

    /// Performs at most one step, and delays the next one by its duration.
    /// - Parameter step: Migrates part of a partition, or returns false if it has no work now.
    mutating func advance(clock: () -> Duration, step: (Int) throws(StoreError) -> Bool) throws(StoreError) {
        guard let due = nextStepTime else { return }
        let start: Duration = clock()
        guard start >= due else { return }
        while let index = remaining.first {
            let hasWorked: Bool = try step(index)
            if hasWorked { break }
            remaining.removeFirst()
        }
        let end: Duration = clock()
        pausedUntil = end + (end - start)
    }
}
