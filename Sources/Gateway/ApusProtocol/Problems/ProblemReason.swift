import ApusBase

/// The definition of a problem: a reason why an operator may need to act. The most urgent reasons are first.
///
/// `GET /v2/problems`, the descriptions of actors and the metric `apus_problems` derive from it, and through
/// them the inspector, the `apus` tool and the alerts.
package enum ProblemReason: String, CaseIterable, Sendable {
    case inDoubt, failed, quarantined, stalled, owedRollback, failedSchedule, fullQueue, undelivered
    case failedAnswer
    case noWorker, retrying, rollingBack, deadLetters, setAsideValues, paused, parked, activeWithError
    case backoff, approval

    /// The data that identifies a problem.
    package enum Source: Hashable, Sendable {
        /// The run has an error. Its status or the error's type selects the reason.
        case runError
        case attention(AttentionReason)
        /// The run is at this operation, in one of `waitingStatuses`.
        case wait(step: String)
        /// A remote task has waiting steps and no worker.
        case task
    }

    package enum Severity: String, Sendable { case error, warning, notice }

    package static let waitingStatuses: Set<String> = ["sleeping", "waiting"]

    /// The error type of a run that has an operation in doubt.
    package static let doubtErrorType: String = "InDoubt"

    /// Classifies a run that has an error.
    package init(status: String, errorType: String?) {
        let named: ProblemReason? = ProblemReason(rawValue: status)
        let isInDoubt: Bool = errorType == Self.doubtErrorType && named != .failed
        self = isInDoubt ? .inDoubt : named ?? .activeWithError
    }

    package var source: Source {
        switch self {
        case .inDoubt, .failed, .quarantined, .stalled, .retrying, .rollingBack, .paused, .parked,
            .activeWithError:
            .runError
        case .owedRollback: .attention(.owedRollback)
        case .failedSchedule: .attention(.failedSchedule)
        case .fullQueue: .attention(.fullQueue)
        case .undelivered: .attention(.undelivered)
        case .failedAnswer: .attention(.failedAnswer)
        case .deadLetters: .attention(.deadLetters)
        case .setAsideValues: .attention(.setAsideValues)
        case .approval: .attention(.approval)
        // A model call sleeps before its retry, so it is not a failing step.
        case .backoff: .wait(step: "backoff")
        case .noWorker: .task
        }
    }

    package var severity: Severity {
        switch self {
        case .inDoubt, .failed, .quarantined, .stalled, .owedRollback, .failedSchedule, .fullQueue,
            .undelivered,
            .failedAnswer, .noWorker:
            .error
        case .retrying, .rollingBack, .deadLetters, .setAsideValues, .paused, .parked, .activeWithError,
            .backoff:
            .warning
        case .approval: .notice
        }
    }

    package var title: String { wording.title }

    /// Returns a phrase such as "3 runs failed".
    package func summary(count: Int) -> String {
        "\(count) \(wording.noun)\(count == 1 ? "" : "s") \(wording.condition)"
    }

    private var wording: (title: String, noun: String, condition: String) {
        switch self {
        case .inDoubt: ("In doubt", "run", "with an operation in doubt")
        case .failed: ("Failed", "run", "failed")
        case .quarantined: ("Quarantined", "run", "quarantined")
        case .stalled: ("Stalled", "run", "stalled")
        case .owedRollback: ("Owed rollback", "actor", "with an owed rollback")
        case .failedSchedule: ("Failed schedule", "actor", "with a failed schedule")
        case .fullQueue: ("Full queue", "actor", "with a full queue")
        case .undelivered: ("Undelivered messages", "actor", "with undelivered messages")
        case .failedAnswer: ("Failed answer", "chat", "with a failed answer")
        case .noWorker: ("No worker", "task", "without a worker")
        case .retrying: ("Retrying", "run", "retrying")
        case .rollingBack: ("Rolling back", "run", "rolling back after an error")
        case .deadLetters: ("Dead letters", "actor", "with dead letters")
        case .setAsideValues: ("Values set aside", "actor", "with values set aside")
        case .paused: ("Paused with an error", "run", "paused")
        case .parked: ("Parked", "run", "parked")
        case .activeWithError: ("Active with an error", "run", "active with an error")
        case .backoff: ("Waiting to retry", "run", "waiting to retry")
        case .approval: ("Needs approval", "chat", "awaiting approval")
        }
    }
}

extension ProblemReason.Source {
    /// Restricts a filter to the actors that have this problem. Returns nil if the filter excludes them.
    package func narrowing(_ filter: ActorFilter) -> ActorFilter? {
        var narrowed: ActorFilter = filter
        switch self {
        case .runError:
            guard filter.isFailing != false else { return nil }
            narrowed.isFailing = true
        case .attention(.fullQueue) where filter.attention == AttentionReason.backlog.rawValue:
            // Every backlog is a full queue.
            break
        case .attention(let reason):
            guard filter.attention == nil || filter.attention == reason.rawValue else { return nil }
            narrowed.attention = reason.rawValue
        case .wait(let step):
            guard filter.step == nil || filter.step == step else { return nil }
            narrowed.step = step
            narrowed.statuses = ProblemReason.waitingStatuses
            if !filter.statuses.isEmpty { narrowed.statuses.formIntersection(filter.statuses) }
            guard !narrowed.statuses.isEmpty else { return nil }
        case .task: return nil
        }
        return narrowed
    }
}
