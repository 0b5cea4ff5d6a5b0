extension Workflow {
    /// Reads a value from the actor's state and records it, so that every replay gets the same value.
    ///
    /// ```swift
    /// let cents = try await workflow.read("due", \.due)
    /// ```
    ///
    /// The history shows the operation as a turn.
    public mutating func read<Value: Codable & Sendable>(
        _ name: String, _ select: @escaping @Sendable (Definition.State) -> Value
    ) async throws -> Value {
        try await turn(name) { select($0.state) }
    }

    /// Waits until a condition on the actor's state is true, across restarts and hibernation.
    ///
    /// ```swift
    /// try await workflow.wait("resumed") { !$0.isPaused }
    /// ```
    ///
    /// The wait sees only the states after the run has reached it. To handle every change, use a queue.
    /// `isMet` must be fast, and must depend only on the state and on constants.
    ///
    /// All branches that await one condition continue together. To take a shared resource, pass `commit`,
    /// which changes the actor while the condition is still true:
    ///
    /// ```swift
    /// try await branch.wait("slot") { $0.busy < 2 } commit: { $0.state.busy += 1 }
    /// ```
    ///
    /// `commit` takes effect exactly once. If another branch or an action makes the condition false first,
    /// the wait continues. The history shows a loop with one iteration for each try. All waiting branches try
    /// whenever the condition becomes true, so cap a wide `forEach` with `limit:` instead.
    public mutating func wait(
        _ name: String, until isMet: @escaping @Sendable (Definition.State) -> Bool,
        commit: (@Sendable (inout Turn<Definition>) throws -> Void)? = nil
    ) async throws {
        if let commit {
            try await CommittedWait.perform(name, until: isMet, commit: commit, in: &self)
        } else {
            _ = try await waitForCondition(name, timeout: nil, isMet)
        }
    }

    /// Waits until a condition on the actor's state is true. Returns `false` if `timeout` passes first.
    public mutating func wait(
        _ name: String, within timeout: Duration, until isMet: @escaping @Sendable (Definition.State) -> Bool
    ) async throws -> Bool {
        try await waitForCondition(name, timeout: timeout, isMet)
    }

    private func waitForCondition(
        _ name: String, timeout: Duration?, _ isMet: @escaping @Sendable (Definition.State) -> Bool
    ) async throws -> Bool {
        let instance = instance
        let request = ConditionWaitRequest(name: name, scope: scope, timeout: timeout) {
            isMet(instance.state)
        }
        return try await driver.wait(request)
    }
}
