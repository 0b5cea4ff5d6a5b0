import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Abandons the loop iteration that holds a message, and keeps the message as a dead letter (W157).
///
/// It changes only stored data, so it also works if the message traps the code. The iteration's rollbacks
/// become owed, and are then retried as by `recover`.
struct MessageSkip {
    private typealias Held = (message: TakenMessage, scope: WorkflowCore.Node)

    private static let failureType: String = "Skipped"

    let commands: RunCommands
    /// Throws if anything but a quarantine prevents the actor's code from running.
    let requireRunnableCode: () throws -> Void
    /// Records a change, ends any quarantine, and replays the run.
    let resume: (RunChange) -> Void

    private var run: RunComponents { commands.run }
    private var steering: Steering { commands.request.steering }
    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    private var record: RunRecord { shared.core.record }
    private var isQuarantined: Bool { record.parking?.cause == .quarantined }
    private var release: String { isQuarantined ? "; this ends the quarantine" : "" }

    /// Skips the held messages that have this number and this queue. Without a number, skips only a
    /// failing iteration, so that a repeated command spares the next healthy message.
    func perform(_ number: UInt64?, in queue: String?) throws -> RunCommandResult {
        try requireRunnableCode()
        if record.status.hasEnded {
            return .unchanged(detail: "the run is \(record.status.name), and holds no message")
        }
        guard record.failure == nil else { return try abandonRollbacksOfEarlierSkip() }
        let stored: StoredRun = try run.plans.storedRun()
        let matching: [Held] = held(number, in: queue, by: stored)
        guard !matching.isEmpty else {
            let all: [Held] = stored.heldMessages
            return .unchanged(
                detail: all.isEmpty ? "the run holds no message" : "the run holds only \(list(all))")
        }
        let inLoops: [Held] = matching.filter { stored.history.loop(of: $0.scope) != nil }
        guard !inLoops.isEmpty else {
            throw ActorError.notRecoverable(
                """
                the run took \(list(matching)) outside of `consume` and of a loop's own scope, so it cannot \
                continue without it; use `runs fail`, `runs complete` or `runs cancel`
                """)
        }
        let selected: [Held] = number == nil ? failing(among: inLoops, in: stored.history) : inLoops
        guard let iteration = selected.first?.scope else {
            return .unchanged(
                detail: "no message is failing; to skip \(list(inLoops)) anyway, pass --message with its ID")
        }
        guard selected.allSatisfy({ $0.scope == iteration }) else {
            throw ActorError.validation(
                "several loops hold messages; pass --queue or --message for one of \(list(selected))",
                field: "message")
        }
        let path: HistoryPath = stored.history.path(of: iteration)
        let mark = HistoryPath(path.components + [SkippedIterations.markComponent])
        guard stored.history.node(at: mark) == nil else {
            throw ActorError.notRecoverable(
                "a skip would overwrite the operation \"\(mark)\"; use `runs fail` or `runs complete`")
        }
        _ = try commands.reasonToSkip(.restart)
        let numbers = Set(selected.map(\.message.number))
        let plan = stored.plan(
            .skip(numbers, iteration: iteration, abandons: steering.options.contains(.abandon)))
        if let refusal = PlanText(plan).refusal(given: Rollbacks(in: stored.history)) { throw refusal }
        let steps = InterruptedSteps(in: stored.history.entries)
        let consequences: String =
            PlanText(plan).consequences(for: host.kind, replaysChat: true) + rollbackWarnings(for: plan)
            + release
            + steps.summary(runName: host.runName(record.lineage), lineage: record.lineage)
        var hazards = Hazards(accepting: steering.repeats)
        hazards.addRepetitions(
            of: PlanText(plan).planOutsideChat(of: host.kind), abandons: steering.options.contains(.abandon))
        if steering.isPreview {
            let detail: String = "the run would skip \(list(selected))" + consequences
            return commands.preview(detail, of: plan, hazards: hazards) {
                try commands.requireInterruptibleSteps()
            }
        }
        try hazards.refuse(steering, at: host.address)
        let change: RunChange = try apply(
            plan, to: path, because: cause(in: stored.history.entries(under: path)))
        let detail: String = "the run skipped \(list(selected))" + consequences + newIDs(after: plan)
        resume(change + commands.request.recordCommand(detail))
        return .recorded
    }

    /// Handles `cancel-message` for a message that is not queued. It never interrupts running code.
    func cancel(_ number: UInt64, in queue: String, with error: ActorError) throws -> RunCommandResult {
        if let result = try commands.cancelTakenMessage(number, in: queue, with: error) { return result }
        let absence: String = "message \(number) is not in queue \"\(queue)\""
        guard !record.hasWorkflowEnded else { return .unchanged(detail: absence) }
        let stored: StoredRun = try run.plans.storedRun()
        let isInLoop: Bool = held(number, in: queue, by: stored).contains {
            stored.history.loop(of: $0.scope) != nil
        }
        guard isInLoop else { return .unchanged(detail: absence) }
        if isQuarantined { return try perform(number, in: queue) }
        return .unchanged(
            detail: "\(absence), because the run is handling it; use `apus queues skip --message \(number)`")
    }

    private func held(_ number: UInt64?, in queue: String?, by stored: StoredRun) -> [Held] {
        stored.heldMessages.filter { message, _ in
            if let number, message.number != number { return false }
            return queue == nil || host.kind.storedNames.queue(message.queue) == queue
        }
    }

    private func failing(among held: [Held], in history: WorkflowCore) -> [Held] {
        if isQuarantined || record.status == .stalled { return held }
        let scopes: Set<WorkflowCore.Node> = Set(held.map(\.scope)).filter { scope in
            InterruptedSteps(in: history.entries(under: history.path(of: scope))).entries.contains {
                switch $0.operation {
                case .step(_, _, let log, _), .rollback(_, _, let log, _): log.lastError != nil
                default: false
                }
            }
        }
        return held.filter { scopes.contains($0.scope) }
    }

    /// Names the dead letters that an applied plan has created, because other commands need their IDs.
    private func newIDs(after plan: RunPlan) -> String {
        let origins: Set<UInt64> = Set(plan.messages(.deadLetter).map(\.message.firstNumber))
        let numbers: [UInt64] = host.queues.mailbox.movedMessages.compactMap {
            origins.contains($0.origin) ? $0.number : nil
        }
        let letters: [QueuedMessage] = numbers.sorted().compactMap { host.queues.mailbox.message($0) }
        guard !letters.isEmpty else { return "" }
        return "; the dead letters have new IDs: " + PlanText.list(letters.map(TakenMessage.init))
    }

    private func rollbackWarnings(for plan: RunPlan) -> String {
        if plan.awaited.isEmpty { return plan.abandoned.isEmpty ? "" : retryLimit }
        let wait: String = """
            ; the queue's other messages wait for the rollbacks: if one keeps failing, repeat the command \
            with --abandon, or use `runs fail` or `runs complete`
            """
        guard record.status == .stalled else { return wait + retryLimit }
        return wait + "; the run is stalled, so a rollback that its code cannot replay stays owed"
            + retryLimit
    }

    private var retryLimit: String { "; check `runs owed`: `recover` can retry a rollback that stays owed" }

    private func list(_ held: [Held]) -> String {
        (held.count == 1 ? "message " : "messages ") + PlanText.list(held.map(\.message))
    }

    /// Finds the error that has blocked an iteration with these entries.
    private func cause(in entries: [HistoryEntry]) -> DeliveryFailure {
        var error = FailureRecord(type: Self.failureType, message: "the handler had not finished")
        var step: DeliveryFailure.Step?
        for entry in entries {
            guard case .step(let state, let attempts, let log, _) = entry.operation, !state.keepsResult else {
                continue
            }
            // Prefer a step with an error to one that is only running.
            if log.lastError == nil, step != nil { continue }
            step = DeliveryFailure.Step(path: entry.path.description, attempts: attempts)
            error = log.lastError ?? error
        }
        if let parking = record.parking {
            error = FailureRecord(type: "Quarantined", message: parking.reason)
        } else if record.status == .stalled {
            error = FailureRecord(type: "Stalled", message: record.detail)
        }
        return DeliveryFailure(
            type: error.type, message: error.message, errorDescription: error.errorDescription, step: step,
            decision: steering.describe("skipped"))
    }

    private func apply(
        _ plan: RunPlan, to path: HistoryPath, because cause: DeliveryFailure
    ) throws -> RunChange {
        guard let iteration = shared.core.history.node(at: path) else { throw ActorError.internalError }
        let decision: String = steering.describe("skipped")
        if !shared.core.isClosed, !host.isParked { shared.core.updateStatus() }
        run.interruptions.suspend()
        let reply = ActorError(.messageCancelled, "an operator skipped the message")
        var change: RunChange = run.taken.apply(plan.messages, because: reply, cause: cause)
        change.operations += run.awaitedRuns.withdraw(run.awaitedRuns.calls(under: iteration))
        host.execution.close(isCancelled: true)
        run.ledger.abandon(plan.awaited + plan.abandoned, because: "the message was \(decision)")
        // The remaining rollbacks belong to operations that have had no effect.
        change.operations += run.compensations.removeAll(under: iteration)
        let mark = shared.core.markSkipped(path, because: "the message was \(decision)", at: host.now)
        change.operations.append(TurnOperation(mark))
        if record.status != .paused {
            shared.core.resume(at: host.now)
            host.report(.unstalled)
        }
        if !plan.awaited.isEmpty { RecoveryCommands(commands: commands).retry(plan.awaited) }
        return change
    }

    /// Frees a consumer from the rollbacks of a skipped message, which may trap or fail indefinitely.
    private func abandonRollbacksOfEarlierSkip() throws -> RunCommandResult {
        let rollbacks = Rollbacks(in: shared.core.history)
        let command: PendingCommand? = record.pendingCommand
        let awaited: [WorkflowCore.Node] = shared.core.history.rollbacks(under: .root).filter {
            command?.rollbacks.contains(rollbacks.reference(to: $0).id) == true
        }
        guard record.savedStatus != nil,
            awaited.contains(where: SkippedIterations(in: shared.core.history).contains)
        else { return .unchanged(detail: "the run is rolling back; repeat the command when that has ended") }
        guard steering.options.contains(.abandon) else {
            return .unchanged(
                detail: "the run is rolling back a skipped message; pass --abandon to stop waiting")
        }
        let references: [RollbackReference] = awaited.map(rollbacks.reference)
        let outcome: String =
            "without the rollback of \(PlanText.list(references)), which stays owed" + retryLimit + release
        if steering.isPreview { return .previewed(detail: "the run would continue \(outcome)") }
        run.interruptions.suspend()
        host.execution.close(isCancelled: true)
        run.ledger.abandon(references, because: "the rollback was \(steering.describe("abandoned"))")
        shared.core.endRetry()
        resume(commands.request.recordCommand("the run continues \(outcome)"))
        return .recorded
    }
}
