import Apus
import ApusExecutor
import ApusProtocol
import Logging

/// Runs a kind's `authorize` hook. A trap or an infinite loop in the hook rejects only the current request.
package struct Authorizer: Sendable {
    private let rule: AuthorizeRule
    private let rejection: ActorError
    private let runner: HookRunner

    /// Creates an authorizer, or returns nil if the kind has no `authorize` hook. `timeout` limits
    /// asynchronous hooks.
    package init?(_ kind: any ActorKindDefinition, logger: Logger, timeout: Duration = .seconds(5)) {
        guard let rule = kind.authorizeRule else { return nil }
        self.rule = rule
        rejection = ActorError(
            .forbidden, "kind \(kind.name) does not authorize this caller to make this request")
        let name = "`authorize` of \(kind.name)"
        var failure = ActorError(.forbidden, "\(name) failed; see the node's log for details")
        failure.isUndecided = true
        runner = HookRunner(name: name, failure: failure, logger: logger, timeout: timeout)
    }

    /// Authorizes a request, and calls `reply` once on an arbitrary thread. `reply` receives nil if the
    /// request is allowed, and an error otherwise.
    package func authorize(
        _ caller: Caller, _ request: AccessRequest, _ reply: @escaping @Sendable (ActorError?) -> Void
    ) {
        let work: HookRunner.Work =
            switch rule {
            case .synchronous(let allows):
                .synchronous { if try !allows(caller, request) { throw rejection } }
            case .asynchronous(let allows):
                .asynchronous { if try await !allows(caller, request) { throw rejection } }
            }
        runner.run(work, for: caller.name, reply: reply)
    }
}
