import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore

/// Defers a rollback that waits for a paused limit, like one whose error asks for a long delay (W281).
///
/// A limit belongs to another partition, and sends only its grants. The waiting rollback therefore reads the
/// limit's description at intervals.
struct PausedLimitCheck {
    /// The time after which a new claim is checked. Most claims have their grant by then.
    private static let firstDelay: Duration = .seconds(1)
    private static let timeoutMillis: UInt64 = 5_000

    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var steps: StepRunner { StepRunner(context: context) }

    func applies(to step: StepExecution) -> Bool {
        guard step.request.isRollback, step.request.limit != nil,
            let progress = shared.core.steps[step.ticket]
        else { return false }
        return RollbackDeferrals(host, shared).mayDefer(progress)
    }

    /// Checks the limits of a rollback that begins or continues its wait.
    /// - Returns: The time of the next check.
    func check(_ step: StepExecution, hasNewClaim: Bool) -> Timestamp {
        // The other deferred rollbacks wait for this one, so check it at once.
        let isInRound: Bool = shared.core.steps[step.ticket]?.isDeferred == true
        if hasNewClaim, !isInRound { return host.now + Self.firstDelay }
        for key in step.request.limit?.keys ?? [] { read(key, for: step) }
        return host.now + RollbackDeferrals.awaitedDelayMax
    }

    private func read(_ key: String, for step: StepExecution) {
        guard let address = ActorAddress(limit: key) else { return }
        let request = ActorRequest(target: address, operation: .describe, timeLeftMillis: Self.timeoutMillis)
        let execution: ExecutionID = shared.core.execution
        let finish: @Sendable () -> Void = { shared.deferrals.limitCheckCount -= 1 }
        shared.deferrals.limitCheckCount += 1
        host.sendRequest(request) { [executor = host.executor] response in
            // The response can arrive before the step's wait is registered.
            executor.post {
                RunScheduler(host, shared).report(from: execution, cleanUp: finish) {
                    // If the limit is unreachable, the next check repeats the request.
                    guard case .success(.document(let json)) = response,
                        let limit = try? PayloadCoding.decode(LimitDocument.self, from: json.bytes)
                    else { return }
                    if isPaused(limit) { deferIfWaiting(step, for: key) }
                }
            }
        }
    }

    /// Whether a service has paused the limit for long, or an operator has stopped it.
    private func isPaused(_ limit: LimitDocument) -> Bool {
        if limit.concurrency == 0 { return true }
        guard let end = limit.pausedUntil else { return false }
        return Timestamp(rawValue: end.micros) > host.now + RollbackDeferrals.awaitedDelayMax
    }

    private func deferIfWaiting(_ step: StepExecution, for key: String) {
        guard case .permit? = shared.core.waits[step.ticket]?.goal, applies(to: step) else { return }
        steps.permits.removeClaims(of: [step.ticket])
        let failure = FailureRecord(type: "LimitPaused", message: "limit \"\(key)\" is paused")
        // The delay of the rounds grows only with attempts, and an operator can end the pause early.
        steps.failures.deferRollback(step, after: failure, advisedDelay: RetryPolicy.default.cap)
    }
}
