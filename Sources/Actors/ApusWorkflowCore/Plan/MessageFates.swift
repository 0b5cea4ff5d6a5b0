/// Decides what the end of a scope, or a command, does with the messages that a run has taken (W153, W154).
struct MessageFates {
    typealias Node = WorkflowCore.Node

    /// A message, the `next` operation that took it, and its index in that operation's batch.
    struct Delivery {
        let message: TakenMessage
        let next: Node
        let index: Int
        let scope: Node
    }

    let run: StoredRun

    private var history: WorkflowCore { run.history }
    private var handlers: MessageHandlers { MessageHandlers(in: history) }

    func atEndOfRun() -> [PlannedMessage] {
        let waiting = Set(awaitingRollbacks().filter { !run.isSignal($0.message) }.map(\.message.number))
        let held: [PlannedMessage] = heldByRun().map { delivery in
            let isInLoop: Bool = history.ancestors(of: delivery.next).contains { history.loop(of: $0) != nil }
            let isKept: Bool =
                waiting.contains(delivery.message.number) || run.keepsAsDeadLetter(delivery.message, isInLoop)
            return plan(delivery, isKept ? .deadLetter : .consumed)
        }
        return held + run.retries().map { PlannedMessage(message: $0, place: .queued, fate: .deadLetter) }
    }

    /// Decides on every message of a scope that gives no result, after the scope's rollbacks (W288).
    func atEnd(of scope: Node, hasFailed: Bool) -> [PlannedMessage] {
        let found: [ScopeMessages.Found] = ScopeMessages(run: run) { _ in false }.all(in: scope)
        let open: Set<Node> = found.isEmpty ? [] : Set(history.openScopes(in: scope))
        return found.compactMap { message in
            var work: RemainingWork = message.work
            if run.isSignal(message.delivery.message) {
                guard open.contains(message.delivery.scope) else { return nil }
                work = RemainingWork()
            }
            return plan(message.delivery, work.fateOfMessage(afterFailure: hasFailed || message.hasFailed))
        }
    }

    func atRestart(rollsBack: Bool, after rollbacks: RunPlan) -> [PlannedMessage] {
        let held: [Delivery] = heldAtRestart()
        var planned: [PlannedMessage] = interrupt(held, after: rollbacks)
        let heldNumbers = Set(held.map(\.message.firstNumber))
        let reversed: Set<Node> = rollsBack ? reversedScopes() : []
        let decisions = RollbackDecisions(rollbacks)
        for delivery in lastDeliveries() where !heldNumbers.contains(delivery.message.firstNumber) {
            let place: PlannedMessage.Place = run.place(delivery.message.firstNumber)
            if place == .queued { continue }
            let fate: PlannedMessage.Fate
            if handlers.handler(in: delivery.scope) != nil {
                // Of a consumer's messages, only the one that the end of the run interrupted can return.
                let isLast: Bool = history.finishedIterations(around: delivery.next).isEmpty
                guard isLast, case .deadLetter = place else { continue }
                fate = rollsBack ? interruptionFate(in: delivery.scope, decisions) : .deadLetter
            } else if rollsBack, !isDeleted(delivery), isRepeated(delivery, at: place, reversed: reversed) {
                fate = .returned
            } else {
                fate = place == .history ? .consumed : .deadLetter
            }
            var message: TakenMessage = delivery.message
            // The sender of a settled message has received its response.
            if isSettled(delivery) { message.requester = nil }
            planned.append(PlannedMessage(message: message, place: place, fate: fate))
        }
        return planned
    }

    func atDeletion() -> [PlannedMessage] {
        run.record.hasWorkflowEnded ? [] : heldByRun().map { plan($0, .deleted) }
    }

    func atRewind(returning messages: [TakenMessage]) -> [PlannedMessage] {
        let deleted: Set<UInt64> = deletedNumbers()
        return messages.map { message in
            let fate: PlannedMessage.Fate = deleted.contains(message.firstNumber) ? .consumed : .returned
            return PlannedMessage(message: message, place: run.place(message.firstNumber), fate: fate)
        }
    }

    /// Returns the dead letters that a recovered run takes back.
    func atRecovery(_ recovery: RunRecovery) -> [PlannedMessage] {
        let reopened = ReopenedMessages(in: history, by: recovery).all { _ in true }
        return reopened.map(\.0).sorted { $0.number < $1.number }.compactMap { message in
            let place: PlannedMessage.Place = run.place(message.firstNumber)
            guard case .deadLetter(let number) = place, number > message.number else { return nil }
            return PlannedMessage(message: message, place: place, fate: .returned)
        }
    }

    // MARK: Deleted messages

    /// Returns the messages that are no longer in a queue, of the scopes in which the run would continue.
    func missingMessages(
        resumedBy recovery: RunRecovery
    ) -> (deleted: [TakenMessage], expired: [TakenMessage]) {
        var missing: (deleted: [TakenMessage], expired: [TakenMessage]) = ([], [])
        let numbers: Set<UInt64> = deletedNumbers()
        guard !numbers.isEmpty else { return missing }
        let reopened = ReopenedMessages(in: history, by: recovery).all { numbers.contains($0.firstNumber) }
        for (message, release) in reopened.sorted(by: { $0.0.number < $1.0.number })
        where !recovery.deletedSequences.contains(release.sequence) {
            if run.mayHaveExpired(message, release.recordedAt) {
                missing.expired.append(message)
            } else {
                missing.deleted.append(message)
            }
        }
        return missing
    }

    private func deletedNumbers() -> Set<UInt64> {
        Set(lastDeliveries().filter(isDeleted).map(\.message.firstNumber))
    }

    /// Whether the run has released a message to a queue that no longer has it. No queue receives it again
    /// (W163).
    private func isDeleted(_ last: Delivery) -> Bool {
        guard let node = settlement(of: last), appliedCommit(of: last) == nil else { return false }
        if case .completion? = history.recordedOperation(at: node), run.mayBeAnswered(last.message) {
            return false
        }
        return run.place(last.message.firstNumber) == .history
    }

    // MARK: Held messages

    var held: [(message: TakenMessage, scope: Node)] { heldByRun().map { ($0.message, $0.scope) } }

    /// - Parameter returnsOthers: Whether the other messages of the iteration owe no rollback.
    func atSkip(of numbers: Set<UInt64>, in iteration: HistoryPath, returnsOthers: Bool) -> [PlannedMessage] {
        let held: [Delivery] = heldByRun().filter { history.path(of: $0.next).isUnder(iteration) }
        let isFinal: Bool = history.entries(under: iteration).contains(
            where: \.operation.hasIrreversibleResult)
        let planned: [PlannedMessage] = held.map { delivery in
            let returns: Bool = returnsOthers && !isFinal && !numbers.contains(delivery.message.number)
            return plan(delivery, returns ? .returned : .deadLetter)
        }
        guard let scope = history.node(at: iteration) else { return planned }
        let heldNumbers = Set(held.map(\.message.number))
        let inner: [Delivery] = ScopeMessages(run: run) { _ in true }.all(in: scope).map(\.delivery).filter {
            !heldNumbers.contains($0.message.number) && !run.isSignal($0.message)
        }
        return planned + inner.map { plan($0, .deadLetter) }
    }

    private func plan(_ delivery: Delivery, _ fate: PlannedMessage.Fate) -> PlannedMessage {
        let place = PlannedMessage.Place.held(next: history.path(of: delivery.next), index: delivery.index)
        return PlannedMessage(message: delivery.message, place: place, fate: fate)
    }

    private func settlement(of delivery: Delivery) -> Node? {
        history.items[Int(delivery.next.index)].children[.iteration(UInt64(delivery.index))].map(history.node)
    }

    private func isSettled(_ delivery: Delivery) -> Bool { settlement(of: delivery) != nil }

    private func unsettled(in scopes: [Node]) -> [Delivery] {
        var seen: Set<Node> = []
        var deliveries: [Delivery] = []
        for scope in scopes where !seen.contains(scope) {
            seen.insert(scope)
            deliveries += history.takenMessages(in: scope).map {
                Delivery(message: $0.message, next: $0.next, index: $0.index, scope: scope)
            }
        }
        return deliveries.filter { !isSettled($0) }
    }

    /// Returns the messages of the unfinished scopes, and of the scopes that await their rollbacks.
    private func heldByRun() -> [Delivery] {
        let scopes = history.openScopes(in: .root) + handlers.unsettledIterations(under: .root)
        let position = StoredPosition(run.record, history)
        let open: [Delivery] = unsettled(in: scopes).filter { delivery in
            guard history.processedMark(of: delivery.next) == nil else { return false }
            return !position.hasFinished(history.path(of: delivery.scope))
        }
        let numbers = Set(open.map(\.message.number))
        return open + awaitingRollbacks().filter { !numbers.contains($0.message.number) }
    }

    /// Returns the messages of the scopes that have ended without a result, and have not released them yet.
    private func awaitingRollbacks() -> [Delivery] {
        let rollbacks = Rollbacks(in: history)
        let messages = ScopeMessages(run: run) {
            rollbacks.isDue($0) || InterruptedWork(in: history).isProvisional($0)
        }
        var numbers: Set<UInt64> = []
        // One of the scopes can contain another.
        let scopes: [Node] = ScopeNotes.nodes(with: .holdsMessages, under: .root, in: history)
        return scopes.flatMap(messages.all).map(\.delivery).filter {
            numbers.insert($0.message.number).inserted
        }
    }

    private func heldAtRestart() -> [Delivery] {
        if run.record.hasWorkflowEnded { return [] }
        // A failure, a cancellation or a plain restart has already decided on all but the handlers' messages.
        var isDecided: Bool = run.record.isRollingBackWholeRun
        if let command = run.record.pendingCommand, case .restart = command.action, !command.options.rollsBack
        {
            isDecided = true
        }
        return isDecided ? unsettled(in: handlers.unsettledIterations(under: .root)) : heldByRun()
    }

    // MARK: Scopes that a restart interrupts

    private struct RollbackDecisions {
        let awaited: Set<UInt64>
        let abandoned: Set<UInt64>

        init(_ plan: RunPlan) {
            awaited = plan.awaitedIDs
            abandoned = Set(plan.abandoned.map(\.id))
        }
    }

    private func interrupt(_ deliveries: [Delivery], after rollbacks: RunPlan) -> [PlannedMessage] {
        let decisions = RollbackDecisions(rollbacks)
        var fates: [Node: PlannedMessage.Fate] = [:]
        return deliveries.map { delivery in
            let fate = fates[delivery.scope] ?? interruptionFate(in: delivery.scope, decisions)
            fates[delivery.scope] = fate
            return plan(delivery, fate)
        }
    }

    /// A handler's messages return only when all of its work is reversed.
    private func interruptionFate(in scope: Node, _ decisions: RollbackDecisions) -> PlannedMessage.Fate {
        guard let handler = handlers.handler(in: scope) else { return .returned }
        var fate: PlannedMessage.Fate = .returned
        for entry in history.entries(under: history.path(of: handler)) {
            if decisions.awaited.contains(entry.sequence) {
                fate = .returnedAfterRollback
            } else if decisions.abandoned.contains(entry.sequence) {
                return .deadLetter
            } else if entry.operation.rollbackStatus?.isOwed == true || entry.operation.hasIrreversibleResult
            {
                return .deadLetter
            }
        }
        return fate
    }

    // MARK: Earlier messages

    /// Returns the last delivery of each message in the history, in the order of the messages.
    private func lastDeliveries() -> [Delivery] {
        var last: [UInt64: Delivery] = [:]
        for entry in history.entries {
            guard case .next(_, let taken?) = entry.operation, let next = history.node(at: entry.path),
                let scope = history.parent(of: next)
            else { continue }
            for (index, message) in taken.enumerated() {
                last[message.firstNumber] = Delivery(message: message, next: next, index: index, scope: scope)
            }
        }
        return last.values.sorted { $0.message.number < $1.message.number }
    }

    /// Returns the operations that a rollback of the whole run reverses, and the scopes that contain them.
    private func reversedScopes() -> Set<Node> {
        let uncaught = Rollbacks(in: history).all.filter { !history.isCaught($0.index, besides: []) }
        return Set(uncaught.flatMap(history.ancestors))
    }

    /// Returns the turn in which `next(commit:)` has applied and completed a message.
    private func appliedCommit(of delivery: Delivery) -> Node? {
        let name: String = MessageHandlers.commitName(of: history.path(of: delivery.next).name)
        guard let commit = history.node(named: name, in: delivery.scope),
            case .turn(.completed)? = history.recordedOperation(at: commit)
        else { return nil }
        return commit
    }

    /// Whether a message belongs to the work that a restart with a rollback repeats.
    private func isRepeated(_ delivery: Delivery, at place: PlannedMessage.Place, reversed: Set<Node>) -> Bool
    {
        if let commit = appliedCommit(of: delivery) { return history.rollback(of: commit) != nil }
        if let iteration = history.finishedIterations(around: delivery.next).first {
            return reversed.contains(iteration)
        }
        let isAnswered: Bool = isSettled(delivery) && place == .history
        return !isAnswered || reversed.contains(delivery.scope)
    }
}
