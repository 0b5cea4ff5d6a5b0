import ApusBase

/// One problem of one actor.
package struct ActorProblem: WireDocument {
    /// The response to `GET /v2/problems/actor`.
    package struct List: WireDocument {
        package var problems: [ActorProblem] = []
        package init() {}
    }

    package static let messageBytesMax: Int = 1_024

    package var reason: String = ""
    package var title: String = ""
    package var severity: String = ""
    package var message: String?
    /// The commands that help, best first. A description omits them, because they depend on the history.
    package var remedies: [Remedy]?
    package init() {}

    package init(_ reason: ProblemReason, message: String? = nil) {
        self.reason = reason.rawValue
        title = reason.title
        severity = reason.severity.rawValue
        self.message = message?.prefix(bytes: Self.messageBytesMax)
    }

    /// Returns the problem of a run, which has at most one.
    package init?(of run: RunDocument) {
        guard run.closedBy == nil else { return nil }
        let status: String = run.status.rawValue
        if let error = run.error {
            self.init(ProblemReason(status: status, errorType: error.type), message: error.message)
        } else if let step = run.step, ProblemReason.backoff.source == .wait(step: step),
            ProblemReason.waitingStatuses.contains(status)
        {
            self.init(.backoff)
        } else {
            return nil
        }
    }

    /// Whether the problem is the run's error, which the run's description also contains.
    package var isRunError: Bool { ProblemReason(rawValue: reason)?.source == .runError }

    /// The title and the message as one line.
    package var summary: String { message.map { "\(title): \($0)" } ?? title }

    /// Orders problems from the most urgent to the least urgent.
    package static func sorted(_ problems: [ActorProblem]) -> [ActorProblem] {
        guard problems.count > 1 else { return problems }
        return ProblemReason.allCases.flatMap { reason in problems.filter { $0.reason == reason.rawValue } }
    }
}
