import ApusProtocol
import ArgumentParser

/// A duration argument, such as `90s`, `15m`, `1h` or `2d`.
package struct Age: Hashable, Sendable, ExpressibleByArgument {
    package var seconds: Double

    init(seconds: UInt64) { self.seconds = Double(seconds) }

    package init?(argument: String) {
        guard let count = ActorFilter.seconds(ofAge: argument) else { return nil }
        seconds = Double(count)
    }

    /// Returns whether at least this much time has passed between `since` and `now`. As in `ActorFilter`, an
    /// age of 0 always matches, even if `since` is nil or in the future.
    package func isReached(since: Instant?, now: Instant) -> Bool {
        seconds == 0 || since.map { now - $0 >= seconds } == true
    }
}
