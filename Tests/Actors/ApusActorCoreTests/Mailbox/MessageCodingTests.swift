import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Testing

/// Tests the exact encoding of messages. It must not change, because later releases read stored outboxes, and
/// nodes of different releases exchange messages.
@Suite("The stored form of messages between actors")
struct MessageCodingTests {
    static let sender = address("k", "s")
    static let target = address("k", "t", "")
    /// The encoded header of every sample message: version, sender, target and actor ID.
    static let headerBytes: [UInt8] = [1, 1, 0x6B, 1, 1, 0x73, 1, 0x6B, 2, 1, 0x74, 0, 0xAC, 2]

    static func address(_ kind: String, _ key: String...) -> ActorAddress {
        do { return ActorAddress(kind: try ActorKind(kind), key: try ActorKey(key)) } catch {
            fatalError("the sample address is wrong: \(error)")
        }
    }

    static func message(_ content: ActorMessage.Content) -> ActorMessage {
        ActorMessage(sender: sender, target: target, actorID: ActorID(rawValue: 300), content: content)
    }

    static let golden: [(content: ActorMessage.Content, bytes: [UInt8])] = [
        (.send(queue: "q", body: [7], MessageDelivery()), [1, 1, 0x71, 1, 7, 0, 0, 0]),
        (
            .send(
                queue: "q", body: [],
                MessageDelivery(delayMicros: 300, priority: 9, deduplicationKey: "d")),
            [1, 1, 0x71, 0, 0xAC, 2, 9, 1, 1, 0x64]
        ),
        (.call(action: "a", input: [8, 9]), [2, 1, 0x61, 2, 8, 9]),
        (.answer(to: 300, reply: [5]), [3, 0xAC, 2, 1, 5]),
        (.returned(queue: "q", body: [7], error: [6]), [4, 1, 0x71, 1, 7, 1, 6]),
        (
            .returned(queue: "q", body: [7], error: [6], MessageDelivery(priority: 9)),
            [5, 1, 0x71, 1, 7, 1, 6, 0, 9, 0]
        ),
    ]

    @Test("W60: messages have a stable encoding") func messageEncodingIsStable() throws {
        for (content, bytes) in Self.golden {
            let message = Self.message(content)
            let whole = Self.headerBytes + bytes
            #expect(message.encoded() == whole, "\(content)")
            #expect(try ActorMessage.decode(whole) == message)
            let marked = try ActorMessage.decode([5] + whole)
            #expect(marked.hasUnregisteredTarget && marked.encoded() == [5] + whole)
            for count in whole.indices {
                #expect(throws: WireError.self) { try ActorMessage.decode(Array(whole[..<count])) }
            }
            #expect(throws: WireError.self) { try ActorMessage.decode(whole + [0]) }
        }
        #expect(throws: WireError.version(what: "actor message", found: 8, newest: 7)) {
            try ActorMessage.decode([8])
        }
        #expect(throws: WireError.unknown(what: "message content", value: 6)) {
            try ActorMessage.decode(Self.headerBytes + [6])
        }
    }

    @Test("A resent call has its work ID before the bytes of an ordinary message")
    func repeatedWorkIDPrecedesMessage() throws {
        let plain: [UInt8] = Self.headerBytes + [2, 1, 0x61, 0]
        var message: ActorMessage = try ActorMessage.decode(plain)
        message.repeatedWorkID = [8, 9]
        #expect(message.encoded() == [7, 2, 8, 9] + plain)
        #expect(try ActorMessage.decode([7, 2, 8, 9] + plain) == message)
    }

    private static let link: ParentLink = ParentLink(actor: [1], run: [2], path: HistoryPath([.name("a")]))
    private static let start: ChildCall = ChildCall(.start(input: [0x31]), from: link)
    private static let end: ChildCall = ChildCall(.rollBack, from: link)
    private static let reservedCalls: [(content: ActorMessage.Content, action: String, input: [UInt8])] = [
        (.create(input: [0x31]), "apus:start", [0x31]),
        (.destroy, "apus:destroy", Array("null".utf8)),
        (.startChild(start), "apus:child", start.encoded()),
        (.endChild(end), "apus:child", end.encoded()),
        (.cancelRun(command: Array("{}".utf8)), "apus:cancel", Array("{}".utf8)),
        (.awaitRun(timeoutMillis: nil), "apus:await-run", Array("null".utf8)),
        (.awaitRun(timeoutMillis: 1_500), "apus:await-run", Array("1500".utf8)),
        (.withdrawWait(call: 7), "apus:await-run", Array("-7".utf8)),
        (.request(queue: "q", body: [7], MessageOptions()), "apus:request:q", [7]),
        (
            .request(
                queue: "q/r", body: [7],
                MessageOptions(delayMillis: 5, priority: 9, deduplicationKey: "a/b")),
            "apus:request-with:5/9/a%2Fb/q/r", [7]
        ),
        (.limit(message: [1], usesLimitFlow: false), "apus:limit", [1]),
        (.limit(message: [1], usesLimitFlow: true), "apus:limit-flow", [1]),
        (.finishResend(endNumber: 258), "apus:finish-resend", [0, 0, 0, 0, 0, 0, 1, 2]),
    ]

    @Test("A built-in operation is stored as the call of a reserved action")
    func operationsAreStoredAsCalls() throws {
        for (content, action, input) in Self.reservedCalls {
            let stored: [UInt8] = Self.message(.call(action: action, input: input)).encoded()
            #expect(Self.message(content).encoded() == stored, "\(content)")
            #expect(try ActorMessage.decode(stored).content == content)
        }
    }

    @Test("An answer that follows messages has version six, and is in the request flow")
    func followingAnswerHasVersionSix() throws {
        var answer: ActorMessage = Self.message(.answer(to: 300, reply: [5]))
        answer.followsMessages = true
        #expect(answer.encoded() == [6] + Self.headerBytes + [3, 0xAC, 2, 1, 5])
        #expect(try ActorMessage.decode(answer.encoded()).flow == .request)
        let call: ActorMessage = Self.message(.call(action: "a", input: []))
        #expect(throws: WireError.self) { try ActorMessage.decode([6] + call.encoded()) }
    }

    @Test("A traced message has version two")
    func aTracedMessageHasVersionTwo() throws {
        var message = Self.message(.call(action: "a", input: [8, 9]))
        message.encodedTrace = [6, 7]
        let bytes: [UInt8] = [2] + Self.headerBytes.dropFirst() + [2, 1, 0x61, 2, 8, 9, 2, 6, 7]
        #expect(message.encoded() == bytes)
        #expect(try ActorMessage.decode(bytes) == message)
    }

    @Test("A call with a work hash has version three, or four if it is one-way")
    func aCallWithAWorkHashHasVersionThree() throws {
        var message = Self.message(.call(action: "a", input: [8, 9]))
        message.workHash = 5
        let head: [UInt8] =
            [3] + Self.headerBytes.dropFirst() + [2, 1, 0x61, 2, 8, 9, 5, 0, 0, 0, 0, 0, 0, 0]
        for (trace, tail) in [(nil, [0]), ([6, 7], [1, 2, 6, 7])] as [([UInt8]?, [UInt8])] {
            message.encodedTrace = trace
            #expect(message.encoded() == head + tail)
            #expect(try ActorMessage.decode(head + tail) == message)
            var oneWay = message
            oneWay.isOneWay = true
            let bytes: [UInt8] = [4] + head.dropFirst() + tail
            #expect(oneWay.encoded() == bytes)
            #expect(try ActorMessage.decode(bytes) == oneWay)
        }
    }

    @Test("W60: batches have a stable encoding") func batchEncodingIsStable() throws {
        let message = Self.message(.answer(to: 300, reply: [5]))
        let batch = MessageBatch(
            source: PartitionID(rawValue: 1), destination: PartitionID(rawValue: 258), flow: .answer,
            acknowledged: 3, first: 5, messages: [message])
        let bytes: [UInt8] =
            [1, 1, 0, 0, 0, 2, 1, 0, 0, 2, 3, 5, 1, UInt8(message.encoded().count)] + message.encoded()
        #expect(batch.encoded() == bytes)
        #expect(try MessageBatch.decode(bytes) == batch)
        for count in bytes.indices {
            #expect(throws: WireError.self) { try MessageBatch.decode(Array(bytes[..<count])) }
        }
        #expect(throws: WireError.self) { try MessageBatch.decode(bytes + [0]) }
        #expect(throws: WireError.version(what: "batch of messages", found: 2, newest: 1)) {
            try MessageBatch.decode([2])
        }
        var others = [bytes, bytes, bytes, bytes]
        others[0][9] = 1  // The direction does not match the message.
        others[1][9] = 3  // An unknown direction.
        others[2][11] = 3  // The first message is already acknowledged.
        others[3][12] = 0  // An empty batch.
        for other in others { #expect(throws: WireError.self) { try MessageBatch.decode(other) } }
    }

    @Test("W60: batch results have a stable encoding") func resultEncodingIsStable() throws {
        let golden: [(BatchResult, [UInt8])] = [
            (.received(through: 300, isHeld: true), [1, 1, 0xAC, 2, 1]),
            (.received(through: 0, isHeld: false), [1, 1, 0, 0]), (.unavailable, [1, 2]),
        ]
        for (result, bytes) in golden {
            #expect(result.encoded() == bytes)
            #expect(try BatchResult.decode(bytes) == result)
            for count in bytes.indices {
                #expect(throws: WireError.self) { try BatchResult.decode(Array(bytes[..<count])) }
            }
            #expect(throws: WireError.self) { try BatchResult.decode(bytes + [0]) }
        }
        #expect(throws: WireError.version(what: "result of a batch", found: 2, newest: 1)) {
            try BatchResult.decode([2])
        }
        #expect(throws: WireError.unknown(what: "result of a batch", value: 3)) {
            try BatchResult.decode([1, 3])
        }
    }

    @Test("W60: all undelivered messages are stored, and a description has the last 100")
    func undeliveredMessagesAreCounted() throws {
        let message = UndeliveredMessage(time: 300, target: Self.target, queue: "q", body: [7], error: [6])
        let bytes: [UInt8] = [1, 0xAC, 2, 1, 0x6B, 2, 1, 0x74, 0, 1, 0x71, 1, 7, 1, 6]
        #expect(message.encoded() == bytes)
        #expect(try UndeliveredMessage.decode(bytes) == message)
        for count in bytes.indices {
            #expect(throws: WireError.self) { try UndeliveredMessage.decode(Array(bytes[..<count])) }
        }
        #expect(throws: WireError.version(what: "undelivered message", found: 3, newest: 2)) {
            try UndeliveredMessage.decode([3])
        }
        var urgent = message
        urgent.delivery.priority = 9
        #expect(urgent.encoded() == [2] + bytes.dropFirst() + [0, 9, 0])
        #expect(try UndeliveredMessage.decode(urgent.encoded()) == urgent)

        var table = ItemTable()
        var messages = UndeliveredMessages()
        for number in 0..<250 as Range<UInt64> {
            var next = message
            next.failedAt = number
            table.perform(messages.add(next).filter { $0 != UndeliveredMessages.attentionMark })
            if number % 7 == 0 {
                let items = Dictionary(uniqueKeysWithValues: table.items.map { ($0.id, $0.value) })
                messages = try UndeliveredMessages(firstID: TurnOperation.itemID(1)) { items[$0] }
            }
        }
        #expect(messages.numbers == 1..<251)
        func recentMessages() throws -> [UndeliveredMessage] {
            let items = Dictionary(uniqueKeysWithValues: table.items.map { ($0.id, $0.value) })
            return try messages.recentMessages { number in
                try items[TurnOperation.itemID(number)].map { try UndeliveredMessage.decode($0) }
            }
        }
        #expect(try recentMessages().map(\.failedAt) == Array(150..<250))
        #expect(table.items.count == 250)
        var large = message
        large.body = [UInt8](repeating: 0, count: 3 << 20)
        for _ in 0..<3 {
            table.perform(messages.add(large).filter { $0 != UndeliveredMessages.attentionMark })
        }
        #expect(try recentMessages() == [large])
        table.perform(messages.removeFirst(200))
        #expect(messages.numbers == 201..<254 && table.items.count == 53)
    }

    @Test("W60: stream watermarks have a stable encoding") func watermarkEncodingIsStable() throws {
        var outbox = OutboxCore()
        let destination = PartitionID(rawValue: 258)
        let message = Self.message(.call(action: "a", input: []))
        let (number, put) = outbox.post(message, to: destination, at: LogPosition(rawValue: 1))
        #expect(number == 1)
        let id: [UInt8] = [1, 0, 0, 1, 2]
        #expect(put == .ofPartition(.put(.outbox, id: id + TurnOperation.itemID(1), message.encoded())))
        let shipment = try #require(
            outbox.takeBatches(from: PartitionID(rawValue: 7), committed: LogPosition(rawValue: 1), now: 0)
                .first)
        let lost = outbox.handleResult(
            .received(through: 1, isHeld: false), of: shipment.stream, attempt: shipment.attempt, now: 1)
        #expect(lost == 0)
        #expect(
            outbox.trim() == [
                .ofPartition(
                    .deleteRange(
                        .outbox, from: id + TurnOperation.itemID(1), through: id + TurnOperation.itemID(1))),
                .ofPartition(.put(.outbox, id: id + TurnOperation.itemID(0), [1, 1])),
            ])
        var inbox = InboxCore()
        #expect(
            inbox.markApplied(300, from: destination, .answer)
                == .ofPartition(.put(.inbox, id: [2, 0, 0, 1, 2], [1, 0xAC, 2])))
        #expect(throws: WireError.version(what: "outbox watermark", found: 2, newest: 1)) {
            try outbox.restore(id: id + TurnOperation.itemID(0), value: [2])
        }
        #expect(throws: WireError.version(what: "inbox watermark", found: 2, newest: 1)) {
            try inbox.restore(id: id, value: [2])
        }
        for bad in [[], [1, 0, 0, 1], [4, 0, 0, 1, 2], id + [0]] as [[UInt8]] {
            #expect(throws: WireError.self) { try inbox.restore(id: bad, value: [1, 1]) }
        }
    }
}

/// An in-memory store for a partition's items.
struct ItemTable {
    private(set) var values: [[UInt8]: [UInt8]] = [:]

    /// The items, sorted by ID.
    var items: [(id: [UInt8], value: [UInt8])] {
        values.sorted { $0.key.sortsBefore($1.key) }.map { ($0.key, $0.value) }
    }

    mutating func perform(_ operations: [TurnOperation]) {
        for operation in operations {
            switch operation {
            case .ofPartition(let own): perform([own])
            case .put(_, let id, let value): values[id] = value
            case .delete(_, let id): values[id] = nil
            case .deleteRange(_, let from, let through):
                for id in values.keys
                where !id.sortsBefore(from) && !through.sortsBefore(id) {
                    values[id] = nil
                }
            default: Issue.record("\(operation) is of no item")
            }
        }
    }
}
