import Apus
import ApusExecutor
import ApusProtocol
import Logging
import Synchronization

/// Runs the `authorizeSearch` of one kind. A trap or an endless loop in it rejects only the current search.
package struct SearchAuthorizer: Sendable {
    private final class Decision: Sendable { let permission: Mutex<SearchPermission> = Mutex(.denied) }

    private let rule: @Sendable (Caller) async throws -> SearchPermission
    private let runner: HookRunner

    /// Creates an authorizer, or returns nil if the kind has no `authorizeSearch` hook.
    package init?(_ kind: any ActorKindDefinition, logger: Logger) {
        guard let rule = kind.authorizeSearch else { return nil }
        self.rule = rule
        let name = "`authorizeSearch` of \(kind.name)"
        let failure = ActorError(.forbidden, "\(name) failed; see the node's log for details")
        runner = HookRunner(name: name, failure: failure, logger: logger)
    }

    package func permission(for caller: Caller) async -> Result<SearchPermission, ActorError> {
        let decision = Decision()
        let work = HookRunner.Work.asynchronous {
            let permission = try await rule(caller)
            decision.permission.withLock { $0 = permission }
        }
        let rejection: ActorError? = await withCheckedContinuation { continuation in
            runner.run(work, for: caller.name) { continuation.resume(returning: $0) }
        }
        if let rejection { return .failure(rejection) }
        return .success(decision.permission.withLock { $0 })
    }
}
