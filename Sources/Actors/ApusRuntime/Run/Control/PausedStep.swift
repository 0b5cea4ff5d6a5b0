import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Settles an unfinished step of a paused run, which stays paused (W158).
///
/// Only the code has the type of the step's result and its closures. The run therefore first replays in the
/// way in which it retries owed rollbacks: it starts no operation, and then returns to its status.
struct PausedStep {
    let commands: RunCommands
    let entry: HistoryEntry
    let node: WorkflowCore.Node

    private var run: RunComponents { commands.run }
    private var steering: Steering { commands.request.steering }
    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }

    /// Returns the step's declaration, or nil if the command must be repeated after a replay.
    func declaration() throws -> StepRequest? {
        guard let lookup = try lookUp() else { return nil }
        guard let request = lookup.request else {
            throw ActorError.notRecoverable(
                "the deployed code cannot replay the run up to \"\(entry.path)\"; see the node's log")
        }
        return request
    }

    /// Returns the outcome of the replay that looks for the step, or nil if that replay has not ended.
    func lookUp() throws -> StepLookup? {
        let lookup: StepLookup? = run.state.steps.lookup
        guard shared.core.record.savedStatus == nil else {
            // A replay without rollbacks only looks for a step, and ends soon.
            let isLookup: Bool = shared.core.record.pendingCommand?.rollbacks.isEmpty == true
            if isLookup, shared.core.record.isExecuting { return nil }
            throw ActorError.notRecoverable(
                "the run is retrying its owed rollbacks; repeat the command when that has ended")
        }
        guard let lookup, lookup.sequence == entry.sequence else {
            replay()
            return nil
        }
        run.state.steps.lookup = nil
        return lookup
    }

    private func replay() {
        run.state.steps.lookup = StepLookup(sequence: entry.sequence)
        if host.pausedSince != nil {
            // A node that was started with --pause replays a run only after a command.
            let outcome: String = "the run was replayed up to \"\(entry.path)\""
            shared.core.addCommand(
                CommandRecord(
                    time: host.now.rawValue, by: steering.by, command: steering.name, outcome: outcome))
        }
        RecoveryCommands(commands: commands).retry([])
        RunExecution(run: run).recordAndReplay(RunChange())
    }

    /// Records the result together with the step's commit turn. Changes nothing if that turn throws.
    func complete(
        _ request: StepRequest, with result: RecordedValue, blobs: SettledBlobs, detail: String
    ) throws {
        let turn: RecordableTurn = try commit(request, result)
        var operations: [TurnOperation] = end(as: .completed(value: result.bytes), failure: nil)
        operations += blobs.publish(for: result)
        if request.rollback != nil { operations += run.compensations.add(to: node) }
        if request.isIrreversible { operations += run.compensations.makeFinal(before: node) }
        record(turn, operations, detail: detail)
    }

    func fail(_ request: StepRequest, with failure: FailureRecord, detail: String) {
        var operations: [TurnOperation] = end(as: .failed(failure, timedOut: false), failure: failure)
        let compensations = StepCompensations(context: run.steps.context)
        operations += compensations.add(failed: request, at: node, result: nil)
        record(run.hooks.onFailure(of: .step("\(entry.path)"), failure), operations, detail: detail)
    }

    func doubt(because reason: String, detail: String) {
        let failure = FailureRecord(type: FailureRecord.inDoubt, message: reason)
        record(RecordableTurn(), end(as: .inDoubt, failure: failure), detail: detail)
    }

    private func commit(_ request: StepRequest, _ result: RecordedValue) throws -> RecordableTurn {
        guard let commit = request.commit else { return RecordableTurn() }
        let now: Timestamp = host.now
        do {
            return try host.turns.perform(
                .commit(request.name), in: run.recorder.traces.trace(at: node),
                others: 2 * result.bytes.count,
                mayExceedOutboxLimit: true
            ) { ((), try commit(.fresh(result.value), now)) }.turn
        } catch {
            let cause: String = host.turns.failureRecord(of: error).summary
            throw ActorError.notRecoverable(
                "step \"\(entry.path)\" is unchanged, because its commit failed: \(cause)")
        }
    }

    /// Ends the step, and returns the operations that store its entry.
    private func end(as state: StepState, failure: FailureRecord?) -> [TurnOperation] {
        let ended: HistoryEntry? = shared.core.overrule(stoppedStep: node, as: state, failure, at: host.now)
        return ended.map { [TurnOperation($0)] } ?? []
    }

    private func record(_ turn: RecordableTurn, _ operations: [TurnOperation], detail: String) {
        let change: RunChange = commands.request.recordCommand(detail)
        host.record(turn, also: operations + change.operations, change.onCommit)
    }
}
