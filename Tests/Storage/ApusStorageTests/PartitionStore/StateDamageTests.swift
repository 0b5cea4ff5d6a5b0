#if SYSTEM_TIER
import ApusBase
import FaultyDisk
import Foundation
import TestTiers
import Testing

@testable import ApusStorage

@Suite("Damaged state stores", .systemTier) struct StateDamageTests {
    private static let seeds: Range<UInt64> = 0..<TestTier.choose(quick: 1, system: 6)
    private let scratch: Scratch = Scratch()
    private let model: ModeledStore.Model
    private let idle: PartitionID = PartitionID(0)
    private var idlePath: String { scratch.subpath("data/parts/0000/state.db") }

    /// Prepares a directory in which the journal has no record of partition 0. Partition 1 has checkpointed
    /// records in the journal, and partition 2 has records in its write-ahead log.
    init() throws {
        let node = try ModeledStore(scratch.subpath("intact"))
        for number in 0..<36 { try node.write("k\(number % 10)", in: number % 3) }
        try node.turnOverJournal()
        for number in 6..<14 { try node.write("k\(number)", in: 1) }
        node.checkpoint()
        for number in 8..<12 { try node.write("k\(number)", in: 2) }
        model = node.model
    }

    private func open() throws(StoreError) -> ModeledStore {
        try ModeledStore(scratch.subpath("data"), model: model)
    }

    /// Calls `body` with a fresh copy of the directory for each file, kind of damage and seed.
    private func forEachCase(
        in folder: String, _ body: (_ file: String, _ damage: () throws -> Void, Comment) throws -> Void
    ) throws {
        for seed in Self.seeds {
            var random = SplitMix64(seed: seed)
            for file in try FileDamage.targets(in: scratch.subpath("intact")) where file.hasPrefix(folder) {
                for damage in FileDamage.allCases {
                    let path: String = scratch.copy("intact", to: "data") + "/" + file
                    try body(
                        file, { try damage.apply(to: path, using: &random) },
                        "\(damage) in \(file), seed \(seed)")
                }
            }
        }
    }

    private func expectContainment(_ node: ModeledStore, to file: String, _ comment: Comment) {
        node.expectNoWrongRead(comment)
        for partition in node.store.damage.reasons.keys {
            #expect(file.hasPrefix("parts/" + StateStore.name(of: partition)), comment)
        }
    }

    @Test(
        "Damage to any file of a stopped node causes no wrong read, and an examination finds it (D100)")
    func damageWhileStoppedCausesNoWrongRead() throws {
        try forEachCase(in: "") { file, damage, comment in
            try damage()
            let examination = try StoreExamination(of: scratch.subpath("data"))
            guard let node = try? open() else {
                #expect(!file.hasPrefix("parts/") && !examination.faults.isEmpty, comment)
                return
            }
            expectContainment(node, to: file, comment)
            node.run(rounds: DamageScan.pauseRounds + 2)
            #expect(Array(node.store.damage.reasons.keys) == examination.damagedPartitions, comment)
        }
    }

    @Test(
        "Damage to an open state store causes no wrong read, also after writes and a restart (D100)")
    func damageWhileRunningCausesNoWrongRead() throws {
        try forEachCase(in: "parts/") { file, damage, comment in
            var node: ModeledStore? = try open()
            try damage()
            for partition in model.indices { try? node?.write("k3", in: partition) }
            node?.checkpoint()
            if let node { expectContainment(node, to: file, comment) }
            let acknowledged: ModeledStore.Model = node?.model ?? []
            node = nil
            expectContainment(
                try ModeledStore(scratch.subpath("data"), model: acknowledged), to: file, comment)
        }
    }

    @Test(
        "A store stops when a file of its journal is deleted or replaced (D106)",
        arguments: ["journal.db", "journal.db-wal", "witness"], [false, true])
    func lostJournalFileStopsStore(file: String, isReplaced: Bool) throws {
        let path: String = scratch.copy("intact", to: "data") + "/lanes/0/" + file
        let node = try open()
        node.store.failureLatch.setOnFailure { _ in }
        node.run(rounds: 1)
        #expect(node.store.failureLatch.error == nil)
        try FileManager.default.removeItem(atPath: path)
        if isReplaced { try Data().write(to: URL(fileURLWithPath: path)) }
        node.run(rounds: 1)
        #expect(node.store.failureLatch.error == .damaged(what: path, detail: WatchedFiles.lossDetail))
    }

    @Test("The scan saves the changes in a write-ahead log that was deleted while it was open (D106)")
    func scanSavesDeletedLog() throws {
        let log: String = scratch.copy("intact", to: "data") + "/parts/0002/state.db-wal"
        let node = try open()
        try node.write("k1", in: 2)
        try FileManager.default.removeItem(atPath: log)
        for _ in 0...DamageScan.pauseRounds {
            try node.write("k2", in: 2)
            node.run(rounds: 1)
        }
        #expect(try !node.snapshot(of: 2).isEmpty)
        #expect(node.store.damage.isEmpty)
        node.expectNoWrongRead("after the scan")
    }

    @Test("A node that has lost the folder of all state stores starts, and reports the damage")
    func lostPartitionsFolderIsDamage() throws {
        try FileManager.default.removeItem(atPath: scratch.copy("intact", to: "data") + "/parts")
        let node = try open()
        #expect(node.store.damage.contains(idle))
        node.expectNoWrongRead("without the folder")
    }

    @Test("Below format version 6, a node without that folder neither starts nor raises its version")
    func olderNodeNeedsPartitionsFolder() throws {
        let directory: String = scratch.subpath("data")
        let node = try ModeledStore(directory) { $0.formatVersion = .v5 }
        try node.store.close()
        try FileManager.default.removeItem(atPath: directory + "/parts")
        let expected: StoreError = .damaged(what: directory + "/parts", detail: "it is missing")
        for _ in 0..<2 { #expect(throws: expected) { _ = try open() } }
        let examination = try StoreExamination(of: directory)
        #expect(examination.faults == [expected.description])
        let losses: PartitionLosses = try RecoveryFixture.salvage(directory, into: scratch.subpath("0.db"))
        #expect(!losses.isEmpty, "a lost partition must not be recovered as an empty one")
    }

    @Test("No flipped bit in the file header disables the checksums")
    func headerDamageIsFound() throws {
        for (offset, mask): (Int, UInt8) in [
            (0, 1), (16, 16), (18, 2), (19, 2), (20, 16), (31, 1), (63, 1), (68, 1),
        ] {
            scratch.copy("intact", to: "data")
            try changeIdleFile { $0[offset] ^= mask }
            #expect(try open().store.damage.contains(idle), "byte \(offset)")
        }
    }

    private func changeIdleFile(_ change: (inout Data) -> Void) throws {
        var bytes = try Data(contentsOf: URL(fileURLWithPath: idlePath))
        change(&bytes)
        try bytes.write(to: URL(fileURLWithPath: idlePath))
    }

    /// Flips a bit in a page that only a request for an actor reads.
    private func flipStateBit() throws { try changeIdleFile { $0[$0.count - 100] ^= 1 } }

    @Test("The scan finds damage that no request reads, and a restart remembers it until it is gone (D103)")
    func scanFindsUnreadDamage() throws {
        scratch.copy("intact", to: "data")
        try flipStateBit()
        do {
            let node = try open()
            #expect(node.store.damage.isEmpty)
            node.run(rounds: DamageScan.pauseRounds + 1)
            #expect(node.store.damage.contains(idle))
        }
        #expect(try open().store.damage.contains(idle))
        try flipStateBit()
        #expect(try open().store.damage.isEmpty)
    }

    @Test("Neither a snapshot nor a backup accepts a damaged page")
    func damagedPageIsNotCopied() throws {
        scratch.copy("intact", to: "data")
        try flipStateBit()
        let node = try open()
        #expect(throws: SnapshotError.self) { try node.snapshot(of: 0) }
        #expect(node.store.damage.contains(idle))
        #expect(try !node.snapshot(of: 1).isEmpty)
        let end: LogEnd = node.store.logEnd(of: idle)
        #expect(throws: StoreError.self) {
            try StagedBackup.verifyStateStore(idlePath, position: end.position, hash: end.hash)
        }
        try flipStateBit()
        try StagedBackup.verifyStateStore(idlePath, position: end.position, hash: end.hash)
    }

    @Test("A missing or older state store of an idle partition is detected (D102)", arguments: [true, false])
    func outdatedStateStoreIsDetected(isMissing: Bool) throws {
        scratch.copy("intact", to: "data")
        do {
            let node = try open()
            try node.write("k0", in: 0)
            try node.turnOverJournal(rows: 16)
        }
        try FileManager.default.removeItem(atPath: scratch.subpath("data/parts/0000"))
        if !isMissing { scratch.copy("intact/parts/0000", to: "data/parts/0000") }
        for _ in 0..<2 {
            #expect(try StoreExamination(of: scratch.subpath("data")).damagedPartitions == [idle])
            let node = try open()
            #expect(Array(node.store.damage.reasons.keys) == [idle])
            try node.turnOverJournal(rows: 30)
        }
        #expect(try StoreExamination(of: scratch.subpath("data")).damagedPartitions == [idle])
        _ = try open()
        let journal = try Data(contentsOf: URL(fileURLWithPath: scratch.subpath("data/lanes/0/journal.db")))
        #expect(journal.count < 400_000, "a damaged partition does not keep the journal from being trimmed")
    }

    @Test(
        "An older copy of only the database or its log is detected (D102)",
        arguments: ["state.db", "state.db-wal"])
    func olderFileIsDetected(name: String) throws {
        scratch.copy("intact", to: "data")
        do {
            let node = try open()
            try node.write("k0", in: 2)
            node.checkpoint()
        }
        try open().write("k9", in: 2)
        scratch.copy("intact/parts/0002/" + name, to: "data/parts/0002/" + name)
        #expect(try StoreExamination(of: scratch.subpath("data")).damagedPartitions == [PartitionID(2)])
        #expect(try open().store.damage.contains(PartitionID(2)))
    }

    @Test("A checkpoint by a program without the checksum VFS keeps the checksums")
    func foreignCheckpointKeepsChecksums() throws {
        let path: String = scratch.copy("intact", to: "data") + "/parts/0002/state.db"
        try Connection(path: path, create: false).checkpoint(emptying: true)
        let examination = try StoreExamination(of: scratch.subpath("data"))
        #expect(examination.faults.isEmpty && examination.unappliedCount == 0)
    }

    @Test("Creating tables while the file grows is not mistaken for damage")
    func newPagesAreNotDamage() throws {
        let node = try ModeledStore(scratch.subpath("new"))
        try node.write("large", in: 0, bytes: 30_000, [.put(.blobChunk, id: [1], [2])])
        node.run(rounds: DamageScan.pauseRounds + 1)
        #expect(node.store.damage.isEmpty)
    }

    @Test("The trailer of a page never changes")
    func pageTrailerNeverChanges() throws {
        var page = [UInt8](repeating: 0, count: 4_096)
        page[20] = 16
        let sealed: [UInt8] = StateFile.sealing(page)
        let checksum: UInt32 = CRC32C.checksum(Array(sealed[..<4_084]))
        var expected = ByteWriter()
        for word: UInt32 in [1, checksum, ~checksum &- 1, ~checksum] { expected.fixed(word) }
        #expect(Array(sealed[4_080...]) == expected.bytes)
    }
}
#endif
