import ApusBase
import CApusVFS
import Foundation
import Testing

@testable import ApusStorage

@Suite("Writes that the disk drops") struct DroppedWriteTests {
    private let scratch: Scratch = Scratch()
    private let partition: PartitionID = PartitionID(0)
    private var directory: String { scratch.subpath("data") }
    private var path: String { directory + "/parts/0000/state.db" }

    private func open(_ model: ModeledStore.Model = [[:], [:], [:]]) throws(StoreError) -> ModeledStore {
        try ModeledStore(directory, model: model) { $0.emptiesLogsOnClose = true }
    }

    private func writeAll(_ node: ModeledStore) throws {
        for number in 0..<12 { try node.write("k\(number)", in: 0) }
        node.checkpoint()
    }

    private func revert(pageAt offset: Int, of path: String, to old: [UInt8]) throws {
        let file = try FileHandle(forUpdating: URL(filePath: path))
        try file.seek(toOffset: UInt64(offset))
        try file.write(contentsOf: old[offset..<offset + 4_096])
        try file.close()
    }

    @Test(
        "D270: no read, snapshot, restart or salvage accepts an outdated page", arguments: 0..<3,
        [true, false])
    func outdatedPageIsDamage(seed: Int, isStopped: Bool) throws {
        var random = SplitMix64(seed: UInt64(seed))
        var node: ModeledStore = try open()
        try writeAll(node)
        let old: [UInt8] = try StoreFile.read(path) ?? []
        try writeAll(node)
        let new: [UInt8] = try StoreFile.read(path) ?? []
        let changed: [Int] = stride(from: 3 * 4_096, to: old.count, by: 4_096).filter {
            old[$0..<$0 + 4_096] != new[$0..<$0 + 4_096]
        }
        let offset: Int = changed[Int.random(in: changed.indices, using: &random)]
        node.store.applier.storeSet[0].closeIfIdle()
        if isStopped { try node.store.close() }
        try revert(pageAt: offset, of: path, to: old)
        if isStopped { node = try open(node.model) }
        node.expectNoWrongRead("offset \(offset)")
        #expect(throws: SnapshotError.self) { try node.snapshot(of: 0) }

        let crashed: String = scratch.copy("data", to: "crashed")
        #expect(try RawPages(path: crashed + "/parts/0000/state.db").page(offset / 4_096 + 1) == nil)
        #expect(try StoreExamination(of: crashed).damagedPartitions == [partition])
        #expect(try ModeledStore(crashed).store.damage.contains(partition))
    }

    @Test("D270: a checkpoint does not copy an outdated frame of a reused log")
    func outdatedFrameIsNotCopied() throws {
        let node: ModeledStore = try open()
        for _ in 0..<2 { try writeAll(node) }
        let old: [UInt8] = try StoreFile.read(path + "-wal") ?? []
        try node.write("k0", in: 0)
        try revert(pageAt: WALScan.headerBytes + WALScan.frameHeaderBytes, of: path + "-wal", to: old)
        node.checkpoint()
        #expect(node.store.damage.contains(partition))
    }

    @Test("Neither a crash nor another program's checkpoint causes false damage", arguments: [true, false])
    func laterCheckpointIsAccepted(isForeign: Bool) throws {
        var node: ModeledStore = try open()
        try writeAll(node)
        try node.store.close()
        node = try open(node.model)
        try node.write("k0", in: 0)
        node.store.applier.storeSet[0].closeIfIdle()
        if isForeign { try Connection(path: path, create: false).checkpoint(emptying: true) }
        node.checkpoint()
        #expect(try !node.snapshot(of: 0).isEmpty)
        #expect(try StoreExamination(of: scratch.copy("data", to: "crashed")).faults.isEmpty)
    }

    @Test("D290: a crash keeps the ledger of an idle store, and the next start reports a lost one")
    func lostLedgerIsReported() throws {
        func gapsAfterCrash() throws -> Set<PartitionID> {
            let restarted = try ModeledStore(scratch.copy("data", to: "crashed"))
            _ = try restarted.snapshot(of: 0)
            return restarted.store.damage.partitionsLackingLedger
        }
        let node: ModeledStore = try open()
        try node.write("k0", in: 0)
        #expect(try gapsAfterCrash().isEmpty, "no page has been checkpointed")
        for _ in 0..<2 {
            try writeAll(node)
            #expect(try gapsAfterCrash() == [partition])
            node.run(rounds: 3 * (DamageScan.pauseRounds + 1))
            try node.write("k0", in: 0)
            #expect(try gapsAfterCrash().isEmpty)
        }
    }

    @Test("D270: a ledger covers a store of 16 GiB")
    func largeStoreIsCovered() {
        let ledger = PageLedger()
        let number: Int = (16 << 30) / RawPages.pageBytes
        apus_ledger_set(ledger.entries, UInt32(number - 1), 7)
        let isAccepted: Bool = ledger.accepts(Array(repeating: 1, count: RawPages.pageBytes), number: number)
        #expect(!isAccepted)
    }

    @Test("A saved ledger has a fixed encoding")
    func encodingIsStable() throws {
        let bytes: [UInt8] = [1, 7, 0, 0, 0, 2, 0, 0, 0, 0, 9, 0, 0, 0, 179, 216, 194, 118]
        #expect(try SavedLedger.decode(bytes) == SavedLedger(stamp: 7, checksums: [0, 9]))
    }
}
