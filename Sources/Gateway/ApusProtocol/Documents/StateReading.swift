/// A stored state as the node's current code decodes it (A231).
///
/// Both forms keep the stored names and the number of applied migrations, so no client migrates them again.
package struct CurrentState: Sendable {
    /// The properties of the state type.
    package var declared: Payload
    /// The state with the stored values that its type does not read, for callers with the `read` scope.
    package var whole: Payload

    package init(declared: Payload, whole: Payload) {
        self.declared = declared
        self.whole = whole
    }
}

/// Decodes the stored states of one kind, without waking their actors.
package protocol StateReading: Sendable {
    /// Calls `reply` once, on any thread. It receives nil if the code cannot decode the state.
    func read(_ stored: Payload, of key: [String], reply: @escaping @Sendable (CurrentState?) -> Void)
}
