import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import Logging
import Synchronization

extension WebhookRoute {
    /// Returns the webhook routes of all kinds, wrapped so that a trap or hang in a handler fails only its
    /// request.
    package static func all(of kinds: [any ActorKindDefinition], logger: Logger) throws -> [WebhookRoute] {
        try kinds.flatMap { try $0.webhookRoutes() }.map { route in
            if route.scheme?.secrets.isEmpty == true {
                logger.notice("the webhook \(route.path) has no secret, and rejects all requests")
            }
            return route.guarded(logger)
        }
    }

    private func guarded(_ logger: Logger) -> WebhookRoute {
        let failure = ActorError(
            .internalError, "the webhook's handler failed; see the node's log for details")
        let runner = HookRunner(name: "the webhook \(path)", failure: failure, logger: logger)
        // Give large bodies their own runner and a longer limit, because decoding attachments can take
        // seconds.
        let largeBodyRunner = HookRunner(
            name: "the webhook \(path)", failure: failure, logger: logger, timeout: .seconds(30),
            blockingLimit: .seconds(30))
        // Give unauthenticated verification requests their own runner, so that their traps cannot block
        // events.
        let verifier =
            handlesVerification
            ? HookRunner(name: "the verification of \(path)", failure: failure, logger: logger) : runner
        var route = self
        route.handle = { [handle] request in
            let outcome = Mutex<Outcome>((nil, nil))
            // Count traps per request content, so that an event that keeps trapping does not block other
            // events.
            let isEvent = request.method == "POST"
            let source = String(XXH64.hash(isEvent ? request.body : Array(request.target.utf8)))
            let eventRunner = request.body.count > 1 << 20 ? largeBodyRunner : runner
            let selected = isEvent ? eventRunner : verifier
            let error: ActorError? = await withCheckedContinuation { continuation in
                let work = HookRunner.Work.asynchronous {
                    let result = try await handle(request)
                    outcome.withLock { $0 = result }
                }
                selected.run(work, for: source) { continuation.resume(returning: $0) }
            }
            if let error { throw error }
            return outcome.withLock { $0 }
        }
        return route
    }
}
