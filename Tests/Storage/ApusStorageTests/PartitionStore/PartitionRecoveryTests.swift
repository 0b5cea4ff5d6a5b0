import ApusBase
import Foundation
import TestTiers
import Testing

@testable import ApusStorage

@Suite("Recovering a partition from several sources") struct PartitionRecoveryTests {
    /// The last position that changed each actor, and the partition's inbox.
    private typealias Versions = [String: UInt8]

    private let scratch: Scratch = Scratch()
    private let partition: PartitionID = PartitionID(0)
    private let node: ModeledStore
    private let keys: [String]

    init() throws {
        node = try ModeledStore(scratch.subpath("data"))
        let ring: HashRing = node.store.identity.ring
        let own = (100...).lazy.map { "k\($0)" }.filter {
            ring.partition(of: address("A", $0)) == PartitionID(0)
        }
        keys = Array(own.prefix(16))
    }

    private func write(_ key: String) throws {
        let position = UInt8(node.store.appliedPosition(of: partition).next.rawValue)
        try node.write(key, in: 0, [.ofPartition(.put(.inbox, id: [1], [position]))])
    }

    private var acknowledged: Versions {
        var versions: Versions = node.model[0].mapValues { $0[0] }
        versions["inbox"] = versions.values.max()
        return versions
    }

    /// Stages the current state store as `backup`, after a restore's `repair`.
    private func saveBackup(repair: [TurnOperation] = []) throws {
        let path: String = scratch.copy("data/parts/0000", to: "snapshot") + "/state.db"
        try StateFile(path: path, what: path).checkpoint(emptying: true)
        if !repair.isEmpty {
            try RepairUndo.save(repair, of: partition, store: path)
            var log = LogMaker(0, end: try StateStoreCopy(path: path).end)
            try StagedBackup.replay(
                [log.turn(nil, repair.map { .ofPartition($0) })], into: path, version: nil)
        }
        let origin = StagedBackup.Origin(cluster: node.store.identity.cluster, ring: node.store.identity.ring)
        try StagedBackup(directory: scratch.subpath("backup")).stage(origin, [partition: path], moving: true)
    }

    private func remove(_ names: String...) throws {
        for name in names { try FileManager.default.removeItem(atPath: scratch.subpath(name)) }
    }

    private func sources(_ names: String...) throws -> [RecoverySource] {
        try names.map { try RecoveryFixture.source(scratch.subpath($0)) }
    }

    /// Only the directory `new` is in sync.
    private func recover(
        _ sources: [RecoverySource]
    ) throws -> (outcome: RecoveredPartition, versions: Versions) {
        let target: String = scratch.subpath("result.db")
        let outcome = try RecoveryFixture.recover(sources, inSync: scratch.subpath("new"), into: target)
        guard StoreFile.exists(target) else { return (outcome, [:]) }
        let file = try StateFile(path: target, what: target)
        try file.checkIntegrity()
        var versions: Versions = [:]
        for key in keys { versions[key] = try file.actor(at: address("A", key))?.state?.first }
        versions["inbox"] = try file.items(of: .partition, space: .inbox).last?.body.first
        return (outcome, versions)
    }

    private func damage(_ name: String, _ random: inout SplitMix64) throws {
        let path: String = scratch.subpath(name)
        guard var bytes = try StoreFile.read(path), !bytes.isEmpty else { return }
        switch random.next() % 5 {
        case 0: bytes = []
        case 1: bytes.removeLast(.random(in: 1...bytes.count, using: &random))
        default: for _ in 0..<3 { bytes[.random(in: bytes.indices, using: &random)] ^= 4 }
        }
        try Data(bytes).write(to: URL(filePath: path))
    }

    @Test(
        "D300: adding a source never makes the result worse",
        arguments: 0..<TestTier.choose(quick: 2, system: 30))
    func addedSourceNeverHarms(seed: Int) throws {
        var random = SplitMix64(seed: UInt64(seed))
        for key in keys.prefix(10) { try write(key) }
        for name in ["old", "middle", "backup"].shuffled(using: &random) + ["new"] {
            for _ in 0..<random.next() % 3 * 4 { try write(keys[.random(in: keys.indices, using: &random)]) }
            if random.next() % 2 == 0 { try node.turnOverJournal() }
            if name == "backup" {
                try saveBackup(repair: seed % 2 == 0 ? [] : [.put(.inbox, id: [2], [0])])
                if random.next() % 4 == 0 { try damage("backup/restore/0000.db", &random) }
                continue
            }
            let store: String = scratch.copy("data", to: name) + "/parts/0000/state.db"
            try StateFile(path: store, what: store).checkpoint(emptying: true)
            if random.next() % 4 != 0 { try damage(name + "/parts/0000/state.db", &random) }
            if random.next() % 3 == 0 { try damage(name + "/lanes/0/journal.db-wal", &random) }
        }
        let all: [RecoverySource] = try sources("old", "middle", "backup", "new")
        // Each bit of a result's index selects one source.
        let results = try (0..<1 << all.count).map { subset in
            try recover(all.indices.filter { subset & 1 << $0 != 0 }.map { all[$0] }.shuffled(using: &random))
        }
        for (subset, result) in results.enumerated() {
            expectTruthful(result.outcome, result.versions, "sources \(subset)")
            for added in all.indices {
                let larger = results[subset | 1 << added]
                let worse: Versions = result.versions.filter {
                    larger.versions[$0.key, default: 0] < $0.value
                }
                #expect(worse.isEmpty, "sources \(subset) and source \(added)")
                if result.outcome.condition == .complete { #expect(larger.outcome.condition == .complete) }
                if result.outcome.condition == .stale { #expect(larger.outcome.condition != .missing) }
            }
        }
    }

    private func expectTruthful(_ outcome: RecoveredPartition, _ versions: Versions, _ comment: Comment) {
        if outcome.condition == .complete { #expect(versions == acknowledged, comment) }
        let intactPosition: UInt64 = outcome.intactUntil?.position.rawValue ?? 0
        for (key, newest) in acknowledged where versions[key] != newest {
            #expect(
                UInt64(newest) > intactPosition, "\(key) lost a change before the stated time: \(comment)")
            guard key != "inbox" else { continue }
            let isNamed: Bool = outcome.losses.actors[address("A", key)] != nil
            #expect(isNamed || versions[key] == nil && outcome.losses.mayLackUnnamedActors, comment)
        }
    }

    @Test(
        "A backup replaces the lost file of an idle partition, and is exact only if it is current",
        arguments: [true, false], [true, false])
    func backupReplacesIdlePartition(isCurrent: Bool, wasRepaired: Bool) throws {
        try write(keys[0])
        try saveBackup(repair: wasRepaired ? [.deleteRange(.inbox, from: [0], through: [9])] : [])
        let saved: Versions = acknowledged
        if !isCurrent { try write(keys[0]) }
        try node.turnOverJournal(rows: 16)
        try StoreFile.replace(scratch.copy("data", to: "new") + "/parts/0000/state.db", with: [])
        try remove("new/parts/0000/state.db-wal")
        let result = try recover(sources("new", "backup"))
        #expect(result.versions == saved)
        #expect(result.outcome.condition == (isCurrent ? .complete : .stale))
    }

    @Test("D224: any intact state store is combined with any journals that continue it")
    func journalsContinueAnotherStore() throws {
        // Each copy's journal has only the records since the previous copy.
        for (number, name) in ["old", "middle", "new"].enumerated() {
            for key in keys[number...number + 2] { try write(key) }
            scratch.copy("data", to: name)
            try node.turnOverJournal(rows: 16)
        }
        try remove("old/lanes/0/journal.db-wal", "middle/parts/0000", "new/parts/0000")
        #expect(try recover(sources("old", "new")).outcome.condition == .stale)
        #expect(try recover(sources("middle", "new")).outcome.condition == .missing)
        let result = try recover(sources("old", "middle", "new"))
        #expect(result.outcome.condition == .complete && result.versions == acknowledged)
    }

    @Test("A state store of another history is not continued")
    func otherHistoryIsNotContinued() throws {
        try ModeledStore(scratch.copy("data", to: "other")).write(keys[1], in: 0)
        try write(keys[0])
        try node.turnOverJournal(rows: 16)
        try write(keys[0])
        scratch.copy("data", to: "new")
        #expect(try recover(sources("other", "new")).versions == acknowledged)
        try remove("new/parts/0000")
        let result = try recover(sources("other", "new"))
        #expect(result.outcome.condition != .complete && result.versions[keys[1]] != 2)
    }

    @Test("D302: a source of another history is named, but an older source is not")
    func divergentSourceIsNamed() throws {
        try ModeledStore(scratch.copy("data", to: "other")).write(keys[1], in: 0)
        try write(keys[0])
        scratch.copy("data", to: "old")
        try saveBackup()
        try write(keys[0])
        scratch.copy("data", to: "new")
        let result = try recover(sources("other", "old", "backup", "new"))
        #expect(result.versions == acknowledged)
        #expect(result.outcome.divergentSources == [scratch.subpath("other")])
    }
}
