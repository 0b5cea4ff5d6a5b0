/// A mistake in a program's declarations or settings, which prevents its node from starting.
package struct SetupError: Error, Hashable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
