import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import MailboxCore
import ScheduleCore
import TimeAndChance
import WorkflowCore

/// What a turn did, ready to be recorded.
struct RecordableTurn {
    var operations: [TurnOperation] = []
    var broadcasts: [(event: String, payload: [UInt8])] = []
    var hasMessages = false
    var hasSchedules = false
    /// Messages to other actors; they get their numbers when the turn is recorded.
    var posts: [OutgoingPost] = []
    /// The actor ends with it; `record` says what that takes.
    var destroys = false

    var isEmpty: Bool { operations.isEmpty && broadcasts.isEmpty && posts.isEmpty && !destroys }
}

extension LiveActor {
    /// Runs a turn of the instance. If anything of it cannot be done, nothing of it is (W20).
    /// - Parameter others: how many bytes the caller adds to the record, besides what the turn returns.
    func performTurn<Value>(
        _ place: TurnPlace, others: Int = 0, _ body: () throws -> (Value, TurnEffects?)
    ) throws -> (value: Value, turn: RecordableTurn) {
        let before = instance.encodedState
        do {
            database.begin(at: now)
            let (value, effects, change) = try enter(place) {
                let (value, effects) = try body()
                return (value, effects, try database.end(isKept: effects != nil))
            }
            guard let effects else { return (value, RecordableTurn()) }
            do {
                try admit(effects, change, returning: value, others: others)
                var turn = try recordable(effects)
                if let change { turn.operations.append(.changeDatabase(change)) }
                return (value, turn)
            } catch {
                if change != nil { database.takeBack() }
                throw error
            }
        } catch {
            _ = try? database.end(isKept: false)
            if instance.encodedState != before {
                enter(.state) { try? instance.restore(state: before) }
            }
            throw error
        }
    }

    /// Checks that the turn's record will be admitted, while the turn can still fail without any effect.
    private func admit<Value>(
        _ effects: TurnEffects, _ change: [UInt8]?, returning value: Value, others: Int
    ) throws(ActorError) {
        if change != nil { try admission.require(.storage, for: "writing to the actor's database") }
        var bytes = (effects.state?.count ?? 0) + (change?.count ?? 0) + commit.byteCount + others
        for message in effects.messages {
            let key = message.options.deduplicationKey?.utf8.count ?? 0
            bytes += 128 + 2 * message.queue.utf8.count + key + message.body.count
        }
        for post in effects.posts { bytes += message(post).byteCount }
        for (event, payload) in effects.broadcasts where retention[event] != nil {
            bytes += 48 + 2 * event.utf8.count + payload.count
        }
        for change in effects.schedules {
            bytes += 512
            guard case .set(let schedule) = change else { continue }
            try admission.require(.storage, for: "setting a schedule")
            bytes += schedule.input.count
        }
        // The casts below are slow, and the value matters only close to the limit.
        guard bytes + 2 * RecordedValue.bytesMax > RecordAdmission.turnBytesMax else { return }
        // A value is in the history, and in a reply that is remembered.
        if let value = value as? RecordedValue { bytes += 2 * value.bytes.count }
        if let output = value as? [UInt8] { bytes += output.count }
        if case .output(let output)? = value as? ActorReply { bytes += output.bytes.count }
        guard bytes <= RecordAdmission.turnBytesMax else {
            throw .recordTooLarge("the data that one turn writes", limit: RecordAdmission.turnBytesMax)
        }
    }

    private func recordable(_ effects: TurnEffects) throws -> RecordableTurn {
        var turn = RecordableTurn()
        var arriving: [String: Int] = [:]
        let messages = effects.messages.filter { !isKnown($0) }
        for message in messages {
            arriving[message.queue, default: 0] += 1
            guard
                mailbox.count(in: message.queue) + arriving[message.queue, default: 0]
                    <= message.rules.capacity
            else { throw ActorError.queueFull(message.queue, capacity: message.rules.capacity) }
            guard message.body.count <= message.rules.messageBytesMax else {
                throw ActorError.tooLarge("the message", limit: message.rules.messageBytesMax)
            }
        }
        guard freeNumbers >= messages.count else {
            throw ActorError(
                "too_many", "a turn can send at most \(Self.messagesPerRecordMax) messages", group: "message",
                metadata: ["limit": String(Self.messagesPerRecordMax)])
        }
        guard messages.reduce(0, { $0 + $1.body.count }) <= RecordedValue.bytesMax else {
            throw ActorError.tooLarge("the data sent by one turn", limit: RecordedValue.bytesMax)
        }
        try check(effects.schedules)
        turn.posts = try checked(effects.posts)
        if let state = effects.state { turn.operations.append(.set(.state, state)) }
        for message in messages { turn.operations += put(message) }
        turn.operations += retain(effects.broadcasts)
        turn.broadcasts = effects.broadcasts
        turn.hasMessages = !messages.isEmpty
        turn.operations += take(effects.schedules)
        turn.hasSchedules = !effects.schedules.isEmpty
        turn.destroys = effects.destroys
        return turn
    }

    /// Records a turn, and lets its events out with the commit (W3).
    /// - Parameter extra: what else belongs into the same record.
    func record(_ turn: RecordableTurn, also extra: [TurnOperation] = [], _ then: @escaping () -> Void) {
        let extra = extra + sending(turn.posts)
        record(turn.destroys ? ending(extra) : turn.operations + extra) { [self] in
            if !turn.broadcasts.isEmpty { shard.publish(turn.broadcasts, of: address) }
            then()
        }
        if turn.destroys {
            beDestroyed()
        } else if turn.hasMessages || turn.hasSchedules {
            if turn.hasMessages { offerMessages() }
            // Some may be for later.
            arm()
        }
    }

    /// As many numbers of messages lie between two positions of the log.
    static let messagesPerRecordMax = 1 << messageNumberBits
    private static let messageNumberBits = 10

    /// The last number of the messages before the record that comes next. Numbers come from the log's
    /// position, so that they never repeat in any life of the actor.
    private var reservedNumber: UInt64 { Self.lastMessage(at: log.position) }

    /// The highest number that a message has in the records up to a position.
    static func lastMessage(at position: LogPosition) -> UInt64 {
        (position.rawValue + 1) << messageNumberBits
    }

    /// How many messages the record that comes next can still take.
    private var freeNumbers: Int {
        let end = reservedNumber + UInt64(Self.messagesPerRecordMax)
        let last = max(mailbox.lastNumber, reservedNumber)
        return end > last ? Int(end - last) : 0
    }

    /// Keeps events for later subscribers, as their declarations say (A40).
    private func retain(_ events: [(event: String, payload: [UInt8])]) -> [TurnOperation] {
        guard !retention.isEmpty else { return [] }
        return events.flatMap { event -> [TurnOperation] in
            guard let count = retention[event.event] else { return [] }
            let kept = retainedEvents.add(event.event, event.payload, count: count)
            return [.put(.event, id: kept.id, kept.value)] + kept.deleted.map { .delete(.event, id: $0) }
        }
    }

    /// Whether a message with the same deduplication key came before.
    private func isKnown(_ message: OutgoingMessage) -> Bool {
        guard let key = message.options.deduplicationKey else { return false }
        return deduplication.check(.message(queue: message.queue, key: key, isAwaited: false)) != .new
    }

    private func put(_ message: OutgoingMessage) -> [TurnOperation] {
        guard !refusesMessages else { return keepUndelivered(message) }
        // Of two with one key in the same turn, the first counts.
        guard !isKnown(message), let queued = enqueue(message, requester: nil) else { return [] }
        var operations = [
            TurnOperation.put(.message, id: TurnOperation.itemID(queued.number), queued.encoded())
        ]
        if let key = message.options.deduplicationKey {
            operations += remember(
                .message(queue: message.queue, key: key, isAwaited: false),
                .reply(ReplyRecord.encode(.accepted(queued.number))))
        }
        return operations
    }

    /// Puts a message into the mailbox; nil if the queue is full.
    /// - Parameter identity: the sending request. Its key distinguishes messages with equal bodies.
    func enqueue(
        _ message: OutgoingMessage, requester: [UInt8]?, identity: RequestIdentityID? = nil
    ) -> QueuedMessage? {
        var key = message.options.deduplicationKey
        if case .key(let idempotencyKey) = identity { key = idempotencyKey }
        if shard.store.formatVersion < .v3 { key = nil }
        mailbox.reserve(through: reservedNumber)
        return mailbox.enqueue(
            message.body, to: message.queue, capacity: message.rules.capacity, at: now.rawValue,
            requester: requester, visibleAt: message.delay > .zero ? (now + message.delay).rawValue : 0,
            priority: message.options.priority, keyHash: key.map { XXH64.hash(Array($0.utf8)) } ?? 0)
    }

    /// The record of the actor's end is on its way: whoever waits is told, and its key is free when the
    /// tables know.
    private func beDestroyed() {
        phase = .departing
        shard.parkedRuns.remove(timerKey)
        shard.unreadable[timerKey] = nil
        isReleased = isParked
        endActions(.destroyed(address))
        let ended = run.record
        whenCommitted { [self] in
            failWaiters(.destroyed(address))
            shard.tellEnd(of: ended, address)
        }
        leave()
    }
}
