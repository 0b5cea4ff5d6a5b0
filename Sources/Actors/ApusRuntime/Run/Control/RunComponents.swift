import ApusBase
import ApusWorkflowCore

/// Gives each operation of a run the components that it needs.
struct RunComponents {
    let host: any RunHost
    let state: RunState

    // MARK: Shared layer

    var shared: SharedRunState { state.shared }
    var recorder: RunRecorder { RunRecorder(host, shared) }
    var scheduler: RunScheduler { RunScheduler(host, shared) }
    var waits: RunWaits { RunWaits(host, shared) }
    var catchUp: CatchUp { CatchUp(host, shared) }
    var receivers: MessageReceivers { MessageReceivers(host, shared) }
    var offers: MessageOffers { MessageOffers(host, shared) }
    var taken: TakenMessages { TakenMessages(host, shared) }
    var stopGate: StopGate { StopGate(host, shared) }
    var outbox: OutboxGate { OutboxGate(host, shared) }
    var hooks: RunHooks { RunHooks(host, shared) }
    var conditions: ConditionChecks { ConditionChecks(host, shared) }
    var compensations: CompensationTable { CompensationTable(host, shared) }
    var ledger: RollbackLedger { RollbackLedger(host, shared) }
    var deferrals: RollbackDeferrals { RollbackDeferrals(host, shared) }
    var scopeEnds: ScopeEnds { ScopeEnds(host, shared) }
    var plans: RunPlans { RunPlans(host, shared) }
    var awaitedRuns: AwaitedRuns { AwaitedRuns(host, shared) }
    var cancellations: ChildCancellations { ChildCancellations(host, shared) }

    // MARK: Operations

    var steps: StepRunner { StepRunner(context: StepContext(host: host, shared: shared, state: state.steps)) }
    var interruptions: StepInterruptions { StepInterruptions(context: steps.context) }
    var forks: ForkRunner { ForkRunner(state: state.forks, steps: steps) }
    var rollbacks: RollbackRunner { RollbackRunner(steps: steps) }
    var deferredRetries: DeferredRetries { DeferredRetries(steps: steps) }
    var sleeps: RunSleeps { RunSleeps(recorder: recorder, waits: waits) }
    var scopes: ScopeRunner { ScopeRunner(shared: shared, recorder: recorder, sleeps: sleeps) }
    var leftovers: LeftoverMessages { LeftoverMessages(recorder: recorder) }
    var calls: RunCalls {
        RunCalls(
            recorder: recorder, waits: waits, stopGate: stopGate, awaitedRuns: awaitedRuns,
            compensations: compensations, cancellations: cancellations)
    }
    var children: ChildRuns {
        ChildRuns(
            shared: shared, recorder: recorder, scheduler: scheduler, calls: calls, ledger: ledger,
            cancellations: cancellations)
    }

    /// Cancels the children that end with the run, and withdraws its waits for other runs.
    /// - Returns: The outbox operations, which the caller must record.
    func releaseOtherRuns() -> [TurnOperation] {
        awaitedRuns.withdraw(awaitedRuns.calls(under: .root)) + cancellations.cancelAll()
    }
}
