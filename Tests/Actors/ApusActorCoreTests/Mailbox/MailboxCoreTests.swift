import ApusActorCore
import ApusBase
import Testing

@Suite("The queues of one actor")
struct MailboxCoreTests {
    private func message(_ number: UInt64, _ queue: String) -> QueuedMessage {
        QueuedMessage(number: number, queue: queue, body: [], enqueuedAt: 0, requester: nil)
    }

    @Test("W31 W32 A30: queues enforce their capacity and deliver in arrival order")
    func queuesEnforceCapacityAndOrder() {
        var mailbox = MailboxCore()
        #expect(mailbox.take(from: ["a"], upTo: 3, at: 0) == [])
        for (queue, fits) in [("a", true), ("b", true), ("a", true), ("a", false), ("b", true), ("c", true)] {
            let queued = mailbox.enqueue([1], to: queue, capacity: 2, at: 7, requester: nil)
            #expect((queued != nil) == fits)
        }
        #expect(mailbox.count == 5)
        #expect(mailbox.counts.map(\.queue) == ["a", "b", "c"])
        #expect(mailbox.take(from: ["nothing"], upTo: 3, at: 0) == [])
        #expect(mailbox.take(from: ["b", "a"], upTo: 3, at: 0).map(\.queue) == ["a", "b", "a"])
        #expect(mailbox.take(from: ["b", "a", "c"], upTo: 9, at: 0).map(\.number) == [4, 5])
        #expect(mailbox.count == 0 && mailbox.counts.isEmpty)
        mailbox.reserve(through: 100)
        mailbox.reserve(through: 50)
        #expect(mailbox.lastNumber == 100)
        #expect(mailbox.enqueue([], to: "a", capacity: 1, at: 0, requester: nil)?.number == 101)
    }

    @Test("W31: the mailbox matches a single-list model, also after it is restored")
    func matchesReferenceModel() {
        var random = SplitMix64(seed: 11)
        for _ in 0..<200 {
            var mailbox = MailboxCore()
            var model: [QueuedMessage] = []
            for _ in 0..<Int.random(in: 1...60, using: &random) {
                let queues = ["a", "b", "c"].filter { _ in Bool.random(using: &random) }
                if Bool.random(using: &random), let queue = queues.first {
                    let room = model.filter { $0.queue == queue }.count < 4
                    let queued = mailbox.enqueue([1, 2], to: queue, capacity: 4, at: 3, requester: [9])
                    #expect((queued != nil) == room)
                    if let queued { model.append(queued) }
                } else {
                    let limit = Int.random(in: 0...3, using: &random)
                    let expected = Array(model.filter { queues.contains($0.queue) }.prefix(limit))
                    #expect(mailbox.take(from: queues, upTo: limit, at: 0) == expected)
                    model.removeAll { expected.contains($0) }
                }
                if Int.random(in: 0..<10, using: &random) == 0 {
                    let last = mailbox.lastNumber
                    mailbox = MailboxCore()
                    for message in model { mailbox.restore(message) }
                    mailbox.reserve(through: last)
                }
                #expect(mailbox.count == model.count)
                #expect(model.map(\.number) == model.map(\.number).sorted())
            }
        }
    }

    @Test("An overflowing number is rejected")
    func anOverflowingNumberIsRejected() throws {
        var last = QueuedMessage(number: 1 << 62, queue: "q", body: [], enqueuedAt: 0, requester: nil)
        var mailbox = MailboxCore()
        mailbox.restore(try QueuedMessage.decode(last.encoded()))
        let next = mailbox.enqueue([], to: "q", capacity: 2, at: 0, requester: nil)
        #expect(next?.number == 1 << 62 + 1)
        last.number = .max
        #expect(throws: WireError.tooLarge(what: "a message's number", value: .max, limit: 1 << 62)) {
            try QueuedMessage.decode(last.encoded())
        }
    }

    @Test("The encoding matches the golden bytes")
    func matchesGoldenBytes() throws {
        let golden: [(QueuedMessage, [UInt8])] = [
            (
                QueuedMessage(number: 300, queue: "q", body: [7, 8], enqueuedAt: 5, requester: nil),
                [1, 0xAC, 2, 1, 0x71, 2, 7, 8, 5, 0]
            ),
            (
                QueuedMessage(number: 1, queue: "", body: [], enqueuedAt: 0, requester: [2, 0x6B]),
                [1, 1, 0, 0, 0, 1, 2, 2, 0x6B]
            ),
            (
                QueuedMessage(
                    number: 1, queue: "q", body: [7], enqueuedAt: 5, requester: nil, visibleAt: 300,
                    priority: 9, delivery: 2),
                [2, 1, 1, 0x71, 1, 7, 5, 0, 0xAC, 2, 9, 2]
            ),
        ]
        for (message, bytes) in golden {
            #expect(message.encoded() == bytes)
            #expect(try QueuedMessage.decode(bytes) == message)
            for count in bytes.indices {
                #expect(throws: WireError.self) { try QueuedMessage.decode(Array(bytes[..<count])) }
            }
            #expect(throws: WireError.self) { try QueuedMessage.decode(bytes + [0]) }
        }
        #expect(throws: WireError.version(what: "queued message", found: 8, newest: 7)) {
            try QueuedMessage.decode([8])
        }
        var letter = QueuedMessage(
            number: 9, queue: "q", body: [49], enqueuedAt: 1, requester: nil, origin: 7)
        let start: [UInt8] = [6] + letter.encoded().dropFirst()
        letter.failure = DeliveryFailure(
            type: "E", message: "m", step: .init(path: "s", attempts: 3), decision: "d")
        let letterBytes: [UInt8] = start + [1, 69, 1, 109, 0, 1, 1, 115, 3, 1, 1, 100, 1]
        #expect(letter.encoded() == letterBytes)
        #expect(try QueuedMessage.decode(letterBytes) == letter)
        letter.failure?.isAnswered = true
        letter.failure?.unreversed = ["a"]
        let ending: [UInt8] = [1, 1, 1, 97]
        #expect(letter.encoded() == [7] + Array(letterBytes.dropFirst()) + ending)
        #expect(try QueuedMessage.decode(letter.encoded()) == letter)
        let moved = QueuedMessage(number: 9, queue: "q", body: [49], enqueuedAt: 1, requester: nil, origin: 7)
        #expect(moved.encoded().first == 5 && moved.encoded().suffix(2) == [0, 7])
        #expect(try QueuedMessage.decode(moved.encoded()) == moved)
    }

    @Test("A message with a sender has version 4")
    func aMessageWithASenderHasVersion4() throws {
        let message = QueuedMessage(
            number: 1, queue: "q", body: [49], enqueuedAt: 2, requester: nil, sender: [0, 2])
        let bytes: [UInt8] = [4, 1, 1, 113, 1, 49, 2, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 2]
        #expect(message.encoded() == bytes)
        #expect(try QueuedMessage.decode(bytes) == message)
    }

    @Test("A40: events beyond the size limit are evicted, even if an earlier release has stored them")
    func retainedEventsAreLimitedBySize() throws {
        let payload = [UInt8](repeating: 1, count: RetainedEvents.bytesMax / 2)
        var events = RetainedEvents()
        let added = (1...3).map { _ in events.add("e", payload, count: 10) }
        #expect(added.map(\.deleted) == [[], [], [added[0].id]])

        var restored = RetainedEvents()
        for item in added { try restored.restore(id: item.id, value: item.value) }
        #expect(restored.last("e", count: 10).map(\.number) == [2, 3])
        let deleted: [[UInt8]] = restored.add("e", payload + payload + [1], count: 10).deleted
        #expect(deleted == added.map(\.id))
        #expect(restored.last("e", count: 10).map(\.number) == [4])
    }

    @Test("A40: the latest events of each name are retained, restored and stably encoded")
    func latestEventsAreRetained() throws {
        var events = RetainedEvents()
        var items: [[UInt8]: [UInt8]] = [:]
        for number in UInt8(1)...5 {
            let added = events.add("e", [number], count: 3)
            items[added.id] = added.value
            for id in added.deleted { items[id] = nil }
        }
        _ = events.add("other", [9], count: 1)
        #expect(
            items == [[1, 0x65, 0, 0, 0, 0, 0, 0, 0, 3]: [1, 1, 3], id(4): [1, 1, 4], id(5): [1, 1, 5]])
        var restored = RetainedEvents()
        for item in items.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            try restored.restore(id: item.key, value: item.value)
        }
        for events in [events, restored] {
            #expect(events.last("e", count: 3).map(\.payload) == [[3], [4], [5]])
            #expect(events.last("e", count: 3).map(\.number) == [3, 4, 5])
            #expect(events.last("e", count: 1).map(\.payload) == [[5]])
            #expect(events.last("nothing", count: 3).isEmpty)
        }
        // Simulate new code that declares a lower retention count.
        #expect(restored.add("e", [6], count: 2).deleted == [id(3), id(4)])
        #expect(throws: WireError.self) { try restored.restore(id: id(7), value: [2, 1, 7]) }
        #expect(throws: WireError.self) { try restored.restore(id: [1, 0x65, 7], value: [1, 1, 7]) }
    }

    private func id(_ number: UInt8) -> [UInt8] { [1, 0x65, 0, 0, 0, 0, 0, 0, 0, number] }

    @Test("Overdue messages keep the order of their due times", arguments: ["a", "b"])
    func overdueMessagesKeepOrder(otherQueue: String) {
        var mailbox = MailboxCore()
        for (queue, due) in [("a", 0), ("a", 30), (otherQueue, 10), ("a", 20), ("a", 0)] {
            _ = mailbox.enqueue([], to: queue, capacity: 9, at: 1, requester: nil, visibleAt: UInt64(due))
        }
        #expect(mailbox.take(from: ["a", "b"], upTo: 9, at: 40).map(\.number) == [1, 3, 4, 2, 5])
    }
}
