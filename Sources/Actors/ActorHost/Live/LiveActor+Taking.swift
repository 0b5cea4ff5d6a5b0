import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import MailboxCore
import Synchronization
import TimeAndChance
import WorkflowCore

/// Lets a run take messages from its queues, and complete them.
extension LiveActor {
    @concurrent func next(
        _ request: NextRequest
    ) async throws -> (node: WorkflowCore.Node, taken: [TakenMessage]) {
        try await operation { self.startNext(request, $0) }
    }

    private func startNext(
        _ request: NextRequest,
        _ resume: @escaping (Result<(node: WorkflowCore.Node, taken: [TakenMessage]), any Error>) -> Void
    ) {
        guard let (node, recorded) = visit(.name(request.name), .next, in: request.scope) else {
            return resume(.failure(RunClosed()))
        }
        var deadline: UInt64?
        if case .next(let recordedDeadline, let taken) = recorded {
            if let taken {
                guard !taken.isEmpty || request.within != nil else {
                    stall(Self.waitedInVain(run.history.path(of: node)))
                    return resume(.failure(RunClosed()))
                }
                return resume(.success((node, taken)))
            }
            // The code may wait without a limit by now.
            deadline = request.within == nil ? nil : recordedDeadline
        } else if let within = request.within {
            deadline = (now + within).rawValue
        }
        // Taking messages and recording that is one commit (W31).
        let took = { [self] (messages: [TakenMessage]) in
            let gone = shard.settings.rules.contains(.takenWithRecord) ? messages : []
            if shard.store.formatVersion >= .v3 { run.history.digest(messages, at: node) }
            record(
                [entry(.next(deadline: deadline, taken: messages), at: node)]
                    + gone.map { .delete(.message, id: TurnOperation.itemID($0.number)) }
            ) {}
            afterRecord { resume(.success((node, messages))) }
        }
        expireMessages(in: request.queues)
        let isOverdue = deadline ?? .max <= now.rawValue
        // After downtime, the timeout may have been due before the message arrived.
        let mayEnd = isAheadOfOtherEvents && (code.catchUp == nil || recorded == nil || !isOverdue)
        let messages = mayEnd ? mailbox.take(from: request.queues, upTo: request.limit, at: now.rawValue) : []
        if !messages.isEmpty {
            return took(messages.map(TakenMessage.init))
        }
        let timeOut = { [self] in
            record([entry(.next(deadline: deadline, taken: []), at: node)]) { resume(.success((node, []))) }
        }
        if isOverdue, mayEnd { return timeOut() }
        if recorded == nil, deadline != nil {
            record([entry(.next(deadline: deadline, taken: nil), at: node)]) {}
        }
        wait(
            for: .message(queues: request.queues, limit: request.limit), at: node, until: deadline,
            CodeWait(due: timeOut, taken: took, close: { resume(.failure(RunClosed())) }))
    }

    static func waitedInVain(_ path: HistoryPath) -> String {
        "the history records a timeout at \"\(path)\", but the code waits there without a timeout"
    }

    /// Gives waiting messages to the run, if it waits for such.
    /// - Parameter horizon: during a catch-up, the time up to which events are handled now.
    func offerMessages(availableAt horizon: Timestamp? = nil) {
        guard code.catchUp == nil || horizon != nil else { return continueCatchUp() }
        for (ticket, wait) in run.waits.sorted(by: { $0.key < $1.key }) {
            guard case .message(let queues, let limit) = wait.goal else { continue }
            expireMessages(in: queues)
            if let horizon, mailbox.firstAvailability(in: queues) ?? .max > horizon.rawValue { continue }
            let messages = mailbox.take(from: queues, upTo: limit, at: (horizon ?? now).rawValue)
            if !messages.isEmpty { give(messages, to: ticket) }
        }
    }

    /// A wait of the run's code ends with messages.
    func give(_ messages: [QueuedMessage], to ticket: RunCore.Ticket) {
        guard run.endWait(ticket) else { return }
        code.waits.removeValue(forKey: ticket)?.taken?(messages.map(TakenMessage.init))
    }

    @concurrent func complete(
        _ message: TakenMessage, node: WorkflowCore.Node, index: Int, reply: [UInt8]
    ) async throws {
        let branch = RunBranch.current ?? .root
        try await operation { (resume: @escaping @Sendable (Result<Void, any Error>) -> Void) in
            guard !self.run.isClosed, self.run.history.isOpen(node) else {
                return resume(.failure(RunClosed()))
            }
            guard self.run.history.branch(of: node) == branch else {
                return resume(.failure(MessageOfAnotherBranch(number: message.number)))
            }
            guard let completion = self.completion(of: message, at: node, index, reply) else {
                return resume(.failure(MessageAlreadyCompleted(number: message.number)))
            }
            if completion.operations.isEmpty { return resume(.success(())) }
            self.record(completion.operations) {
                completion.tell()
                resume(.success(()))
            }
        }
    }

    /// What completing a message takes: nothing on a replay; nil if the code completes it a second time.
    func completion(
        of message: TakenMessage, at node: WorkflowCore.Node, _ index: Int, _ reply: [UInt8]
    ) -> (operations: [TurnOperation], tell: () -> Void)? {
        guard let place = completionPlace(node, index) else { return nil }
        if place.recorded != nil { return ([], {}) }
        var operations = [entry(.completion(message: message.number), at: place.node)]
        let answer = ActorReply.completed(Payload(reply))
        operations += self.answer(message.requester, .success(answer))
        return (operations, { [self] in tellWaiters(of: message.number, .success(answer)) })
    }

    /// Where the completion of a message is recorded; nil the second time that this life asks.
    func completionPlace(
        _ node: WorkflowCore.Node, _ index: Int
    ) -> (node: WorkflowCore.Node, recorded: HistoryOperation?)? {
        try? run.history.visit(.iteration(UInt64(index)), kind: .completion, in: node)
    }
}

extension TakenMessage {
    init(_ message: QueuedMessage) {
        self.init(
            number: message.number, queue: message.queue, body: message.body, requester: message.requester,
            priority: message.priority, delivery: message.delivery, keyHash: message.keyHash,
            sender: message.sender)
    }
}
