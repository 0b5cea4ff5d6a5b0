import ArgumentParser
import ClientProtocol

/// How long something has been so, as people type it: `90s`, `15m`, `1h`, `2d`.
package struct Age: Hashable, Sendable, ExpressibleByArgument {
    package var seconds: Double

    package init?(argument: String) {
        guard let count = ActorFilter.seconds(ofAge: argument) else { return nil }
        seconds = Double(count)
    }
}
