import ApusBase

/// Typed access to the metadata on which clients base decisions.
extension ActorError {
    /// Creates the error that the client of a database request receives.
    package init(database error: DatabaseError) {
        self.init(error.reason.rawValue, error.description, group: "database")
        expectedChunkOffset = error.expectedChunkOffset
    }

    /// The names of the scopes that a request needs, if it was forbidden because its token lacks them.
    package var requiredScopes: [String]? {
        get { metadata["requiredScopes"]?.split(separator: ",").map(String.init) }
        set { metadata["requiredScopes"] = newValue?.joined(separator: ",") }
    }

    /// Whether the request was forbidden because it needs the `call` scope, and no other.
    package var requiresOnlyCallScope: Bool { typedCode == .forbidden && requiredScopes == ["call"] }

    /// Whether the request was forbidden because `authorize` failed, so that a later request may be allowed.
    package var isUndecided: Bool {
        get { metadata["reason"] == "authorize_failed" }
        set { metadata["reason"] = newValue ? "authorize_failed" : nil }
    }

    /// Whether an action's code has thrown the error. Otherwise, the failure of a nested call would look like
    /// a rejection by the actor's node, and the action would be repeated.
    package var isThrownByAction: Bool {
        get { metadata["thrownBy"] != nil }
        set { metadata["thrownBy"] = newValue ? "action" : nil }
    }

    /// Whether the asynchronous action that failed had committed a turn or called an action. Nil if the error
    /// does not state it.
    package var followsChange: Bool? {
        get { metadata["changed"].map { $0 == "true" } }
        set { metadata["changed"] = newValue.map { String($0) } }
    }

    /// The offset at which a database import continues, if a chunk arrived out of order.
    package var expectedChunkOffset: Int? {
        get { metadata["expectedOffset"].flatMap { Int($0) } }
        set { metadata["expectedOffset"] = newValue.map { String($0) } }
    }

    /// Whether the node has lost the earlier chunks of a database import, as it does in a failover.
    package var requiresImportRestart: Bool { expectedChunkOffset == 0 }
}
