import ApusBase
import Testing

@testable import ApusActorCore

@Suite("One queue of messages") struct MessageQueueTests {
    private static let length: UInt64 = 4_096

    private func message(
        _ number: UInt64, at arrival: UInt64? = nil, visibleAt: UInt64 = 0, priority: UInt8 = 0
    ) -> QueuedMessage {
        QueuedMessage(
            number: number, queue: "q", body: [], enqueuedAt: arrival ?? number, requester: nil,
            visibleAt: visibleAt, priority: priority)
    }

    /// Runs `operation` 100 times on a queue of `messages`, and returns the largest number of messages
    /// examined by a single call.
    private func cost(
        among messages: [QueuedMessage], _ operation: (inout MessageQueue, UInt64) -> Void
    ) -> Int {
        var queue = MessageQueue()
        for message in messages { queue.insert(message) }
        var most = 0
        for round in UInt64(1)...100 {
            let before = queue.examinedCount
            operation(&queue, round)
            most = max(most, queue.examinedCount - before)
        }
        return most
    }

    @Test("A retention check examines no message while none can have expired")
    func earlyRetentionCheckScansNothing() {
        let messages = (1...Self.length).map { message($0, at: 1_000 + $0, priority: UInt8($0 % 3)) }
        let cost = cost(among: messages) {
            #expect($0.expire(before: $1).isEmpty)
        }
        #expect(cost == 0)
    }

    @Test("A queue that loses a message for each new one examines only its ends")
    func expiryExaminesOnlyQueueEnds() {
        let messages = (1...Self.length).map { message($0) }
        let cost = cost(among: messages) { queue, round in
            #expect(queue.expire(before: round + 1).map(\.number) == [round])
            queue.insert(message(Self.length + round))
        }
        #expect(cost <= 3)
    }

    @Test("A delayed message finds its position by binary search")
    func delayedInsertUsesBinarySearch() {
        let messages = (1...Self.length).map { message($0, visibleAt: 10 * $0) }
        let cost = cost(among: messages) { queue, round in
            queue.insert(message(Self.length + round, visibleAt: 400 * round + 5))
        }
        #expect(cost <= 14)
    }

    @Test("A selected message is removed by binary search")
    func removalUsesBinarySearch() {
        let messages = (1...Self.length).map { message($0, priority: UInt8($0 % 3)) }
        let cost = cost(among: messages) { queue, round in
            queue.remove(message(40 * round, priority: UInt8(40 * round % 3)))
            #expect(queue.count == Int(Self.length - round))
        }
        #expect(cost <= 14)
    }

    @Test("The queue agrees with an unordered list under priorities, delays, removals and expiry")
    func matchesReferenceModel() {
        var random = SplitMix64(seed: 5)
        func any(_ range: ClosedRange<UInt64>) -> UInt64 { .random(in: range, using: &random) }
        for _ in 0..<200 {
            var queue = MessageQueue()
            var model = [QueuedMessage]()
            var places: [UInt64] = [0, 0]
            for now in UInt64(20)..<80 {
                switch any(0...7) {
                case 0:
                    let time = now - any(0...20)
                    let expired = queue.expire(before: time).sorted { $0.number < $1.number }
                    #expect(expired == model.filter { $0.availableAt < time })
                    model.removeAll { $0.availableAt < time }
                case 1:
                    queue.promoteDueMessages(at: now)
                    let due = model.indices.filter { 1...now ~= model[$0].visibleAt }
                    for index in due.sorted(by: { model[$0].visibleAt < model[$1].visibleAt }) {
                        let priority = Int(model[index].priority)
                        model[index].makeAvailable(after: &places[priority])
                    }
                case 2 where !model.isEmpty: queue.remove(model.remove(at: Int(any(0...99)) % model.count))
                case 3: if let taken = queue.popFirst() { model.removeAll { $0 == taken } }
                default:
                    let new = message(
                        now, at: any(0...5) == 0 ? now - any(0...9) : now,
                        visibleAt: any(0...5) == 0 ? now + any(0...9) : 0, priority: any(0...5) == 0 ? 1 : 0)
                    queue.insert(new)
                    model.append(new)
                }
                let hidden = model.filter { $0.visibleAt > 0 }
                #expect(Array(queue.ready) == model.filter { $0.visibleAt == 0 }.sorted { $0.isBefore($1) })
                #expect(
                    Array(queue.delayed)
                        == hidden.sorted { ($0.visibleAt, $0.number) < ($1.visibleAt, $1.number) })
            }
        }
    }
}
