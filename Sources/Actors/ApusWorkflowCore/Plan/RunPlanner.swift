/// Decides which rollbacks a command awaits, and which work it repeats or leaves in effect (W154).
struct RunPlanner {
    private typealias Node = WorkflowCore.Node

    /// A restart or a rewind is planned when it is requested, and again after its rollbacks.
    private enum Phase { case requested, afterRollbacks }

    let run: StoredRun

    private var history: WorkflowCore { run.history }
    private var rollbacks: Rollbacks { Rollbacks(in: history) }
    private var interrupted: InterruptedWork { InterruptedWork(in: history) }
    private var fates: MessageFates { MessageFates(run: run) }
    private var pending: [Node] { history.rollbacks(under: .root) }

    func plan(_ command: RunPlan.Command) -> RunPlan {
        switch command {
        case .cancel(let rollback): return cancel(rollback: rollback || run.record.isReversingAllWork)
        case .delete:
            var plan = end(rollback: false)
            plan.messages = fates.atDeletion()
            return plan
        case .recover(let person, let names):
            return repeatDoubts(named: names) ?? recover(by: person, repeating: names)
        case .destroy(let operation): return destroy(by: operation)
        case .settle(let name, let fails):
            return SettlementPlanner(run: run).plan(settling: name, fails: fails)
        case .restart(let options): return restart(options, .requested)
        case .rewind(let target, let options): return rewind(to: target, options, .requested)
        case .finishPending: return finishPending()
        case .redeliver(let letters, let abandons, let room):
            return redeliver(letters, abandons: abandons, room: room)
        case .skip(let numbers, let iteration, let abandons):
            return skip(numbers, in: iteration, abandons: abandons)
        case .purge(let messages):
            return RunPlan(
                owed: owed(for: messages).map(\.rollback),
                messages: messages.map { PlannedMessage(message: $0, place: .queued, fate: .deleted) })
        case .endFork(let fork):
            // Only an enclosing scope compensates a completed branch, after its own later operations (W51).
            let used: Set<Node> = history.rollbacks(inCompletedBranchesOf: fork)
            let unused: [Node] = history.rollbacks(under: fork).filter { !used.contains($0) }
            let due = unused.filter {
                rollbacks.isDue($0, under: fork) || interrupted.includes($0, ifInterrupting: fork)
            }
            return RunPlan(awaited: due.map(rollbacks.reference))
        }
    }

    /// Whether a pending rollback was due before the command.
    private func isDue(_ node: Node) -> Bool {
        if run.record.isRollingBackWholeRun || rollbacks.isDue(node) { return true }
        return run.record.pendingCommand?.rollbacks.contains(rollbacks.id(of: node)) == true
    }

    private func mayHaveEffect(_ rollback: Node) -> Bool { run.mayHaveEffect(rollback) }

    /// Returns the owed rollbacks that a plan neither awaits nor abandons.
    private func remainingOwed(after plan: RunPlan) -> [OwedWork] {
        let listed = Set(plan.awaited + plan.abandoned)
        return run.allOwed.filter { !listed.contains($0.rollback) }
    }

    // MARK: Ending

    private func cancel(rollback: Bool) -> RunPlan {
        var plan = end(rollback: rollback)
        plan.isPostponed = rollback && !(pending.isEmpty && plan.awaited.isEmpty)
        if rollback { plan.unreversedChildren = unreversedChildren(among: history.items.compactMap(\.entry)) }
        plan.messages = fates.atEndOfRun()
        plan.awaitedSteps = run.unsettled.filter(\.operation.isIrreversibleStep).map(\.path)
        if rollback { plan.refuse(affecting: run.doubts.filter { !$0.operation.isIrreversibleStep }) }
        return plan
    }

    private func end(rollback: Bool) -> RunPlan {
        var plan = RunPlan(doubts: run.unsettled.map(\.path))
        for node in pending where mayHaveEffect(node) {
            let reference = rollbacks.reference(to: node)
            if rollback {
                plan.awaited.append(reference)
            } else if isDue(node) || rollbacks.isInHandler(node) || interrupted.isProvisional(node) {
                // A handler's message becomes a dead letter, whose redelivery would repeat the work.
                plan.abandoned.append(reference)
            } else {
                plan.unreversed.append(reference)
            }
        }
        if rollback { plan.awaited += history.deferredRollbacks(under: .root).map(rollbacks.reference) }
        plan.owed = remainingOwed(after: plan).map(\.rollback)
        return plan
    }

    /// Awaits the due rollbacks, and those of the scopes that keep their work only with a result (W287). An
    /// operation in doubt may have taken effect, so they then become owed instead.
    private func destroy(by operation: Node?) -> RunPlan {
        let finished: Set<Node> = scopesFinished(by: operation)
        var plan = RunPlan()
        for node in pending where mayHaveEffect(node) {
            let common: Node = history.ancestors(of: node).first(where: finished.contains) ?? .root
            let isInterrupted: Bool =
                rollbacks.isInHandler(node, under: common) || interrupted.dependsOnResult(node, under: common)
            if isInterrupted || isDue(node) {
                plan.awaited.append(rollbacks.reference(to: node))
            } else {
                plan.unreversed.append(rollbacks.reference(to: node))
            }
        }
        if !run.doubts.isEmpty { plan.abandoned = exchange(&plan.awaited, with: []) }
        return plan
    }

    /// A scope that destroys its own actor has done its work, so the scopes around `operation` count as
    /// finished.
    private func scopesFinished(by operation: Node?) -> Set<Node> {
        guard let operation, history.recordedOperation(at: operation)?.kind != .rollback else { return [] }
        return Set([operation] + history.ancestors(of: operation))
    }

    // MARK: Recovering

    /// Returns nil unless a name selects an operation in doubt, and the run's code can reach it.
    private func repeatDoubts(named names: [String]) -> RunPlan? {
        guard run.record.status != .stalled, run.record.parking == nil else { return nil }
        var plan = RunPlan()
        for path in run.doubts.map(\.path) {
            if names.contains(where: ["*", path.description, path.name].contains) {
                plan.repeatedDoubts.append(path)
            } else {
                plan.doubts.append(path)
            }
        }
        return plan.repeatedDoubts.isEmpty ? nil : plan
    }

    private func recover(by person: String, repeating names: [String]) -> RunPlan {
        var plan = RunPlan(awaited: rollbacks.failed.filter(rollbacks.canReplay).map(rollbacks.reference))
        let resumed: [Node] = rollbacks.withExpiredKey(namedIn: names).filter(rollbacks.isPending)
        plan.awaited += resumed.map(rollbacks.reference)
        plan.owed = run.allOwed.map(\.rollback).filter { !rollbacks.canRetry($0) }
        if run.record.status == .stalled {
            let author: String = person.isEmpty ? "an operator" : person
            let marker = FailureRecord(
                type: FailureRecord.recovered, message: "\(author) reset the step's attempts")
            plan.recovery = history.resettingCrashes(at: run.time, type: RunCore.crashFailureType, by: marker)
        } else if run.record.status == .failed, !run.record.isBeingDestroyed {
            let refusal: RunPlan.Refusal? = continueAfterFailure(&plan)
            // The rollbacks are retried even if the workflow cannot continue.
            if plan.awaited.isEmpty { plan.refusal = refusal }
        }
        plan.repeatedEffects = (plan.recovery?.reopenedPaths ?? []).filter {
            history.node(at: $0).flatMap(history.recordedOperation)?.isFailedSingleAttempt == true
        }
        plan.doubts = run.doubts.map(\.path)
        let hasOtherWork: Bool = plan.recovery != nil || !plan.awaited.isEmpty || run.record.parking != nil
        if !hasOtherWork { plan.refuse(affecting: run.doubts) }
        return plan
    }

    /// Adds the changes that continue a failed run, or returns why it cannot continue.
    func continueAfterFailure(_ plan: inout RunPlan) -> RunPlan.Refusal? {
        var recovery: RunRecovery
        do {
            recovery = try history.recovery(at: run.time, isFailure: run.isFailure, isQueued: run.isQueued)
        } catch {
            return .recovery(error)
        }
        // The same code would handle the same recorded failure again.
        if recovery.reopenedPaths.isEmpty, run.isCodeUnchanged,
            let path = history.lastFailedOperation(isFailure: run.isFailure)
        {
            return .recovery(.caught(path))
        }
        let missing = fates.missingMessages(resumedBy: recovery)
        guard missing.deleted.isEmpty else { return .deletedMessages(missing.deleted) }
        plan.expiredMessages = missing.expired
        rollbacks.withdrawOwedLists(in: &recovery)
        plan.owed.removeAll(where: recovery.withdrawnLists.contains)
        plan.recovery = recovery
        plan.messages = fates.atRecovery(recovery)
        plan.failedRequests = failedRequests(among: plan.messages)
        return nil
    }

    // MARK: Repeating

    private func finishPending() -> RunPlan {
        guard let command = run.record.pendingCommand else { return RunPlan() }
        switch command.action {
        case .restart: return restart(command.options, .afterRollbacks)
        case .rewind(let target): return rewind(to: target, command.options, .afterRollbacks)
        case .resume: return RunPlan()
        }
    }

    /// Whether a rollback reverses a child run that has failed, and may therefore owe a rollback itself.
    private func hasFailedChild(_ rollback: Node) -> Bool {
        guard case .answered(let reply)? = rollbacks.lastCallToChild(of: rollback) else { return false }
        return run.isFailure(reply)
    }

    /// Sorts the rollbacks whose history entries a restart or a rewind discards.
    private func discard(_ nodes: [Node], _ options: RepeatOptions, _ phase: Phase) -> RunPlan {
        var plan = RunPlan()
        let interrupts: Bool = phase == .requested && !run.record.hasWorkflowEnded
        for node in nodes where mayHaveEffect(node) {
            let reference = rollbacks.reference(to: node)
            guard rollbacks.isPending(node) else {
                let isRetried: Bool = options.rollsBack && phase == .requested && rollbacks.canReplay(node)
                let isDue: Bool = rollbacks.isDeferred(node) && !options.abandons
                if isRetried || isDue { plan.awaited.append(reference) }
                continue
            }
            let isUnfinished: Bool =
                interrupted.includes(node, ifInterrupting: .root) || interrupted.isProvisional(node)
            let isInterrupted: Bool = interrupts && (isUnfinished || hasFailedChild(node))
            if options.rollsBack {
                plan.awaited.append(reference)
            } else if !isInterrupted, !isDue(node) {
                plan.unreversed.append(reference)
            } else if options.abandons {
                plan.abandoned.append(reference)
            } else {
                plan.awaited.append(reference)
            }
        }
        plan.isPostponed = !plan.awaited.isEmpty
        return plan
    }

    /// Lists the returning messages that the run has used, or discards them.
    private func reviewMessages(in plan: inout RunPlan, _ options: RepeatOptions) {
        for (index, planned) in plan.messages.enumerated() {
            let returns: Bool = planned.fate == .returned || planned.fate == .returnedAfterRollback
            guard returns, planned.place != .queued, !run.isSignal(planned.message) else { continue }
            if options.discardsMessages {
                plan.messages[index] = PlannedMessage(
                    message: planned.message, place: planned.place, fate: .discarded)
            } else {
                plan.usedMessages.append(planned.message)
            }
        }
        plan.failedRequests = failedRequests(among: plan.messages(.returned, .returnedAfterRollback))
    }

    private func failedRequests(among messages: [PlannedMessage]) -> [TakenMessage] {
        messages.compactMap { planned in
            guard case .deadLetter(let number) = planned.place else { return nil }
            return run.isFailedRequest(planned.message, number) ? planned.message : nil
        }
    }

    private func restart(_ options: RepeatOptions, _ phase: Phase) -> RunPlan {
        // Include a consumer's earlier messages, because no replay can reach their rollbacks afterward.
        var plan = discard(rollbacks.failed + pending, options, phase)
        plan.followsRollback =
            run.record.isRollingBackWholeRun && run.record.status != .stalled && !options.abandons
        if plan.followsRollback { plan.isPostponed = true }
        plan.messages = fates.atRestart(rollsBack: options.rollsBack, after: plan)
        reviewMessages(in: &plan, options)
        let returning = Set(plan.messages(.returned, .returnedAfterRollback).map(\.message.firstNumber))
        listRepeats(of: entriesRepeatedByRestart(returning: returning), in: &plan)
        listOwed(in: &plan, options) { work in
            !work.isPerMessage
                || work.messages.contains { returning.contains($0) || run.place($0) == .queued }
        }
        plan.refuse(affecting: run.unsettled)
        return plan
    }

    /// Returns all entries except those of the loop iterations whose messages do not return.
    private func entriesRepeatedByRestart(returning: Set<UInt64>) -> [HistoryEntry] {
        var entries: [HistoryEntry] = []
        var unvisited: [Node] = [.root]
        while let node = unvisited.popLast() {
            let taken: [UInt64] = history.loop(of: node) == nil ? [] : history.firstNumbers(takenIn: node)
            if !taken.isEmpty, returning.isDisjoint(with: taken) { continue }
            if let entry = history.entry(at: node) { entries.append(entry) }
            unvisited += history.items[Int(node.index)].children.values.map(history.node)
        }
        return entries
    }

    private func rewind(to target: String, _ options: RepeatOptions, _ phase: Phase) -> RunPlan {
        var rewind: RunRewind
        do {
            rewind = try history.planRewind(to: target, at: run.time, isQueued: run.isQueued)
        } catch {
            return RunPlan(refusal: .rewind(error))
        }
        let deleted: Set<UInt64> = rewind.recovery.deletedSequences
        let owed = Set(run.owed.map(\.rollback.id))
        if let step = history.compensatedStep(besides: deleted, owed: owed) {
            return RunPlan(refusal: .rewind(.undone(step)))
        }
        let missing = fates.missingMessages(resumedBy: rewind.recovery)
        guard missing.deleted.isEmpty else { return RunPlan(refusal: .deletedMessages(missing.deleted)) }
        // The rewind replaces a retry of owed rollbacks, so it also takes over those before its target.
        let retried = owed.intersection(run.record.pendingCommand?.rollbacks ?? [])
        let affected = (rollbacks.failed + pending).filter {
            deleted.contains(rollbacks.id(of: $0)) || retried.contains(rollbacks.id(of: $0))
        }
        var plan = discard(affected, options, phase)
        plan.messages = fates.atRewind(returning: rewind.messagesToRequeue)
        reviewMessages(in: &plan, options)
        // The run also continues with the messages that it has taken before the target.
        let requeued = Set(plan.messages.map(\.message.firstNumber))
        plan.failedRequests += failedRequests(among: fates.atRecovery(rewind.recovery)).filter {
            !requeued.contains($0.firstNumber)
        }
        rewind.messagesToRequeue = plan.messages(.returned).map(\.message)
        rollbacks.withdrawOwedLists(in: &rewind.recovery)
        plan.rewind = rewind
        plan.expiredMessages = missing.expired
        let entries = history.entries.filter { deleted.contains($0.sequence) }
        listRepeats(of: entries, in: &plan)
        let returning = Set(rewind.messagesToRequeue.map(\.firstNumber))
        let discarded = Set(rewind.recovery.discardedPaths(in: history.entries))
        listOwed(in: &plan, options) { work in
            if deleted.contains(work.rollback.id) { return true }
            if work.isPerMessage { return !returning.isDisjoint(with: work.messages) }
            return work.rollback.operation.prefixes.contains(where: discarded.contains)
        }
        plan.owed.removeAll(where: rewind.recovery.withdrawnLists.contains)
        plan.refuse(affecting: run.unsettled.filter { deleted.contains($0.sequence) })
        return plan
    }

    /// Lists the operations among `entries` that have had an effect which is not reversed.
    private func listRepeats(of entries: [HistoryEntry], in plan: inout RunPlan) {
        plan.unreversedChildren = unreversedChildren(among: entries)
        var reversed = Set(plan.awaited.map(\.operation))
        for entry in entries {
            guard case .rollback(.completed, _, _, _) = entry.operation else { continue }
            reversed.insert(HistoryPath(entry.path.components.dropLast()))
        }
        for entry in entries.sorted(by: { $0.sequence < $1.sequence }) {
            if entry.isAttachment { continue }
            if reversed.contains(entry.path) {
                if entry.operation.startsChild, !isChildRepeatable(startedAt: entry.path) {
                    plan.restartedChildren.append(entry.path)
                }
                continue
            }
            switch entry.operation {
            case .call(let sent, _, _) where sent.request == .awaitRun: continue
            case .step where entry.operation.isRejectedIrreversibleStep: continue
            case .step(_, attempts: 1..., _, _), .call, .send: plan.repeatedEffects.append(entry.path)
            case .turn(.completed): plan.repeatedTurns.append(entry.path)
            case .loop: if hasPrunedWork(entry) { plan.repeatedLoops.append(entry.path) }
            default: continue
            }
        }
    }

    var hasUnreversedEffects: Bool {
        var plan = RunPlan()
        listRepeats(of: history.entries, in: &plan)
        return !(plan.repeatedEffects + plan.repeatedLoops + plan.restartedChildren).isEmpty
    }

    /// Whether a child has finished its rollback, and has reported that its restart repeats no effect.
    private func isChildRepeatable(startedAt path: HistoryPath) -> Bool {
        guard let rollback = history.node(at: path).flatMap(history.rollback),
            case .rollback(.completed, _, _, _)? = history.recordedOperation(at: rollback),
            case .answered(let reply)? = rollbacks.calls(of: rollback).last?.state
        else { return false }
        return run.isChildRepeatable(reply)
    }

    /// Whether a loop has finished iterations that the history no longer has, and that run again with it.
    /// The messages of earlier iterations do not return, so a loop that takes messages repeats none.
    private func hasPrunedWork(_ entry: HistoryEntry) -> Bool {
        guard case .loop(let current, _, let result) = entry.operation,
            let loop = history.node(at: entry.path)
        else { return false }
        let finishedCount: UInt64 = result == nil ? current : current + 1
        let retained: [Node] = history.iterations(of: loop, before: finishedCount)
        guard UInt64(retained.count) < finishedCount else { return false }
        return retained.allSatisfy { history.firstNumbers(takenIn: $0).isEmpty }
    }

    /// Returns the starts among `entries` that may have begun a child run, and have no rollback.
    private func unreversedChildren(among entries: [HistoryEntry]) -> [HistoryPath] {
        let starts: [HistoryEntry] = entries.filter { entry in
            guard entry.operation.startsChild, let start = history.node(at: entry.path) else { return false }
            if case .call(_, _, .answered(let reply)) = entry.operation, run.isFailure(reply) { return false }
            return history.rollback(of: start) == nil
        }
        return starts.sorted { $0.sequence < $1.sequence }.map(\.path)
    }

    /// Lists the owed rollbacks, and refuses to repeat their work.
    private func listOwed(in plan: inout RunPlan, _ options: RepeatOptions, isRepeated: (OwedWork) -> Bool) {
        let owed: [OwedWork] = remainingOwed(after: plan)
        plan.owed = owed.map(\.rollback)
        guard !options.abandons else { return }
        let repeated: [OwedWork] = owed.filter(isRepeated)
        if !repeated.isEmpty { plan.refusal = .owed(repeated.map(\.rollback)) }
    }

    // MARK: Dead letters

    private func skip(_ numbers: Set<UInt64>, in iteration: Node, abandons: Bool) -> RunPlan {
        let path: HistoryPath = history.path(of: iteration)
        let due = history.rollbacks(under: iteration).filter(mayHaveEffect).map(rollbacks.reference)
        var plan: RunPlan = abandons ? RunPlan(abandoned: due) : RunPlan(awaited: due)
        // Only the replay for a command enters a skipped iteration, so its background retries would end.
        if !abandons { plan.awaited += history.deferredRollbacks(under: iteration).map(rollbacks.reference) }
        plan.owed = remainingOwed(after: plan).map(\.rollback).filter { $0.operation.isUnder(path) }
        let isReversed: Bool = due.isEmpty && plan.awaited.isEmpty && plan.owed.isEmpty
        plan.messages = fates.atSkip(of: numbers, in: path, returnsOthers: isReversed)
        // The next iteration begins with the same state, so it repeats the work that precedes a message.
        let entries: [HistoryEntry] = history.entries(under: path)
        let preparation: [HistoryEntry] = entries.prefix { $0.operation.kind != .next }
        listRepeats(of: plan.messages(.returned).isEmpty ? preparation : entries, in: &plan)
        plan.refuse(affecting: run.unsettled.filter { $0.path.isUnder(path) })
        return plan
    }

    private func owed(for messages: [TakenMessage]) -> [OwedWork] {
        let numbers = Set(messages.map(\.firstNumber))
        return run.allOwed.filter { !numbers.isDisjoint(with: $0.messages) }
    }

    private func redeliver(_ letters: [TakenMessage], abandons: Bool, room: Int) -> RunPlan {
        let kept: Set<UInt64> = abandons ? [] : Set(owed(for: letters).flatMap(\.messages))
        let movable: [TakenMessage] = letters.filter { !kept.contains($0.firstNumber) }
        let left = Set(movable.dropFirst(max(0, room)).map(\.number))
        var plan = RunPlan()
        plan.messages = letters.filter { !left.contains($0.number) }.map { letter in
            let fate: PlannedMessage.Fate = kept.contains(letter.firstNumber) ? .deadLetter : .returned
            return PlannedMessage(message: letter, place: .deadLetter(letter.number), fate: fate)
        }
        plan.owed = owed(for: plan.messages.map(\.message)).map(\.rollback)
        if abandons { plan.repeatedEffects = plan.owed.map(\.operation) }
        if plan.messages(.returned).isEmpty { plan.refusal = movable.isEmpty ? .owed(plan.owed) : .queueFull }
        return plan
    }
}

extension HistoryPath {
    /// The paths of the enclosing scopes, followed by this path.
    package var prefixes: [HistoryPath] { components.indices.map { HistoryPath(Array(components[...$0])) } }
}

extension RunRecord {
    /// Whether all of the run's work is being reversed. A cancellation then withdraws a waiting restart, but
    /// does not abandon the rollback.
    package var isReversingAllWork: Bool {
        guard status == .rollingBack else { return false }
        if isRollingBackWholeRun { return true }
        guard let command = pendingCommand, case .restart = command.action else { return false }
        return command.options.rollsBack
    }
}
