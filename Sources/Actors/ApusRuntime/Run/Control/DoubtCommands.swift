import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Repeats operations in doubt, settles calls in doubt, and reopens a failed step for its completion.
///
/// The commands act on the waiting code, without another replay, so they interrupt no other branch.
struct DoubtCommands {
    typealias Node = WorkflowCore.Node

    let commands: RunCommands
    let retryLater: () -> Void

    private var run: RunComponents { commands.run }
    private var steering: Steering { commands.request.steering }
    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }

    // MARK: Repeating

    /// Performs `recover --repeat`.
    func attemptAgain(_ plan: RunPlan) throws -> RunCommandResult {
        let verb: String = steering.isPreview ? "would" : "will"
        let paths: String = PlanText.list(plan.repeatedDoubts)
        let detail: String =
            "the run \(verb) attempt \(paths) again, which can repeat an effect"
            + PlanText(plan).recoveryConsequences
        if steering.isPreview {
            var totals = PlanTotals()
            totals.repeated = plan.repeatedDoubts.count
            return .previewed(detail: detail, totals)
        }
        guard let nodes = try waitingNodes(at: plan.repeatedDoubts) else { return repeatCommand() }
        // Store the command with the first repetition, so that a repeated request repeats nothing.
        let change: RunChange = commands.request.recordCommand(detail)
        host.addToCommit(change.operations)
        for node in nodes {
            if let step = executingStep(at: node) {
                StepDoubts(context: run.steps.context).attemptAgain(step, note: steering.describe("repeated"))
            } else if let call = run.waits.callInDoubt(at: node) {
                _ = run.waits.endWaitForResponse(at: node)
                call.sendAgain()
            }
        }
        run.recorder.doubts.refreshStatus()
        host.record(RunChange(onCommit: change.onCommit))
        return .recorded
    }

    // MARK: Calls

    func completeCall(at path: HistoryPath, with json: Payload?) throws -> RunCommandResult {
        guard let node = try waitingNodes(at: [path])?.first, let call = run.waits.callInDoubt(at: node)
        else {
            return repeatCommand()
        }
        let subject: String = "call \"\(path)\""
        let output: RecordedValue = try host.runUserCode(.value) {
            try RecordedValue(settling: subject, with: json, as: call.outputType)
        }
        if steering.isPreview { return .previewed(detail: "\(subject) would be completed") }
        let response: Result<ActorReply, ActorError> = .success(.output(Payload(output.bytes)))
        return try answer(node, with: response, detail: "\(subject) was completed")
    }

    func failCall(at path: HistoryPath) throws -> RunCommandResult {
        let outcome: String = steering.isPreview ? "would fail" : "has failed"
        let detail: String = """
            call "\(path)" \(outcome); the workflow receives an ActorError, and the action's changes \
            are not rolled back
            """
        if steering.isPreview { return .previewed(detail: detail) }
        guard let node = try waitingNodes(at: [path])?.first else { return repeatCommand() }
        var error = ActorError("failed_by_operator", "an operator has failed the call \"\(path)\"")
        error.followsChange = true
        return try answer(node, with: .failure(error), detail: detail)
    }

    private func answer(
        _ node: Node, with response: Result<ActorReply, ActorError>, detail: String
    ) throws -> RunCommandResult {
        // The shard can serve other work while the user's decoder runs.
        guard host.isAwake, case .call(let sent, _, .inDoubt)? = run.recorder.operation(at: node),
            let resume = run.waits.endWaitForResponse(at: node)
        else { throw ActorError.moved }
        let reply: [UInt8] = ReplyRecord.encode(response)
        let entry: TurnOperation = run.recorder.addEntry(
            .call(sent, deadline: nil, .answered(reply)), at: node)
        run.recorder.doubts.refreshStatus()
        let answer = RunChange(operations: [entry], onCommit: { resume(reply) })
        host.record(answer + commands.request.recordCommand(detail))
        return .recorded
    }

    // MARK: Failed steps

    /// Continues a failed run with its failed step in doubt, and repeats the command, which then completes
    /// it.
    func reopen(_ step: PausedStep, for json: Payload?, _ plan: RunPlan) throws -> RunCommandResult {
        guard let recovery = plan.recovery else { throw ActorError.internalError }
        if shared.core.record.savedStatus == nil {
            let repetition: RunCommands.Request.Repetition =
                try run.plans.storedRun().isContinuableChild ? .continuesAtFailure : .repeatsWork
            if let result = try commands.request.checkRepetition(repetition) { return result }
        }
        let hazards: Hazards = RecoveryCommands(commands: commands).hazards(of: plan)
        if steering.isPreview {
            let outcome: String = "would be completed if the result has its type, and the run would continue"
            return hazards.preview(
                "step \"\(step.entry.path)\" \(outcome)" + PlanText(plan).recoveryConsequences,
                PlanText(plan).totals)
        }
        try hazards.refuse(steering, at: host.address)
        guard let lookup = try step.lookUp() else { return repeatCommand() }
        // A replay does not enter a failed join. An invalid result for a step there leaves the step in doubt.
        if let request = lookup.request {
            _ = try host.runUserCode(.value) { try request.decodeResult(json) }
        }
        guard host.isAwake, shared.core.record.status == .failed else { throw ActorError.moved }
        let failures: RunChange = RunReset(run: run).failLeftoverRequests()
        let operations: [TurnOperation] = try RecoveryCommands(commands: commands).apply(recovery)
        RunExecution(run: run).recordAndReplay(failures + RunChange(operations: operations))
        return repeatCommand()
    }

    // MARK: Finding the waiting code

    func executingStep(at node: Node) -> StepExecution? {
        let ticket = shared.core.stepTickets(under: .root).first { shared.core.steps[$0]?.node == node }
        return ticket.flatMap { run.steps[$0] }
    }

    /// Returns the nodes of operations in doubt, or nil if the replay has yet to reach one of them.
    private func waitingNodes(at paths: [HistoryPath]) throws -> [Node]? {
        try commands.request.claimActor(true)
        guard shared.core.record.workflowStatus != .paused else {
            throw ActorError.notRecoverable(
                "the run is paused; `resume` it first, which repeats nothing in doubt")
        }
        let nodes: [Node] = paths.compactMap { shared.core.history.node(at: $0) }.filter {
            executingStep(at: $0) != nil || run.waits.callInDoubt(at: $0) != nil
        }
        if nodes.count == paths.count { return nodes }
        guard !shared.core.hasReplayedAllBranches else {
            throw ActorError.notRecoverable(
                "the run has not reached \(PlanText.list(paths)); repeat the command when it waits there")
        }
        return nil
    }

    private func repeatCommand() -> RunCommandResult {
        retryLater()
        return .recorded
    }
}
