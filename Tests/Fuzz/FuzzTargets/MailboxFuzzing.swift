import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage

@testable import ApusActorData
@testable import ApusRuntime

extension FuzzTarget {
    /// Checks that a decoded queue message round-trips, and that the next message number cannot overflow.
    package static let queuedMessage = FuzzTarget("QueuedMessage", corpus: messages.map { $0.encoded() }) {
        bytes in
        guard let message = try? QueuedMessage.decode(bytes) else { return nil }
        guard (try? QueuedMessage.decode(message.encoded())) == message else {
            return "a message changed on its way: \(message)"
        }
        // Check the number directly, because a real mailbox needs a library that the libFuzzer build lacks.
        return message.number < .max - 1 ? nil : "no message can follow \(message.number)"
    }

    /// Checks that a decoded entry or header of a queue index round-trips.
    package static let queueIndex: FuzzTarget = FuzzTarget(
        "QueueIndex",
        corpus: [
            [1, 1, 0, 0, 0, 9, 5, 0, 3, 0, 1, 7, 0x81, 2],
            [1, 1, 1, 0, 0, 0, 0, 3, 1, 0x71, 1, 0x81, 2, 0, 1, 9, 5, 0],
        ]
    ) { bytes in
        if let entry = try? QueueEntry.decode(bytes), (try? QueueEntry.decode(entry.encoded())) != entry {
            return "an entry changed: \(entry)"
        }
        guard let header = try? MailboxHeader.decode(bytes) else { return nil }
        return (try? MailboxHeader.decode(header.encoded())) == header ? nil : "a header changed: \(header)"
    }

    /// Fuzzes stored deduplication entries. The first input byte is the length of the entry's ID.
    package static let deduplicationEntry = FuzzTarget(
        "DeduplicationEntry",
        corpus: (deduplicationEntries + [maximumWatermarkEntry]).map {
            [UInt8($0.id.count)] + $0.id + $0.value
        }
    ) { bytes in
        let count = min(Int(bytes.first ?? 0), max(bytes.count - 1, 0))
        let id = Array(bytes.dropFirst().prefix(count))
        var core = DeduplicationCore()
        guard (try? core.restore(id: id, value: Array(bytes.dropFirst(1 + count)))) != nil else { return nil }
        guard id.first != 0 else {
            // The entry is a session's acknowledgement watermark. A later request must be able to advance it.
            let session = SessionID(high: 0, low: 0)
            _ = core.record(.session(session, sequence: .max), .message(1), acknowledged: .max, at: 1)
            return nil
        }
        guard let identity = try? RequestIdentityID.decode(id) else {
            return "an entry was restored whose identity is refused"
        }
        guard case .known(let outcome) = core.check(identity, at: 0) else {
            return core.entry(for: identity)?.fingerprint == nil ? "an entry was not remembered" : nil
        }
        _ = core.record(identity, outcome, acknowledged: .max, at: 1)
        return nil
    }

    /// Checks that a decoded part of a split record encodes to the same bytes. Fingerprinting the input must
    /// not trap.
    package static let stagedPart = FuzzTarget(
        "StagedPart", corpus: [SplitRecord.Part(isLast: true, body: Array(#"{"a":["\""]}"#.utf8)).encoded()]
    ) { bytes in
        _ = RequestFingerprint(names: [], json: bytes, caller: nil)
        guard let part = try? SplitRecord.Part.decode(bytes) else { return nil }
        return part.encoded() == bytes ? nil : "a staged part changed when it was encoded again"
    }

    /// Checks that a decoded retention item is unchanged after encoding and decoding again.
    package static let retentionItem = FuzzTarget("RetentionItem", corpus: [RetentionItem.encode(1 << 50)]) {
        bytes in
        guard let time = try? RetentionItem.decode(bytes) else { return nil }
        return (try? RetentionItem.decode(RetentionItem.encode(time))) == time ? nil : "\(time) changed"
    }

    /// Checks that a new event can still be appended after restoring a fuzzed item ID or value.
    package static let retainedEvents = FuzzTarget(
        "RetainedEvents", corpus: [retainedItem.id, retainedItem.value]
    ) {
        bytes in
        var events = RetainedEvents()
        try? events.restore(id: bytes, value: retainedItem.value)
        try? events.restore(id: retainedItem.id, value: bytes)
        _ = events.add("news", [7], count: 2)
        return events.last("news", count: 1).map(\.payload) == [[7]]
            ? nil : "the newest event is not the last"
    }

    /// Checks that a stored action turn has no more data than its bytes.
    package static let actionTurn = FuzzTarget(
        "ActionTurn",
        corpus: [[1, 0xAC, 2, 2, 7, 8], [2, 0xAC, 2, 2, 7, 8, 1, 2, 0, 1, 1], [2, 2, 0x6B, 0, 3]]
    ) { bytes in
        _ = try? ActionTurn.request(inID: bytes)
        guard let turn = try? ActionTurn.decode(bytes) else { return nil }
        return turn.value.count < bytes.count ? nil : "a turn is larger than its encoding: \(turn)"
    }

    private static let retainedItem: (id: [UInt8], value: [UInt8]) = {
        var events = RetainedEvents()
        let item = events.add("news", Array("{}".utf8), count: 2)
        return (item.id, item.value)
    }()

    /// Checks that a decoded request ID encodes to the same bytes.
    package static let requestIdentity = FuzzTarget("RequestIdentity", corpus: deduplicationEntries.map(\.id))
    {
        bytes in
        guard let identity = try? RequestIdentityID.decode(bytes) else { return nil }
        return identity.encoded == bytes ? nil : "an identity encodes to other bytes: \(identity)"
    }

    /// Checks that a decoded reply record is unchanged after encoding and decoding again.
    package static let replyRecord = FuzzTarget(
        "ReplyRecord", corpus: replies.map { ReplyRecord.encode($0) } + [ReplyRecord.creationReply]
    ) { bytes in
        guard let reply = try? ReplyRecord.decode(bytes) else { return nil }
        // Compare a `.created` reply byte for byte, because it has only one valid encoding.
        if case .success(.created) = reply {
            return bytes == ReplyRecord.creationReply ? nil : "another form of a creation"
        }
        return (try? ReplyRecord.decode(ReplyRecord.encode(reply))) == reply
            ? nil : "a reply changed on its way: \(reply)"
    }

    private static let replies: [Result<ActorReply, ActorError>] = [
        .success(.output(Payload("{\"a\":1}"))), .success(.accepted(1 << 40)), .success(.completed(.null)),
        .success(.destroyed),
        .failure(ActorError("c", "message", group: "g", metadata: ["b": "2", "a": "1"])),
    ]

    private static let messages = [
        QueuedMessage(number: 1, queue: "", body: [], enqueuedAt: 0, requester: nil),
        QueuedMessage(
            number: 1 << 40, queue: "é", body: Array("{}".utf8), enqueuedAt: 7, requester: [2, 65]),
        QueuedMessage(
            number: 9, queue: "later", body: [1], enqueuedAt: 7, requester: nil, visibleAt: 1 << 50,
            priority: 9),
        QueuedMessage(number: 9, queue: "q", body: [1], enqueuedAt: 7, requester: nil, sender: [0, 2]),
        deadLetter,
    ]

    private static var deadLetter: QueuedMessage {
        var letter = QueuedMessage(number: 9, queue: "q", body: [1], enqueuedAt: 7, requester: nil, origin: 3)
        letter.failure = DeliveryFailure(type: "E", message: "m", step: .init(path: "s", attempts: 2))
        return letter
    }

    /// A session that has acknowledged the largest possible sequence number.
    private static let maximumWatermarkEntry = (
        id: [UInt8](repeating: 0, count: 17), value: [1, 1] + [UInt8](repeating: 0xFF, count: 9) + [1]
    )

    /// Sample stored deduplication entries. They cover requests identified by session and by idempotency key,
    /// and a session's acknowledgement watermark.
    private static let deduplicationEntries: [(id: [UInt8], value: [UInt8])] = {
        let session = SessionID(high: 1, low: 2)
        var core = DeduplicationCore()
        let changes =
            core.record(.session(session, sequence: 1), .reply([1, 3]), at: 1_700_000_000_000_000)
            + core.record(.session(session, sequence: 99), .message(300), acknowledged: 98, at: 9)
            + core.record(.key("a key"), .reply([]), at: 9)
            + core.bind(.key("b"), to: RequestFingerprint(names: ["add"], json: [49], caller: "ada"), at: 9)
        return changes.compactMap { change in
            if case .put(let id, let value) = change { (id, value) } else { nil }
        }
    }()
}
