import ApusBase

/// Limits how long a claim waits for a replay to reach its step. Only time without progress counts, so a long
/// replay keeps the step's place in its queue.
struct OfferTimeout {
    private static let duration: Duration = .seconds(10)

    private var start: Timestamp
    private var replayProgress: Int = 0

    init(startingAt start: Timestamp) { self.start = start }

    /// Restarts the timeout if `ActorRun.replayProgress` has increased.
    mutating func update(replayProgress progress: Int, at now: Timestamp) {
        guard progress > replayProgress else { return }
        replayProgress = progress
        start = now
    }

    mutating func extend(byMicros micros: UInt64) { start = Timestamp(rawValue: start.rawValue + micros) }

    func hasExpired(at now: Timestamp) -> Bool { now >= start + Self.duration }
}
