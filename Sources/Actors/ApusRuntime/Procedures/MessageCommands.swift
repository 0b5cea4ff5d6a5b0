import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Performs the management commands that cancel, purge and redeliver queued messages, each as one record.
struct MessageCommands {
    /// The maximum number of messages that one command redelivers.
    static let batchMax = 500
    private static let batchBytesMax = 1 << 20

    let actor: LiveActor
    let steering: Steering
    /// Adds the command to the run record, and prepares a response that contains `detail`.
    let recordCommand: (_ detail: String) -> RunChange

    private var options: Steering.Options { steering.options }
    private var queues: QueuePart { actor.parts.queues }
    private var contents: QueueContents { QueueContents(queues, of: actor.kind, at: actor.now) }

    private func storedRun() throws -> StoredRun {
        if actor.run.status.hasEnded { try actor.run.loadHistory() }
        return try actor.run.plans.runWithOwedRollbacks()
    }

    private func planDeletion(of messages: [QueuedMessage]) throws -> PlanText {
        PlanText(try storedRun().plan(.purge(messages.map(TakenMessage.init))))
    }

    func previewDiscard() throws -> RunCommandResult {
        try actor.parts.outbox.loadUndelivered(actor)
        var totals = PlanTotals()
        totals.deleted = actor.parts.outbox.undeliveredMessages(actor).numbers.count
        guard totals.deleted > 0 else { return .unchanged(detail: "no messages are undelivered") }
        return .previewed(detail: "undelivered messages that would be deleted: \(totals.deleted)", totals)
    }

    /// Deletes a message, and fails the request of a sender that waits for its reply.
    func cancel(_ number: UInt64, in queue: String, _ skip: MessageSkip) throws -> RunCommandResult {
        let error = ActorError(.messageCancelled, "an operator cancelled the message in queue \"\(queue)\"")
        guard let message = try contents.reading({ queues.mailbox.message(number) }), message.queue == queue
        else {
            return try skip.cancel(number, in: queue, with: error)
        }
        let plan: PlanText = try planDeletion(of: [message])
        let detail =
            "message \(number) in queue \"\(queue)\" \(verb(for: 1)) cancelled" + plan.queueConsequences
        if options.contains(.preview) { return .previewed(detail: detail, plan.totals) }
        queues.remove(message)
        let operations =
            [.deleteMessage(number)] + queues.storeReply(to: TakenMessage(message), .failure(error), actor)
        let change = RunChange(operations: operations) { actor.notifyWaiters(of: number, .failure(error)) }
        actor.record(change + recordCommand(detail))
        return .recorded
    }

    /// Deletes a batch of a queue's oldest messages, and fails the requests that wait for their replies.
    func purge(_ queue: String, _ request: ShardRequest) throws -> RunCommandResult {
        let declared = actor.kind.queues
        let isKnown = declared[queue] != nil || !actor.kind.deadLetters.sources(of: queue).isEmpty
        guard isKnown || queues.mailbox.count(in: queue) > 0 else {
            throw ActorError.queueUnknown(queue, kind: actor.address.kind, known: Array(declared.keys))
        }
        let expiry = options.contains(.preview) ? .finished : queues.expire(in: [queue], actor)
        guard expiry == .finished else {
            actor.partition.retryWhenApplied(request)
            return .recorded
        }
        let messages = try contents.messages(
            in: queue, limit: Steering.purgeCountMax, bytesMax: Steering.purgeBytesMax)
        guard !messages.isEmpty else { return .unchanged(detail: "queue \"\(queue)\" is empty") }
        let plan: PlanText = try planDeletion(of: messages)
        let subject = messages.count == 1 ? "1 message" : "\(messages.count) messages"
        let detail: String =
            "\(subject) \(verb(for: messages.count)) deleted from queue \"\(queue)\""
            + Self.remainder(queues.unexpiredCount(in: queue, actor) - messages.count)
            + plan.queueConsequences
        if options.contains(.preview) { return .previewed(detail: detail, plan.totals) }
        let error = ActorError(.messageCancelled, "an operator purged queue \"\(queue)\"")
        let operations = messages.flatMap { queues.delete($0, with: error, actor) }
        // Remove the last message first, so that the window is not refilled with the others.
        for message in messages.reversed() { queues.remove(message) }
        let numbers = messages.map(\.number)
        let change = RunChange(operations: operations) {
            for number in numbers { actor.notifyWaiters(of: number, .failure(error)) }
        }
        actor.record(change + recordCommand(detail))
        return .recorded
    }

    /// Moves dead letters to the end of their original queue, and resets their attempt counts. If `number` is
    /// nil, moves as many of the oldest messages as fit in the queue and in one batch.
    func redeliver(
        _ number: UInt64?, from name: String, to named: String?, body: Payload?
    ) throws -> RunCommandResult {
        let queue = deadLetterQueue(named: name, target: named)
        let (target, rules) = try source(of: queue, named: named)
        if let body {
            // The check needs the user's decoder.
            if let rejection = actor.lifecycle.rejection, !actor.lifecycle.isCommandOnly { throw rejection }
            try queues.intake.validate(body.bytes, origin: .client, for: target, MessageOptions(), actor)
        }
        let run: StoredRun = try storedRun()
        // In a former dead-letter queue, only the failure distinguishes a dead letter from other messages.
        let isFormer: Bool = actor.kind.deadLetters.sources(of: queue).isEmpty
        let isLetter: (QueuedMessage) -> Bool = { !isFormer || $0.failure != nil }
        let isMovable: (QueuedMessage) -> Bool = { isLetter($0) && !$0.isFailedRequest }
        let letters: [QueuedMessage]
        var total = 1
        if let number {
            letters = try contents.message(number, in: queue).map { [$0] } ?? []
            guard letters.allSatisfy(isLetter) else {
                return .unchanged(detail: "message \(number) in queue \"\(queue)\" is not a dead letter")
            }
            if letters.contains(where: \.isFailedRequest) { throw Self.failedRequest(number, in: queue) }
        } else {
            letters = try oldestLetters(in: queue, of: run, where: isMovable)
            if letters.isEmpty, let request = try firstFailedRequest(in: queue) {
                throw Self.failedRequest(request, in: queue)
            }
            if letters.isEmpty, isFormer {
                return .unchanged(detail: "queue \"\(queue)\" has no dead letters")
            }
            let isMixed: Bool = isFormer || actor.kind.queues[target]?.isCompletable == true
            total =
                try isMixed
                ? contents.count(in: queue, where: isMovable)
                : contents.summaries().first { $0.name == queue }?.count ?? 0
        }
        guard !letters.isEmpty else {
            return .unchanged(
                detail: number.map { Self.notFoundMessage($0, queue) } ?? "queue \"\(queue)\" is empty")
        }
        try requireRunForRedelivery()
        let capacity: Int = rules.capacity - queues.unexpiredCount(in: target, actor)
        let plan: RunPlan = run.plan(
            .redeliver(
                letters.map(TakenMessage.init), abandons: options.contains(.abandon),
                room: min(capacity, Self.countPerRecord(of: letters))))
        if case .queueFull? = plan.refusal { throw ActorError.queueFull(target, capacity: rules.capacity) }
        let text = PlanText(plan)
        if let refusal = text.refusal(given: Rollbacks(in: run.history)) { throw refusal }
        let numbers = Set(plan.messages(.returned).map(\.message.number))
        let moved: [QueuedMessage] = letters.filter { numbers.contains($0.number) }
        let subject: String = moved.count == 1 ? "message \(moved[0].number)" : "\(moved.count) messages"
        let correction: String = body == nil ? "" : " with a corrected body"
        let detail: String =
            "\(subject) \(verb(for: moved.count)) moved from queue \"\(queue)\" to queue \"\(target)\""
            + correction + Self.remainder(total - plan.messages.count) + text.queueConsequences
        let hazards: Hazards = hazards(ofRedelivering: moved)
        if options.contains(.preview) { return hazards.preview(detail, text.totals) }
        try hazards.refuse(steering, at: actor.address)
        var admitted: QueueRules = rules
        admitted.capacity = .max
        let operations: [TurnOperation] = moved.flatMap { letter -> [TurnOperation] in
            let put = queues.requeue(letter, in: target, admitted, body: body?.bytes, actor)
            return put.map { [.deleteMessage(letter.number), $0] } ?? []
        }
        actor.record(RunChange(operations: operations) + recordCommand(detail))
        actor.messagesArrived()
        return .recorded
    }

    /// A redelivered message starts its handler over, with new idempotency keys.
    private func hazards(ofRedelivering letters: [QueuedMessage]) -> Hazards {
        let names: [String] = Set(letters.flatMap { $0.failure?.unreversed ?? ["*"] }).sorted()
        let quoted: String = PlanText.abridged(names.map { "\"\($0)\"" })
        let work: String = names.contains("*") ? "any work that was not rolled back" : quoted
        var hazards = Hazards(accepting: steering.repeats)
        hazards.add("the handler will repeat \(work) under new idempotency keys", names: names)
        return hazards
    }

    private func requireRunForRedelivery() throws {
        guard try actor.rejectsMessages else { return }
        let remedy: String = actor.hasRunFailed ? "recover or restart" : "restart"
        throw ActorError(
            .runEnded, "the run is \(actor.run.record.workflowStatus.name); \(remedy) it before you redeliver"
        )
    }

    private func firstFailedRequest(in queue: String) throws -> UInt64? {
        try contents.messages(in: queue, limit: 1, bytesMax: 1, where: \.isFailedRequest).first?.number
    }

    private static func failedRequest(_ number: UInt64, in queue: String) -> ActorError {
        ActorError(
            .notRecoverable,
            """
            message \(number) in queue "\(queue)" is a request whose sender has received an error, so it \
            cannot be redelivered; send it again from its sender, with `apus runs recover` if that is a \
            failed run, or delete it with `apus queues cancel`
            """)
    }

    /// Returns how many of the letters fit in one record, whichever of them are moved.
    private static func countPerRecord(of letters: [QueuedMessage]) -> Int {
        var bytes: Int = 0
        var count: Int = 0
        for size in letters.map({ $0.body.count + ($0.sender?.count ?? 0) }).sorted(by: >) {
            guard bytes < batchBytesMax else { break }
            bytes += size
            count += 1
        }
        return count
    }

    /// Returns the first batch in which not every dead letter owes a rollback, or else the last batch.
    private func oldestLetters(
        in queue: String, of run: StoredRun, where isLetter: (QueuedMessage) -> Bool
    ) throws -> [QueuedMessage] {
        let owing: Set<UInt64> = options.contains(.abandon) ? [] : Set(run.allOwed.flatMap(\.messages))
        var batch: [QueuedMessage] = []
        while batch.allSatisfy({ owing.contains($0.firstNumber) }) {
            let next = try contents.messages(
                in: queue, after: batch.last?.number ?? 0, limit: Self.batchMax, bytesMax: Self.batchBytesMax,
                where: isLetter)
            if next.isEmpty { break }
            batch = next
        }
        return batch
    }

    private func verb(for count: Int) -> String {
        if options.contains(.preview) { return "would be" }
        return count == 1 ? "was" : "were"
    }

    private static func remainder(_ count: Int) -> String {
        count > 0 ? "; repeat the command for the other \(count)" : ""
    }

    /// Accepts the name of an ordinary queue in place of its default dead-letter queue, if that has messages
    /// and `target` does not name another queue.
    private func deadLetterQueue(named name: String, target: String?) -> String {
        if let target, target != name, actor.kind.queues[name] != nil { return name }
        let deadLetters = actor.kind.deadLetters
        let own = deadLetters.queue(for: name)
        let isDefault = deadLetters.source(ofDefault: own) != nil
        return isDefault && !deadLetters.contains(name) && queues.mailbox.count(in: own) > 0 ? own : name
    }

    /// Finds the queue that declares `queue` as its dead-letter queue, because messages do not store their
    /// original queue. If several queues do, or none does, `named` must select one.
    private func source(of queue: String, named: String?) throws(ActorError) -> (String, QueueRules) {
        let declared = actor.kind.queues
        let sources = actor.kind.deadLetters.sources(of: queue)
        guard declared[queue] != nil || !sources.isEmpty else {
            throw .queueUnknown(queue, kind: actor.address.kind, known: Array(declared.keys))
        }
        guard !sources.isEmpty else { return try formerSource(of: queue, named: named) }
        let matches = sources.filter { named == nil || $0.key == named }
        guard matches.count == 1, let match = matches.first else {
            let names = sources.keys.sorted().map { "\"\($0)\"" }.joined(separator: " or ")
            throw .validation(
                "\"to\" must be \(names), whose dead letters \"\(queue)\" receives", field: "to")
        }
        return (match.key, match.value)
    }

    /// Accepts any queue that earlier code could have declared with `queue` as its dead-letter queue.
    private func formerSource(of queue: String, named: String?) throws(ActorError) -> (String, QueueRules) {
        let declared = actor.kind.queues
        guard let named, named != queue else {
            throw .validation(
                """
                queue "\(queue)" is not the dead-letter queue of any queue; if it has dead letters from \
                earlier code, pass --to with their original queue
                """, field: "queue")
        }
        guard let source = declared[named], source.bodyType == declared[queue]?.bodyType else {
            throw .validation(
                "\"to\" must be a queue with the same body type as \"\(queue)\", which \"\(named)\" is not",
                field: "to")
        }
        return (named, source.rules)
    }

    private static func notFoundMessage(_ number: UInt64, _ queue: String) -> String {
        "message \(number) is not in queue \"\(queue)\""
    }
}
