#if SYSTEM_TIER
import ApusBase
import Foundation
import TestTiers
import Testing

@testable import ApusStorage

@Suite("Salvaging a damaged directory", .systemTier)
struct SalvageTests {
    private enum Harm: CaseIterable {
        case flippedBit, zeroedBlock, randomBlock, truncated, deleted

        func apply(to bytes: [UInt8], _ random: inout SplitMix64) -> [UInt8]? {
            guard let offset = bytes.indices.randomElement(using: &random) else { return bytes }
            let start: Int = offset - offset % 4_096
            let block: Range<Int> = start..<min(start + 4_096, bytes.count)
            var bytes: [UInt8] = bytes
            switch self {
            case .flippedBit: bytes[offset] ^= 1 << (random.next() % 8)
            case .zeroedBlock: for index in block { bytes[index] = 0 }
            case .randomBlock: for index in block { bytes[index] = .random(in: 0...255, using: &random) }
            case .truncated: bytes.removeLast(bytes.count - offset)
            case .deleted: return nil
            }
            return bytes
        }
    }

    private static let stateStore: String = SalvageFixture.stateStore
    /// The files that contain no acknowledged data of their own.
    private static let redundantFiles: [String] = [
        "identity", "identity.copy", "lanes/0/witness", stateStore + "-wal",
    ]
    private static let dataFiles: [String] = [stateStore, "lanes/0/journal.db", "lanes/0/journal.db-wal"]

    private func key(in partition: Int, of ring: HashRing) throws -> String {
        let keys: [String] = (0..<999).map { "k\($0)" }
        let key: String? = keys.first { ring.partition(of: address("A", $0)) == PartitionID(partition) }
        return try #require(key)
    }

    private func flipping(_ offset: Int) -> ([UInt8]) -> [UInt8]? {
        { bytes in
            var bytes: [UInt8] = bytes
            bytes[offset] ^= 1
            return bytes
        }
    }

    @Test(
        "D107: after damage to any file, each actor is intact or named",
        arguments: 0..<6)
    func eachActorIsIntactOrNamed(seed: Int) throws {
        let fixture = try SalvageFixture(seed: UInt64(seed), crashes: seed % 2 == 0, trims: seed % 3 != 2)
        var random = SplitMix64(seed: UInt64(seed))
        for file in Self.redundantFiles + Self.dataFiles {
            for harm in Harm.allCases {
                let usesBackup: Bool = random.next() % 3 == 0
                let result = try fixture.salvage(damaging: file, usesBackup: usesBackup) {
                    harm.apply(to: $0, &random)
                }
                let comment: Comment = "\(file), \(harm), backup: \(usesBackup)"
                fixture.expectIntactOrNamed(result, comment)
                let isRedundant: Bool =
                    Self.redundantFiles.contains(file) || seed % 3 == 2 && file == Self.stateStore
                if isRedundant { #expect(result.losses.isEmpty, comment) }
            }
        }
    }

    @Test("One bad page of a state store costs few actors, and all of them are named")
    func badPageCostsFewActors() throws {
        let fixture = try SalvageFixture(seed: 7, crashes: true)
        let byteCount: Int = try RawFile(path: fixture.scratch.subpath("node/" + Self.stateStore)).byteCount
        var lostCount: Int = 0
        for page in 0..<byteCount / 4_096 {
            let result = try fixture.salvage(damaging: Self.stateStore, flipping(page * 4_096 + 2_000))
            fixture.expectIntactOrNamed(result, "page \(page)")
            #expect(!result.losses.mayLackUnnamedActors, "page \(page)")
            #expect(result.losses.actors.count < fixture.acknowledged.actors.count / 2, "page \(page)")
            lostCount += result.losses.actors.count
        }
        #expect(lostCount > 0)
    }

    @Test("Damage to the schema, an index or an interior page of a table costs nothing")
    func structuralDamageCostsNothing() throws {
        let fixture = try SalvageFixture(seed: 8, crashes: false)
        let names: [String] = [
            "sqlite_schema", "search1", "sqlite_autoindex_actor_1", "actor_wake", "actor", "page", "chunk",
        ]
        for name in names {
            let result = try fixture.salvage(
                damaging: Self.stateStore, flipping(fixture.rootOffset(of: name) + 2_000))
            fixture.expectIntactOrNamed(result, "\(name)")
            #expect(result.losses.isEmpty, "\(name)")
        }
    }

    @Test("Damaged actors are omitted, unless a backup has them or the operator keeps them")
    func damagedActorsAreFilledOnRequest() throws {
        let fixture = try SalvageFixture(seed: 9, crashes: false)
        // The bit is in the unused middle of the page, so its rows are in fact right.
        let damage = flipping(try fixture.rootOffset(of: "database") + 2_000)
        let omitted = try fixture.salvage(damaging: Self.stateStore, damage)
        let restored = try fixture.salvage(damaging: Self.stateStore, usesBackup: true, damage)
        let kept = try fixture.salvage(damaging: Self.stateStore, keepsDoubtful: true, damage)
        for result in [omitted, restored, kept] { fixture.expectIntactOrNamed(result, "database") }
        #expect(Set(omitted.losses.actors.values) == [.lost])
        #expect(restored.losses.actors.values.contains(.restored))
        #expect(kept.losses.actors == omitted.losses.actors.mapValues { _ in .doubtful })
        let isComplete: Bool = kept.contents.actors == fixture.acknowledged.actors
        #expect(isComplete)
    }

    @Test("A backup that the journal continues replaces a lost state store without loss")
    func backupAndJournalReplaceStateStore() throws {
        let fixture = try SalvageFixture(seed: 10, crashes: false)
        let backup: String = StagedBackup(directory: fixture.scratch.subpath("backup")).path(
            of: SalvageFixture.partition)
        let checkpointed = try #require(
            try StoreFile.read(fixture.scratch.subpath("node/" + Self.stateStore)))
        try StoreFile.replace(backup, with: checkpointed)
        let result = try fixture.salvage(damaging: Self.stateStore, usesBackup: true) { _ in nil }
        fixture.expectIntactOrNamed(result, "deleted")
        #expect(result.losses.isEmpty)
    }

    @Test("A checkpoint that stopped at a damaged frame is completed from the write-ahead log")
    func tornCheckpointIsCompleted() throws {
        let fixture = try SalvageFixture(seed: 11, crashes: true)
        let path: String = fixture.scratch.subpath("node/" + Self.stateStore)
        let pages = try RawPages(path: path)
        let frames = pages.frames.prefix(pages.recoverableFrameCount)
        var file = try #require(try StoreFile.read(path))
        for frame in frames where frame.number < 12 {
            file.replaceSubrange((frame.number - 1) * 4_096..<frame.number * 4_096, with: frame.page)
        }
        try StoreFile.replace(path, with: file)
        try StoreFile.replace(DamageMarker.torn.path(in: StoreFile.parent(of: path)), with: [])
        let index: Int = try #require(frames.firstIndex { $0.number >= 12 })
        let offset: Int = WALScan.headerBytes + index * (WALScan.frameHeaderBytes + 4_096) + 2_000
        let result = try fixture.salvage(damaging: Self.stateStore + "-wal", flipping(offset))
        fixture.expectIntactOrNamed(result, "torn")
        #expect(!result.losses.mayLackUnnamedActors)
        #expect(result.losses.actors.count < fixture.acknowledged.actors.count / 2)
    }

    @Test(
        "D107: without page checksums, lost blocks and files leave each actor intact or named",
        arguments: TestTier.choose(quick: [FormatVersion.v5], system: [.v3, .v4, .v5]))
    func olderFormatsAreSalvaged(version: FormatVersion) throws {
        let fixture = try SalvageFixture(seed: UInt64(version.rawValue), crashes: true, version: version)
        var random = SplitMix64(seed: UInt64(version.rawValue))
        for file in Self.redundantFiles + Self.dataFiles {
            for harm in [Harm.truncated, .deleted] {
                let result = try fixture.salvage(damaging: file) { harm.apply(to: $0, &random) }
                fixture.expectIntactOrNamed(result, "\(file), \(harm)")
                if Self.redundantFiles.contains(file) { #expect(result.losses.isEmpty, "\(file), \(harm)") }
            }
        }
        for name in ["sqlite_schema", "meta", "actor", "item", "sqlite_autoindex_actor_1"] {
            // The first byte after the file header is the type of the page.
            let offset: Int = max(100, try fixture.rootOffset(of: name))
            let result = try fixture.salvage(damaging: Self.stateStore, flipping(offset))
            fixture.expectIntactOrNamed(result, "\(name)")
            #expect(!result.contents.actors.isEmpty, "\(name)")
        }
    }

    @Test(
        "D107: another partition's state store is never taken for the right one", arguments: 1...3,
        [true, false])
    func misplacedStoreIsNoticed(foreignWrites: Int, isTrimmed: Bool) throws {
        let scratch = Scratch()
        let node = try ModeledStore(scratch.subpath("data"))
        let ring: HashRing = node.store.identity.ring
        for (number, writes) in [2, foreignWrites].enumerated() {
            for _ in 0..<writes { try node.write(key(in: number, of: ring), in: number) }
        }
        if isTrimmed { try node.turnOverJournal(rows: 16) }
        let directory: String = scratch.copy("data", to: "copy")
        scratch.copy("data/parts/0001", to: "copy/parts/0000")
        let losses = try RecoveryFixture.salvage(
            directory, into: scratch.subpath("0.db"), keepsDoubtful: true)
        let actors = try SalvageFixture.contents(of: scratch.subpath("0.db")).actors
        let expected: [ActorAddress] = isTrimmed ? [] : node.model[0].keys.map { address("A", $0) }
        #expect(Array(actors.keys) == expected)
        #expect(losses.isEmpty == !isTrimmed)
    }

    @Test("D107: one state store reveals an outdated journal for all partitions", arguments: [true, false])
    func outdatedJournalIsReported(usesBackup: Bool) throws {
        let scratch = Scratch()
        let node = try ModeledStore(scratch.subpath("data"))
        let ring: HashRing = node.store.identity.ring
        for name in ["old", "new"] {
            for number in 0..<2 { try node.write(key(in: number, of: ring), in: number) }
            scratch.copy("data", to: name)
        }
        scratch.copy("new/parts/0001", to: "old/parts/0001")
        try FileManager.default.removeItem(atPath: scratch.subpath("old/parts/0000"))
        let target: String = scratch.subpath("0.db")
        try FileManager.default.removeItem(atPath: scratch.subpath("new/lanes"))
        let backup: String? = usesBackup ? scratch.subpath("new") : nil
        let losses: PartitionLosses = try RecoveryFixture.salvage(
            scratch.subpath("old"), backup: backup, into: target)
        #expect(Array(losses.actors.values) == [.stale])
        let state: [UInt8]? = try SalvageFixture.contents(of: target).actors.values.first?.actor.state
        let isNewest: Bool = state == node.model[0].values.first
        #expect(isNewest == usesBackup)
    }

    @Test(
        "A lost folder is reported even if the journal has no record of its partition",
        arguments: [FormatVersion.v5, .current])
    func lostFolderIsReported(version: FormatVersion) throws {
        let scratch = Scratch()
        let node = try ModeledStore(scratch.subpath("data")) { $0.formatVersion = version }
        try node.write("k", in: 0)
        try node.turnOverJournal(rows: 16)
        try FileManager.default.removeItem(atPath: scratch.copy("data", to: "copy") + "/parts/0000")
        let faults: [String] = try RecoveryFixture.source(scratch.subpath("copy")).faults
        #expect(
            try RecoveryFixture.salvage(scratch.subpath("copy"), into: scratch.subpath("0.db"))
                .mayLackUnnamedActors)
        // Older releases left no trace of such a partition, so it looks like the unused partitions 1 and 3.
        #expect(faults.contains { $0.contains("0001, 0003") } == (version < .v6))
    }
}
#endif
