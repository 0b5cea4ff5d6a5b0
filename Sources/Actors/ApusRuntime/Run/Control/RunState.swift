import ApusWorkflowCore

/// The in-memory state of a run in one activation.
///
/// `@unchecked Sendable`: its variables are used only on the shard's thread.
final class RunState: @unchecked Sendable {
    let shared: SharedRunState
    let steps: StepContext.State = StepContext.State()
    let forks: ForkRunner.State = ForkRunner.State()
    var input: [UInt8]?
    var execution: RunExecution.State = RunExecution.State()
    var settlement: RunSettlement.State = RunSettlement.State()
    var audit: ReplayAudit.State?
    var previousEntries: [HistoryEntry]?

    init(_ core: consuming RunCore, input: [UInt8]?) {
        shared = SharedRunState(core)
        self.input = input
    }
}
