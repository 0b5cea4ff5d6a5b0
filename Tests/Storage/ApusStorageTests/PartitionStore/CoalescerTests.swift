import ApusBase
import Foundation
import TestTiers
import Testing

@testable import ApusStorage

/// A reference model of the state store that applies each operation individually.
private struct ReferenceStateStore {
    struct Actor: Equatable {
        var address: ActorAddress?
        var fields: [ActorField: [UInt8]] = [:]
        var wake: UInt64?
        var items: [ItemSpace: [[UInt8]: [UInt8]]] = [:]
    }
    var actors: [UInt64: Actor] = [:]
    /// The items owned by the partition itself.
    var partitionItems = Actor()

    mutating func apply(_ operation: TurnOperation, to actor: UInt64) {
        switch operation {
        case .ofPartition(let operation):
            var others = ReferenceStateStore(actors: [0: partitionItems])
            others.apply(operation, to: 0)
            partitionItems = others.actors[0] ?? Actor()
        case .create(let address, _): actors[actor] = Actor(address: address)
        case .set(let field, let value): actors[actor]?.fields[field] = value
        case .wake(let time): actors[actor]?.wake = time
        case .put(let space, let id, let body): actors[actor]?.items[space, default: [:]][id] = body
        case .delete(let space, let id): actors[actor]?.items[space, default: [:]][id] = nil
        case .deleteRange(let space, let from, let through):
            let ids = actors[actor]?.items[space]?.keys.filter {
                !$0.lexicographicallyPrecedes(from) && !through.lexicographicallyPrecedes($0)
            }
            for id in ids ?? [] { actors[actor]?.items[space]?[id] = nil }
        case .changeDatabase(let change):
            let pages = actors[actor]?.items[.page]
            let operations = try? PageItems.operations(for: [change], read: { pages?[$0] })
            for operation in operations ?? [] { apply(operation, to: actor) }
        case .destroy: actors[actor] = nil
        }
    }
}

@Suite struct CoalescerTests {
    #if SYSTEM_TIER
    @Test(
        "Coalesced turns give the same state as applying them one by one (W3)", .systemTier,
        arguments: 0..<4 as Range<UInt64>)
    func coalescedTurnsGiveSameStateAsApplyingThemOneByOne(seed: UInt64) throws {
        let scratch = Scratch()
        let path = scratch.subpath("state.db")
        try StoreFile.replace(path, with: StateFile.template(scratch: scratch.subpath("template")))
        let file = try StateFile(path: path, what: "the test")
        var random = SplitMix64(seed: seed)
        var naive = ReferenceStateStore()
        var log = LogMaker(0)
        for _ in 0..<40 {
            var records: [SealedRecord] = []
            for _ in 0..<Int.random(in: 1...30, using: &random) {
                records.append(randomTurn(&log, &naive, &random))
            }
            try file.apply(records)
            #expect(file.appliedEnd == log.end)
            try compare(file, naive)
        }
    }
    #endif

    private func randomTurn(
        _ log: inout LogMaker, _ naive: inout ReferenceStateStore, _ random: inout SplitMix64
    ) -> SealedRecord {
        var operations: [TurnOperation] = []
        let alive = naive.actors.keys.sorted()
        var actor: UInt64?
        if alive.isEmpty || (alive.count < 5 && random.next() % 8 == 0) {
            let used = Set(naive.actors.values.compactMap(\.address))
            let free = (0..<6).map { address("A", "\($0)") }.filter { !used.contains($0) }
            operations.append(.create(free[Int(random.next() % UInt64(free.count))], time: 1))
        } else {
            actor = alive[Int(random.next() % UInt64(alive.count))]
        }
        let pages = actor.flatMap { naive.actors[$0]?.items[.page] } ?? [:]
        if random.next() % 3 == 0 { operations.append(databaseChange(pages, &random)) }
        if random.next() % 12 == 0 {
            operations.append(.deleteRange(.page, from: [], through: [UInt8](repeating: 0xFF, count: 32)))
        }
        if operations.isEmpty, random.next() % 3 == 0 { operations += pageItems(pages, &random) }
        for _ in 0..<Int.random(in: 1...5, using: &random) { operations.append(operation(&random)) }
        if random.next() % 20 == 0 { operations.append(.destroy) }
        while random.next() % 2 == 0 { operations.append(.ofPartition(item(&random))) }
        let id = actor ?? log.end.position.next.rawValue
        for operation in operations { naive.apply(operation, to: id) }
        return log.turn(actor, operations)
    }

    /// Returns an operation that overwrites or deletes a random page directly, as restores and staged changes
    /// do.
    private func pageItems(_ pages: [[UInt8]: [UInt8]], _ random: inout SplitMix64) -> [TurnOperation] {
        guard let count = try? PageItems.decodePageCount(pages[PageItems.countID]), count > 0 else {
            return []
        }
        let id = PageItems.id(of: UInt32.random(in: 1...count, using: &random))
        let page = [UInt8](repeating: UInt8(random.next() & 255), count: PageDelta.pageBytes)
        return [
            random.next() % 3 == 0 ? .deleteRange(.page, from: id, through: id) : .put(.page, id: id, page)
        ]
    }

    /// Returns a random change that is valid for these pages.
    private func databaseChange(
        _ pages: [[UInt8]: [UInt8]], _ random: inout SplitMix64
    ) -> TurnOperation {
        let before = (try? PageItems.decodePageCount(pages[PageItems.countID])) ?? 0
        let after = UInt32(random.next() % 5)
        let changes = (0..<after).compactMap { index -> PageChange? in
            let page = index + 1
            let old = page <= before ? pages[PageItems.id(of: page)] ?? PageChange.zeros : PageChange.zeros
            var new = old
            for _ in 0..<random.next() % 3 { new[Int(random.next() % 4096)] = UInt8(random.next() & 255) }
            return PageChange(page: page, from: old, to: new)
        }
        return .changeDatabase(
            DatabaseChange(pagesBefore: before, pagesAfter: after, changes: changes).encoded())
    }

    private func operation(_ random: inout SplitMix64) -> TurnOperation {
        let value = [UInt8](repeating: UInt8(random.next() & 255), count: Int(random.next() % 4))
        switch random.next() % 8 {
        case 0: return .set(ActorField.allCases[Int(random.next() % 3)], value)
        case 1: return .wake(at: random.next() % 3 == 0 ? nil : random.next() % 100)
        default: return item(&random)
        }
    }

    private func item(_ random: inout SplitMix64) -> TurnOperation {
        let space = ItemSpace.allCases[Int(random.next() % 2)]
        let id = [UInt8(random.next() % 6)]
        let value = [UInt8](repeating: UInt8(random.next() & 255), count: Int(random.next() % 4))
        switch random.next() % 6 {
        case 0: return .delete(space, id: id)
        case 1: return .deleteRange(space, from: id, through: [UInt8(random.next() % 6)])
        default: return .put(space, id: id, value)
        }
    }

    private func compare(_ file: StateFile, _ naive: ReferenceStateStore) throws {
        let stored = try file.actors(kind: nil, limit: 100, after: nil)
        #expect(stored.count == naive.actors.count)
        for actor in stored {
            let expected = try #require(naive.actors[actor.id.rawValue])
            #expect(actor.address == expected.address)
            #expect(actor.state == expected.fields[.state])
            #expect(actor.run == expected.fields[.run])
            // The store reads an empty input as nil, because a backup restore removes an input by writing an
            // empty value.
            let input = expected.fields[.input]
            #expect(actor.input == (input?.isEmpty == true ? nil : input))
            #expect(actor.wakeAt == expected.wake)
        }
        for id in 0...file.appliedEnd.position.rawValue {
            for space in ItemSpace.allCases {
                let items = try file.items(of: ActorID(rawValue: id), space: space)
                let expected = (id == 0 ? naive.partitionItems : naive.actors[id])?.items[space] ?? [:]
                #expect(Dictionary(uniqueKeysWithValues: items.map { ($0.id, $0.body) }) == expected)
                #expect(items.map(\.id) == items.map(\.id).sorted { $0.lexicographicallyPrecedes($1) })
            }
        }
        let due = try file.dueActors(through: 50, limit: 100)
        #expect(try file.wakeTimes().filter { $0.wakeAt <= 50 }.map(\.id) == due.map(\.id))
        #expect(due.map(\.wakeAt) == naive.actors.values.compactMap(\.wake).filter { $0 <= 50 }.sorted())
        #expect(try file.nextWake() == naive.actors.values.compactMap(\.wake).min())
    }

    @Test("An item that is deleted later is never written")
    func itemThatIsDeletedLaterIsNeverWritten() throws {
        var coalescer = TurnCoalescer()
        var body = TurnBody(actor: ActorID(rawValue: 1))
        body.append(.put(.message, id: [1], [1]))
        body.append(.put(.message, id: [2], [2]))
        body.append(.deleteRange(.message, from: [0], through: [1]))
        body.append(.put(.message, id: [0], [3]))
        try coalescer.add(position: LogPosition(rawValue: 9), body: body.bytes)
        let change = try #require(coalescer.finish().first)
        #expect(change.items.all.map(\.key.id) == [[0], [2]])
        #expect(change.deletedRanges.count == 1)
    }

    @Test("Range deletions rarely sort the writes, and repeated writes do not accumulate")
    func rangeDeletionsRarelySortWrites() {
        var writes = ItemWrites()
        var sortCount = 0
        for number in 0..<200 {
            let key = ItemWrites.Key(space: .stream, id: [UInt8(number % 20)])
            writes.append(ItemWrites.Write(actor: .partition, key: key, body: [UInt8(number)]))
            let countBefore = writes.all.count
            writes.removeAll(in: TurnCoalescer.ItemRange(space: .message, from: [], through: [255]))
            if writes.all.count < countBefore { sortCount += 1 }
            #expect(writes.all.count <= 40)
        }
        #expect(sortCount <= 10)
        writes.compact()
        let values: [UInt8] = writes.all.compactMap { $0.body?.first }
        #expect(values == [UInt8](180..<200))
    }

    @Test("Deferred range deletions give the same result as immediate ones", arguments: 0..<20)
    func deferredDeletionsMatchModel(seed: Int) {
        var generator = SplitMix64(seed: UInt64(seed))
        func randomID() -> UInt8 { UInt8(generator.next() % 30) }
        var (writes, model) = (ItemWrites(), [UInt8: UInt8]())
        for value in UInt8(0)..<200 {
            let id = randomID()
            if randomID() < 8 {
                let last = randomID()
                writes.removeAll(in: TurnCoalescer.ItemRange(space: .stream, from: [id], through: [last]))
                model = model.filter { $0.key < id || $0.key > last }
            } else {
                let key = ItemWrites.Key(space: .stream, id: [id])
                writes.append(ItemWrites.Write(actor: .partition, key: key, body: [value]))
                model[id] = value
            }
            var compacted = writes
            compacted.compact()
            let values: [UInt8?] = compacted.all.map { $0.body?.first }
            let expected: [UInt8?] = model.keys.sorted().map { model[$0] }
            #expect(values == expected)
        }
    }

    @Test("A turn without an actor is rejected")
    func turnWithoutActorIsRejected() {
        var coalescer = TurnCoalescer()
        var body = TurnBody(actor: nil)
        body.append(.ofPartition(.put(.inbox, id: [1], [1])))
        body.append(.set(.state, [1]))
        #expect(throws: WireError.self) {
            try coalescer.add(position: LogPosition(rawValue: 1), body: body.bytes)
        }
    }
}
