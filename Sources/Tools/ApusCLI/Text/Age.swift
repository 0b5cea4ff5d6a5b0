import ApusProtocol
import ArgumentParser

/// A duration argument, such as `90s`, `15m`, `1h` or `2d`.
package struct Age: Hashable, Sendable, ExpressibleByArgument {
    package var seconds: Double

    init(seconds: UInt64) { self.seconds = Double(seconds) }

    /// Use this as an option's `transform`, so that the error suggests a spelling.
    static func parse(_ text: String) throws -> Age { Age(seconds: try Quantity.seconds(text)) }

    package init?(argument: String) {
        guard let age = try? Self.parse(argument) else { return nil }
        self = age
    }

    /// Returns whether at least this much time has passed between `since` and `now`. As in `ActorFilter`, an
    /// age of 0 always matches, even if `since` is nil or in the future.
    package func isReached(since: Instant?, now: Instant) -> Bool {
        seconds == 0 || since.map { now - $0 >= seconds } == true
    }
}
