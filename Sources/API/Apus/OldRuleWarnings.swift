import Synchronization

/// A rule of Apus 0.9 that `Edition.v1` replaces.
package enum OldRule: Sendable {
    case unusedBranch
    case blockingRollback
    case prunedRollback
    case movedValue
    case repeatedWait
    case middlewareError
    case wakeError
    case toolErrorBody

    /// What happened because the rule took effect.
    fileprivate var effect: String {
        switch self {
        case .unusedBranch: "the completed work of a branch whose result is not used was not rolled back"
        case .blockingRollback: "a failing rollback prevents the run from continuing"
        case .prunedRollback:
            "the rollbacks of pruned iterations or slices were dropped, and cannot become owed"
        case .movedValue: "a run continues although its calls of `uuid()` or `random` have changed"
        case .repeatedWait:
            "a retry evaluated a wait again, because its recorded outcome may be another wait's"
        case .middlewareError: "an error that step middleware threw after `next` was ignored"
        case .wakeError: "the actor serves requests although `onWake` threw an error"
        case .toolErrorBody: "the model did not receive the body of a tool's 400 or 422 response"
        }
    }

    fileprivate var remedy: String {
        let declaration: String = "`\(Edition.declaration)`"
        return switch self {
        case .movedValue:
            "guard such a change with `version`; a run that starts with \(declaration) stalls instead"
        case .repeatedWait:
            "to keep the outcomes of the action's waits, name them while none of its requests can be retried"
        case .unusedBranch, .blockingRollback, .prunedRollback, .middlewareError, .wakeError, .toolErrorBody:
            "to change this behavior, add \(declaration) to the registry"
        }
    }
}

/// Warns that an old rule took effect in a kind. Each rule is reported once while the node runs.
package final class OldRuleWarnings: Sendable {
    private struct State {
        var reportedRules: Set<OldRule> = []
        var handler: (@Sendable (String) -> Void)?
    }

    private let kind: String
    private let edition: Edition?
    private let state: Mutex<State> = Mutex(State())

    init(kind: String, edition: Edition?) {
        self.kind = kind
        self.edition = edition
    }

    /// Sets the function that receives the warnings.
    package func setHandler(_ handler: @escaping @Sendable (String) -> Void) {
        state.withLock { $0.handler = handler }
    }

    /// Reports that a rule took effect, and names the remedy.
    ///
    /// Does nothing if the program has an edition: a run that started earlier may still follow the old rule,
    /// but the user has nothing left to change. The exceptions are a moved value, which a deploy causes, and
    /// a repeated wait, which needs a name with the edition too.
    /// - Parameters:
    ///   - rule: The rule that took effect.
    ///   - detail: The affected actor, step or error.
    package func report(_ rule: OldRule, detail: @autoclosure () -> String) {
        guard edition == nil || rule == .movedValue || rule == .repeatedWait else { return }
        guard let handler = state.withLock({ $0.handler }) else { return }
        let isFirstReport: Bool = state.withLock { $0.reportedRules.insert(rule).inserted }
        guard isFirstReport else { return }
        handler("\(kind): \(rule.effect) (\(detail())); \(rule.remedy)")
    }
}
