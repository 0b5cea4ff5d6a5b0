import ApusWorkflowCore

/// A run's core, and the state of its shared layer. Each component's state is private to that component.
///
/// It does not refer to its host, so the host can own it without a cycle.
///
/// `@unchecked Sendable`: except for `positions`, `valueCounters` and `outbox`, it is used only on the
/// shard's thread.
final class SharedRunState: @unchecked Sendable {
    // Do not wrap this in a `_read` accessor, which Swift 6.3 miscompiles in debug builds. Release builds
    // skip exclusivity checks, because each step accesses it about twenty times.
    #if !DEBUG
    @exclusivity(unchecked)
    #endif
    var core: RunCore
    /// The run's globally unique name, which is set when the workflow starts.
    var name: [UInt8] = []
    var lateCalls: LateCalls = LateCalls()
    let positions: BranchPositions = BranchPositions()
    let valueCounters: ValueCounters = ValueCounters()
    var scheduler: RunScheduler.State = RunScheduler.State()
    var waits: RunWaits.State = RunWaits.State()
    var conditions: ConditionChecks.State = ConditionChecks.State()
    var receivers: MessageReceivers.State = MessageReceivers.State()
    var offers: MessageOffers.State = MessageOffers.State()
    var stopGate: StopGate.State = StopGate.State()
    var compensations: CompensationTable.State = CompensationTable.State()
    var ledger: RollbackLedger.State = RollbackLedger.State()
    var deferrals: RollbackDeferrals.State = RollbackDeferrals.State()
    var scopeEnds: ScopeEnds.State = ScopeEnds.State()
    var rejections: RejectedOperations.State = RejectedOperations.State()
    let outbox: OutboxGate.State = OutboxGate.State()
    var traces: RunTraces.State = RunTraces.State()
    var doubts: DoubtGate.State = DoubtGate.State()
    var catchUp: CatchUp.State?
    var cancellations: ChildCancellations.State = ChildCancellations.State()

    /// Whether the code has generated a value, or the history has recorded one.
    var hasGeneratedValues: Bool { !valueCounters.isEmpty || !core.history.generatedValues.isEmpty }

    init(_ core: consuming RunCore) { self.core = core }
}
