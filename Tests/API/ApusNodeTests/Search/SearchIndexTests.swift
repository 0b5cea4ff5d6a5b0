#if SYSTEM_TIER
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Foundation
import TestSupport
import TestTiers
import Testing

@testable import ApusRuntime
@testable import ApusStorage

/// The searchable values of one actor, as plain data.
private struct Sample {
    var address: ActorAddress
    var id: ActorID
    var partition: Int
    var createdAt: UInt64
    var status = StoredRunStatus.running
    var statusChangedAt: UInt64 = 0
    var step = ""
    var error: String?
    var name: String?
    var total: Int64?
    var tags: [String] = []

    static let schema = AttributeSchema([
        .init(name: "name", type: .string, isList: false, version: 1),
        .init(name: "tags", type: .string, isList: true, version: 1),
        .init(name: "total", type: .integer, isList: false, version: 1),
    ])

    var run: TurnOperation {
        var record = RunRecord(status: status, since: statusChangedAt, startedAt: createdAt)
        record.diagnosis.step = step
        record.diagnosis.error = error.map { FailureRecord(type: "E", message: $0) }
        return .set(.run, record.encoded())
    }

    var attributes: TurnOperation {
        let record = AttributeRecord(
            signature: Self.schema.signature,
            attributes: [
                .init(name: "name", isList: false, values: name.map { [AttributeValue(.string($0))] } ?? []),
                .init(name: "tags", isList: true, values: tags.map { AttributeValue(.string($0)) }),
                .init(
                    name: "total", isList: false, values: total.map { [AttributeValue(.integer($0))] } ?? []),
            ])
        return .put(.attributes, id: AttributeRecord.itemID, record.encoded())
    }
}

/// A state store filled with random actors. `samples` mirrors its contents, to compute the expected search
/// results.
private final class Population {
    static let partitionCount = 2
    static let now: UInt64 = 100_000_000

    var samples: [ActorAddress: Sample] = [:]
    private(set) var store: PartitionStore
    private var configuration = StoreConfiguration(directory: NSTemporaryDirectory() + "apus-\(UUID())")
    private var logEnds = [(position: LogPosition, hash: UInt64)](
        repeating: (.zero, 0), count: partitionCount)
    private var records: [SealedRecord] = []
    private var random: SplitMix64

    init(seed: UInt64) throws {
        configuration.partitionCount = Self.partitionCount
        random = SplitMix64(seed: seed)
        store = try Self.open(configuration)
    }

    private static func open(_ configuration: StoreConfiguration) throws -> PartitionStore {
        let store = try PartitionStore.open(configuration)
        store.start(onDurable: { [weak store] in store?.commit($0) }, onFailure: { Issue.record($0) })
        return store
    }

    func upgrade() throws {
        try store.close()
        store = try Self.open(configuration)
    }

    func remove() {
        try? store.close()
        try? FileManager.default.removeItem(atPath: configuration.directory)
    }

    private func pick<Item>(_ items: [Item]) -> Item { items[Int(random.next() % UInt64(items.count))] }

    /// Makes `count` random changes that create, update or destroy actors, and waits until the state store
    /// has applied them.
    func applyRandomChanges(_ count: Int) async throws {
        for _ in 0..<count {
            let parts = [pick(["", "a", "a\0", "ab", "é"]), "\(pick(Array(0..<40)))"]
            let address = try ActorAddress(kind: ActorKind(pick(["k", "k", "k-2"])), key: ActorKey(parts))
            change(samples[address], at: address)
        }
        store.append(exchange(&records, with: []))
        let isApplied = await eventually {
            store.requestApply(logEnds.indices.map { PartitionID($0) })
            return logEnds.indices.allSatisfy {
                store.appliedPosition(of: PartitionID($0)) == logEnds[$0].position
            }
        }
        try #require(isApplied)
    }

    private func change(_ old: Sample?, at address: ActorAddress) {
        let partition = address.key.parts[1].utf8.reduce(0) { $0 + Int($1) } % Self.partitionCount
        var sample =
            old
            ?? Sample(
                address: address, id: ActorID(rawValue: logEnds[partition].position.next.rawValue),
                partition: partition, createdAt: pick(Array(1...30)) * 1_000_000)
        var operations: [TurnOperation] = old == nil ? [.create(address, time: sample.createdAt)] : []
        if old == nil || pick([true, false]) {
            sample.status = pick([.completed, .completed, .completed, .waiting, .retrying, .failed])
            sample.statusChangedAt = pick(Array(1...99)) * 1_000_000
            sample.step = pick(["", "", "pay", "pay2"])
            sample.error =
                [.retrying, .failed].contains(sample.status) ? pick(["Timed out", "refused"]) : nil
            operations.append(sample.run)
        }
        if old == nil || pick([true, false]) {
            sample.name = pick([nil, "a", "a\0b", "ab", "b"])
            sample.total = pick([nil, -300, -1, 0, 7, 256])
            sample.tags = pick([[], ["x"], ["x", "y"], ["y", "z"]])
            operations.append(sample.attributes)
        }
        samples[address] = sample
        if old != nil, pick([true, false, false, false]) {
            // Destroy the actor. In half of the cases, write a tombstone first.
            sample.status = .destroyed
            samples[address] = nil
            if pick([true, false]) {
                append(
                    [sample.run, .deleteRange(.attributes, from: [], through: [0xFF])], of: sample.id,
                    partition)
            }
            operations = [.destroy]
        }
        append(operations, of: old?.id, partition)
    }

    private func append(_ operations: [TurnOperation], of actor: ActorID?, _ partition: Int) {
        var body = TurnBody(actor: actor)
        for operation in operations { body.append(operation) }
        let id = PartitionID(partition)
        let position = logEnds[partition].position.next
        let (bytes, hash) = body.sealed(
            partition: id, epoch: Epoch(rawValue: 1), position: position, time: 1,
            previousHash: logEnds[partition].hash)
        logEnds[partition] = (position, hash)
        records.append(SealedRecord(partition: id, position: position, hash: hash, bytes: bytes))
    }

    func perform(_ search: ActorSearch) throws -> IndexSearch {
        var search = search
        search.now = Self.now
        var found = IndexSearch(try CompiledSearch(search, ["k": Sample.schema, "k-2": Sample.schema]))
        for partition in logEnds.indices {
            try found.search(#require(try store.index(of: PartitionID(partition))), live: [])
        }
        return found
    }

    /// Returns the addresses from all pages of the search.
    func list(_ search: ActorSearch) throws -> [ActorAddress] {
        var search = search
        var all = [ActorAddress]()
        while true {
            let positions = try perform(search).page.positions
            all += positions.prefix(search.limit).map(\.address)
            guard positions.count > search.limit else { return all }
            search.cursor = SearchPosition(positions[search.limit - 1].description)
        }
    }
}

@Suite("The search index", .systemTier, .timeLimit(.minutes(3))) struct SearchIndexTests {
    private typealias Condition = (query: String, holds: @Sendable (Sample) -> Bool)

    private static let conditions: [Condition] = [
        ("older=0s", { _ in true }), ("kind=k-2", { $0.address.kind.name == "k-2" }),
        ("status=failed", { $0.status == .failed }),
        ("status=completed,waiting", { [.completed, .waiting].contains($0.status) }),
        ("prefix=a", { $0.address.key.parts[0].utf8.first == 97 }),
        ("prefix=a/", { $0.address.key.parts[0] == "a" }),
        ("prefix=%C3%A9/1", { $0.address.key.parts[0] == "é" && $0.address.key.parts[1].hasPrefix("1") }),
        ("step=pay", { $0.step == "pay" }), ("missing=step", { $0.step.isEmpty }),
        ("error=TIMED+OUT", { $0.error == "Timed out" }), ("failing=false", { $0.error == nil }),
        ("errorType=E", { $0.error != nil }), ("older=70s", { $0.statusChangedAt <= 30_000_000 }),
        ("newer=10s", { $0.statusChangedAt > 90_000_000 }),
        ("createdAfter=1970-01-01T01:00:27+01:00", { $0.createdAt >= 27_000_000 }),
        ("createdBefore=80s", { $0.createdAt < 20_000_000 }), ("attr.name=a", { $0.name == "a" }),
        ("attr.name=b&attr.name=", { $0.name == "b" || $0.name == nil }),
        ("attr.name.prefix=a", { $0.name?.utf8.first == 97 }),
        ("attr.name.gt=a", { $0.name != nil && $0.name != "a" }),
        ("attr.total.gte=-1&attr.total.lt=256", { [-1, 0, 7].contains($0.total) }),
        ("attr.total.lte=-1", { $0.total ?? 0 <= -1 }), ("attr.tags=x&attr.tags=y", { !$0.tags.isEmpty }),
        ("attr.tags.gt=y&attr.tags.lt=z", { $0.tags == ["y", "z"] }),
        ("q=ab", { $0.name == "ab" || $0.address.key.parts[0] == "ab" }),
    ]

    private static let sorts: [(name: String, value: @Sendable (Sample) -> Int64?)] = [
        ("key", { _ in 0 }), ("created", { Int64($0.createdAt) }), ("since", { Int64($0.statusChangedAt) }),
        ("attr.total", { $0.total }),
    ]

    private func compare(_ population: Population, rounds: Int, _ random: inout SplitMix64) throws {
        for round in 0..<rounds {
            let first = Self.conditions[round % Self.conditions.count]
            let second = Self.conditions.randomElement(using: &random)
            // Do not combine two conditions on the same parameter: they would be ORed or contradict each
            // other.
            let isUsable = round >= Self.conditions.count && second?.query.prefix(4) != first.query.prefix(4)
            let both = [first] + (isUsable ? [try #require(second)] : [])
            let query = both.map(\.query).joined(separator: "&")
            let matches = population.samples.values.filter { sample in both.allSatisfy { $0.holds(sample) } }

            let sort = try #require(Self.sorts.randomElement(using: &random))
            let isDescending = Bool.random(using: &random)
            let listing =
                "\(query)&limit=\(7 + random.next() % 40)&sort=\(isDescending ? "-" : "")\(sort.name)"
            let sorted = matches.compactMap { sample in sort.value(sample).map { ($0, sample.address) } }
                .sorted(by: <).map(\.1)
            let listed = try population.list(ActorSearch(query: listing[...]))
            #expect(listed == (isDescending ? sorted.reversed() : sorted), "\(listing)")

            let counter = try population.perform(
                ActorSearch(query: (query + "&group=status")[...], isCount: true)
            ).counter
            let groups = Dictionary(grouping: matches) { [Optional(AttributeValue(.string($0.status.name)))] }
            #expect(counter?.count == matches.count, "\(query)")
            #expect(counter?.groups.mapValues(\.count) == groups.mapValues(\.count), "\(query)")
        }
    }

    @Test("Pages and counts equal a scan of all actors, while actors change and are destroyed")
    func agreesWithAScan() async throws {
        let population = try Population(seed: 1)
        defer { population.remove() }
        var random = SplitMix64(seed: 2)
        try await population.applyRandomChanges(500)
        try compare(population, rounds: Self.conditions.count, &random)
        try await population.applyRandomChanges(400)
        try compare(population, rounds: 2 * Self.conditions.count, &random)
    }

    @Test("A state store of an earlier format gets its index with the first change after the upgrade")
    func builtAfterAnUpgrade() async throws {
        let population = try Population(seed: 3)
        defer { population.remove() }
        // Releases 0.1 and 0.2 did not mark their directories.
        population.store.applier.storeSet.markedVersion = nil
        try await population.applyRandomChanges(200)
        #expect(try population.store.index(of: PartitionID(0)) == nil)
        try population.upgrade()
        try await population.applyRandomChanges(20)
        var random = SplitMix64(seed: 4)
        try compare(population, rounds: Self.conditions.count, &random)
    }

    @Test("Key patterns restrict pages and counts, also together with a prefix")
    func keyPatternsRestrictResults() async throws {
        let population = try Population(seed: 5)
        defer { population.remove() }
        try await population.applyRandomChanges(200)
        for (texts, prefix) in [(["a/*"], nil), (["*/1*", "a*/1"], nil), (["ab/2*", "a/*"], "ab")] {
            var search = ActorSearch(ActorFilter(keyPrefix: prefix), limit: 5)
            search.keyPatterns = texts.compactMap(KeyPattern.init)
            let expected = population.samples.keys.filter { address in
                search.keyPatterns.contains { $0.matches(address.key) }
                    && (prefix == nil || address.key.parts[0] == prefix)
            }
            #expect(try population.list(search) == expected.sorted() && !expected.isEmpty)
            search.groupings = []
            #expect(try population.perform(search).counter?.count == expected.count)
        }
    }
}
#endif
