#if SYSTEM_TIER
import ApusBase
import Foundation
import TestTiers
import Testing

@testable import ApusStorage

@Suite("Adding checksums to a state store", .systemTier) struct ChecksumMigrationTests {
    private static let items: [(space: ItemSpace, id: [UInt8], body: [UInt8])] = [
        (.history, [1], [2]), (.blobChunk, [3], [4]), (.page, PageItems.countID, TurnOperation.itemID(1)),
        (.page, PageItems.id(of: 1), [UInt8](repeating: 5, count: 4_096)),
    ]

    private let scratch: Scratch = Scratch()
    private let model: ModeledStore.Model
    private var isMigrating: Bool { StoreFile.exists(scratch.subpath("data/parts/0000/state.db.next")) }

    /// Prepares a version 5 directory, whose first partition uses every table and needs several steps.
    init() throws {
        let node = try ModeledStore(scratch.subpath("data")) { $0.formatVersion = .v5 }
        try node.write("items", in: 0, Self.items.map { .put($0.space, id: $0.id, $0.body) } + [.wake(at: 7)])
        for number in 0..<14 { try node.write("k\(number)", in: 0, bytes: 250_000) }
        try node.turnOverJournal(rows: 16)
        node.run(rounds: 3)
        model = node.model
    }

    private func expectIntact(_ node: ModeledStore) throws {
        node.expectNoWrongRead("during or after a migration")
        #expect(node.store.damage.isEmpty)
        let partition = PartitionID(0)
        for item in Self.items {
            #expect(
                try node.store.item(item.id, of: ActorID(rawValue: 1), in: partition, space: item.space)
                    == item.body)
        }
        #expect(try node.store.nextWake(in: partition) == 7)
        #expect(try node.store.index(of: partition) != nil)
    }

    private func uncheckedCount() throws -> Int {
        let examination = try StoreExamination(of: scratch.copy("data", to: "examined"))
        #expect(examination.faults.isEmpty)
        return examination.uncheckedStoreCount
    }

    @Test("Writes continue between the steps, and a crash after any step loses nothing (D104)")
    func migrationKeepsAllWrites() throws {
        #expect(try uncheckedCount() == 2)
        let node = try ModeledStore(scratch.subpath("data"), model: model)
        node.run(rounds: 1)
        var writeCount: Int = 0
        while isMigrating, writeCount < 20 {
            node.store.applier.requestCheckpoint([PartitionID(0)])
            try node.write("k\(writeCount * 7)", in: 0, bytes: 40_000)
            writeCount += 1
            try expectIntact(node)
            try expectIntact(ModeledStore(scratch.copy("data", to: "crash"), model: node.model))
            #expect(!StoreFile.exists(scratch.subpath("crash/parts/0000/state.db.next")))
        }
        #expect(writeCount >= 3)
        node.run(rounds: 3)
        #expect(try uncheckedCount() == 0)
    }

    @Test("A snapshot interrupts a migration, which is repeated later")
    func snapshotInterruptsMigration() throws {
        let node = try ModeledStore(scratch.subpath("data"), model: model)
        node.run(rounds: 1)
        try node.write("new", in: 0)
        #expect(isMigrating)
        try StoreFile.replace(scratch.subpath("snapshot"), with: node.snapshot(of: 0))
        #expect(!isMigrating)
        let end: LogEnd = try StateStoreCopy(path: scratch.subpath("snapshot")).end
        #expect(end.position == node.store.appliedPosition(of: PartitionID(0)))
        node.run(rounds: MigrationSchedule.pauseRounds + 10)
        #expect(try uncheckedCount() == 0)
        try expectIntact(node)
    }

    private func zeroSecondHalf(of name: String) throws {
        let url = URL(fileURLWithPath: scratch.subpath("data/parts/0000/" + name))
        let file = try FileHandle(forUpdating: url)
        let half: UInt64 = try file.seekToEnd() / 2
        try file.seek(toOffset: half)
        try file.write(contentsOf: Data(count: Int(half)))
        try file.close()
    }

    @Test("Damage to the new file only postpones the migration")
    func damagedTargetIsDiscarded() throws {
        let node = try ModeledStore(scratch.subpath("data"), model: model)
        node.run(rounds: 1)
        try zeroSecondHalf(of: "state.db.next-wal")
        node.run(rounds: 10)
        try expectIntact(node)
        #expect(try uncheckedCount() == 1)
        node.run(rounds: MigrationSchedule.pauseRounds + 10)
        #expect(try uncheckedCount() == 0)
    }

    @Test("A migration rereads its copy before it replaces the original (D104)")
    func copyIsVerified() throws {
        var model: ModeledStore.Model = model
        do {
            let node = try ModeledStore(scratch.subpath("data"), model: model) { $0.formatVersion = .v5 }
            for number in 14..<28 { try node.write("k\(number)", in: 0, bytes: 250_000) }
            model = node.model
        }
        let node = try ModeledStore(scratch.subpath("data"), model: model)
        node.run(rounds: 1)
        let copy = try FileHandle(
            forUpdating: URL(fileURLWithPath: scratch.subpath("data/parts/0000/state.db.next")))
        for _ in 0..<10 where try copy.seekToEnd() < 4 << 20 { node.run(rounds: 1) }
        try #require(isMigrating)
        // Damage a checkpointed value, which copying the later rows does not read.
        try copy.seek(toOffset: 1 << 20 + 100)
        try copy.write(contentsOf: Data("damage".utf8))
        try copy.close()
        node.run(rounds: 10)
        try expectIntact(node)
        #expect(try uncheckedCount() == 1)
    }

    @Test("A migration reports damage to the original")
    func damagedOriginalIsReported() throws {
        let node = try ModeledStore(scratch.subpath("data"), model: model)
        node.run(rounds: 1)
        try zeroSecondHalf(of: "state.db")
        node.run(rounds: 10)
        #expect(node.store.damage.contains(PartitionID(0)) && !isMigrating)
    }

    @Test("A state store waits while its copy would not fit above the disk reserve")
    func migrationWaitsForDiskSpace() throws {
        let node = try ModeledStore(scratch.subpath("data"), model: model) { configuration in
            configuration.diskReserveBytes = 1 << 20
            configuration.diskSpace = { _ in DiskSpace(freeBytes: 4 << 20, totalBytes: 1 << 30) }
        }
        node.run(rounds: 10)
        #expect(try uncheckedCount() == 1)
        try expectIntact(node)
    }
}
#endif
