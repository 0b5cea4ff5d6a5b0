/// A set of corrected rules that a program adopts with one line in its ``Registry``.
///
/// ```swift
/// struct Shop: Registry {
///     let edition = Edition.v1
///     let order = Order()
/// }
/// ```
///
/// Declare the edition as a stored instance property. A program without it keeps the rules of Apus 0.9, and
/// its nodes log a warning when one of those rules takes effect.
public struct Edition: Sendable, Equatable {
    /// The first edition. Use it in every new program.
    public static let v1: Edition = Edition(number: 1)

    /// The number that identifies the edition in stored data. Numbers start at 1 and never change.
    package let number: UInt8

    package init(number: UInt8) {
        self.number = number
    }
}

extension Edition {
    /// The line that warnings ask the user to add to the registry.
    static let declaration: String = "let edition = Edition.v1"
}
