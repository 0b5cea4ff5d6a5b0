import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Plans commands for an actor without waking it.
extension DescribedActor {
    /// The response to `delete`. Unreadable data must not prevent a deletion.
    var deletionDetail: String {
        let outcome: String =
            liveActor?.instance is ParkedInstance ? ParkedInstance.deletionDetail : "deleted"
        let consequences: [String] =
            (try? consequencesOfDeletion()) ?? ["its unfinished work could not be read"]
        return outcome + PlanText.joined(consequences)
    }

    /// Throws if a deletion would discard a rollback that `options` does not accept (W300).
    func checkDeletion(accepting options: Steering.Options, includesKept: Bool) throws(ActorError) {
        // Unreadable data must not prevent a deletion.
        guard let hazards = try? hazardsOfDeletion(accepting: options) else { return }
        var choices: [Remedy] = []
        if hazards.needs.abandon {
            choices.append(Remedy("To settle them first, see the remedies in", "runs show", at: address))
        } else {
            choices.append(
                Remedy("To roll them back first", "runs cancel", options: ["--rollback"], at: address))
        }
        let all: Steering.Options = options.union(hazards.needs.options)
        var flags: [String] = ["--yes"]
        if includesKept, (try? isRetentionExempt()) == true { flags.append("--include-kept") }
        if all.contains(.noRollback) { flags.append("--no-rollback") }
        if all.contains(.abandon) { flags.append("--abandon") }
        choices.append(Remedy("To accept this", "actors delete", options: flags, at: address))
        try hazards.refuse(choices: choices)
    }

    /// Returns nil if the deletion needs no further option.
    fileprivate func hazardsOfDeletion(accepting options: Steering.Options) throws -> Hazards? {
        guard let record = try runRecord() else { return nil }
        let history: WorkflowCore =
            try record.workflowStatus == .completed ? record.emptyHistory : history(of: record)
        let plan: RunPlan = try storedRun(record, history).plan(.delete)
        let text = PlanText(plan)
        // The work of an ended run is final, and so is the completed work of a destroyed actor.
        let hasEnded: Bool = record.isBeingDestroyed ? record.status.hasEnded : record.hasWorkflowEnded
        var hazards = Hazards()
        if !options.contains(.abandon) {
            hazards.add(text.lostOwed, needing: \.abandon)
            hazards.add(hasEnded ? nil : text.lostUnfinished, needing: \.abandon)
            hazards.add(text.abandonedDoubts, needing: \.abandon)
        }
        if !options.contains(.noRollback), !hasEnded, !record.isBeingDestroyed {
            hazards.addDiscardedRollbacks(of: plan)
        }
        return hazards.needs.isEmpty ? nil : hazards
    }

    /// Describes the unfinished work that the actor's deletion would lose.
    fileprivate func consequencesOfDeletion() throws -> [String] {
        guard let record = try runRecord() else { return [] }
        // The work of a completed run is meant to remain.
        let history: WorkflowCore =
            try record.workflowStatus == .completed ? record.emptyHistory : history(of: record)
        return try consequencesOfDeleting(storedRun(record, history)) + rollbacksLostToParent(of: record)
    }

    /// Warns that the parent of a completed child may still want to roll it back (W166).
    private func rollbacksLostToParent(of record: RunRecord) throws -> [String] {
        guard record.workflowStatus == .completed, record.parent != nil else { return [] }
        let history: WorkflowCore = try history(of: record)
        let operations: [HistoryPath] = history.rollbacks(under: .root).map {
            Rollbacks(in: history).reference(to: $0).operation
        }
        let parent: String = record.links.parent ?? "its parent"
        let warning: String =
            "if \(parent) started this run with `rollback: true`, it can no longer reverse these operations"
        return PlanText.clause(warning, operations).map { [$0] } ?? []
    }

    fileprivate func consequencesOfDeleting(_ run: StoredRun) throws -> [String] {
        var clauses: [String] = PlanText(run.plan(.delete)).deletionClauses
        let deadLetters = try kind.deadLetters
        let queues: [QueueSummary] = try queueSummaries().filter { $0.count > 0 }
        let counts: [String?] = [
            PlanText.clause(
                "these waiting messages are lost", queues.filter { !deadLetters.contains($0.name) }),
            PlanText.clause("these dead letters are lost", queues.filter { deadLetters.contains($0.name) }),
        ]
        clauses += counts.compactMap { $0 }
        let childCount: Int = run.record.children.count + run.record.startingChildren.count
        if childCount > 0 {
            clauses.append("child runs that are cancelled unless they have ended: \(childCount)")
        }
        for part in ActorParts.types {
            if let loss = try part.expiryBlocker(on: self)?.reason.lossByDeletion { clauses.append(loss) }
        }
        return clauses
    }

    func storedRun(_ record: RunRecord, _ history: WorkflowCore) throws -> StoredRun {
        var run = StoredRun(record, history, at: now.rawValue, isFailure: ReplyRecord.isFailure)
        run.owed = try owedItems().work()
        run.isCodeUnchanged = partition.isCodeUnchanged(of: id, record)
        run.isChildRepeatable = ChildRollbackReport.showsRepeatableChild
        return run
    }
}

extension ExpiryBlocker.Reason {
    /// Describes the work that this blocker protects, unless the plan names it or a deletion loses none.
    fileprivate var lossByDeletion: String? {
        switch self {
        case .schedule: "its schedules are cancelled"
        case .undelivered: "its undelivered messages are not resent"
        case .upload: "its unfinished uploads are lost"
        case .approval: "a tool call awaits approval"
        case .connection: "its connections are closed"
        case .kept, .parked, .run, .messages, .deadLetters, .owedRollback, .request, .timer, .policy: nil
        }
    }
}

extension ReadDeletionPlan: ActorReader {
    func read(_ actor: DescribedActor) throws -> Output {
        try Output {
            $0.consequences = try actor.consequencesOfDeletion()
            $0.needs = try actor.hazardsOfDeletion(accepting: [])?.needs
        }
    }
}

extension ReadAdvice: ActorReader {
    private struct Rewind {
        let target: String
        let plan: RunPlan
    }

    private static let heldMessagesMax: Int = 100
    private static let awaitedChildrenMax: Int = 4

    func read(_ actor: DescribedActor) throws -> Output {
        guard let record = try actor.runRecord() else { return Output() }
        // A plan needs a history without the operations that an execution has only visited.
        var history: WorkflowCore = record.emptyHistory
        history.restore(all: try actor.history(of: record).entries)
        var run: StoredRun = try actor.storedRun(record, history)
        let contents: QueueContents = try actor.queues()
        let kind = try actor.kind
        PlannedQueues(of: kind, at: actor.now) { contents.mailbox }.attach(to: &run)
        var advice: Output = try contents.reading { Self.advice(for: run) }
        let letterQueues: [String] = kind.queuesWithReplies.map(kind.deadLetters.queue(for:))
        advice.queuesWithFailedRequest = try letterQueues.filter {
            try contents.messages(in: $0, limit: 1, bytesMax: 1).contains(where: \.isFailedRequest)
        }.nonEmpty
        for index in advice.heldMessages.indices {
            advice.heldMessages[index].queue = kind.storedNames.queue(advice.heldMessages[index].queue)
        }
        advice.hasUnfinishedWork = try !actor.consequencesOfDeleting(run).isEmpty || actor.isRetentionExempt()
        advice.canClose = record.status == .failed && record.closer == nil
        if run.permitsChildRecovery, child.map(run.hasStarted) ?? (advice.awaitedChildren != nil) {
            advice.permitsChildRecovery = true
        }
        if let parking = record.parking {
            advice.isPartlyRestored = parking.isOfUnfinishedRestore.nilIfFalse
        } else if actor.partition.actors.unreadableActors[actor.id]?.cause == .unreadableState {
            advice.hasUnreadableState = true
        }
        let name: [UInt8] = LiveActor.runName(
            actor.store.identity, actor.address, actor.id, record.lineage.withoutRestarts)
        advice.identity = String(ParentLink.hash(actor: name))
        return advice
    }

    /// Returns the first children of the run whose calls `recovery` repeats.
    private static func children(awaitedBy recovery: RunRecovery, in run: StoredRun) -> [AwaitedChild] {
        var targets: Set<String> = []
        for node in recovery.reopenedPaths.compactMap(run.history.node(at:)) {
            guard case .call(let sent, _, .answered(let reply))? = run.history.recordedOperation(at: node),
                ReplyRecord.isRunFailure(reply)
            else { continue }
            targets.insert(sent.target)
        }
        let starts: [(path: HistoryPath, child: String)] = run.history.entries.compactMap { entry in
            guard let child = entry.operation.startedChild, targets.contains(child) else { return nil }
            return (entry.path, child)
        }
        guard let first = starts.first else { return [] }
        // One rewind must reach the starts of all children, which can be in different branches.
        var scope: [PathComponent] = Array(first.path.components)
        for start in starts { scope = zip(scope, start.path.components).prefix { $0 == $1 }.map(\.0) }
        let rewind: Rewind? = rewind(around: scope.isEmpty ? first.path : HistoryPath(scope), in: run)
        return starts.prefix(awaitedChildrenMax).map { start in
            AwaitedChild {
                $0.address = start.child
                $0.rewindTarget = rewind?.target
            }
        }
    }

    /// Returns the innermost operation around `path` to which the run can be rewound, and that leaves no
    /// failure in another branch.
    private static func rewind(around path: HistoryPath, in run: StoredRun) -> Rewind? {
        guard run.record.lineage.rewinds.count < RunLineage.rewindsMax else { return nil }
        for count in path.components.indices.reversed() {
            let operation = HistoryPath(Array(path.components[...count]))
            if hasFailedBranch(beside: operation, in: run.history) { continue }
            let target: String = operation.description
            let plan: RunPlan = run.plan(.rewind(to: target, RepeatOptions(rollsBack: true)))
            if plan.refusal == nil { return Rewind(target: target, plan: plan) }
        }
        return nil
    }

    /// Whether a join around `path` has failed in another branch, which a rewind to `path` does not repeat.
    private static func hasFailedBranch(beside path: HistoryPath, in history: WorkflowCore) -> Bool {
        path.components.indices.dropFirst().contains { index in
            let fork = HistoryPath(Array(path.components[..<index]))
            guard case .join(let branches)? = history.node(at: fork).flatMap(history.recordedOperation) else {
                return false
            }
            return branches.contains { branch in
                guard case .failed = branch.outcome else { return false }
                return path.components[index] != .name(branch.name)
            }
        }
    }

    /// Returns the deadline that has ended a failed run. `recover` retries nothing in it.
    private static func failedDeadline(of run: StoredRun) -> HistoryPath? {
        guard run.record.status == .failed else { return nil }
        return ScopeOutcomes(in: run.history).finalFailedBody(isFailure: run.isFailure)
    }

    /// Returns the operation to which a rewind must return to repeat a deadline's body.
    private static func firstOperation(toRepeat deadline: HistoryPath, in run: StoredRun) -> HistoryPath {
        let reversed: [HistoryPath] = run.history.entries.compactMap { entry in
            guard case .rollback(.completed, _, _, _) = entry.operation,
                entry.path.components.starts(with: deadline.components)
            else { return nil }
            return HistoryPath(entry.path.components.dropLast())
        }
        return InputSources(in: run.history).firstOperation(toRepeat: reversed) ?? deadline
    }

    /// Adds the commands that continue or repeat the workflow.
    private static func addRepetitions(of run: StoredRun, given recovery: RunPlan, to advice: inout Output) {
        advice.canContinue = recovery.recovery != nil
        let restart: RunPlan = run.plan(.restart(RepeatOptions(rollsBack: true)))
        advice.canRestart = restart.refusal == nil
        var advised: Rewind?
        if case .recovery(.undone(let reversed))? = recovery.refusal {
            if let first = InputSources(in: run.history).firstOperation(toRepeat: reversed),
                let rewind = rewind(around: first, in: run),
                repetitionCount(of: rewind.plan) < repetitionCount(of: restart)
            {
                advised = rewind
            }
        } else if let deadline = failedDeadline(of: run) {
            advised = rewind(around: firstOperation(toRepeat: deadline, in: run), in: run)
        }
        advice.rewindTarget = advised?.target
        advice.awaitedChildren = recovery.recovery.flatMap {
            children(awaitedBy: $0, in: run).nonEmpty
        }
    }

    /// Counts the operations whose work a command can repeat without a rollback.
    private static func repetitionCount(of plan: RunPlan) -> Int {
        plan.repeatedEffects.count + plan.repeatedLoops.count + plan.restartedChildren.count
    }

    private static func advice(for run: StoredRun) -> Output {
        var advice = Output()
        let recovery: RunPlan = run.plan(.recover(by: ""))
        advice.canRetryRollback = !recovery.awaited.isEmpty
        if run.record.closer != .parent {
            addRepetitions(of: run, given: recovery, to: &advice)
        } else if run.isContinuableChild, recovery.recovery != nil, failedDeadline(of: run) == nil {
            // Only the advice for its parent continues a closed child.
            advice.canContinueIfPermitted = true
        }
        advice.doubt = run.doubts.first?.path.description
        advice.retryingRollback = Rollbacks(in: run.history).retrying.map { "\(run.history.path(of: $0))" }
        advice.heldMessages = run.skippableMessages.prefix(heldMessagesMax).map { message in
            HeldMessage {
                $0.id = message.number
                $0.queue = message.queue
            }
        }
        return advice
    }
}
