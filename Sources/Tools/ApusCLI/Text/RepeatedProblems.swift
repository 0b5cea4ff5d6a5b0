import ApusProtocol

/// Finds the problems that only repeat an owed rollback, so that text shows one cause as one problem.
enum RepeatedProblems {
    /// Whether the remedy for an actor's owed rollbacks is also the next step for its run's error.
    private static func repeats(_ reason: String, _ remedies: [Remedy]?, owed: [Remedy]?) -> Bool {
        switch ProblemReason(rawValue: reason) {
        case .rollingBack:
            return true
        case .failed:
            guard let first = remedies?.first, let other = owed?.first else { return false }
            return first.arguments.prefix(2) == other.arguments.prefix(2)
        default:
            return false
        }
    }

    /// Returns the problems of one actor without such a repetition.
    static func removed(from problems: [ActorProblem]) -> [ActorProblem] {
        guard let owed = problems.first(where: { $0.reason == ProblemReason.owedRollback.rawValue }) else {
            return problems
        }
        return problems.filter { !repeats($0.reason, $0.remedies, owed: owed.remedies) }
    }

    /// Returns a report's problems without the groups in which every actor has such a repetition.
    /// - Parameter owing: The report for only the actors that owe a rollback.
    static func removed(from report: ProblemsDocument, owing: ProblemsDocument) -> [ProblemsDocument.Problem]
    {
        let owed = report.problems.filter { $0.reason == ProblemReason.owedRollback.rawValue }
        return report.problems.filter { problem in
            guard let debt = owed.first(where: { $0.kind == problem.kind }),
                repeats(problem.reason, problem.remedies, owed: debt.remedies)
            else { return true }
            let group = owing.problems.first { other in
                other.reason == problem.reason && other.kind == problem.kind && other.step == problem.step
                    && other.errorType == problem.errorType
            }
            return group?.count != problem.count
        }
    }
}
