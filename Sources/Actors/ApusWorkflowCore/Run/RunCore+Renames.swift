import ApusBase

/// Keeps the idempotency key of an attempt when a deploy renames its step.
extension RunCore {
    /// Returns the name that this run must use for a renamed step.
    ///
    /// The former name is used if it is in the history, or if a crash may have interrupted an unrecorded
    /// attempt under it. Attempts under the new name are always recorded before they start.
    package func name(ofStep name: String, formerly: String, in scope: Node) -> String {
        guard history.node(named: name, in: scope) == nil else { return name }
        let mayHaveUsedFormer = followsCrash || history.node(named: formerly, in: scope) != nil
        return mayHaveUsedFormer ? formerly : name
    }

    /// Records the running attempts that have no entry and started at least `age` ago.
    /// - Returns: the entries to store, and whether younger attempts remain unrecorded.
    package mutating func recordAttempts(
        olderThan age: Duration, at time: Timestamp
    ) -> (entries: [HistoryEntry], hasMore: Bool) {
        let unrecorded = stepIndex.running.compactMap { steps[$0] }.filter {
            history.sequence(of: $0.node) == nil
        }
        let due = unrecorded.filter { Timestamp(rawValue: $0.attemptStartedAt) + age <= time }
        var entries: [HistoryEntry] = []
        for step in due {
            entries.append(recordOperation(step.operation(.started), at: step.node, time: time))
        }
        return (entries, due.count < unrecorded.count)
    }
}
