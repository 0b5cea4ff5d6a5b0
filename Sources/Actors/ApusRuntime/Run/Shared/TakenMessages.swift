import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Records the messages that a run has taken, and completes, redelivers or discards them.
struct TakenMessages {
    typealias Node = WorkflowCore.Node
    /// A message, the `next` operation that took it, and its index in that operation's batch.
    typealias TakenEntry = (message: TakenMessage, node: Node, index: Int)

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var offers: MessageOffers { MessageOffers(host, shared) }
    private var handlers: MessageHandlers { MessageHandlers(in: shared.core.history) }
    private var queues: QueuePart { host.queues }

    /// Dequeues messages and adds them to the history in the same record (W31).
    func record(_ messages: [TakenMessage], at node: Node, deadline: UInt64?) {
        // Only tests switch this rule off.
        let removed = host.settings.rules.contains(.atomicDequeue) ? messages : []
        shared.core.addToDigest(messages, at: node)
        let entry = recorder.addEntry(.next(deadline: deadline, taken: messages), at: node)
        host.record([entry] + removed.map { .deleteMessage($0.number) })
    }

    // MARK: Completing

    /// Completes a message with `reply`. The call returns after the commit, or at once during a replay.
    func complete(
        _ taken: TakenEntry, with reply: [UInt8], in branch: Node, resuming call: OpenOperation<Void>
    ) throws {
        try recorder.requireOpen(taken.node)
        try requireTaken(taken.message, at: taken.node, by: branch)
        // A replay for a rollback must not answer a message whose work it is about to reverse.
        if shared.core.history.isReplayOnly(taken.node), !isSettled(taken) {
            // A deploy check has reached the end of the history.
            if host.replayCheck != nil { _ = visitCompletion(at: taken.node, index: taken.index) }
            call.succeed()
            return
        }
        let change = try markCompleted(taken, with: reply)
        guard let change else {
            call.succeed()
            return
        }
        host.record(change + RunChange(onCommit: call.succeed))
    }

    private func isSettled(_ taken: TakenEntry) -> Bool {
        shared.core.history.hasCompletion(at: taken.node, index: taken.index)
    }

    /// Throws if a message belongs to another branch than `scope`, or is already completed.
    func checkCompletion(of taken: TakenEntry, in scope: Node) throws {
        try requireTaken(taken.message, at: taken.node, by: recorder.branch(of: scope))
        if shared.core.history.isVisited(.iteration(UInt64(taken.index)), in: taken.node) {
            throw MessageAlreadyCompleted(number: taken.message.number)
        }
    }

    /// Throws unless `branch` is the branch that received the message.
    private func requireTaken(_ message: TakenMessage, at node: Node, by branch: Node) throws {
        if shared.core.history.branch(of: node) != branch {
            throw MessageOfAnotherBranch(number: message.number)
        }
    }

    /// Marks a message as completed with `reply`.
    /// - Returns: The change to record, or nil if this replays a recorded completion.
    /// - Throws: `MessageAlreadyCompleted` if the code completes the message twice in one execution.
    func markCompleted(_ taken: TakenEntry, with reply: [UInt8]) throws -> RunChange? {
        let place = visitCompletion(at: taken.node, index: taken.index)
        guard let place else {
            throw MessageAlreadyCompleted(number: taken.message.number)
        }
        if place.recorded != nil { return nil }
        let message = taken.message
        let result = ActorReply.completed(Payload(reply))
        let entry = recorder.addEntry(.completion(message: message.number), at: place.node)
        let storedReply = queues.storeReply(to: message, .success(result), host)
        // A reply of `consume` confirms the work to the sender, so that work is final.
        let handler = handlers.answeredHandler(of: taken.node)
        let deletions = handler.map(CompensationTable(host, shared).removeAll(under:)) ?? []
        return RunChange(operations: [entry] + storedReply + deletions) {
            host.notifyWaiters(of: message.number, .success(result))
        }
    }

    /// Visits the history node for a message's completion. Returns nil if this execution has already visited
    /// it.
    func visitCompletion(at node: Node, index: Int) -> (node: Node, recorded: HistoryOperation?)? {
        shared.core.visitCompletion(at: node, index: index)
    }

    /// Fails the senders that still await a reply to the handled messages of a scope. Returns nil if there
    /// are no such messages.
    func failUnanswered(in scope: Node) -> RunChange? {
        var operations: [TurnOperation] = []
        var numbers: [UInt64] = []
        let error = ActorError(.messageUnanswered, "the message was handled without a reply")
        for (node, index, message) in shared.core.history.takenMessages(in: scope)
        where host.kind.queues[message.queue]?.isCompletable == true {
            let entry = settle(at: node, index: index, as: .completion(message: message.number))
            guard let entry else { continue }
            operations += [entry] + queues.storeReply(to: message, .failure(error), host)
            numbers.append(message.number)
        }
        guard !numbers.isEmpty else { return nil }
        return RunChange(operations: operations) {
            for number in numbers { host.notifyWaiters(of: number, .failure(error)) }
        }
    }

    /// Stalls the run if one of the messages becomes a dead letter, and its dead-letter queue is full.
    func requireRoom(for messages: [PlannedMessage]) throws(RunClosed) {
        var queues: Set<String> = []
        for planned in messages {
            let isLast: Bool = planned.fate == .retried && retryRules(for: planned.message) == nil
            guard isLast || planned.fate == .deadLetter, queues.insert(planned.message.queue).inserted else {
                continue
            }
            try requireRoom(forDeadLetter: planned.message)
        }
    }

    /// Expires old dead letters, and stalls the run if the dead-letter queue of a message is still full.
    private func requireRoom(forDeadLetter message: TakenMessage) throws(RunClosed) {
        let queue = host.kind.deadLetters.queue(for: message.queue)
        var progress = queues.expire(in: [queue], host)
        while progress == .unfinished, queues.deadLetterRejection(by: queue, host) != nil {
            progress = queues.expire(in: [queue], host)
        }
        guard let rejection = queues.deadLetterRejection(by: queue, host) else { return }
        throw recorder.stall(
            """
            a dead letter cannot be kept, because \(rejection.cause(in: queue)); \(rejection.remedy), and \
            recover the run
            """)
    }

    /// Returns the rules of a message's queue, or nil if the message has no attempts left.
    private func retryRules(for message: TakenMessage) -> QueueRules? {
        guard let rules = host.kind.queues[message.queue]?.rules else { return nil }
        return message.deliveryCount < UInt64(rules.attemptsMax) ? rules : nil
    }

    // MARK: Releasing

    /// Returns the operation that records the release of a received message, or nil if it is already
    /// recorded.
    private func markReleased(_ message: TakenMessage, at node: Node, index: Int) -> TurnOperation? {
        let needsDistinction: Bool = host.kind.expectsReply(to: message)
        let number: UInt64 = message.number
        return settle(
            at: node, index: index,
            as: needsDistinction ? .release(message: number) : .completion(message: number))
    }

    private func settle(at node: Node, index: Int, as operation: HistoryOperation) -> TurnOperation? {
        guard let place = visitCompletion(at: node, index: index), place.recorded == nil else { return nil }
        return recorder.addEntry(operation, at: place.node)
    }

    /// Gives messages the fates that a plan has chosen. A returned message has not used an attempt (W42).
    /// - Parameter error: The response to the senders of new dead letters.
    /// - Parameter kept: The operations whose pending rollbacks the command discards.
    func apply(
        _ messages: [PlannedMessage], because error: any Error = Self.interruption,
        cause: DeliveryFailure? = nil, keeping kept: [HistoryPath] = []
    ) -> RunChange {
        var operations: [TurnOperation] = []
        var letters: [TakenMessage] = []
        for planned in messages {
            switch (planned.fate, planned.place) {
            case (.returned, _):
                operations += remove(planned)
                operations.append(reinsert(planned.message))
            case (.retried, _):
                operations += remove(planned)
                if let rules = retryRules(for: planned.message) {
                    operations.append(redeliver(planned.message, by: rules))
                } else {
                    letters.append(planned.message)
                }
            case (.deadLetter, .held), (.deadLetter, .queued):
                operations += remove(planned)
                letters.append(planned.message)
            case (.deadLetter, _), (.returnedAfterRollback, _), (.consumed, _), (.discarded, _),
                (.deleted, _):
                continue
            }
        }
        guard !letters.isEmpty else { return RunChange(operations: operations) }
        // The run may read its own dead-letter queue.
        offers.messageArrived()
        let unreversed: [UInt64: [String]] = unreversedWork(after: messages, keeping: kept)
        let (failures, notify) = queues.fail(letters, error, cause: cause, unreversed: unreversed, host)
        return RunChange(operations: operations + failures, onCommit: notify)
    }

    /// Names the work that has followed each held message, by the number of the message.
    private func unreversedWork(
        after messages: [PlannedMessage], keeping kept: [HistoryPath]
    ) -> [UInt64: [String]] {
        let work: UnreversedWork = RunPlans(host, shared).unreversedWork(keeping: kept)
        var namesByBatch: [HistoryPath: [String]] = [:]
        var names: [UInt64: [String]] = [:]
        for planned in messages {
            guard case .held(let next, _) = planned.place else { continue }
            if namesByBatch[next] == nil { namesByBatch[next] = work.names(after: next) }
            names[planned.message.number] = namesByBatch[next]
        }
        return names
    }

    /// Fails the senders that await a reply to the messages that a restart or a rewind discards.
    func answerDiscarded(by plan: RunPlan) -> RunChange {
        let unanswered: [TakenMessage] = plan.messages(.discarded).map(\.message).filter {
            shared.core.history.uncompletedMessages[$0.number] != nil
        }
        guard !unanswered.isEmpty else { return RunChange() }
        let error = ActorError(.messageCancelled, "an operator discarded the message")
        let replies: [TurnOperation] = unanswered.flatMap { queues.storeReply(to: $0, .failure(error), host) }
        return RunChange(operations: replies) {
            for message in unanswered { host.notifyWaiters(of: message.number, .failure(error)) }
        }
    }

    static let interruption: Unretryable = Unretryable(
        "the handler was interrupted, and its work was not rolled back")

    /// Takes a message from the scope or the queue that has it.
    private func remove(_ planned: PlannedMessage) -> [TurnOperation] {
        switch planned.place {
        case .held(let next, let index):
            guard let node = shared.core.history.node(at: next) else { return [] }
            let release = markReleased(planned.message, at: node, index: index)
            return release.map { [$0] } ?? []
        case .queued: return [delete(planned.message.number)]
        case .deadLetter(let number): return [delete(number)]
        case .history: return []
        }
    }

    private func delete(_ number: UInt64) -> TurnOperation {
        queues.remove(numbers: [number])
        return .deleteMessage(number)
    }

    /// Puts a message back into its queue, in its old position.
    func reinsert(_ message: TakenMessage) -> TurnOperation {
        offers.messageArrived()
        return queues.reinsert(message, after: .zero, delivery: message.deliveryCount, host)
    }

    /// Queues a message for its next attempt (W34).
    private func redeliver(_ message: TakenMessage, by rules: QueueRules) -> TurnOperation {
        // Another branch may be waiting for the message.
        offers.messageArrived()
        return queues.reinsert(
            message, after: rules.visibilityTimeout, delivery: message.deliveryCount + 1, host)
    }
}
