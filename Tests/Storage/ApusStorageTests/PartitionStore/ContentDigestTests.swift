import ApusBase
import Synchronization
import TestTiers
import Testing

@testable import ApusStorage

@Suite("Digests of a state store's contents") struct ContentDigestTests {
    private final class Replies: Sendable {
        let digests: Mutex<[ContentDigest]> = Mutex([])
    }

    private let scratch: Scratch = Scratch()

    /// Creates a file without checksums or a search index.
    private func makeFile(_ name: String) throws -> StateFile {
        let path: String = scratch.subpath(name)
        try StoreFile.replace(path, with: try StateFile.template(scratch: path))
        return try StateFile(path: path, what: name)
    }

    private func digests(of file: StateFile, rangeBytes: Int = 20_000) throws -> [ContentDigest] {
        var digests: [ContentDigest] = []
        var next: [UInt8]? = []
        while let cursor = next {
            digests.append(try ContentDigest(of: file, after: .decode(cursor), rangeBytes: rangeBytes))
            next = digests.last?.nextCursor
        }
        return digests
    }

    @Test(
        "D223: digests depend on all contents, and on nothing local",
        arguments: 0..<TestTier.choose(quick: 1, system: 8))
    func digestsReflectContents(seed: Int) throws {
        var random = SplitMix64(seed: UInt64(seed))
        let fixture = try SalvageFixture(seed: UInt64(seed), crashes: false)
        let path: String = fixture.scratch.subpath("node/" + SalvageFixture.stateStore)
        let expected: [ContentDigest] = try digests(of: StateFile(path: path, what: path))
        let file: StateFile = try makeFile("other")
        var rest: ArraySlice<SealedRecord> = fixture.records[...]
        while !rest.isEmpty {
            let batch = Array(rest.prefix(.random(in: 1...90, using: &random)))
            try file.apply(batch)
            rest.removeFirst(batch.count)
        }
        #expect(try digests(of: file) == expected && expected.count > 5)
        let changes: [String] = [
            "UPDATE actor SET state = x'00' WHERE id = (SELECT min(id) FROM actor)",
            "UPDATE actor SET wake = 1 WHERE id = (SELECT max(id) FROM actor)",
            "DELETE FROM item WHERE actor = 0", "UPDATE chunk SET body = x'00'",
            "UPDATE database SET pageCount = 9", "DELETE FROM page WHERE id = (SELECT max(id) FROM page)",
        ]
        for change in changes {
            try file.connection.execute("BEGIN; " + change)
            #expect(try digests(of: file) != expected, "\(change)")
            try file.connection.execute("ROLLBACK")
        }
    }

    @Test("The ranges cover each row once, and digests and positions have fixed encodings")
    func formatsAreStable() throws {
        var log = LogMaker(0)
        let page = [UInt8](repeating: 7, count: 4_096)
        let pages: [PageChange] = (1...3).compactMap {
            PageChange(page: $0, from: PageChange.zeros, to: page)
        }
        let contents: [TurnOperation] = [
            .put(.history, id: [1], [2]), .put(.blobChunk, id: [3], [4]),
            .changeDatabase(DatabaseChange(pagesBefore: 0, pagesAfter: 3, changes: pages).encoded()),
        ]
        let file: StateFile = try makeFile("golden")
        try file.apply(["a", "b"].map { log.turn(nil, [.create(address("A", $0), time: 1)] + contents) })
        let rowsPerActor: Int = 7
        #expect(try digests(of: file, rangeBytes: 1).count == 2 * rowsPerActor + 1)
        let whole = try ContentDigest(of: file, after: ContentCursor())
        #expect(whole.value == 11_768_269_107_874_069_995)
        #expect(
            ContentCursor(section: .items, actor: 2, number: 3, itemID: [9]).encoded() == [1, 4, 6, 1, 9])
        let position = ScanPosition(scannedPartition: 1, nextPage: 2, comparedPartition: 3, cursor: [4])
        #expect(position.encoded() == [1, 1, 2, 3, 1, 4, 165, 148, 122, 1])
        #expect(try ScanPosition.decode(position.encoded(), partitionCount: 4) == position)
        #expect(throws: WireError.self) { try ScanPosition.decode(position.encoded(), partitionCount: 2) }
    }

    @Test("The applier stops at the requested position, and never responds from a later one")
    func digestIsTakenAtPosition() throws {
        let node = try ModeledStore(scratch.subpath("data"))
        var log = LogMaker(0)
        let records: [SealedRecord] = (0..<9).map { log.create("k\($0)") }
        node.store.append(records)
        while node.store.stepJournal() {}
        let replies = Replies()
        for _ in 0..<2 {
            try node.store.requestDigest(of: log.partition, at: records[3].position, after: []) { digest in
                replies.digests.withLock { $0.append(digest) }
            }
            node.run(rounds: 1)
            #expect(node.store.appliedPosition(of: log.partition) == log.end.position)
        }
        let reference: StateFile = try makeFile("reference")
        try reference.apply(Array(records[...3]))
        let received: [ContentDigest] = replies.digests.withLock { $0 }
        #expect(try received == digests(of: reference))
    }

    @Test("D291: a difference sets one copy aside, which later writes and verdicts do not change")
    func differenceSetsCopyAside() throws {
        let node = try ModeledStore(scratch.subpath("data")) { $0.snapshotChunkBytes = 8_192 }
        try node.write("k", in: 1)
        let disputed: [UInt8]? = node.model[1]["k"]
        for differs in [true, true, false, true] {
            node.store.setDiffers(differs, PartitionID(1)) { Issue.record($0) }
            while node.store.stepSnapshots() {}
            try node.write("k", in: 1)
            node.checkpoint()
        }
        let copies: [String] = try node.store.oldCopies.findSetAsideCopies()
        try #require(copies.count == 1)
        #expect(try StoreExamination(of: copies[0]).faults.isEmpty)
        let copy = try StateStoreCopy(path: copies[0] + "/parts/0001/state.db")
        #expect(try copy.actors(limit: 9, after: nil).first?.state == disputed)
    }

    @Test("A restart remembers a difference, and the comparison's position")
    func differenceSurvivesRestart() throws {
        for differs in [true, false] {
            let node = try ModeledStore(scratch.subpath("data"))
            try node.write("k", in: 1)
            node.store.setDiffers(differs, PartitionID(1)) { Issue.record($0) }
            while node.store.stepSnapshots() {}
            node.store.recordComparison(of: PartitionID(2), after: [5])
            node.run(rounds: ScanPositionFile.roundsPerSave)
            let restarted = try ModeledStore(scratch.copy("data", to: "copy"))
            #expect(restarted.store.damage.differingPartitions.contains(PartitionID(1)) == differs)
            #expect(restarted.store.scanPosition.cursor == [5])
        }
    }
}
