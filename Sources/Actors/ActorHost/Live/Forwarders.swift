import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import MailboxCore
import ScheduleCore
import TimeAndChance
import WorkflowCore

/// Earlier names of the parts' members, for callers that do not use `parts` yet.
extension LiveActor {
    var mailbox: MailboxCore {
        _read { yield parts.queues.mailbox }
        _modify { yield &parts.queues.mailbox }
    }
    var deduplication: DeduplicationPart { parts.deduplication }
    var schedules: ScheduleBook { parts.schedules.book }
    var retainedEvents: RetainedEvents { parts.events.retained }
    var actions: [RunningAction] { parts.actions.running }
    var database: LiveDatabase { parts.database.connection }
    var pages: StoredPages { parts.database.pages }
    var scheduleTimer: Timestamp? { parts.schedules.timer(self) }

    func fireSchedule(_ time: Timestamp) { parts.schedules.fireNext(at: time, self) }
    func endActions(_ error: ActorError) { parts.each { $0.stop(with: error, self) } }
    func undelivered() -> UndeliveredMessages { parts.outbox.undelivered(self) }
    func failureRecord(of error: any Error) -> FailureRecord { turns.failureRecord(of: error) }
    func publicError(_ error: any Error, of what: String) -> ActorError { turns.publicError(error, of: what) }
    func refuseEnded(_ request: ShardRequest) {
        whenCommitted { request.reply(.failure(.runEnded)) }
    }

    static func checkSize(_ payload: [UInt8], _ what: String) throws(ActorError) {
        try OutboxPart.checkSize(payload, what)
    }

    func performTurn<Value>(
        _ place: TurnPlace, others: Int = 0, _ body: () throws -> (Value, TurnEffects?)
    ) throws -> (value: Value, turn: RecordableTurn) { try turns.perform(place, others: others, body) }

    func remember(_ identity: RequestIdentityID, _ outcome: DeduplicationCore.Outcome) -> [TurnOperation] {
        parts.deduplication.remember(identity, outcome, self)
    }

    func remember(_ request: ActorRequest, _ outcome: DeduplicationCore.Outcome) -> [TurnOperation] {
        parts.deduplication.remember(request, outcome, self)
    }

    func checkKey(of request: ActorRequest) throws(ActorError) -> IdempotencyKeyCheck {
        try parts.deduplication.checkKey(
            of: request, running: parts.actions.runningRequest(withKeyOf: request), self)
    }

    func wasCreated(by identity: RequestIdentity?) throws(ActorError) -> Bool {
        guard let identity else { return false }
        return try parts.deduplication.recall(identity.identityInActor, self)
            == .known(.reply(ReplyRecord.creation))
    }

    func outlives(_ identity: RequestIdentity?) throws(ActorError) -> Bool {
        guard let identity else { return false }
        return try parts.deduplication.recall(identity.identityInActor, self) == .known(.destroyed)
    }

    func receive(
        _ body: [UInt8], to queue: String, _ delivery: MessageDelivery, at place: MessagePlace
    ) throws(ActorError) -> Bool {
        try parts.queues.receive(body, to: queue, delivery, position: { log.inbox.note(place) }, self)
    }

    func takeBack(_ message: UndeliveredMessage, _ note: TurnOperation) {
        parts.outbox.takeBack(message, note, self)
    }
}
