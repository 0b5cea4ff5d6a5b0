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
}
