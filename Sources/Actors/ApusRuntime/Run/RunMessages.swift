import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Takes messages from the actor's queues for the run, and completes, redelivers or discards them.
struct RunMessages {
    typealias Node = WorkflowCore.Node
    /// A message, the `next` operation that took it, and its index in that operation's batch.
    typealias TakenEntry = (message: TakenMessage, node: Node, index: Int)
    typealias NextCall = OpenOperation<(node: Node, taken: [TakenMessage])>

    /// The number of conditions that a run evaluates before the shard serves its other actors.
    private static let evaluationsPerJob: Int = 2_048

    let run: RunContext
    private var queues: QueuePart { run.host.queues }

    // MARK: Taking

    /// Returns the recorded messages of a `next` operation, or receives new ones. Stalls the run if the
    /// history records a timeout that the code no longer has.
    func next(_ request: MessageWaitRequest, resuming call: NextCall) throws {
        run.review?.wait(request)
        // Ask before the visit, which removes the wait from the stored position.
        let beganWithoutTimeout =
            request.timeout != nil && run.state.core.wasWaiting(at: request.name, in: request.scope)
        let (node, recorded) = try run.visit(request.name, kind: .next, in: request.scope)
        var deadline = request.timeout.map { (run.now + $0).rawValue }
        switch recorded {
        case .next(_, var taken?):
            let hasTimedOut = taken.isEmpty
            if hasTimedOut, request.timeout == nil { throw run.waits.stallForMissingTimeout(at: node) }
            // A deploy may have renamed the queue since the messages were recorded.
            for index in taken.indices {
                taken[index].queue = run.host.kind.storedNames.queue(taken[index].queue)
            }
            run.traces.didTake(taken, in: request.scope)
            call.resume(.success((node, taken)))
            return
        case .next(let recordedDeadline, nil):
            // Use the recorded deadline, unless a deployment has removed the timeout.
            if deadline != nil { deadline = recordedDeadline }
        default:
            // A wait that began without a timeout does not get one from a deploy (W107).
            if beganWithoutTimeout { deadline = nil }
        }
        try receive(request, at: node, recorded: recorded, until: deadline, resuming: call)
    }

    /// Takes available messages, times out, or waits for either event.
    private func receive(
        _ request: MessageWaitRequest, at node: Node, recorded: HistoryOperation?, until deadline: UInt64?,
        resuming call: NextCall
    ) throws {
        // A wait with a filter or a batch window has exactly one queue.
        let selector = request.filter.map { MessageSelector($0, in: request.queues[0]) }
        let batch = request.batchWindow.map {
            BatchWindow($0, size: request.limit, in: request.queues[0], of: run.host)
        }
        // The fork that this wait stops, if it belongs to `Workflow.run(_:until:)`.
        let forkToStop = selector?.awaitsStopMessage == true ? run.forks.fork(stoppedBy: request.scope) : nil
        let didTake = { (messages: [TakenMessage]) in
            if let forkToStop { run.stopGate.block(forkToStop) }
            run.traces.didTake(messages, in: request.scope)
            record(taken: messages, at: node, deadline: deadline)
            run.waits.afterRecord { call.resume(.success((node, messages))) }
        }
        // The history and the caller both represent a timeout as an empty batch.
        let timeOut = {
            let entry = run.addEntry(.next(deadline: deadline, taken: []), at: node)
            run.host.record([entry]) { call.resume(.success((node, []))) }
        }
        queues.expire(in: request.queues, run.host)
        let isOverdue = deadline.map { $0 <= run.now.rawValue } ?? false
        let mustWait =
            run.receivers.isOffering || mustAwaitCatchUp(hasExpiredEntry: recorded != nil && isOverdue)
        // A stop message takes effect before all overdue events.
        let mayTakeNow = forkToStop != nil || !mustWait
        if mayTakeNow { promoteDueMessages(of: batch, at: run.now) }
        if mayTakeNow, !isCollecting(batch, at: run.now) {
            var pass = MessageSelector.Pass()
            let messages = take(
                from: request.queues, upTo: request.limit, matching: selector, at: run.now, for: node,
                pass: &pass)
            // The filter may have stalled the run.
            try run.requireOpen(node)
            if !messages.isEmpty {
                didTake(messages)
                return
            }
            if isOverdue {
                timeOut()
                return
            }
        }
        recordDeadlineIfChanged(deadline, at: node, recorded: recorded)
        run.waits.add(
            .message(queues: request.queues, limit: request.limit), at: node, until: deadline,
            callbacks: RunWaits.Wait(
                call: call, onDeadline: timeOut, onMessages: didTake, selector: selector, batch: batch))
        if let forkToStop { run.stopGate.unblock(forkToStop) }
        run.host.report(.waitBegan)
    }

    /// Whether the catch-up must order a receive among other events. If its recorded deadline passed during
    /// downtime, the catch-up also decides whether the timeout or a message came first.
    private func mustAwaitCatchUp(hasExpiredEntry: Bool) -> Bool {
        run.catchUp.isActive && (hasExpiredEntry || !run.catchUp.isAheadOfOtherEvents)
    }

    /// Records a pending wait, which needs an entry only to store or change its deadline.
    private func recordDeadlineIfChanged(_ deadline: UInt64?, at node: Node, recorded: HistoryOperation?) {
        let pending = HistoryOperation.next(deadline: deadline, taken: nil)
        let needsEntry = recorded == nil ? deadline != nil : recorded != pending
        if needsEntry { run.host.record([run.addEntry(pending, at: node)]) }
    }

    /// Dequeues messages and adds them to the history in the same record (W31).
    private func record(taken messages: [TakenMessage], at node: Node, deadline: UInt64?) {
        // Only tests switch this rule off.
        let removed = run.host.settings.rules.contains(.atomicDequeue) ? messages : []
        if run.host.formatVersion >= .v3 { run.state.core.history.addToDigest(messages, at: node) }
        let entry = run.addEntry(.next(deadline: deadline, taken: messages), at: node)
        run.host.record([entry] + removed.map { .deleteMessage($0.number) })
    }

    /// Adds the delayed messages that are due at `time` to a wait's batch, if it has one.
    private func promoteDueMessages(of batch: BatchWindow?, at time: Timestamp) {
        if let batch { queues.promoteDue(in: batch.queue, at: time.rawValue) }
    }

    /// Whether a wait has a batch that is neither full nor due.
    private func isCollecting(_ batch: BatchWindow?, at time: Timestamp) -> Bool {
        guard let batch else { return false }
        guard let due = batch.dueTime(in: queues.mailbox) else { return true }
        return due > time.rawValue
    }

    /// Dequeues up to `limit` messages, or the first message that matches `selector`. During a catch-up, the
    /// selector ignores messages that arrived after `horizon`.
    private func take(
        from names: [String], upTo limit: Int, matching selector: MessageSelector?, at time: Timestamp,
        horizon: Timestamp? = nil, for node: Node, pass: inout MessageSelector.Pass
    ) -> [TakenMessage] {
        guard let selector else {
            return queues.take(from: names, upTo: limit, at: time.rawValue).map(TakenMessage.init)
        }
        let message = selector.select(at: time, in: run, pass: &pass)
        // Check that the scope is still open, because it can be closed while the user's filter runs.
        guard let message, run.isOpen(node) else { return [] }
        if let horizon, message.enqueuedAt > horizon.rawValue { return [] }
        queues.remove(message)
        return [TakenMessage(message)]
    }

    /// Delivers queued messages to the waiting operations. During a catch-up, only messages available by
    /// `horizon` are delivered.
    func offer(availableAt horizon: Timestamp? = nil) {
        if let horizon {
            serveWaits(horizon: horizon)
        } else if run.catchUp.isActive {
            // A catch-up delivers messages in the order of their times. Only stop messages bypass it.
            run.catchUp.continueIfReady()
            if run.state.waits.stopCount > 0 { scheduleOffer(by: run.host.executor.performNext) }
        } else if run.state.waits.filterCount > 0 {
            // Run filters in a separate job. They are user code, and a trap must not fail the request.
            scheduleOffer(by: run.host.executor.performNext)
        } else {
            serveWaits(horizon: nil)
        }
    }

    /// Offers the messages in a later job of the shard, unless one is already queued.
    private func scheduleOffer(by post: (@escaping @Sendable () -> Void) -> Void) {
        guard !run.state.receivers.isOfferScheduled else { return }
        run.state.receivers.isOfferScheduled = true
        post {
            run.host.whenOutsideTurn {
                run.state.receivers.isOfferScheduled = false
                serveWaits(horizon: nil)
                if run.host.isAwake { run.host.armTimer() }
            }
        }
    }

    /// Ends each wait that can take a message at `horizon`, or now if `horizon` is nil, oldest first.
    private func serveWaits(horizon: Timestamp?) {
        let servesOnlyStops = horizon == nil && run.catchUp.isActive
        if !servesOnlyStops { queues.expire(in: run.state.core.waits.queues, run.host) }
        let time = horizon ?? run.now
        var pass = MessageSelector.Pass()
        var previous: RunCore.Ticket = 0
        while let ticket = run.receivers.nextCandidate(after: previous, at: time, horizon: horizon) {
            previous = ticket
            if servesOnlyStops, run.waits.selector(of: ticket)?.awaitsStopMessage != true { continue }
            if !run.catchUp.isActive, pass.evaluationCount >= Self.evaluationsPerJob {
                scheduleOffer(by: run.host.executor.postToNextRound)
                return
            }
            serve(ticket, at: time, horizon: horizon, pass: &pass)
        }
    }

    private func serve(
        _ ticket: RunCore.Ticket, at time: Timestamp, horizon: Timestamp?, pass: inout MessageSelector.Pass
    ) {
        guard let wait = run.state.core.waits[ticket], case .message(let names, let limit) = wait.goal else {
            return
        }
        queues.expire(in: names, run.host)
        let batch = run.state.waits.batches[ticket]
        promoteDueMessages(of: batch, at: time)
        if isCollecting(batch, at: time) { return }
        let messages = take(
            from: names, upTo: limit, matching: run.waits.selector(of: ticket), at: time, horizon: horizon,
            for: wait.node, pass: &pass)
        guard !messages.isEmpty else { return }
        let ended = run.waits.end(ticket)
        ended?.onMessages?(messages)
    }

    /// Returns the oldest wait on a queue if it accepts any single message. Returns nil if there is no wait,
    /// or if the oldest has a filter or collects a batch.
    func firstWait(on queue: String) -> RunCore.Ticket? {
        guard let ticket = run.state.core.waits.receiver(on: queue) else { return nil }
        let acceptsAnyMessage =
            run.waits.selector(of: ticket) == nil && run.state.waits.batches[ticket] == nil
        return acceptsAnyMessage ? ticket : nil
    }

    /// Passes a new message to the oldest wait without queuing it, and calls `then` after the commit. The
    /// run's next turns share that commit.
    func deliverDirectly(_ message: QueuedMessage, then: @escaping () -> Void) {
        run.waits.setRunsAhead(true)
        if let ticket = firstWait(on: message.queue) {
            run.waits.end(ticket)?.onMessages?([TakenMessage(message)])
        }
        run.host.whenCommitted {
            run.waits.setRunsAhead(false)
            then()
        }
    }

    /// Returns the earliest time at which a delayed message or a batch becomes available in the named queues.
    func nextVisibility(for names: [String]) -> UInt64? {
        var next = queues.mailbox.nextVisibleTime(in: names)
        for batch in run.state.waits.batches.values where names.contains(batch.queue) {
            if let due = batch.dueTime(in: queues.mailbox) { next = min(due, next ?? .max) }
        }
        return next
    }

    // MARK: Completing

    /// Completes a message with `reply`. The call returns after the commit, or at once during a replay.
    func complete(
        _ taken: TakenEntry, with reply: [UInt8], in branch: Node, resuming call: OpenOperation<Void>
    ) throws {
        try run.requireOpen(taken.node)
        try requireTaken(taken.message, at: taken.node, by: branch)
        let change = try markCompleted(taken, with: reply)
        guard let change else {
            call.succeed()
            return
        }
        run.host.record(change + RunChange(onCommit: call.succeed))
    }

    /// Throws unless `branch` is the branch that received the message.
    func requireTaken(_ message: TakenMessage, at node: Node, by branch: Node) throws {
        if run.state.core.history.branch(of: node) != branch {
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
        let entry = run.addEntry(.completion(message: message.number), at: place.node)
        let storedReply = queues.storeReply(message.requester, .success(result), run.host)
        return RunChange(operations: [entry] + storedReply) {
            run.host.notifyWaiters(of: message.number, .success(result))
        }
    }

    /// Visits the history node for a message's completion. Returns nil if this execution has already visited
    /// it.
    func visitCompletion(at node: Node, index: Int) -> (node: Node, recorded: HistoryOperation?)? {
        try? run.state.core.history.visit(.iteration(UInt64(index)), kind: .completion, in: node)
    }

    // MARK: Releasing

    /// Returns the operation that records the release of a received message, or nil if it is already
    /// recorded.
    private func markReleased(_ message: TakenMessage, at node: Node, index: Int) -> TurnOperation? {
        guard let place = visitCompletion(at: node, index: index), place.recorded == nil else { return nil }
        return run.addEntry(.completion(message: message.number), at: place.node)
    }

    /// Returns the messages of cancelled scopes to their queues, without counting a delivery (W42).
    func requeue(from scopes: [Node]) -> [TurnOperation] {
        let taken = scopes.flatMap { run.state.core.history.takenMessages(in: $0) }
        var operations: [TurnOperation] = []
        for (node, index, message) in taken {
            let release = markReleased(message, at: node, index: index)
            if let release { operations += [release, reinsert(message)] }
        }
        return operations
    }

    /// Puts a message back into its queue, in its old position.
    func reinsert(_ message: TakenMessage) -> TurnOperation {
        queues.reinsert(message, after: .zero, delivery: message.deliveryCount, run.host)
    }

    /// Redelivers or discards the messages that a failed scope has taken and not completed (W34).
    /// - Parameter then: Called after the change is committed, or at once if the scope holds no messages.
    func release(takenIn scope: Node, because error: any Error, then: @escaping () -> Void = {}) {
        let change = release(scope, because: error, mayRedeliver: true) + RunChange(onCommit: then)
        guard !change.operations.isEmpty else {
            then()
            return
        }
        run.host.record(change)
        // Another branch may be waiting for the redelivered messages.
        offer()
    }

    /// Fails all uncompleted and requeued messages when the run ends with an error.
    func releaseAll(_ error: any Error) -> RunChange {
        // Release the messages of all active scopes, because a command can end the run inside a loop or
        // branch.
        var held: [RunChange] = []
        for scope in run.forks.activeScopes {
            held.append(release(scope, because: error, mayRedeliver: false))
        }
        let requeued = queues.removeRedelivered().map(TakenMessage.init)
        let operations = held.flatMap(\.operations) + requeued.map { .deleteMessage($0.number) }
        let released = RunChange(operations: operations) { [held] in
            for change in held { change.onCommit() }
        }
        let discarded = discard(requeued, because: error)
        return released + discarded
    }

    /// Requeues a scope's uncompleted messages if they may be delivered again, and discards the others.
    private func release(_ scope: Node, because error: any Error, mayRedeliver: Bool) -> RunChange {
        var operations: [TurnOperation] = []
        var lost: [TakenMessage] = []
        for (node, index, message) in run.state.core.history.takenMessages(in: scope) {
            guard queues.requiresCompletion(message, run.host) else { continue }
            let settled = markReleased(message, at: node, index: index)
            guard let settled else { continue }
            operations.append(settled)
            if mayRedeliver, let rules = run.host.kind.queues[message.queue]?.rules,
                message.deliveryCount < UInt64(rules.attemptsMax)
            {
                let redelivery = queues.reinsert(
                    message, after: rules.visibilityTimeout, delivery: message.deliveryCount + 1, run.host)
                operations.append(redelivery)
            } else {
                lost.append(message)
            }
        }
        let discarded = discard(lost, because: error)
        return RunChange(operations: operations) + discarded
    }

    /// Moves messages to their dead-letter queues, and returns an error to any senders that await a reply.
    private func discard(_ messages: [TakenMessage], because error: any Error) -> RunChange {
        let (operations, notify) = queues.fail(messages, error, run.host)
        return RunChange(operations: operations, onCommit: notify)
    }
}

extension TakenMessage {
    init(_ message: QueuedMessage) {
        self.init(
            number: message.number, queue: message.queue, body: message.body, requester: message.requester,
            priority: message.priority, delivery: message.deliveryCount, keyHash: message.keyHash,
            sender: message.sender, origin: message.originalNumber)
    }
}

extension TurnOperation {
    static func deleteMessage(_ number: UInt64) -> TurnOperation { .delete(.message, id: itemID(number)) }
}
