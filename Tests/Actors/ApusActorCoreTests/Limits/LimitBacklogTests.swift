#if SYSTEM_TIER
import ApusActorCore
import ApusBase
import ApusProtocol
import Synchronization
import TestTiers
import Testing

/// A partition's log, and a state store that applies it only when the test asks.
private final class LaggingStore: Sendable {
    struct ReadFailure: Error {}

    private struct State {
        var log: [[TurnOperation]] = []
        var appliedCount = 0
        var items: [ItemSpace: [PagedItems.Item]] = [:]
        var readCount = 0
        var failingRead: Int?
    }

    private let state = Mutex(State())

    var readCount: Int { state.withLock { $0.readCount } }
    func items(in space: ItemSpace) -> [PagedItems.Item] { state.withLock { $0.items[space] ?? [] } }
    func append(_ record: [TurnOperation]) { state.withLock { $0.log.append(record) } }
    func failRead(after count: Int?) {
        state.withLock { state in state.failingRead = count.map { state.readCount + 1 + $0 } }
    }

    func view(of space: ItemSpace) -> PagedItems {
        PagedItems(space) { [self] from, limit in
            let fails = state.withLock {
                $0.readCount += 1
                return $0.readCount == $0.failingRead
            }
            if fails { throw ReadFailure() }
            return Array(items(in: space).drop { $0.id.lexicographicallyPrecedes(from) }.prefix(limit))
        }
    }

    func apply(_ count: Int = .max) {
        state.withLock { state in
            let records = state.log[state.appliedCount...].prefix(count)
            state.appliedCount += records.count
            for case .ofPartition(let operation) in records.joined() {
                if case .delete(let space, let id) = operation {
                    state.items[space]?.removeAll { $0.id == id }
                }
                guard case .put(let space, let id, let body) = operation else { continue }
                var items = (state.items[space] ?? []).filter { $0.id != id }
                items.insert(
                    (id, body), at: items.firstIndex { id.lexicographicallyPrecedes($0.id) } ?? items.count)
                state.items[space] = items
            }
        }
    }

    func discardAppliedChanges(of items: inout PagedItems) {
        let (applied, end) = state.withLock { (UInt64($0.appliedCount), UInt64($0.log.count)) }
        items.discardChanges(appliedThrough: LogPosition(rawValue: applied), end: LogPosition(rawValue: end))
    }
}

/// A limit that keeps at most `residentMax` waiting steps in memory.
private struct Limit {
    let store = LaggingStore()
    var queue: LimitQueue
    let residentMax: Int

    init(residentMax: Int) {
        self.residentMax = residentMax
        queue = LimitQueue(key: "api", items: store.view(of: .limitBacklog))
    }

    /// Performs a change and returns the grants. Like a message's sender, it repeats whatever fails.
    mutating func perform(_ change: (inout LimitQueue, _ isFull: Bool) throws -> Void) throws -> [UInt64] {
        store.discardAppliedChanges(of: &queue.waiting.backlog.items)
        do { try change(&queue, queue.residentCount >= residentMax) } catch is LaggingStore.ReadFailure {
            try change(&queue, queue.residentCount >= residentMax)
        }
        var grants: [UInt64] = []
        for _ in 0..<2 {
            let progress = queue.advance(at: 5) { _ in true }
            queue.assertInvariants()
            store.append(progress.operations)
            grants += progress.grants.map(\.id.number)
            if progress.readError == nil { break }
        }
        store.failRead(after: nil)
        return grants
    }

    mutating func takeOver() throws {
        store.apply()
        let items = store.items(in: .limit).map { (id: $0.id, value: $0.body) }
        let view = store.view(of: .limitBacklog)
        queue =
            try LimitQueue.restore(items, backlog: view).values.first ?? LimitQueue(key: "api", items: view)
    }
}

@Suite(.systemTier) struct LimitBacklogTests {
    private static func id(_ number: UInt64) -> LimitEntry.ID {
        LimitEntry.ID(source: PartitionID(Int(number % 3)), number: number)
    }

    private static func demand(_ random: inout SplitMix64, keys: UInt64) -> LimitDemand {
        var demand = LimitDemand(concurrency: 1 + random.next() % 2)
        let priorities: [Int64] = [0, 0, 0, 0, 0, 0, 1, -1, 256, .min, .max]
        demand.group.priority = priorities[Int(random.next() % 11)]
        demand.group.isCompensation = random.next() % 20 == 0
        demand.group.fairnessKey = String(repeating: "k", count: Int(random.next() % keys)).exact
        return demand
    }

    @Test("A paged queue behaves like one in memory (W112)", arguments: UInt64(1)...8)
    func aPagedQueueBehavesLikeOneInMemory(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        var model = Limit(residentMax: .max)
        var paged = Limit(residentMax: 1 + Int(seed % 4))
        let address = try #require(ActorAddress(path: "job/a"))
        let keys = [UInt64(1), 3, 20][Int(seed % 3)]
        var live: [UInt64] = []
        var holders: [UInt64] = []
        var pagedMax: Int = 0
        for number in UInt64(1)...400 where number < 160 || !live.isEmpty {
            // Mix all operations, add a burst of arrivals in the middle, and finally drain the queue.
            let choice = number >= 160 ? 11 : 80..<100 ~= number ? 0 : random.next() % 12
            let demand = Self.demand(&random, keys: keys)
            let other = live.randomElement(using: &random) ?? number
            var change: (inout LimitQueue, Bool) throws -> Void = { _, _ in }
            switch choice {
            case 0...5:
                // Sometimes reuse a number, as a partition does after it has lost records.
                let id = Self.id(random.next() % 15 == 0 ? other : number)
                var entry = LimitEntry(
                    id, actor: .partition, address: address, step: "s\(number)", cost: 1, since: 5)
                entry.demand = demand
                live = live.filter { $0 != id.number } + [id.number]
                holders = holders.filter { $0 != id.number }
                change = { try $0.acquire(entry, declaring: demand.rule, isFull: $1) }
            case 6: change = { queue, _ in try queue.redeclare(Self.id(other), as: demand, at: 5) }
            case 7:
                let reads = paged.store.readCount
                try paged.takeOver()
                try #require(paged.store.readCount == reads, "a takeover read the backlog")
            default:
                let ended = choice == 8 ? other : holders.first ?? other
                live = live.filter { $0 != ended }
                holders = holders.filter { $0 != ended }
                change = { queue, _ in try queue.release(Self.id(ended), pauseMicros: 0, at: 5) }
            }
            if random.next() % 3 == 0 { paged.store.apply(Int(random.next() % 8)) }
            if random.next() % 4 == 0 { paged.store.failRead(after: Int(random.next() % 4)) }
            let grants = (try model.perform(change), try paged.perform(change))
            try #require(
                grants.0 == grants.1 && paged.queue.residentCount <= paged.residentMax, "operation \(number)")
            holders += grants.0
            pagedMax = max(pagedMax, paged.queue.waitingCount - paged.queue.residentCount)
            guard number % 20 == 0, !live.isEmpty else { continue }
            try #require(paged.queue.document(at: 5, stepsMax: 8) == model.queue.document(at: 5, stepsMax: 8))
        }
        paged.store.apply()
        _ = try paged.perform { _, _ in }
        #expect(pagedMax > 10 && paged.queue.isIdle)
        #expect(paged.store.items(in: .limit).isEmpty && paged.store.items(in: .limitBacklog).isEmpty)
    }

    @Test("Requests in the format of version 3 can wait on disk")
    func requestsInTheFormatOfVersion3CanWaitOnDisk() throws {
        var limit = Limit(residentMax: 1)
        var grants = [UInt64]()
        let address = try #require(ActorAddress(path: "job/a"))
        for number in UInt64(1)...5 {
            let entry = LimitEntry(
                Self.id(number), actor: .partition, address: address, step: "s", cost: 1, since: 5)
            grants += try limit.perform {
                try $0.acquire(entry, declaring: LimitRule(concurrency: 1), isFull: $1)
            }
        }
        for number in UInt64(1)...5 {
            try limit.takeOver()
            grants += try limit.perform { queue, _ in
                try queue.release(Self.id(number), pauseMicros: 0, at: 5)
            }
        }
        limit.store.apply()
        #expect(grants == [1, 2, 3, 4, 5] && limit.store.items(in: .limitBacklog).isEmpty)
    }

    @Test("A grant that cannot read the backlog is retried after a delay", arguments: 0...1)
    func aGrantThatCannotReadTheBacklogIsRetriedAfterADelay(successfulReads: Int) throws {
        var limit = Limit(residentMax: 1)
        let address = try #require(ActorAddress(path: "job/a"))
        for number in UInt64(1)...2 {
            let entry = LimitEntry(
                Self.id(number), actor: .partition, address: address, step: "s", cost: 1, since: 5)
            try limit.queue.acquire(entry, declaring: LimitRule(concurrency: 1), isFull: true)
        }
        // The first read selects the step, and the second finds its successor.
        limit.store.failRead(after: successfulReads)
        let failed = limit.queue.advance(at: 5) { _ in true }
        #expect(failed.readError is LaggingStore.ReadFailure)
        #expect(failed.grants.isEmpty)
        let retryTime = try #require(failed.deadline)
        #expect(retryTime > 5)

        let retried = limit.queue.advance(at: retryTime) { _ in true }
        #expect(retried.grants.map(\.id) == [Self.id(1)])
    }

    @Test("A claim backlog returns each claim by actor and by queue (W113)", arguments: UInt64(1)...3)
    func aClaimBacklogReturnsEachClaimByActorAndByQueue(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let store = LaggingStore()
        var backlog = ClaimBacklog(store.view(of: .claimBacklog))
        var model: [UInt64: ClaimBacklog.Entry] = [:]
        let address = try #require(ActorAddress(path: "job/a"))
        for _ in 0..<120 {
            let sequence = random.next() % 24
            let actor = ActorID(rawValue: 1 + sequence % 5)
            let key = [nil, "a", "ab"][Int(random.next() % 3)]
            let record = ClaimRecord(.waiting, actor: actor, address: address, step: "s", limit: key)
            let entry = ClaimBacklog.Entry(
                sequence: sequence, record: record, group: Self.demand(&random, keys: 2).group,
                isInherited: false)
            var place = model[sequence]?.place
            model[sequence] = random.next() % 3 == 0 ? nil : entry
            backlog.set(entry, exists: model[sequence] != nil, place: &place)
            store.append(exchange(&backlog.items.operations, with: []))
            store.apply(Int(random.next() % 2))
            store.discardAppliedChanges(of: &backlog.items)
            if random.next() % 20 == 0 {
                store.apply()
                backlog = ClaimBacklog(store.view(of: .claimBacklog))
                try backlog.restore()
                for sequence in model.keys { model[sequence]?.isInherited = true }
            }
            let expected = model.values.sorted { $0.sequence < $1.sequence }
            try #require(try backlog.entries(of: actor) == expected.filter { $0.record.actor == actor })
            let following = expected.map(\.place).filter { !$0.lexicographicallyPrecedes(entry.place) }
            try #require(
                try backlog.place(under: [], from: entry.place)?.id
                    == following.min { $0.lexicographicallyPrecedes($1) })
            let nodeCount = UInt64(expected.count { $0.record.limitKey == nil })
            try #require(
                [backlog.nodeCount, backlog.limitCount] == [nodeCount, UInt64(expected.count) - nodeCount])
        }
    }
}
#endif
