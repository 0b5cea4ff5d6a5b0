#if SYSTEM_TIER
import ApusBase
import ApusStorage
import Foundation
import TestTiers
import Testing

@testable import ApusClusterCore
@testable import ApusMesh

/// Checks that a store with damaged files either opens with exactly the written state or fails with a
/// descriptive error (D15, R13).
@Suite(.systemTier) struct DamageTests {
    private let scratch = TempDirectory()

    /// Fills `data` with a snapshot and entries in several terms, and returns the stored state.
    private func fill(_ count: UInt64 = 20, logBytesMax: Int = 4 << 20) throws -> Raft.PersistentState {
        let limits = ConsensusStore.Limits(logBytesMax: logBytesMax)
        let store = try ConsensusStore.open(
            directory: scratch.subpath("data"), replica: replica1, creating: initialState, limits: limits
        ).store
        var disk = initialState
        for number in 1...count {
            var write = Raft.Write(number: number)
            write.hardState = Raft.HardState(term: number, vote: number % 3 == 0 ? replica1 : nil)
            let command = [UInt8](repeating: UInt8(number), count: 700)
            write.entries = [
                Raft.Entry(position: .init(term: number, index: number + 1), payload: .command(command))
            ]
            if number == count / 2 {
                let position = Raft.Position(term: number - 1, index: number)
                write.snapshot = Raft.Snapshot(
                    position: position, configuration: initialState.snapshot.configuration,
                    state: [UInt8](repeating: 5, count: 9_000))
                write.removeThrough = number - 3
            }
            disk.apply(write)
            try store.apply(write)
        }
        return disk
    }

    /// Opens the store in the `crash` directory. Returns true if its state is intact, or false if it reports
    /// damage.
    private func opensIntact(_ disk: Raft.PersistentState, _ what: Comment) -> Bool {
        do throws(ConsensusStoreError) {
            #expect(try contents(scratch.subpath("crash")) == disk, what)
            return true
        } catch {
            switch error {
            case .damaged, .newerFormat: #expect("\(error)".hasPrefix("/"), what)
            default: Issue.record("\(what): \(error)")
            }
            return false
        }
    }

    private func flipBit(_ file: String, at offset: Int) {
        var bytes = scratch.bytes("data/\(file)")
        bytes[offset] ^= 1 << UInt8(offset & 7)
        scratch.copy("data", to: "crash")
        scratch.write(bytes, to: "crash/\(file)")
    }

    @Test("A flipped bit in SQLite's write-ahead log never silently shortens the Raft log (D15)")
    func flippedBitInWriteAheadLogNeverShortensLog() throws {
        let disk = try fill()
        let count = scratch.bytes("data/control.db-wal").count
        var random = SplitMix64(seed: 5)
        var damaged = 0
        let offsets = Array(0..<56) + (0..<250).map { _ in Int.random(in: 0..<count, using: &random) }
        for offset in offsets {
            flipBit("control.db-wal", at: offset)
            if !opensIntact(disk, "byte \(offset) of the log") { damaged += 1 }
        }
        #expect(damaged > offsets.count / 2, "\(damaged)")
    }

    @Test("A write to a deleted file fails (D106)", arguments: ["control.db", "control.db-wal", "witness"])
    func writeToDeletedFileFails(file: String) throws {
        let store = try ConsensusStore.open(
            directory: scratch.subpath("data"), replica: replica1, creating: initialState
        ).store
        scratch.remove("data/" + file)
        var write = Raft.Write(number: 1)
        write.hardState = Raft.HardState(term: 5, vote: replica1)
        let loss = ConsensusStoreError.damaged(
            path: scratch.subpath("data/" + file), detail: WatchedFiles.lossDetail)
        #expect(throws: loss) { try store.apply(write) }
    }

    @Test("A flipped bit in the database is harmless or reported (R13)")
    func flippedBitInDatabaseIsHarmlessOrReported() throws {
        let disk = try fill(40, logBytesMax: 0)
        scratch.remove("data/control.db-wal")
        let count = scratch.bytes("data/control.db").count
        var random = SplitMix64(seed: 6)
        var damaged = 0
        let headers = (0..<count / 4_096).flatMap { page in (0..<12).map { page * 4_096 + $0 } }
        let offsets =
            Array(0..<100) + headers + (0..<250).map { _ in Int.random(in: 0..<count, using: &random) }
        for offset in offsets {
            flipBit("control.db", at: offset)
            if !opensIntact(disk, "byte \(offset) of the database") { damaged += 1 }
        }
        #expect(damaged > offsets.count / 4, "\(damaged)")
    }

    @Test("Every flipped bit in the witness is reported")
    func everyFlippedBitInWitnessIsReported() throws {
        let disk = try fill()
        for offset in 0..<Seal.byteCount {
            flipBit("witness", at: offset)
            let isOpen = opensIntact(disk, "byte \(offset) of the witness")
            #expect(!isOpen, "byte \(offset) of the witness")
        }
    }

    @Test("A missing, truncated or outdated file is reported")
    func missingOrTruncatedOrOutdatedFileIsReported() throws {
        let disk = try fill(10)
        scratch.copy("data", to: "older")
        let write = Raft.Write(number: 1, hardState: Raft.HardState(term: 99))
        let store = try ConsensusStore.open(directory: scratch.subpath("data"), replica: replica1).store
        try store.apply(write)
        try store.apply(Raft.Write(number: 2, hardState: Raft.HardState(term: 100)))
        var last = disk
        last.hardState.term = 100
        for file in ["control.db", "control.db-wal", "witness"] {
            let bytes = scratch.bytes("data/\(file)")
            for count in [0, 1, 31, 33, bytes.count / 2, bytes.count - 1] {
                scratch.copy("data", to: "crash")
                scratch.write(Array(bytes[..<count]), to: "crash/\(file)")
                // Require an error only if the witness file or the start of the WAL is cut off. Other
                // truncations may remove only stale frames, or pages that the WAL still contains.
                let isOpen = opensIntact(last, "\(count) bytes of \(file)")
                let isNeeded = file == "witness" || file == "control.db-wal" && count < 34
                #expect(!isOpen || !isNeeded, "\(count) bytes of \(file)")
            }
            scratch.copy("data", to: "crash")
            scratch.remove("crash/\(file)")
            let isOpen = opensIntact(last, "without \(file)")
            #expect(!isOpen, "without \(file)")
            // The damaged store is not mistaken for a new store.
            #expect(throws: ConsensusStoreError.self) {
                _ = try ConsensusStore.open(
                    directory: scratch.subpath("crash"), replica: replica1, creating: initialState)
            }
        }
        scratch.copy("older", to: "crash")
        scratch.write(scratch.bytes("data/witness"), to: "crash/witness")
        var isOpen = opensIntact(last, "an older database")
        #expect(!isOpen)
        scratch.copy("data", to: "crash")
        scratch.write(scratch.bytes("older/witness"), to: "crash/witness")
        isOpen = opensIntact(last, "an older witness")
        #expect(!isOpen)
    }

    @Test(
        "A missing or replaced row is reported (R13)",
        arguments: [
            "DELETE FROM entries WHERE \"index\" = (SELECT max(\"index\") FROM entries)",
            "DELETE FROM entries WHERE \"index\" = (SELECT min(\"index\") FROM entries)",
            "DELETE FROM entries WHERE \"index\" = 15", "DELETE FROM entries", "DELETE FROM hard_state",
            "DELETE FROM snapshot", "DELETE FROM seal", "DROP TABLE entries",
            "UPDATE entries SET \"index\" = 99 WHERE \"index\" = 15",
            "UPDATE entries SET record = (SELECT record FROM entries WHERE \"index\" = 14) "
                + "WHERE \"index\" = 15",
            "UPDATE entries SET record = x'' WHERE \"index\" = 15", "UPDATE snapshot SET number = 1",
            "INSERT INTO snapshot SELECT 1, bytes FROM snapshot", "PRAGMA user_version = 2",
            "INSERT INTO entries SELECT 22, record FROM entries WHERE \"index\" = 21",
            "UPDATE entries SET record = CAST(record AS TEXT) || 'x' WHERE \"index\" = 15",
        ])
    func missingOrReplacedRowIsReported(sql: String) throws {
        let disk = try fill()
        scratch.copy("data", to: "crash")
        do {
            let connection = try Connection(path: scratch.subpath("crash/control.db"), create: false)
            try connection.execute(sql)
        }
        let isOpen = opensIntact(disk, "\(sql)")
        #expect(!isOpen, "\(sql)")
    }

    @Test("A damaged schema is reported, and the write-ahead log is preserved")
    func fileWhoseSchemaIsDamagedIsReportedAndKeepsItsLog() throws {
        let disk = try fill()
        scratch.copy("data", to: "crash")
        try Connection(durable: scratch.subpath("crash/control.db")).execute(
            "PRAGMA writable_schema=ON; UPDATE sqlite_schema SET sql = 'CREATE TABLE t('")
        let log = scratch.bytes("crash/control.db-wal")
        let isOpen = opensIntact(disk, "a damaged schema")
        #expect(!isOpen)
        #expect(FileManager.default.contents(atPath: scratch.subpath("crash/control.db-wal")) == Data(log))
    }

    /// A lost page write leaves stale contents whose checksums are still valid.
    @Test("An outdated record is reported")
    func outdatedRecordIsReported() throws {
        let disk = try fill()
        let cases: [(String, [UInt8])] = [
            ("UPDATE hard_state SET record = ?2", Raft.HardState(term: 19).encoded()),
            ("UPDATE snapshot SET bytes = ?2", initialState.snapshot.encoded()),
            (
                "UPDATE entries SET record = ?2 WHERE \"index\" = 15",
                Raft.Entry(position: .init(term: 14, index: 15), payload: .noop).encoded()
            ),
        ]
        for (sql, record) in cases {
            scratch.copy("data", to: "crash")
            do {
                let connection = try Connection(path: scratch.subpath("crash/control.db"), create: false)
                let statement = try connection.statement(sql)
                try statement.bind(copying: record, at: 2)
                try statement.run()
            }
            let isOpen = opensIntact(disk, "\(sql)")
            #expect(!isOpen, "\(sql)")
        }
    }

    @Test("Another replica's files are rejected (R12)")
    func anotherReplicasFilesAreRejected() throws {
        _ = try fill()
        for other in [ReplicaID(2), ReplicaID(node: replica1.node, store: StoreID(high: 8, low: 8))] {
            #expect(
                throws: ConsensusStoreError.foreign(path: scratch.subpath("data/control.db"), owner: replica1)
            ) {
                try contents(scratch.subpath("data"), other)
            }
        }
    }

    @Test("Only one store at a time can open the files (D30)")
    func oneStoreAtTimeHasFilesOpen() throws {
        let open = try ConsensusStore.open(
            directory: scratch.subpath("data"), replica: replica1, creating: initialState)
        #expect(throws: ConsensusStoreError.locked(path: scratch.subpath("data/control.db"))) {
            try contents(scratch.subpath("data"))
        }
        try open.store.apply(Raft.Write(number: 1, hardState: Raft.HardState(term: 9)))
    }

    @Test("The encoding of a seal is stable")
    func bytesOfSealStayReadable() throws {
        var seal = Seal(replica: ReplicaID(node: NodeID(rawValue: 3), store: StoreID(high: 4, low: 5)))
        seal.sequence = 6
        seal.entryCount = 7
        (seal.entriesHash, seal.hardStateHash, seal.snapshotHash) = (8, 9, 10)
        var golden: [UInt8] = [1, 0, 0, 0, 0, 0, 0, 0]
        for number in 3...10 as ClosedRange<UInt8> { golden += [number, 0, 0, 0, 0, 0, 0, 0] }
        golden += [0, 0, 0, 0, 0, 0, 0, 0]
        #expect(Array(seal.encoded().dropLast(4)) == golden)
        #expect(Array(seal.encoded().suffix(4)) == [42, 215, 220, 243])
        #expect(try Seal.decode(seal.encoded()) == seal)
    }
}
#endif
