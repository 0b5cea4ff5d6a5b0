import ApusTransport
import ArgumentParser

extension NodeLocation: ExpressibleByArgument {
    package var defaultValueDescription: String { description }
}
