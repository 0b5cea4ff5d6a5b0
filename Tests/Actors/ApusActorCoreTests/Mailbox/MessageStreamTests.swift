import ApusBase
import TestTiers
import Testing

@testable import ApusActorCore

@Suite("Streams of messages between two partitions")
struct MessageStreamTests {
    static let localPartition = PartitionID(rawValue: 1)
    static let remotePartition = PartitionID(rawValue: 2)
    static let requestStream = OutboxCore.Stream(destination: remotePartition, flow: .request)

    static func message(_ number: UInt64, bytes: Int = 8) -> ActorMessage {
        MessageCodingTests.message(
            .call(action: "\(number)", input: [UInt8](repeating: 0, count: bytes)))
    }

    static func batch(_ numbers: ClosedRange<UInt64>, acknowledged: UInt64 = 0) -> MessageBatch {
        MessageBatch(
            source: localPartition, destination: remotePartition, flow: .request, acknowledged: acknowledged,
            first: numbers.lowerBound, messages: numbers.map { message($0) })
    }

    @Test(
        "W60, I13: the inbox drops duplicates and rejects gaps",
        arguments: [
            // Columns: last applied number, batch, acknowledged number, expected start index.
            (0, 1...3, 0, 0), (0, 2...3, 0, nil), (3, 1...3, 0, nil), (3, 1...5, 0, 3), (3, 4...5, 3, 0),
            (3, 5...6, 0, nil), (3, 5...6, 3, nil), (9, 4...5, 3, nil),
            // The receiver has lost messages that it had acknowledged.
            (0, 5...6, 4, 0), (2, 5...6, 4, 0), (2, 6...7, 4, nil),
        ] as [(UInt64, ClosedRange<UInt64>, UInt64, Int?)])
    func inboxRejectsDuplicatesAndGaps(
        performed: UInt64, numbers: ClosedRange<UInt64>, acknowledged: UInt64, from: Int?
    ) {
        var inbox = InboxCore()
        _ = inbox.markApplied(performed, from: Self.localPartition, .request)
        // Advance a stream in the other direction and one from another partition. Neither may affect the
        // decision.
        _ = inbox.markApplied(100, from: Self.localPartition, .answer)
        _ = inbox.markApplied(100, from: Self.remotePartition, .request)
        let verdict = inbox.decision(for: Self.batch(numbers, acknowledged: acknowledged))
        #expect(verdict == from.map { .perform(from: $0) } ?? .nothing)
        let lost = inbox.lostCount(before: Self.batch(numbers, acknowledged: acknowledged))
        #expect(lost == (acknowledged > performed ? acknowledged - performed : 0))
    }

    @Test("R17: only committed messages are sent, in order and one batch at a time")
    func sendsOnlyCommittedMessages() throws {
        var outbox = OutboxCore()
        for number in 1...600 as ClosedRange<UInt64> {
            _ = outbox.post(Self.message(number), to: Self.remotePartition, at: LogPosition(rawValue: number))
        }
        #expect(outbox.takeBatches(from: Self.localPartition, committed: .zero, now: 0).isEmpty)
        #expect(outbox.nextDue == nil)
        var arrived: [ActorMessage] = []
        for (committed, sizes) in [(1, [1]), (300, [256, 43]), (600, [256, 44])] as [(UInt64, [Int])] {
            for size in sizes {
                let shipment = try #require(
                    outbox.takeBatches(
                        from: Self.localPartition, committed: LogPosition(rawValue: committed), now: 0
                    ).first)
                #expect(shipment.batch.messages.count == size)
                #expect(shipment.batch.firstNumber == UInt64(arrived.count) + 1)
                #expect(
                    outbox.takeBatches(
                        from: Self.localPartition, committed: LogPosition(rawValue: committed), now: 0
                    ).isEmpty)
                arrived += shipment.batch.messages
                _ = outbox.handleResult(
                    .received(through: shipment.batch.lastNumber, isHeld: false), of: Self.requestStream,
                    attempt: shipment.attempt, now: 0)
            }
        }
        #expect(arrived == (1...600).map { Self.message($0) })
        #expect(outbox.isEmpty)
        #expect(outbox.untrimmedCount == 600)
        #expect(outbox.trim().count == 2)
        #expect(outbox.trim().isEmpty)
    }

    @Test("Batches are bounded in bytes; streams do not wait for each other")
    func batchSizeIsBounded() {
        var outbox = OutboxCore()
        for number in 1...3 as ClosedRange<UInt64> {
            _ = outbox.post(
                Self.message(number, bytes: 900_000), to: Self.remotePartition, at: LogPosition(rawValue: 1))
        }
        _ = outbox.post(
            MessageCodingTests.message(.answer(to: 1, reply: [])), to: Self.remotePartition,
            at: LogPosition(rawValue: 1))
        _ = outbox.post(Self.message(1), to: PartitionID(rawValue: 3), at: LogPosition(rawValue: 1))
        let shipments = outbox.takeBatches(
            from: Self.localPartition, committed: LogPosition(rawValue: 1), now: 0)
        #expect(shipments.map(\.batch.messages.count) == [2, 1, 1])
        #expect(shipments.map(\.batch.destination.rawValue) == [2, 3, 2])
        #expect(shipments.map(\.batch.flow) == [.request, .request, .answer])
    }

    @Test("Failed and held batches are resent with exponential backoff")
    func batchesAreResentWithBackoff() throws {
        var outbox = OutboxCore()
        _ = outbox.post(Self.message(1), to: Self.remotePartition, at: .zero)
        _ = outbox.post(Self.message(2), to: Self.remotePartition, at: .zero)
        var now: UInt64 = 0
        var waits: [UInt64] = []
        func next() throws -> OutboxCore.OutgoingBatch {
            try #require(outbox.takeBatches(from: Self.localPartition, committed: .zero, now: now).first)
        }
        for _ in 0..<11 {
            let shipment = try next()
            #expect(outbox.nextDue == now + OutboxCore.resendTimeoutMicros)
            _ = outbox.handleResult(.unavailable, of: Self.requestStream, attempt: shipment.attempt, now: now)
            let due = try #require(outbox.nextDue)
            #expect(outbox.takeBatches(from: Self.localPartition, committed: .zero, now: due - 1).isEmpty)
            waits.append(due - now)
            now = due
        }
        #expect(waits.first == 20_000)
        #expect(waits.last == 5_000_000)
        #expect(zip(waits, waits.dropFirst()).allSatisfy { $1 == min($0 * 2, 5_000_000) })

        // Let an attempt time out without a response. The same batch must be sent again.
        let silent = try next()
        now += OutboxCore.resendTimeoutMicros
        let again = try next()
        #expect(again.batch == silent.batch)
        // Late results of the timed-out attempt: a failure is ignored, but an acknowledgement still removes
        // the message from the outbox.
        _ = outbox.handleResult(.unavailable, of: Self.requestStream, attempt: silent.attempt, now: now)
        #expect(outbox.takeBatches(from: Self.localPartition, committed: .zero, now: now + 1).isEmpty)
        _ = outbox.handleResult(
            .received(through: 1, isHeld: false), of: Self.requestStream, attempt: silent.attempt, now: now)
        #expect(outbox.count == 1)
        _ = outbox.handleResult(
            .received(through: 1, isHeld: true), of: Self.requestStream, attempt: again.attempt, now: now)
        #expect(outbox.nextDue == now + 20_000)
        #expect(outbox.takeBatches(from: Self.localPartition, committed: .zero, now: now + 19_999).isEmpty)
        outbox.retry(to: Self.remotePartition)
        let last = try next()
        #expect(last.batch.firstNumber == 2)
        #expect(last.batch.lastAcknowledged == 1)
        // Acknowledge more messages than the outbox knows of, as if the sender had lost records. Numbering
        // must continue after the acknowledged number.
        let lost = outbox.handleResult(
            .received(through: 9, isHeld: false), of: Self.requestStream, attempt: last.attempt, now: now)
        #expect(lost == 7)
        #expect(outbox.post(Self.message(3), to: Self.remotePartition, at: .zero).number == 10)
    }

    @Test("I18: the outbox limits requests per destination, and responses do not count against that")
    func limitsRequestsPerDestination() {
        var outbox = OutboxCore()
        #expect(outbox.hasRoom(for: OutboxCore.countMax, 0, to: Self.remotePartition))
        #expect(!outbox.hasRoom(for: OutboxCore.countMax + 1, 0, to: Self.remotePartition))
        for number in 1..<UInt64(OutboxCore.countMax) {
            _ = outbox.post(Self.message(number), to: Self.remotePartition, at: .zero)
            _ = outbox.post(
                MessageCodingTests.message(.answer(to: 1, reply: [])), to: Self.remotePartition, at: .zero)
        }
        #expect(outbox.hasRoom(for: 1, 600, to: Self.remotePartition))
        #expect(!outbox.hasRoom(for: 2, 1_200, to: Self.remotePartition))
        #expect(outbox.hasRoom(for: 2, 1_200, to: Self.localPartition))
        var heavy = OutboxCore()
        for number in 1...8 as ClosedRange<UInt64> {
            _ = heavy.post(Self.message(number, bytes: 1 << 20), to: Self.remotePartition, at: .zero)
        }
        #expect(!heavy.hasRoom(for: 1, 600, to: Self.remotePartition))
        #expect(heavy.hasRoom(for: 1, 600, to: Self.localPartition))
    }

    @Test("Loading fails if a stored message is missing or in the wrong stream")
    func corruptOutboxFailsToLoad() throws {
        var table = ItemTable()
        var outbox = OutboxCore()
        for number in 1...3 as ClosedRange<UInt64> {
            table.perform([outbox.post(Self.message(number), to: Self.remotePartition, at: .zero).operation])
        }
        let items = table.items
        for left in [[1], [0, 2], [2]] {
            var restored = OutboxCore()
            #expect(throws: WireError.self) {
                for index in left { try restored.restore(id: items[index].id, value: items[index].value) }
            }
        }
        let answer = MessageCodingTests.message(.answer(to: 1, reply: [])).encoded()
        var restored = OutboxCore()
        #expect(throws: WireError.self) { try restored.restore(id: items[0].id, value: answer) }
        #expect(throws: WireError.self) { try restored.restore(id: [1], value: answer) }
    }

    @Test("A restored outbox uses no memory, and reads one message at a time after a failure")
    func restoredMessagesArePaged() throws {
        var table = ItemTable()
        var old = OutboxCore()
        for number in 1...5 as ClosedRange<UInt64> {
            table.perform([old.post(Self.message(number), to: Self.remotePartition, at: .zero).operation])
        }
        var outbox = OutboxCore()
        for item in table.items { try outbox.restore(id: item.id, value: item.value) }
        #expect(outbox.count == 5 && outbox.usage == OutboxBudget.Usage())

        let size = Self.message(1).byteCount
        var now: UInt64 = 0
        func sendPage(isAccepted: Bool) throws -> MessageBatch {
            now += OutboxCore.retryMicros.upperBound
            #expect(outbox.takeBatches(from: Self.localPartition, committed: .zero, now: now).isEmpty)
            let page = try #require(outbox.page(of: Self.requestStream, bytesMax: 3 * size))
            let sent = try outbox.takeBatch(
                of: page, items: table.items(of: page), from: Self.localPartition, now: now)
            #expect(outbox.usage.pageBytes == sent.batch.messages.count * size)
            let result: BatchResult =
                isAccepted ? .received(through: sent.batch.lastNumber, isHeld: false) : .unavailable
            _ = outbox.handleResult(result, of: sent.stream, attempt: sent.attempt, now: now)
            #expect(outbox.usage == OutboxBudget.Usage())
            return sent.batch
        }
        #expect(try sendPage(isAccepted: false) == Self.batch(1...3))
        #expect(try sendPage(isAccepted: true) == Self.batch(1...1))
        #expect(try sendPage(isAccepted: true) == Self.batch(2...4, acknowledged: 1))
    }

    /// Simulates two partitions on a network that drops, duplicates and reorders batches. Both crash and lose
    /// their uncommitted records.
    @Test(
        "W60, I13: delivery is exactly once and in order despite faults",
        arguments: 0..<TestTier.choose(quick: 5 as UInt64, system: 60)
    )
    func deliversOnceInOrderDespiteFaults(seed: UInt64) throws {
        var world = StreamWorld(seed: seed)
        for _ in 0..<600 { try world.step() }
        try world.drain()
        #expect(world.appliedNumbers == Array(1...world.sentCount))
        #expect(world.sentCount > 20)
    }

    @Test(
        "W250: every message in the sender's log arrives once, although the sender has lost other records",
        arguments: 0..<TestTier.choose(quick: 10 as UInt64, system: 100)
    )
    func deliversAfterLostRecords(seed: UInt64) throws {
        var world = StreamWorld(seed: seed)
        for round in 0..<8 {
            let replica = world
            for _ in 0..<80 { try world.step() }
            if round.isMultiple(of: 2) { try world.drain() }
            try world.promote(replica)
            for _ in 0..<40 { try world.step() }
        }
        try world.drain()
        let kept = (1...world.sentCount).filter { !world.lostNumbers.contains($0) }
        #expect(world.appliedNumbers.filter { !world.lostNumbers.contains($0) } == kept)
        #expect(world.appliedNumbers == Set(world.appliedNumbers).sorted())
        #expect(!world.lostNumbers.isDisjoint(with: world.appliedNumbers))
    }

    @Test("W250: the receiver counts the messages that a new era's sender has lost")
    func receiverCountsTheSendersLoss() throws {
        var outbox = OutboxCore()
        try outbox.restore(id: MessageEra.itemID, value: [1, 8])
        let number = MessageEra(of: Epoch(rawValue: 2), first: outbox.firstEra).number(after: 2)
        #expect(number == 0x900_0000_0003)
        var inbox = InboxCore()
        _ = inbox.markApplied(7, from: Self.localPartition, .request)
        #expect(inbox.countLostBySource(before: Self.batch(number...number, acknowledged: 2)) == 5)
        #expect(inbox.decision(for: Self.batch(number...number, acknowledged: 1)) == .nothing)
        _ = inbox.markApplied(number, from: Self.localPartition, .request)
        inbox.markUnapplied(number, from: Self.localPartition, .request)
        #expect(inbox.lastApplied(from: Self.localPartition, .request) == 7)
    }
}

extension ItemTable {
    func items(of page: OutboxCore.Page) -> [(id: [UInt8], value: [UInt8])] {
        let selected = values.filter {
            !$0.key.sortsBefore(page.firstID) && !page.lastID.sortsBefore($0.key)
        }
        return ItemTable(values: selected).items
    }
}

/// A simulation of one stream's source, destination and network.
private struct StreamWorld {
    private struct Record {
        var operations: [TurnOperation]
        /// The messages that this record sends or applies.
        var numbers: [UInt64]
    }

    private var random: SplitMix64
    private var now: UInt64 = 0
    private var outbox = OutboxCore()
    private var sourceTable = ItemTable()
    private var sourceLog: [Record] = []
    private var sourcePosition: UInt64 = 0
    private var inbox = InboxCore()
    private var targetTable = ItemTable()
    private var targetLog: [Record] = []
    private var batches: [OutboxCore.OutgoingBatch] = []
    private var results: [(OutboxCore.OutgoingBatch, BatchResult)] = []
    /// Acknowledgements that wait for the target's commit.
    private var pendingAcks: [(OutboxCore.OutgoingBatch, BatchResult)] = []
    /// The number of messages that the source has committed.
    private(set) var sentCount: UInt64 = 0
    /// The numbers of the messages that the destination has applied and committed.
    private(set) var appliedNumbers: [UInt64] = []
    /// The messages whose committed records the source has lost.
    private(set) var lostNumbers: Set<UInt64> = []
    private var epoch = Epoch(rawValue: 1)
    private var era: MessageEra { MessageEra(of: epoch, first: .zero) }
    /// The number in each message's content, by the message's number in the stream.
    private var contents: [UInt64: UInt64] = [:]

    init(seed: UInt64) { random = SplitMix64(seed: seed) }

    /// Replaces the source with an earlier state, as a forced promotion does.
    mutating func promote(_ replica: StreamWorld) throws {
        lostNumbers.formUnion((replica.sentCount...sentCount).dropFirst())
        sourceTable = replica.sourceTable
        try crashSource()
    }

    mutating func step() throws {
        now += random.next() % 50_000
        switch random.next() % 16 {
        case 0, 1, 2: post()
        case 3, 4: commitSource()
        case 5, 6: try ship()
        case 7, 8, 9: receive(random.next() % 4 == 0)
        case 10, 11: commitTarget()
        case 12, 13: deliverResult(random.next() % 4 == 0)
        case 14 where random.next() % 3 == 0: try crashSource()
        case 15 where random.next() % 3 == 0: try crashTarget()
        case 14: postAndWithdraw()
        case 15: outbox.evictIfFailing(MessageStreamTests.requestStream)
        default: break
        }
        outbox.assertInvariants()
        // Occasionally drop everything in flight.
        if random.next() % 20 == 0 { batches.removeAll() }
        if random.next() % 20 == 0 { results.removeAll() }
    }

    /// Stops the crashes and network losses, and drains the stream.
    mutating func drain() throws {
        for _ in 0..<200 {
            now += 1_000_000
            commitSource()
            try ship()
            while !batches.isEmpty { receive(false) }
            commitTarget()
            while !results.isEmpty { deliverResult(false) }
        }
        #expect(outbox.isEmpty)
        #expect(outbox.usage == OutboxBudget.Usage())
        record(outbox.trim(), [])
        commitSource()
        #expect(sourceTable.items.count == 1, "only the line is left")
    }

    private mutating func record(_ operations: [TurnOperation], _ numbers: [UInt64]) {
        sourcePosition += 1
        sourceLog.append(Record(operations: operations, numbers: numbers))
    }

    private mutating func post() {
        var numbers: [UInt64] = []
        // After a loss, `Outbox` trims before its next message, to store the numbers that were skipped.
        let trims = random.next() % 3 == 0 || !lostNumbers.isEmpty
        var operations = trims ? outbox.trim() : []
        for _ in 0..<(1 + random.next() % 3) {
            let number = sentCount + UInt64(sourceLog.reduce(0) { $0 + $1.numbers.count } + numbers.count) + 1
            let posted = outbox.post(
                MessageStreamTests.message(number), to: MessageStreamTests.remotePartition,
                at: LogPosition(rawValue: sourcePosition + 1), era: era, fitsInMemory: random.next() % 6 != 0)
            if lostNumbers.isEmpty { #expect(posted.number == (epoch.rawValue - 1) << 40 + number) }
            contents[posted.number] = number
            numbers.append(number)
            operations.append(posted.operation)
        }
        record(operations, numbers)
    }

    /// Posts messages for a record that is then rejected.
    private mutating func postAndWithdraw() {
        let position = LogPosition(rawValue: sourcePosition + 1)
        for _ in 0..<(1 + random.next() % 3) {
            _ = outbox.post(
                MessageStreamTests.message(0), to: MessageStreamTests.remotePartition, at: position,
                era: era, fitsInMemory: random.next() % 2 == 0)
        }
        outbox.withdraw(at: position)
    }

    private mutating func commitSource() {
        for record in sourceLog {
            sourceTable.perform(record.operations)
            sentCount += UInt64(record.numbers.count)
        }
        sourceLog.removeAll()
    }

    private mutating func ship() throws {
        let committed = LogPosition(rawValue: sourcePosition - UInt64(sourceLog.count))
        batches += outbox.takeBatches(from: MessageStreamTests.localPartition, committed: committed, now: now)
        for stream in outbox.streamsNeedingPages {
            let page = try #require(outbox.page(of: stream, bytesMax: Int(random.next() % 4_000)))
            let items = sourceTable.items(of: page)
            guard !items.isEmpty else {
                #expect(page.position > committed, "a page is missing only until its record is applied")
                continue
            }
            let source = MessageStreamTests.localPartition
            batches.append(try outbox.takeBatch(of: page, items: items, from: source, now: now))
        }
    }

    private mutating func receive(_ again: Bool) {
        guard let index = batches.indices.randomElement(using: &random) else { return }
        let shipment = batches[index]
        if !again { batches.remove(at: index) }
        var isHeld = false
        if case .perform(let start) = inbox.decision(for: shipment.batch) {
            #expect(inbox.lostCount(before: shipment.batch) == 0)
            if lostNumbers.isEmpty { #expect(inbox.countLostBySource(before: shipment.batch) == 0) }
            for index in start..<shipment.batch.messages.count where !isHeld {
                if random.next() % 12 == 0 {
                    isHeld = true
                    continue
                }
                let number = shipment.batch.firstNumber + UInt64(index)
                let content = contents[number] ?? 0
                #expect(shipment.batch.messages[index] == MessageStreamTests.message(content))
                let note = inbox.markApplied(number, from: MessageStreamTests.localPartition, .request)
                targetLog.append(Record(operations: [note], numbers: [content]))
            }
        }
        let performed = inbox.lastApplied(from: MessageStreamTests.localPartition, .request)
        pendingAcks.append((shipment, .received(through: performed, isHeld: isHeld)))
    }

    private mutating func commitTarget() {
        for record in targetLog {
            targetTable.perform(record.operations)
            appliedNumbers += record.numbers
        }
        targetLog.removeAll()
        results += pendingAcks
        pendingAcks.removeAll()
    }

    private mutating func deliverResult(_ again: Bool) {
        guard let index = results.indices.randomElement(using: &random) else { return }
        let (shipment, result) = results[index]
        if !again { results.remove(at: index) }
        let told = random.next() % 5 == 0 ? .unavailable : result
        let lost = outbox.handleResult(told, of: shipment.stream, attempt: shipment.attempt, now: now)
        if lostNumbers.isEmpty { #expect(lost == 0) }
    }

    private mutating func crashSource() throws {
        epoch.rawValue += 1
        sourcePosition -= UInt64(sourceLog.count)
        sourceLog.removeAll()
        outbox = OutboxCore()
        for item in sourceTable.items { try outbox.restore(id: item.id, value: item.value) }
    }

    private mutating func crashTarget() throws {
        targetLog.removeAll()
        pendingAcks.removeAll()
        inbox = InboxCore()
        for item in targetTable.items { try inbox.restore(id: item.id, value: item.value) }
    }
}
