/// The part that a branch plays in its fork. `withDeadline` and `run(until:)` are races of a body with a
/// timer or with the wait for a stop message.
package enum BranchRole: UInt8, Sendable {
    /// A branch that the program has declared.
    case branch
    case body
    /// A body that has ended its race with an error. Its recorded value is that error.
    case failedBody
    case timer
    case stop
}

extension [BranchRecord] {
    /// Restores the roles of a race whose entry has none, from the names and the values that releases up to
    /// 0.11 gave to the branches of `withDeadline` and `run(until:)`.
    func withRolesOfOlderEntry() -> [BranchRecord] {
        let roles: [String: BranchRole] = ["work": .body, "timer": .timer, "stop": .stop]
        guard count == 2, allSatisfy({ roles[$0.name] != nil }), contains(where: { $0.name == "work" }),
            let winner = first(where: \.hasCompleted), case .completed(let value) = winner.outcome
        else { return self }
        func isCase(_ name: String) -> Bool { value.starts(with: "{\"\(name)\":".utf8) }
        let hasFailed: Bool = isCase("failed") || isCase("rejected")
        let hasExpectedValue: Bool =
            winner.name == "work" ? hasFailed || isCase("finished") : isCase("stopped")
        guard hasExpectedValue else { return self }
        return map { branch in
            var restored: BranchRecord = branch
            restored.role = hasFailed && branch.hasCompleted ? .failedBody : roles[branch.name] ?? .branch
            return restored
        }
    }
}
