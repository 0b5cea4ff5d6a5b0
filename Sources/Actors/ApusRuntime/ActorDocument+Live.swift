import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

extension ActorDocument {
    init(_ actor: LiveActor) {
        if actor.lifecycle.isActive, !actor.isParked { actor.run.updateStatus() }
        self.init(actor.address, actor.createdAt, actor.instance.encodedState, actor.input)
        awake = !actor.isParked
        kept = try? actor.parts.retention.isExempt(actor).nilIfFalse
        attributes = actor.parts.attributes.record?.json
        add(actor.run.record, actor.parking, actor.parts.schedules.table, next: actor.run.nextEventTime)
        run?.id = actor.run.record.identifier(of: actor.id)
        let contents = QueueContents(actor.parts.queues, of: actor.kind, at: actor.now)
        add(contents.bestKnownSummaries)
        let outbox = actor.parts.outbox
        add(outbox.undeliveredMessages(actor)) { try? outbox.undeliveredMessage($0, actor) }
    }

    init(withProblemsOf actor: LiveActor) {
        self.init(actor)
        problems = ProblemDetector(actor, self).problems
    }

    mutating func add(_ summaries: [QueueSummary]) {
        for queue in summaries { queues[queue.name] = queue.count }
    }

    /// Adds the number of undelivered messages, and the most recent ones.
    mutating func add(_ lost: UndeliveredMessages, read: (UInt64) throws -> UndeliveredMessage?) rethrows {
        guard !lost.numbers.isEmpty else { return }
        let last = try lost.recentMessages(read: read).map { message -> JSONMembers in
            let (noun, name) = UndeliveredMessage.destination(message.queue)
            return [
                "at": message.failedAt.instant, "to": message.target.description, noun: name,
                "body": JSONValue.encoded(message.body), "error": message.reason,
            ]
        }
        undelivered = .ordered(["count": lost.numbers.count, "last": last])
    }
}
