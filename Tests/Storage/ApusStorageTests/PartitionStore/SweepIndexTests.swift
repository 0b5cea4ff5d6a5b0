#if SYSTEM_TIER
import ApusBase
import ApusWorkflowCore
import TestTiers
import Testing

@testable import ApusStorage

/// Generates random records, and computes the lists that must result from them.
private struct Population {
    struct Actor {
        var kind: String
        var status: StoredRunStatus = .running
        var since: UInt64 = 0
        var lastUse: UInt64 = 0
        var isExempt: Bool = false
        var hasTimer: Bool = false
        var items: [ItemSpace: Set<UInt8>] = [:]
    }

    static let kinds: [String] = ["A", "B"]
    static let createdAt: UInt64 = 5

    var random: SplitMix64
    var log: LogMaker = LogMaker(0)
    var actors: [UInt64: Actor] = [:]
    /// The keys of `actors`, in ascending order.
    var ids: [UInt64] = []

    mutating func pick<Value>(_ values: [Value]) -> Value {
        values[.random(in: values.indices, using: &random)]
    }

    mutating func addPolicy(to kind: String) -> SealedRecord {
        log.turn(nil, .ofPartition(.put(.retention, id: Array(kind.utf8), RetentionItem.encode(1))))
    }

    mutating func randomRecord() -> SealedRecord {
        let choice: Int = pick(Array(0..<12))
        guard choice > 2, let id = ids.isEmpty ? nil : pick(ids), let stored = actors[id] else {
            var actor = Actor(kind: pick(Self.kinds))
            let id: UInt64 = log.end.position.next.rawValue
            let changes: [TurnOperation] = (0..<3).map { _ in change(&actor) }
            actors[id] = actor
            ids.append(id)
            return log.turn(nil, [.create(address(actor.kind, "\(id)"), time: Self.createdAt)] + changes)
        }
        var actor: Actor = stored
        let operation: TurnOperation = choice == 3 ? .destroy : change(&actor)
        actors[id] = operation == .destroy ? nil : actor
        if operation == .destroy { ids.removeAll { $0 == id } }
        return log.turn(id, operation)
    }

    private mutating func change(_ actor: inout Actor) -> TurnOperation {
        let time: UInt64 = pick(Array(1...20))
        let space: ItemSpace = pick(SweepList.listedSpaces)
        let item: UInt8 = pick([1, 2])
        switch pick(Array(0..<9)) {
        case 0:
            actor.lastUse = time
            return .put(.retention, id: RetentionItem.lastUseID, RetentionItem.encode(time))
        case 1:
            actor.isExempt.toggle()
            let id: [UInt8] = RetentionItem.exemptionID
            return actor.isExempt
                ? .put(.retention, id: id, RetentionItem.encode(1)) : .delete(.retention, id: id)
        case 2:
            actor.hasTimer.toggle()
            return .wake(at: actor.hasTimer ? 1 << 50 : nil)
        case 3:
            actor.items[space, default: []].insert(item)
            return .put(space, id: [item], [0])
        case 4:
            actor.items[space]?.remove(item)
            return .delete(space, id: [item])
        case 5:
            actor.items[space] = nil
            return .deleteRange(space, from: [0], through: [9])
        default:
            actor.status = pick([.running, .waiting, .waiting, .completed, .failed, .cancelled, .destroyed])
            actor.since = time
            return .set(.run, RunRecord(status: actor.status, since: time, startedAt: 0).encoded())
        }
    }

    var expectedLists: [SweepList: [SweepEntry]] {
        var lists: [SweepList: [SweepEntry]] = [:]
        for (id, actor) in actors {
            func add(to list: SweepList, _ time: UInt64) {
                lists[list, default: []].append(SweepEntry(time: time, actor: ActorID(rawValue: id)))
            }
            for (space, items) in actor.items where !items.isEmpty { add(to: .items(space), 0) }
            let hasEnded: Bool = [.completed, .failed, .cancelled].contains(actor.status)
            guard !actor.isExempt, hasEnded || actor.status == .waiting && !actor.hasTimer else { continue }
            add(to: .lastUse(kind: actor.kind, actor.status), max(Self.createdAt, actor.since, actor.lastUse))
            if hasEnded {
                add(to: .endOfRun(kind: actor.kind, actor.status), max(Self.createdAt, actor.since))
            }
        }
        return lists.mapValues { $0.sorted { ($0.time, $0.actor) < ($1.time, $1.actor) } }
    }
}

@Suite("Sweep index", .systemTier) struct SweepIndexTests {
    private static let lists: [SweepList] =
        SweepList.listedSpaces.map { .items($0) }
        + Population.kinds.flatMap { kind in
            StoredRunStatus.allCases.flatMap { [.lastUse(kind: kind, $0), .endOfRun(kind: kind, $0)] }
        }

    private let scratch: Scratch = Scratch()

    private func open(_ version: FormatVersion) throws -> ModeledStore {
        try ModeledStore(scratch.subpath("data")) { $0.formatVersion = version }
    }

    private func apply(_ records: [SealedRecord], to node: ModeledStore) {
        node.store.append(records)
        while node.store.stepJournal() {}
        node.run(rounds: 4)
    }

    /// Reads all available lists in small pages.
    private func readLists(_ node: ModeledStore) throws -> [SweepList: [SweepEntry]] {
        var found: [SweepList: [SweepEntry]] = [:]
        for list in Self.lists {
            while let page = try node.store.entries(
                of: list, in: PartitionID(0), after: found[list]?.last, limit: 3)
            {
                found[list, default: []] += page
                if page.count < 3 { break }
            }
        }
        return found
    }

    @Test(
        "A list is exact or unavailable during upgrades, new policies and restarts (D240)",
        arguments: 0..<TestTier.choose(quick: UInt64(3), system: 20))
    func listsAreExactOrUnavailable(seed: UInt64) throws {
        var population = Population(random: SplitMix64(seed: seed))
        let upgradeRound: Int = Int(seed % 3) * 8
        let policyRounds: [Int] = [population.pick([0, 4]), population.pick(Array(10..<24))]
        var node: ModeledStore = try open(.v6)
        for round in 0..<32 {
            if round == upgradeRound || population.pick(Array(0..<6)) == 0 {
                node.store.abandon()
                node = try open(round < upgradeRound ? .v6 : .v7)
            }
            var records: [SealedRecord] = (0..<25).map { _ in population.randomRecord() }
            for (kind, start) in zip(Population.kinds, policyRounds) where start == round {
                records.append(population.addPolicy(to: kind))
            }
            apply(records, to: node)
            let expected = population.expectedLists
            let found = try readLists(node)
            if round < upgradeRound { #expect(found.isEmpty) }
            for (list, entries) in found {
                try #require(entries == expected[list] ?? [], "\(list), round \(round)")
            }
        }
        #expect(try readLists(node).count == Self.lists.count)
    }

    @Test("The rows of the sweep index never change")
    func rowsNeverChange() throws {
        var population = Population(random: SplitMix64(seed: 0))
        let node: ModeledStore = try open(.v7)
        let policy: SealedRecord = population.addPolicy(to: "A")
        let creation: SealedRecord = population.log.turn(
            nil, .create(address("A", "a"), time: 5), .put(.schedule, id: [1], [0]),
            .set(.run, RunRecord(status: .completed, since: 7, startedAt: 5).encoded()),
            .put(.retention, id: RetentionItem.lastUseID, RetentionItem.encode(9)))
        apply([policy, creation], to: node)
        let rows: String? = try node.store.applier.storeSet[0].read { (file) throws(StoreError) in
            try file.mappingErrors { () throws(SQLiteError) in
                let row = try file.connection.statement(
                    "SELECT group_concat(printf('%x/%s/%d/%d', list, kind, time, actor)) FROM sweep1")
                defer { row.reset() }
                return try row.step() ? row.text(at: 0) : nil
            }
        }
        #expect(rows == "0/A/0/0,10d//0/2,209/A/9/2,309/A/7/2")
    }
}
#endif
