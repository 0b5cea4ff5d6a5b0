import Apus
import ApusActorCore
import ApusBase
import ApusWorkflowCore
import Logging

/// Handles messages that are still queued when a run ends or calls `endIfQueuesAreEmpty`.
struct LeftoverMessages {
    /// The size of the largest queue that `onUnreadMessages` can take, because it is read into memory.
    static let takenBytesMax: Int = 256 << 20

    /// The limits of `failRequests`, which must fit in one record.
    private static let failedRequestsMax: Int = 20_000
    private static let keptRequestBytesMax: Int = 4 << 20

    let recorder: RunRecorder

    private var host: any RunHost { recorder.host }

    /// The queues that contain messages. Dead-letter queues are excluded, because they need no consumer.
    private var counts: [(queue: String, count: Int)] {
        host.queues.mailbox.counts.filter { queue, count in
            count > 0 && !host.kind.deadLetters.contains(queue)
        }
    }

    private var unexpiredCounts: [(queue: String, count: Int)] {
        counts.map { ($0.queue, host.queues.unexpiredCount(in: $0.queue, host)) }.filter { $0.count > 0 }
    }

    /// Completes the run unless a message is queued. No message can arrive between the check and the end.
    /// - Throws: `RunClosed` to stop the workflow if the run ends, or stalls because a fork is open.
    func endRunIfEmpty(
        _ name: String, in scope: WorkflowCore.Node, output: [UInt8], resuming call: OpenOperation<Void>
    ) throws {
        let (node, recorded) = try recorder.visit(name, kind: .turn, in: scope)
        // A run that replays this entry did not end here, so its queues were not empty.
        guard recorded == nil else {
            call.succeed()
            return
        }
        guard !recorder.hasOpenForks else {
            throw recorder.stall(
                "\"\(name)\" cannot end the run inside a branch; move it after the join or race")
        }
        try endRunAfterExpiry(at: node, output: output, resuming: call)
    }

    /// Deletes one batch of expired messages in each round, and then completes the run if none is queued.
    private func endRunAfterExpiry(
        at node: WorkflowCore.Node, output: [UInt8], resuming call: OpenOperation<Void>
    ) throws {
        let expiry = host.queues.expire(in: counts.map(\.queue), host)
        guard expiry == .finished else {
            host.scheduleNextRound {
                do {
                    try recorder.requireOpen(node)
                    try endRunAfterExpiry(at: node, output: output, resuming: call)
                } catch {
                    call.resume(.failure(error))
                }
                host.settleRun()
            }
            return
        }
        guard counts.isEmpty else {
            host.record([addEntry(at: node)], then: call.succeed)
            return
        }
        host.execution.complete(with: output, at: node)
        throw RunClosed()
    }

    /// Adds a history entry that stores whether the queues were empty.
    func addEntry(at node: WorkflowCore.Node) -> TurnOperation {
        recorder.addEntry(.turn(.completed(value: Array("\(counts.isEmpty)".utf8))), at: node)
    }

    /// Passes the unread messages to `onUnreadMessages` if `runsHook` is true, and logs any that remain.
    /// - Returns: The hook's turn, which must be written in the record that ends the run.
    func handle(runsHook: Bool) -> RecordableTurn? {
        let queues = host.queues
        guard queues.mailbox.count > 0, !unexpiredCounts.isEmpty else { return nil }
        defer { logRemaining() }
        guard runsHook else { return nil }
        var cutoffs: [String: UInt64] = [:]
        for (queue, _) in counts { cutoffs[queue] = host.kind.expiryCutoff(ofQueue: queue, at: host.now) }
        let mailbox = queues.mailbox
        return offer { [cutoffs] queue in
            guard let cutoff = cutoffs[queue], let unexpired = mailbox.summary(of: queue, since: cutoff)
            else { return [] }
            guard unexpired.byteCount <= Self.takenBytesMax else {
                throw ActorError.tooLarge("the content of queue \"\(queue)\"", limit: Self.takenBytesMax)
            }
            return Array(mailbox.messages(in: queue, since: cutoff))
        }
    }

    /// Runs `onUnreadMessages`, and removes the messages that it takes. The caller must record the turn.
    /// Returns nil, and keeps all messages, if the actor has no such hook or the hook fails.
    func offer(_ messages: @escaping UnreadMessageReader) -> RecordableTurn? {
        let queues = host.queues
        guard let hooks = host.instance as? any UnreadMessageHook else { return nil }
        var taken: [QueuedMessage] = []
        let status = recorder.status
        let now = host.now
        let turn = host.turns.performHook("onUnreadMessages", in: recorder.traces.trace(at: .root)) {
            let result = try hooks.handleUnread(messages, status: status, now: now)
            taken = result.taken
            return result.effects
        }
        guard var turn else { return nil }
        queues.remove(numbers: Set(taken.map(\.number)))
        for message in taken { turn.operations += queues.delete(message, with: .runEnded, host) }
        return turn
    }

    /// Fails the queued requests of a run that has ended, so that no later command executes them (W300).
    ///
    /// They become dead letters, except that those beyond `keptRequestBytesMax` are deleted.
    func failRequests() -> RunChange {
        let queues: QueuePart = host.queues
        var letters: [TakenMessage] = []
        var numbers: [UInt64] = []
        var operations: [TurnOperation] = []
        var byteCount: Int = 0
        for (queue, _) in counts where host.kind.queues[queue]?.isCompletable == true {
            let cutoff: UInt64 = host.kind.expiryCutoff(ofQueue: queue, at: host.now)
            for message in queues.mailbox.messages(in: queue, since: cutoff) {
                guard numbers.count < Self.failedRequestsMax else { break }
                guard message.requester != nil || host.hasWaiters(of: message.number) else { continue }
                numbers.append(message.number)
                byteCount += message.byteCount
                if byteCount <= Self.keptRequestBytesMax {
                    letters.append(TakenMessage(message))
                    operations.append(.deleteMessage(message.number))
                } else {
                    operations += queues.delete(message, with: .runEnded, host)
                }
            }
        }
        guard !numbers.isEmpty else { return RunChange() }
        queues.remove(numbers: Set(numbers))
        let (failures, notify) = queues.fail(letters, ActorError.runEnded, host)
        return RunChange(operations: operations + failures) {
            notify()
            for number in numbers { host.notifyWaiters(of: number, .failure(.runEnded)) }
        }
    }

    private func logRemaining() {
        let list = unexpiredCounts.map { "\($0.count) in \"\($0.queue)\"" }.joined(separator: ", ")
        guard !list.isEmpty else { return }
        host.logger.warning(
            """
            the run of \(host.address) ended with unread messages (\(list)); handle them in \
            `onUnreadMessages`, or end the run with `endIfQueuesAreEmpty`
            """)
    }
}
