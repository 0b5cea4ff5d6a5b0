/// Capped exponential backoff. Jitter prevents nodes that lost the same peer from reconnecting
/// simultaneously.
package struct Backoff: Hashable, Sendable {
    package struct Settings: Hashable, Sendable {
        package var initialDelay: Duration = .milliseconds(50)
        package var delayMax: Duration = .seconds(10)
    }

    private let settings: Settings
    private var failureCount = 0

    package init(_ settings: Settings) { self.settings = settings }

    /// Resets the backoff to its initial delay.
    package mutating func reset() { failureCount = 0 }

    /// Returns the next retry delay: a random value between 50% and 100% of a base delay that doubles with
    /// each failure.
    package mutating func next(using random: inout some RandomNumberGenerator) -> Duration {
        let step = min(settings.delayMax, settings.initialDelay * (1 << min(failureCount, 30)))
        failureCount += 1
        return Self.addingJitter(step, using: &random)
    }

    /// Returns the maximum delay with jitter, for failures that only an operator can fix.
    package func longestDelay(using random: inout some RandomNumberGenerator) -> Duration {
        Self.addingJitter(settings.delayMax, using: &random)
    }

    private static func addingJitter(
        _ step: Duration, using random: inout some RandomNumberGenerator
    ) -> Duration {
        step * Int(random.next(upperBound: UInt64(501)) + 500) / 1000
    }
}
