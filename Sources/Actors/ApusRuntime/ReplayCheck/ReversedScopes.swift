import Apus
import ApusStorage
import ApusWorkflowCore

/// Finds the scopes whose failure release 0.11 has left to the program, and this release compensates (W280).
///
/// A history shows no `catch` block that has not run. The check therefore names every scope in which a
/// stored run has recorded a rollback, even if that run has completed.
enum ReversedScopes {
    private static let advice: String = """
        if your code reverses that work too, follow "Refunds that change" in the changelog
        """

    static func findings(in copy: ActorCopy) throws -> [DeployFinding] {
        let entries: [HistoryEntry] = try copy.items(in: .history).map { try HistoryEntry.decode($0.body) }
        func paths(of kinds: OperationKind...) -> [HistoryPath] {
            entries.filter { kinds.contains($0.operation.kind) }.map(\.path)
        }
        let openForks: [ActiveOperation] = try copy.record.openOperations.filter {
            $0.kind == .join || $0.kind == .race
        }
        let forks: Set<HistoryPath> = Set(paths(of: .join, .race) + openForks.map(\.path))
        // Release 0.11 already reverses a failed `attempt(rollback: true)`, such as a tool.
        let attempts: Set<HistoryPath> = Set(paths(of: .attempt))
        let scopes: [HistoryPath] = paths(of: .rollback).flatMap { rollback in
            rollback.prefixes.reversed().prefix { !attempts.contains($0) }.filter(forks.contains)
        }
        return Set(scopes.map(\.name)).sorted().map { name in
            DeployFinding(
                "\"\(name)\" has work with rollbacks, which Apus now reverses if its branch gives no result",
                .warning, advice: advice)
        }
    }
}
