#if SYSTEM_TIER
import ApusBase
import Synchronization
import TestTiers
import Testing

@testable import ApusActorCore

/// A state store that applies records only when the test tells it to.
private final class LaggingStore: MailboxStorage {
    private struct State {
        var items: [ItemSpace: [PagedItems.Item]] = [:]
        var readCount: Int = 0
        var failures: [String] = []
    }

    private let state: Mutex<State> = Mutex(State())

    /// The number of items that were read.
    var readCount: Int { state.withLock { $0.readCount } }
    var failures: [String] { state.withLock { $0.failures } }

    func count(in space: ItemSpace) -> Int { state.withLock { $0.items[space]?.count ?? 0 } }

    func apply(_ operations: [TurnOperation]) {
        state.withLock { state in
            for operation in operations {
                switch operation {
                case .put(let space, let id, let body):
                    Self.set(id, to: body, in: &state.items[space, default: []])
                case .delete(let space, let id): Self.set(id, to: nil, in: &state.items[space, default: []])
                case .deleteQueueIndex: state.items[.queueIndex] = nil
                default: state.failures.append("unexpected operation \(operation)")
                }
            }
        }
    }

    private static func set(_ id: [UInt8], to body: [UInt8]?, in items: inout [PagedItems.Item]) {
        let offset = items.prefixCount { $0.id.sortsBefore(id) }
        if offset < items.count, items[offset].id == id { items.remove(at: offset) }
        if let body { items.insert((id, body), at: offset) }
    }

    func page(from first: [UInt8], limit: Int, in space: ItemSpace) -> [PagedItems.Item] {
        state.withLock { state in
            let items = state.items[space] ?? []
            let page = items[items.prefixCount { $0.id.sortsBefore(first) }...].prefix(limit)
            state.readCount += page.count
            return Array(page)
        }
    }

    func body(of id: [UInt8], in space: ItemSpace) -> [UInt8]? {
        page(from: id, limit: 1, in: space).first { $0.id == id }?.body
    }

    func didFail(with error: any Error) { state.withLock { $0.failures.append("\(error)") } }
}

/// Drives a mailbox as an actor does.
private struct Driver {
    let windowBytes: Int
    let store: LaggingStore = LaggingStore()
    var mailbox: MailboxCore = MailboxCore()
    var mayPage: Bool = true
    /// The operations of changes in memory that no record contains.
    var unrecorded: [TurnOperation] = []
    var unapplied: [(operations: [TurnOperation], mark: Int?)] = []

    mutating func store(_ message: QueuedMessage) {
        unrecorded.append(.put(.message, id: TurnOperation.itemID(message.number), message.encoded()))
    }

    mutating func delete(_ messages: [QueuedMessage]) {
        unrecorded += messages.map { .delete(.message, id: TurnOperation.itemID($0.number)) }
    }

    mutating func record(_ count: Int = .max) throws {
        var operations = Array(unrecorded.prefix(count))
        unrecorded.removeFirst(operations.count)
        operations += try mailbox.record(operations)
        if mayPage, mailbox.needsPaging(windowBytes: windowBytes) {
            operations += mailbox.beginPaging(windowBytes: windowBytes, in: store)
        }
        unapplied.append((operations, mailbox.unappliedMark))
    }

    mutating func apply(_ count: Int = .max, notifies: Bool = true) {
        let applied = unapplied.prefix(count)
        unapplied.removeFirst(applied.count)
        store.apply(applied.flatMap(\.operations))
        if notifies, let mark = applied.last?.mark { mailbox.didApply(through: mark) }
    }

    mutating func reload(currentName: (String) -> String = { $0 }) throws {
        let last = mailbox.lastNumber
        mailbox = try MailboxCore(loading: store, currentName: currentName)
        mailbox.loadFirstMessages(windowBytes: windowBytes)
        mailbox.reserve(through: last)
    }

    mutating func fill(_ queue: String, count: Int, delay: (Int) -> UInt64 = { _ in 0 }) throws {
        for offset in 0..<count {
            let message = mailbox.enqueue(
                [1], to: queue, capacity: .max, at: 1_000 + UInt64(offset), requester: nil,
                visibleAt: delay(offset), priority: UInt8(offset % 2))
            store(try #require(message))
        }
        try record()
        apply()
    }
}

/// All messages in one list, sorted by number.
private struct Model {
    var messages: [QueuedMessage] = []
    var dueThrough: [String: UInt64] = [:]

    func all(in queue: String) -> [QueuedMessage] { messages.filter { $0.queue == queue } }

    func nextDueTime(in queue: String) -> UInt64? {
        all(in: queue).map(\.visibleAt).filter { $0 > dueThrough[queue, default: 0] }.min()
    }

    mutating func promote(_ queue: String, at time: UInt64) {
        if let next = nextDueTime(in: queue), next <= time { dueThrough[queue] = time }
    }

    /// Delivers by priority and then by number, but no message before one of its type that was due earlier.
    func ready(in queue: String) -> [QueuedMessage] {
        var waiting = all(in: queue).filter { $0.visibleAt <= dueThrough[queue, default: 0] }
        var order: [QueuedMessage] = []
        while let priority = waiting.map(\.priority).max() {
            let peers = waiting.filter { $0.priority == priority }
            let next = peers.first { message in
                !peers.contains {
                    0 < $0.visibleAt && $0.visibleAt < message.visibleAt
                        && ($0.deliveryCount > 1) == (message.deliveryCount > 1)
                }
            }
            guard let next else { break }
            order.append(next)
            waiting.removeAll { $0.number == next.number }
        }
        return order
    }

    mutating func add(_ message: QueuedMessage) {
        messages.removeAll { $0.number == message.number }
        messages.insert(message, at: messages.prefixCount { $0.number < message.number })
    }

    mutating func remove(_ removed: [QueuedMessage]) { messages.removeAll(where: removed.contains) }
}

/// Applies the same random operations to a mailbox and to the model.
private struct Scenario {
    static let queues: [String] = ["a", "b"]

    var random: SplitMix64
    var driver: Driver
    var model: Model = Model()
    var taken: [QueuedMessage] = []
    var now: UInt64 = 100
    /// A reader of queue "a", and the messages that it has passed.
    var cursor: QueueCursor = QueueCursor()
    var passed: Set<UInt64> = []
    var mayMerge: Bool = false
    var isMerged: Bool = false

    mutating func pick(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
    mutating func rarely(_ value: UInt64) -> UInt64 { pick(0...3) == 0 ? value : 0 }

    mutating func step() throws {
        now += UInt64(pick(0...2))
        let queue = isMerged ? "a" : Self.queues[pick(0...3) / 3]
        switch pick(0...19) {
        case 0...6: try enqueue(to: queue)
        case 7...8: take(from: queue)
        case 9: requeue()
        case 10: try changeOneMessage()
        case 11 where now.isMultiple(of: 4): removeForRestore()
        case 11: removeMany(from: queue)
        case 12:
            driver.mailbox.promoteDue(in: queue, at: now)
            model.promote(queue, at: now)
        case 13: advanceReader()
        case 14...16: try driver.record(pick(0...6))
        case 17...18: driver.apply(pick(1...3), notifies: pick(0...2) > 0)
        default: try crash()
        }
    }

    private mutating func enqueue(to queue: String) throws {
        let body = [UInt8](repeating: 7, count: pick(0...300))
        let visibleAt = rarely(now + UInt64(pick(1...20)))
        let priority = UInt8(rarely(5))
        let origin: UInt64? = pick(0...7) == 0 ? 1 : nil
        let queued = driver.mailbox.enqueue(
            body, to: queue, capacity: .max, at: now, requester: nil, visibleAt: visibleAt,
            priority: priority, origin: origin)
        let message = try #require(queued)
        guard pick(0...9) > 0 else {
            // A waiting run takes the message before it is stored.
            driver.mailbox.withdraw(message)
            driver.delete([message])
            taken.append(message)
            return
        }
        driver.store(message)
        model.add(message)
    }

    private mutating func take(from queue: String) {
        let limit = pick(1...4)
        model.promote(queue, at: now)
        let messages = driver.mailbox.take(from: [queue], upTo: limit, at: now)
        #expect(messages == Array(model.ready(in: queue).prefix(limit)))
        didRemove(messages)
        taken += messages
    }

    private mutating func didRemove(_ messages: [QueuedMessage]) {
        driver.delete(messages)
        model.remove(messages)
    }

    private mutating func requeue() {
        guard !taken.isEmpty else { return }
        var message = taken.remove(at: pick(0...taken.count - 1))
        message.enqueuedAt = now
        message.deliveryCount += UInt64(pick(0...1))
        message.visibleAt = message.deliveryCount > 1 ? rarely(now + 5) : 0
        if pick(0...2) == 0 { driver.mailbox.adopt(message) } else { driver.mailbox.restore(message) }
        driver.store(message)
        model.add(message)
        passed.remove(message.number)
    }

    private mutating func changeOneMessage() throws {
        guard var message = model.messages.randomElement(using: &random) else { return }
        #expect(driver.mailbox.message(message.number) == message)
        guard pick(0...1) == 0 else {
            driver.mailbox.remove(numbers: [message.number])
            didRemove([message])
            return
        }
        message.requester = [UInt8(pick(0...9))]
        #expect(driver.mailbox.setRequester(message.requester ?? [], of: message.number) == message)
        driver.store(message)
        model.add(message)
    }

    private mutating func removeMany(from queue: String) {
        let time = now - UInt64(pick(10...90))
        let expires = pick(0...3) > 0
        let removed =
            expires ? driver.mailbox.expire(queue, before: time) : driver.mailbox.redeliveredMessages
        if !expires { driver.mailbox.remove(numbers: Set(removed.map(\.number))) }
        let expected = model.messages.filter {
            expires ? $0.queue == queue && $0.availableAt < time : $0.deliveryCount > 1
        }
        #expect(removed == expected)
        didRemove(removed)
    }

    private mutating func removeForRestore() {
        let last = UInt64(pick(0...Int(driver.mailbox.lastNumber)))
        let covered = model.messages.filter { $0.firstNumber <= last }
        let numbers = driver.mailbox.removeMessages(originatingThrough: last, limit: 4)
        #expect(numbers.count == min(4, covered.count))
        didRemove(covered.filter { numbers.contains($0.number) })
    }

    /// Checks that a cursor skips no message that its reader has not passed.
    private mutating func advanceReader() {
        var entries = driver.mailbox.readyEntries(in: "a", after: cursor)
        let unseen = Set(model.ready(in: "a").map(\.number)).subtracting(passed)
        #expect(unseen.isSubset(of: entries.map(\.number)))
        for _ in 0..<pick(1...8) {
            guard let entry = entries.next() else { break }
            passed.insert(entry.number)
            cursor = entries.cursor
        }
    }

    /// Loses a suffix of the records. The mailbox must then contain exactly the stored messages.
    private mutating func crash() throws {
        if pick(0...1) == 0 { try driver.record() }
        driver.apply(pick(0...1) == 0 ? .max : pick(0...2))
        driver.unrecorded = []
        driver.unapplied = []
        // An older format has no index.
        if pick(0...5) == 0 { driver.store.apply([.deleteQueueIndex]) }
        driver.mayPage = driver.mayPage || pick(0...1) == 0
        // Once "b" is a former name of "a", it receives no more messages.
        isMerged = isMerged || mayMerge && pick(0...3) == 0
        let currentName = { [isMerged] (name: String) in isMerged ? "a" : name }
        try driver.reload(currentName: currentName)
        let stored = driver.store.page(from: [], limit: .max, in: .message)
        model = Model(messages: try stored.map { try QueuedMessage.decode($0.body) })
        for index in model.messages.indices where isMerged { model.messages[index].queue = "a" }
        let summaries = try driver.store.summaries(currentName: currentName, cutoff: { _ in now - 30 })
        #expect(summaries == Self.queues.compactMap { driver.mailbox.summary(of: $0, since: now - 30) })
        taken = []
        cursor = QueueCursor()
        passed = []
    }

    mutating func check() {
        driver.mailbox.countDue(in: "a", upTo: 3)
        let mailbox = driver.mailbox
        #expect(driver.store.failures == [])
        #expect(mailbox.byteCount == model.messages.reduce(0) { $0 + $1.byteCount })
        let moved = model.messages.filter { $0.originalNumber != nil }
        #expect(mailbox.movedMessages.map(\.number) == moved.map(\.number))
        let number = UInt64(pick(0...Int(mailbox.lastNumber)))
        #expect(mailbox.containsMessage(number) == model.messages.contains { $0.number == number })
        let queue = Self.queues[pick(0...1)]
        let all = model.all(in: queue)
        let ready = model.ready(in: queue)
        #expect(mailbox.count(in: queue) == all.count)
        #expect(Array(mailbox.messages(in: queue, after: number)) == all.filter { $0.number > number })
        #expect(mailbox.readyEntries(in: queue).map(\.number) == ready.map(\.number))
        #expect(mailbox.firstReady(in: queue)?.number == ready.first?.number)
        #expect(mailbox.nextVisibleTime(in: [queue]) == model.nextDueTime(in: queue))
        #expect(all.allSatisfy { mailbox.earliestArrival(in: queue) <= $0.availableAt })

        let size = pick(1...6)
        let times = ready.prefix(size).map(\.availableAt)
        let arrivals = mailbox.arrivals(ofFirst: size, in: queue)
        #expect(arrivals?.earliest == times.min())
        #expect(arrivals?.completedAt == (times.count == size ? times.max() : nil))

        let cutoff = now - UInt64(pick(0...90))
        let unexpired = all.map(\.availableAt).filter { $0 >= cutoff }
        let summary = mailbox.summary(of: queue, since: cutoff)
        #expect((summary?.count ?? 0) == unexpired.count)
        #expect(summary?.earliestArrival == unexpired.min())
        let late: UInt64? = mailbox.lateArrival(in: queue, since: cutoff)
        #expect(late.map(unexpired.contains) ?? unexpired.isEmpty)
    }
}

@Suite("A mailbox on disk", .systemTier)
struct PagedMailboxTests {
    @Test(
        "W170: a mailbox matches a list for any window, while its store lags and loses records",
        arguments: 1...UInt64(TestTier.choose(quick: 16, system: 160)))
    func matchesModel(seed: UInt64) throws {
        let windowBytes = [0, 2_000, 12_000, .max][Int(seed % 4)]
        var scenario = Scenario(random: SplitMix64(seed: seed), driver: Driver(windowBytes: windowBytes))
        scenario.driver.mayPage = seed % 3 > 0
        scenario.mayMerge = seed % 5 < 2
        for _ in 0..<300 {
            try scenario.step()
            scenario.check()
        }
        var driver = scenario.driver
        driver.delete(driver.mailbox.take(from: Scenario.queues, upTo: .max, at: .max))
        try driver.record()
        driver.apply()
        #expect(driver.store.count(in: .message) + driver.store.count(in: .queueIndex) == 0)
        #expect(!driver.mailbox.isPaged && driver.mailbox.unappliedByteCount == 0)
    }

    /// Returns the items that a wake reads, and then those that 50 rounds of ordinary work read.
    private func readCounts(among count: Int) throws -> [Int] {
        var driver = Driver(windowBytes: 16_000)
        try driver.fill("q", count: count) { $0 % 4 < 2 ? 0 : 1_000_000 + UInt64($0) }
        #expect(driver.mailbox.windowByteCount <= 16_000 && driver.mailbox.unappliedByteCount == 0)
        try driver.reload()
        let wake = driver.store.readCount
        for _ in 0..<50 {
            let message = driver.mailbox.enqueue([1], to: "q", capacity: .max, at: 99_000, requester: nil)
            driver.store(try #require(message))
            #expect(driver.mailbox.expire("q", before: 500).isEmpty)
            #expect(driver.mailbox.summary(of: "q", since: 500)?.count == count + 1)
            driver.delete(driver.mailbox.take(from: ["q"], upTo: 1, at: 99_000))
            try driver.record()
            driver.apply()
        }
        return [wake, driver.store.readCount - wake]
    }

    @Test("W170: waking, storing and taking read the same number of items in a queue of any length")
    func costIsIndependentOfLength() throws {
        let short = try readCounts(among: 400)
        #expect(try readCounts(among: 2_000) == short)
        // One item shows that messages exist, one is the header, and each of four lanes has two.
        #expect(short[0] == 10)
    }

    /// Returns the items that one more look at an incomplete batch and at the queue's expiry reads.
    private func reviewCost(among count: Int) throws -> Int {
        var driver = Driver(windowBytes: 0)
        try driver.fill("q", count: count) { [0, 50_000, 900_000][$0 % 3] }
        try driver.fill("expired", count: count)
        driver.mailbox.promoteDue(in: "q", at: 60_000)
        driver.mailbox.countDue(in: "q", upTo: count)
        let before: Int = driver.store.readCount
        #expect(driver.mailbox.arrivals(ofFirst: count, in: "q")?.earliest == 1_000)
        #expect(driver.mailbox.summary(of: "expired", since: 60_000) == nil)
        #expect(driver.mailbox.lateArrival(in: "q", since: 500) == 900_000)
        return driver.store.readCount - before
    }

    @Test("W170: collecting a batch and checking expiry do not read a long queue with delayed messages")
    func reviewCostIsIndependentOfLength() throws {
        #expect(try reviewCost(among: 600) == reviewCost(among: 60))
    }

    @Test("Renamed and merged queues keep their index", arguments: [false, true])
    func renamedQueuesKeepTheirMessages(merges: Bool) throws {
        var driver = Driver(windowBytes: 0)
        try driver.fill("old", count: 4)
        try driver.fill(merges ? "new" : "other", count: 2)
        for _ in 0..<2 {
            try driver.reload { $0 == "old" ? "new" : $0 }
            try driver.record()
            driver.apply()
        }
        let taken = driver.mailbox.take(from: ["new"], upTo: 9, at: 0)
        #expect(taken.map(\.number) == (merges ? [2, 4, 6, 1, 3, 5] : [2, 4, 1, 3]))
        #expect(taken.allSatisfy { $0.queue == "new" })
        #expect(driver.store.count(in: .queueIndex) == 13)
    }

    @Test("W170: the wake after a merge reads only the first messages")
    func mergeReadsLittle() throws {
        var driver = Driver(windowBytes: 0)
        try driver.fill("old", count: 200)
        try driver.fill("new", count: 200)
        try driver.reload { _ in "new" }
        #expect(driver.mailbox.count(in: "new") == 400)
        #expect(driver.store.readCount == 10)
    }

    @Test("Totals can omit an undecodable message")
    func totalsCanOmitUndecodableMessages() throws {
        var driver = Driver(windowBytes: .max)
        try driver.fill("q", count: 3)
        driver.store.apply([.put(.message, id: TurnOperation.itemID(2), [0xFF])])
        let totals = try driver.store.summaries(
            skipsUndecodable: true, currentName: { $0 }, cutoff: { _ in 0 })
        #expect(totals.map(\.count) == [2])
    }

    @Test("A rename can be rolled back")
    func renameCanBeRolledBack() throws {
        var driver = Driver(windowBytes: 0)
        try driver.fill("old", count: 4)
        try driver.reload { _ in "new" }
        driver.delete(driver.mailbox.take(from: ["new"], upTo: 1, at: 0))
        try driver.record()
        driver.apply()
        try driver.reload()
        #expect(driver.mailbox.take(from: ["old"], upTo: 9, at: 0).map(\.number) == [4, 1, 3])
    }

    @Test("A message can be removed from any segment of a merged queue")
    func segmentsSupportRemoval() throws {
        var driver = Driver(windowBytes: 0)
        try driver.fill("old", count: 6)
        try driver.fill("new", count: 1)
        try driver.reload { _ in "new" }
        let message = try #require(driver.mailbox.message(3))
        driver.mailbox.remove(message)
        driver.delete([message])
        try driver.record()
        #expect(driver.mailbox.take(from: ["new"], upTo: 9, at: 0).map(\.number) == [2, 4, 6, 1, 5, 7])
    }

    @Test("A message that the index lists but the store lacks is reported")
    func missingMessageIsReported() throws {
        var driver = Driver(windowBytes: 0)
        try driver.fill("q", count: 4)
        driver.store.apply([.delete(.message, id: TurnOperation.itemID(4))])
        _ = driver.mailbox.take(from: ["q"], upTo: 4, at: 0)
        #expect(!driver.store.failures.isEmpty)
    }

    @Test("The index matches the golden bytes")
    func matchesGoldenBytes() throws {
        let message = QueuedMessage(
            number: 9, queue: "q", body: [1], enqueuedAt: 5, requester: nil, priority: 3, origin: 7)
        let entry = QueueEntry(message, queue: 1)
        #expect(entry.encoded() == [1, 1, 0, 0, 0, 9, 5, 0, 3, 0, 1, 7, 0x81, 2])
        #expect(try QueueEntry.decode(entry.encoded()) == entry)
        let number = TurnOperation.itemID(9)
        let inLane: [UInt8] = [1, 0, 0, 0, 1, 0, 3] + TurnOperation.itemID(0) + number
        #expect(entry.itemIDs == [inLane, [1, 0, 0, 0, 1, 0xFF] + number])
        var header = MailboxHeader()
        header.add(entry)
        header.nameQueues(by: [1: "q"])
        #expect(header.encoded() == [1, 1, 1, 0, 0, 0, 0, 3, 1, 0x71, 1, 0x81, 2, 0, 1, 9, 5, 0])
        #expect(try MailboxHeader.decode(header.encoded()) == header)
    }
}
#endif
