/// Ends a wait that has stopped making progress. A slow wait can take any time.
struct Watchdog {
    /// Longer than a step's timeout and its longest retry delay together.
    static let stallSeconds: Int = 120

    private var progress: Int?
    private var progressedAt: SuspendingClock.Instant = .now

    /// Sleeps until the next poll. Throws if `progress` has not changed for `stallSeconds`.
    mutating func pause(
        _ interval: Duration = .milliseconds(100), at progress: Int = 0,
        waitingFor subject: @autoclosure () -> String
    ) async throws {
        if let previous = self.progress, previous != progress { progressedAt = .now }
        self.progress = progress
        guard SuspendingClock.now - progressedAt < .seconds(Self.stallSeconds) else {
            throw StageFailure(
                description: "no progress for \(Self.stallSeconds) s while waiting for \(subject())")
        }
        try await Task.sleep(for: interval)
    }
}
