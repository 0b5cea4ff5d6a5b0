import ApusBase
import Foundation
import Synchronization
import Testing

@testable import ApusStorage

/// A single node's store without threads, whose clock and free disk space the test controls.
private final class SteppedStore {
    final class FreeSpace: Sendable { let bytes = Atomic<Int>(1 << 40) }

    private let scratch = Scratch()
    let freeSpace = FreeSpace()
    private(set) var store: PartitionStore
    private var log = LogMaker(0)
    /// The highest value of `bytes` observed so far. Tests can reset it.
    var peakBytes = 0

    var path: String { scratch.subpath("data/parts/0000/state.db") }
    var bytes: Int { size(path) + size(path + "-wal") }

    private let version: FormatVersion

    init(version: FormatVersion = .current) throws {
        self.version = version
        store = try Self.open(scratch, freeSpace, version)
    }

    func open() throws { store = try Self.open(scratch, freeSpace, version) }

    private static func open(
        _ scratch: Scratch, _ free: FreeSpace, _ version: FormatVersion
    ) throws -> PartitionStore {
        var configuration = StoreConfiguration.test(scratch.subpath("data"), partitions: 1)
        configuration.isStepped = true
        configuration.formatVersion = version
        configuration.clock = { .zero }
        configuration.diskSpace = { _ in
            DiskSpace(freeBytes: free.bytes.load(ordering: .relaxed), totalBytes: 1 << 41)
        }
        let store = try PartitionStore.open(configuration)
        store.start(onDurable: { [weak store] in store?.commit($0) }, onFailure: { Issue.record($0) })
        return store
    }

    private func size(_ path: String) -> Int {
        (try? FileManager.default.attributesOfItem(atPath: path)[.size] as? Int) ?? 0
    }

    @discardableResult
    func append(_ actor: UInt64?, _ operations: [TurnOperation]) -> UInt64 {
        let record = log.turn(actor, operations)
        store.append([record])
        while store.stepJournal() {}
        return record.position.rawValue
    }

    func run(rounds: Int) {
        for _ in 0..<rounds {
            _ = store.stepApplier(isRound: true)
            peakBytes = max(peakBytes, bytes)
        }
    }

    /// Creates an actor with a database, whose pages are filled with `byte`.
    func createDatabase(_ key: String, pages: UInt32, byte: UInt8) -> UInt64 {
        let count = TurnOperation.put(.page, id: PageItems.countID, TurnOperation.itemID(UInt64(pages)))
        let body = [UInt8](repeating: byte, count: 4_096)
        let id = append(
            nil,
            [.create(address("db", key), time: 1), count]
                + (1...pages).map { .put(.page, id: PageItems.id(of: $0), body) })
        run(rounds: 1)
        return id
    }

    /// Creates actors with 8 KiB of history each.
    func createRuns(_ count: Int) -> [UInt64] {
        defer { run(rounds: 1) }
        let entry = [UInt8](repeating: 7, count: 512)
        return (0..<count).map { number in
            append(
                nil,
                [.create(address("run", "\(number)"), time: 1)]
                    + (0..<16).map { .put(.history, id: [$0], entry) })
        }
    }

    func pages(of actor: UInt64) throws -> [[UInt8]] {
        try store.items(of: ActorID(rawValue: actor), in: PartitionID(0), space: .page).dropFirst().map(
            \.body)
    }
}

struct DiskSpaceTests {
    @Test("Deleting a database frees its space and needs little itself")
    func deletingADatabaseFreesItsSpaceAndNeedsLittleItself() throws {
        let node = try SteppedStore()
        let large = node.createDatabase("large", pages: 3_000, byte: 1)
        let small = node.createDatabase("small", pages: 100, byte: 2)
        try node.store.close()
        try node.open()
        let before = node.bytes
        node.peakBytes = 0
        node.append(large, [.destroy])
        node.run(rounds: 20)
        #expect(node.peakBytes < before + (3 << 20))
        #expect(node.bytes < 1 << 20, "\(before) bytes before")
        #expect(try node.pages(of: small) == Array(repeating: Array(repeating: 2, count: 4_096), count: 100))
    }

    @Test("A half-deleted database is invisible and is deleted after a crash")
    func aHalfDeletedDatabaseIsInvisibleAndIsDeletedAfterACrash() throws {
        let node = try SteppedStore()
        let actor = node.createDatabase("old", pages: 2_000, byte: 1)
        node.append(actor, [.deleteRange(.page, from: [], through: PageItems.lastID)])
        node.run(rounds: 1)
        #expect(try node.pages(of: actor).isEmpty)
        let successor = node.createDatabase("new", pages: 3, byte: 2)
        node.store.abandon()
        try node.open()
        #expect(node.bytes > 4 << 20)
        node.run(rounds: 20)
        #expect(node.bytes < 1 << 20)
        #expect(try node.pages(of: successor).map(\.first) == [2, 2, 2])
    }

    @Test("Deleted blob chunks vanish at once, and their space is freed after a crash")
    func deletedChunksAreFreed() throws {
        let node = try SteppedStore()
        let actors = ["a", "b"].map { key -> UInt64 in
            let chunks: [TurnOperation] = (0..<50).map {
                .put(.blobChunk, id: [$0], [UInt8](repeating: $0, count: 40_000))
            }
            return node.append(nil, [.create(address("drive", key), time: 1)] + chunks)
        }
        func chunks() throws -> [UInt8?] {
            try actors.flatMap {
                try node.store.items(of: ActorID(rawValue: $0), in: PartitionID(0), space: .blobChunk)
            }.map(\.body.last)
        }
        node.run(rounds: 1)
        node.append(actors[0], [.destroy])
        node.append(
            actors[1], [.deleteRange(.blobChunk, from: [1], through: [48]), .put(.blobChunk, id: [0], [7])])
        node.run(rounds: 1)
        #expect(try chunks() == [7, 49])
        node.store.abandon()
        try node.open()
        node.run(rounds: 20)
        #expect(node.bytes < 300_000)
        #expect(try chunks() == [7, 49])
    }

    @Test("Deleting many small actors frees their space")
    func deletingManySmallActorsFreesTheirSpace() throws {
        let node = try SteppedStore()
        let runs = node.createRuns(200)
        let before = node.bytes
        for run in runs.dropLast() { node.append(run, [.destroy]) }
        node.run(rounds: 10)
        #expect(node.bytes < before / 10)
        let last = ActorID(rawValue: try #require(runs.last))
        #expect(try node.store.items(of: last, in: PartitionID(0), space: .history).count == 16)
    }

    @Test("A file of an earlier release is rebuilt once the disk has room")
    func aFileOfAnEarlierReleaseIsRebuiltOnceTheDiskHasRoom() throws {
        let node = try SteppedStore(version: .v5)
        let large = node.createDatabase("large", pages: 1_000, byte: 1)
        let small = node.createDatabase("small", pages: 100, byte: 2)
        try node.store.close()
        do {
            let connection = try Connection(path: node.path, create: false)
            try connection.execute("PRAGMA auto_vacuum=NONE; VACUUM")
            try connection.checkpoint(emptying: true)
            #expect(try connection.pragma("auto_vacuum") == "0")
        }
        node.freeSpace.bytes.store(500_000, ordering: .relaxed)
        try node.open()
        node.append(large, [.destroy])
        node.run(rounds: 10)
        #expect(node.bytes > 4_000_000)
        node.freeSpace.bytes.store(1 << 40, ordering: .relaxed)
        node.append(small, [.set(.state, [1])])
        node.run(rounds: 10)
        #expect(node.bytes < 1 << 20)
        #expect(try node.pages(of: small).count == 100)
    }

    @Test("A low disk is reported and truncates the write-ahead logs")
    func aLowDiskIsReportedAndTruncatesTheWriteAheadLogs() throws {
        let node = try SteppedStore()
        _ = node.createDatabase("large", pages: 500, byte: 1)
        let before = node.bytes
        #expect(!node.store.isLowOnDisk)
        #expect(node.store.diskReserveBytes == 1 << 30)
        node.freeSpace.bytes.store(1 << 29, ordering: .relaxed)
        node.run(rounds: 2)
        #expect(node.store.isLowOnDisk)
        #expect(node.bytes < before * 2 / 3)
        node.freeSpace.bytes.store(1 << 31, ordering: .relaxed)
        node.run(rounds: 1)
        #expect(!node.store.isLowOnDisk)
    }
}
