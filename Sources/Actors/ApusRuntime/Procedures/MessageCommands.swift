import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Performs the management commands that cancel, purge and redeliver queued messages, each as one record.
///
/// Each method returns nil if it recorded a change, or a message that explains why nothing changed.
struct MessageCommands {
    /// The maximum number of messages that one command redelivers.
    static let batchMax = 500
    private static let batchBytesMax = 1 << 20

    let actor: LiveActor
    /// Adds the command to the run record, and prepares a response that contains `detail`.
    let recordCommand: (_ detail: String) -> RunChange

    private var queues: QueuePart { actor.parts.queues }
    private var contents: QueueContents { QueueContents(queues, of: actor.kind, at: actor.now) }

    /// Deletes a message, and fails the request of a sender that waits for its reply.
    func cancel(_ number: UInt64, in queue: String, _ run: RunCommands) throws -> String? {
        let error = ActorError(.messageCancelled, "an operator cancelled the message in queue \"\(queue)\"")
        guard let message = try contents.reading({ queues.mailbox.message(number) }), message.queue == queue
        else {
            return try run.cancelTakenMessage(number, in: queue, with: error).detailIfUnchanged
        }
        queues.remove(message)
        let operations =
            [.deleteMessage(number)] + queues.storeReply(message.requester, .failure(error), actor)
        let change = RunChange(operations: operations) { actor.notifyWaiters(of: number, .failure(error)) }
        actor.record(change + recordCommand("message \(number) in queue \"\(queue)\" was cancelled"))
        return nil
    }

    /// Deletes a batch of a queue's oldest messages, and fails the requests that wait for their replies.
    func purge(_ queue: String, _ request: ShardRequest) throws -> String? {
        let declared = actor.kind.queues
        let isKnown = declared[queue] != nil || !actor.kind.deadLetters.sources(of: queue).isEmpty
        guard isKnown || queues.mailbox.count(in: queue) > 0 else {
            throw ActorError.queueUnknown(queue, kind: actor.address.kind, known: Array(declared.keys))
        }
        let expiry = queues.expire(in: [queue], actor)
        guard expiry == .finished else {
            actor.partition.retryWhenApplied(request)
            return nil
        }
        let messages = try contents.messages(
            in: queue, limit: Steering.purgeCountMax, bytesMax: Steering.purgeBytesMax)
        guard !messages.isEmpty else { return "queue \"\(queue)\" is empty" }
        let error = ActorError(.messageCancelled, "an operator purged queue \"\(queue)\"")
        let operations = messages.flatMap { queues.delete($0, with: error, actor) }
        // Remove the last message first, so that the window is not refilled with the others.
        for message in messages.reversed() { queues.remove(message) }
        let numbers = messages.map(\.number)
        let change = RunChange(operations: operations) {
            for number in numbers { actor.notifyWaiters(of: number, .failure(error)) }
        }
        let remaining = queues.mailbox.count(in: queue)
        let subject = numbers.count == 1 ? "1 message was" : "\(numbers.count) messages were"
        let rest = remaining > 0 ? "; repeat the command for the other \(remaining)" : ""
        actor.record(change + recordCommand("\(subject) deleted from queue \"\(queue)\"" + rest))
        return nil
    }

    /// Moves dead letters to the end of their original queue, and resets their attempt counts. If `number` is
    /// nil, moves as many of the oldest messages as fit in the queue and in one batch.
    func redeliver(_ number: UInt64?, from name: String, to named: String?) throws -> String? {
        let queue = deadLetterQueue(named: name)
        let (target, rules) = try source(of: queue, named: named)
        let letters: [QueuedMessage]
        var total = 1
        if let number {
            letters = try contents.message(number, in: queue).map { [$0] } ?? []
        } else {
            letters = try contents.messages(in: queue, limit: Self.batchMax, bytesMax: Self.batchBytesMax)
            total = try contents.summaries().first { $0.name == queue }?.count ?? 0
        }
        guard !letters.isEmpty else {
            return number.map { Self.notFoundMessage($0, queue) } ?? "queue \"\(queue)\" is empty"
        }
        guard try !actor.rejectsMessages else {
            let remedy = actor.hasRunFailed ? "recover or restart" : "restart"
            throw ActorError(
                .runEnded, "the run is \(actor.run.status.name); \(remedy) it before you redeliver")
        }
        var operations: [TurnOperation] = []
        var count = 0
        var bytes = 0
        for letter in letters where bytes < Self.batchBytesMax {
            guard let put = queues.requeue(letter, in: target, rules, actor) else { break }
            operations += [.deleteMessage(letter.number), put]
            count = count + 1
            bytes = bytes + put.byteCount
        }
        guard count > 0 else { throw ActorError.queueFull(target, capacity: rules.capacity) }
        let subject = count == 1 ? "message \(letters[0].number) was" : "\(count) messages were"
        let rest = count < total ? "; repeat the command for the other \(total - count)" : ""
        let detail = "\(subject) moved from queue \"\(queue)\" to queue \"\(target)\"" + rest
        actor.record(RunChange(operations: operations) + recordCommand(detail))
        actor.messagesArrived()
        return nil
    }

    /// Accepts the name of an ordinary queue in place of its default dead-letter queue, if that has messages.
    private func deadLetterQueue(named name: String) -> String {
        let deadLetters = actor.kind.deadLetters
        let own = deadLetters.queue(for: name)
        let isDefault = deadLetters.source(ofDefault: own) != nil
        return isDefault && !deadLetters.contains(name) && queues.mailbox.count(in: own) > 0 ? own : name
    }

    /// Finds the queue that declares `queue` as its dead-letter queue, because messages do not store their
    /// original queue. If several queues do, `named` must select one.
    private func source(of queue: String, named: String?) throws(ActorError) -> (String, QueueRules) {
        let declared = actor.kind.queues
        let sources = actor.kind.deadLetters.sources(of: queue)
        guard declared[queue] != nil || !sources.isEmpty else {
            throw .queueUnknown(queue, kind: actor.address.kind, known: Array(declared.keys))
        }
        guard !sources.isEmpty else {
            throw .validation("queue \"\(queue)\" is not the dead-letter queue of any queue", field: "queue")
        }
        let matches = sources.filter { named == nil || $0.key == named }
        guard matches.count == 1, let match = matches.first else {
            let names = sources.keys.sorted().map { "\"\($0)\"" }.joined(separator: " or ")
            throw .validation(
                "\"to\" must be \(names), whose dead letters \"\(queue)\" receives", field: "to")
        }
        return (match.key, match.value)
    }

    private static func notFoundMessage(_ number: UInt64, _ queue: String) -> String {
        "message \(number) is not in queue \"\(queue)\""
    }
}
