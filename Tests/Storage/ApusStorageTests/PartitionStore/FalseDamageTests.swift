import ApusBase
import CApusSQLite
import Foundation
import Testing

@testable import ApusStorage

@Suite("Faults that leave a state store intact") struct FalseDamageTests {
    private let scratch: Scratch = Scratch()
    private let model: ModeledStore.Model

    /// Prepares a directory in which partition 0 has records in its write-ahead log.
    init() throws {
        let node = try ModeledStore(scratch.subpath("data"))
        for number in 0..<3 { try node.write("k\(number)", in: 0) }
        model = node.model
    }

    private func expectRecovery() throws {
        let node = try ModeledStore(scratch.subpath("data"), model: model)
        node.checkpoint()
        node.expectNoWrongRead("after the restart")
        #expect(node.store.damage.isEmpty)
    }

    @Test(
        "A log frame whose trailer a crash has lost is replayed from the journal", arguments: [true, false])
    func tornTrailerIsReplayed(isReusedLog: Bool) throws {
        let log = URL(fileURLWithPath: scratch.subpath("data/parts/0000/state.db-wal"))
        let bytes: Data = try Data(contentsOf: log)
        let frameBytes: Int = 4_120
        let oldTrailer: Data = isReusedLog ? bytes.dropLast(frameBytes).suffix(16) : Data(count: 16)
        try (bytes.dropLast(16) + oldTrailer).write(to: log)
        try expectRecovery()
    }

    @Test("The journal keeps the records of damaged partitions, and stays bounded", arguments: [0, 2])
    func journalKeepsLastCopy(restartCount: Int) throws {
        var acknowledged: ModeledStore.Model = model
        let folders: [String] = ["data/parts/0000", "data/parts/0001"].map { scratch.subpath($0) }
        for run in 0...restartCount {
            let node = try ModeledStore(scratch.subpath("data"), model: acknowledged)
            for (partition, folder) in folders.enumerated() where run == 0 {
                try node.write("checkpointed", in: partition)
                node.checkpoint()
                for number in 0..<3 { try node.write("k\(number)", in: partition) }
                node.store.applier.storeSet[partition].markDamaged("a temporary error")
                // Only the journal has the last records now, and the marker outlasts a restart.
                try StoreFile.remove(folder + "/state.db-wal")
                try StoreFile.replace(DamageMarker.torn.path(in: folder), with: [])
            }
            try node.turnOverJournal(rows: 33)
            #expect(node.store.damage.reasons.count == 2)
            acknowledged = node.model
        }
        for folder in folders { try StoreFile.remove(DamageMarker.torn.path(in: folder)) }
        let node = try ModeledStore(scratch.subpath("data"), model: acknowledged)
        node.expectNoWrongRead("after the restart")
        #expect(node.store.damage.isEmpty)
        let journal = try Data(contentsOf: URL(fileURLWithPath: scratch.subpath("data/lanes/0/journal.db")))
        #expect(journal.count < 400_000)
    }

    @Test("A restart recovers from a temporary read error in a checkpoint")
    func readErrorIsNotPermanent() throws {
        let methods = UnsafeMutablePointer<sqlite3_io_methods>.allocate(capacity: 1)
        defer { methods.deallocate() }
        do {
            let node = try ModeledStore(scratch.subpath("data"), model: model)
            _ = try node.store.applier.storeSet[0].read { (file: StateFile) -> Bool? in
                var log: UnsafeMutablePointer<sqlite3_file>?
                sqlite3_file_control(file.connection.handle, "main", SQLITE_FCNTL_JOURNAL_POINTER, &log)
                guard let log else { return false }
                methods.initialize(to: log.pointee.pMethods.pointee)
                // SQLite reports `EIO` as `SQLITE_IOERR_CORRUPTFS`.
                methods.pointee.xRead = { _, _, _, _ in SQLITE_IOERR | 33 << 8 }
                log.pointee.pMethods = UnsafePointer(methods)
                return true
            }
            node.checkpoint()
            #expect(node.store.damage.contains(PartitionID(0)))
        }
        try expectRecovery()
    }
}
