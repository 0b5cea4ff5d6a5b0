/// A declaration that compiles, but that Apus seems to ignore.
package struct NearMiss: Sendable {
    /// The problem and the right form.
    package var message: String
    /// Whether the declaration can have no other purpose, and no correct one can be hidden from the check.
    package var isCertain: Bool

    init(_ message: String, isCertain: Bool) {
        self.message = message
        self.isCertain = isCertain
    }

    func prefixed(by owner: String) -> NearMiss { NearMiss("\(owner): \(message)", isCertain: isCertain) }
}
