import Apus
import ApusActorCore
import ApusBase
import ApusWorkflowCore
import Logging

/// Handles messages that are still queued when a run ends or calls `endIfQueuesAreEmpty`.
struct LeftoverMessages {
    let run: RunContext

    /// The queues that contain messages. Dead-letter queues are excluded, because they need no consumer.
    private var counts: [(queue: String, count: Int)] {
        run.host.queues.mailbox.counts.filter { queue, count in
            count > 0 && !run.host.kind.queues.values.contains { $0.rules.deadLetterQueue == queue }
        }
    }

    /// Completes the run unless a message is queued. No message can arrive between the check and the end.
    /// - Throws: `RunClosed` to stop the workflow if the run ends, or stalls because a fork is open.
    func endRunIfEmpty(
        _ name: String, in scope: WorkflowCore.Node, output: [UInt8], resuming call: OpenOperation<Void>
    ) throws {
        let (node, recorded) = try run.visit(name, kind: .turn, in: scope)
        // A run that replays this entry did not end here, so its queues were not empty.
        guard recorded == nil else {
            call.succeed()
            return
        }
        guard run.forks.isEmpty else {
            throw run.stall("\"\(name)\" cannot end the run inside a branch; move it after the join or race")
        }
        run.host.queues.expire(in: counts.map(\.queue), run.host)
        guard counts.isEmpty else {
            run.host.record([addEntry(at: node)], then: call.succeed)
            return
        }
        run.execution.complete(with: output, at: node)
        throw RunClosed()
    }

    /// Adds a history entry that stores whether the queues were empty.
    func addEntry(at node: WorkflowCore.Node) -> TurnOperation {
        run.addEntry(.turn(.completed(value: Array("\(counts.isEmpty)".utf8))), at: node)
    }

    /// Passes the unread messages to `onUnreadMessages` if `runsHook` is true, and logs any that remain.
    /// - Returns: The hook's turn, which must be written in the record that ends the run.
    func handle(runsHook: Bool) -> RecordableTurn? {
        let queues = run.host.queues
        guard queues.mailbox.count > 0, !counts.isEmpty else { return nil }
        defer { logRemaining() }
        return runsHook ? offer(counts.flatMap { queues.mailbox.messages(in: $0.queue) }) : nil
    }

    /// Runs `onUnreadMessages`, and removes the messages that it takes. The caller must record the turn.
    /// Returns nil, and keeps all messages, if the actor has no such hook or the hook fails.
    func offer(_ messages: [QueuedMessage]) -> RecordableTurn? {
        let host = run.host
        let queues = run.host.queues
        guard let hooks = host.instance as? any UnreadMessageHook else { return nil }
        var taken: Set<UInt64> = []
        let turn = host.turns.performHook("onUnreadMessages", in: run.traces.trace(at: .root)) {
            let result = try hooks.handleUnread(messages, status: run.state.core.record.status, now: run.now)
            taken = result.taken
            return result.effects
        }
        guard var turn else { return nil }
        if !taken.isEmpty { queues.remove(numbers: taken) }
        for message in messages where taken.contains(message.number) {
            let reply = queues.storeReply(message.requester, .failure(.runEnded), host)
            turn.operations += [.deleteMessage(message.number)] + reply
        }
        return turn
    }

    private func logRemaining() {
        let list = counts.map { "\($0.count) in \"\($0.queue)\"" }.joined(separator: ", ")
        guard !list.isEmpty else { return }
        run.host.logger.warning(
            """
            the run of \(run.host.address) ended with unread messages (\(list)); handle them in \
            `onUnreadMessages`, or end the run with `endIfQueuesAreEmpty`
            """)
    }
}
