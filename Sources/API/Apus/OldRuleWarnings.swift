import Synchronization

/// A rule of Apus 0.9 that `Edition.v1` replaces.
package enum OldRule: Sendable {
    case unusedBranch
    case blockingRollback
    case finishedSlice
    case middlewareError
    case wakeError
    case toolErrorBody

    /// What happened because the rule took effect.
    fileprivate var effect: String {
        switch self {
        case .unusedBranch: "the completed work of a branch whose result is not used was not rolled back"
        case .blockingRollback: "a failing rollback prevents the run from continuing"
        case .finishedSlice: "the rollbacks of a paged `forEach` were dropped, and cannot become owed"
        case .middlewareError: "an error that step middleware threw after `next` was ignored"
        case .wakeError: "the actor serves requests although `onWake` threw an error"
        case .toolErrorBody: "the model did not receive the body of a tool's 400 or 422 response"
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

    /// Reports that a rule took effect, and names the line that replaces it.
    ///
    /// Does nothing if the program has an edition: a run that started earlier may still follow the old rule,
    /// but the user has nothing left to change.
    /// - Parameters:
    ///   - rule: The rule that took effect.
    ///   - detail: The affected actor, step or error.
    package func report(_ rule: OldRule, detail: @autoclosure () -> String) {
        guard edition == nil, let handler = state.withLock({ $0.handler }) else { return }
        let isFirstReport: Bool = state.withLock { $0.reportedRules.insert(rule).inserted }
        guard isFirstReport else { return }
        let remedy: String = "to change this behavior, add `\(Edition.declaration)` to the registry"
        handler("\(kind): \(rule.effect) (\(detail())); \(remedy)")
    }
}
