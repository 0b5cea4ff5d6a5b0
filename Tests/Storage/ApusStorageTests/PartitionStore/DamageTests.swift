#if SYSTEM_TIER
import ApusBase
import Foundation
import TestTiers
import Testing

@testable import ApusStorage

/// Checks that a store with corrupt journal files either recovers every acknowledged record or fails to open
/// (D15, R13).
@Suite(.systemTier) struct DamageTests {
    private let scratch = Scratch()
    private let partitions = 3

    /// Commits `count` records one by one. Then simulates a crash by copying the open store's directory to
    /// `data`.
    private func fill(_ count: Int, logBytesMax: Int = 16 << 20) throws -> [LogMaker] {
        var configuration = StoreConfiguration.test(scratch.subpath("live"), partitions: 4)
        configuration.journalLogBytesMax = logBytesMax
        let store = try PartitionStore.open(configuration)
        let listener = Listener()
        listener.start(store)
        var logs = (0..<partitions).map { LogMaker($0) }
        for number in 0..<count {
            let home = address("A", "\(number)")
            let record = logs[number % partitions].turn(
                nil, .create(home, time: 1),
                .set(.state, [UInt8](repeating: UInt8(number & 255), count: 200)))
            store.append([record])
            listener.waitUntilDurable(record)
        }
        scratch.copy("live", to: "data")
        try store.close()
        return logs
    }

    /// Opens the `crash` directory and checks that it has all records. Returns false if the store reports
    /// damage.
    private func open(_ logs: [LogMaker], _ what: Comment) -> Bool {
        do throws(StoreError) {
            let store = try PartitionStore.open(.test(scratch.subpath("crash"), partitions: 4))
            for log in logs { #expect(store.logEnd(of: log.partition) == log.end, what) }
            try store.close()
            return true
        } catch {
            switch error {
            case .damaged, .newerFormat: return false
            default:
                Issue.record("\(what): \(error)")
                return false
            }
        }
    }

    private func corruptFile(_ file: String, _ body: (inout [UInt8]) -> Void) throws {
        let path = scratch.copy("data", to: "crash") + "/" + file
        var bytes = Array(try Data(contentsOf: URL(fileURLWithPath: path)))
        body(&bytes)
        try Data(bytes).write(to: URL(fileURLWithPath: path))
    }

    @Test("A flipped bit in the write-ahead log never shortens the log (D15)")
    func flippedBitInWriteAheadLogNeverShortensLog() throws {
        let logs = try fill(12)
        let file = "lanes/0/journal.db-wal"
        let count = try Data(contentsOf: URL(fileURLWithPath: scratch.subpath("data") + "/" + file)).count
        var random = SplitMix64(seed: 7)
        var damaged = 0
        let offsets = Array(0..<56) + (0..<100).map { _ in Int.random(in: 0..<count, using: &random) }
        for offset in offsets {
            try corruptFile(file) { $0[offset] ^= 1 << UInt8(offset & 7) }
            if !open(logs, "bit \(offset & 7) of byte \(offset)") { damaged += 1 }
        }
        #expect(damaged > offsets.count / 2)
    }

    @Test("A flipped bit in the journal's file never shortens the log (R13)")
    func flippedBitInJournalsFileNeverShortensLog() throws {
        let logs = try fill(30, logBytesMax: 40_000)
        let file = "lanes/0/journal.db"
        let count = try Data(contentsOf: URL(fileURLWithPath: scratch.subpath("data") + "/" + file)).count
        #expect(count > 8_192)
        var random = SplitMix64(seed: 8)
        let offsets = Array(0..<100) + (0..<100).map { _ in Int.random(in: 100..<count, using: &random) }
        for offset in offsets {
            try corruptFile(file) { $0[offset] ^= 1 << UInt8(offset & 7) }
            _ = open(logs, "bit \(offset & 7) of byte \(offset)")
        }
    }

    /// A journal from which rows were deleted has free pages, which new rows will overwrite.
    @Test("A flipped bit around free pages loses nothing that is written later (R13)")
    func flippedBitAroundFreePagesLosesNothingThatIsWrittenLater() throws {
        var configuration = StoreConfiguration.test(scratch.subpath("data"))
        configuration.journalBytesMax = 64 << 10
        configuration.journalLogBytesMax = 64 << 10
        let store = try PartitionStore.open(configuration)
        let listener = Listener()
        listener.start(store)
        var log = LogMaker(0)
        for number in 0..<60 {
            let value = [UInt8](repeating: UInt8(number), count: 6_000)
            let turn = log.turn(nil, .create(address("A", "\(number)"), time: 1), .set(.state, value))
            store.append([turn])
            listener.waitUntilDurable(turn)
            store.commit([turn.mark])
            store.requestApply([turn.partition])
            listener.waitUntilApplied(turn)
        }
        try store.close()
        // Reopen once, because opening checkpoints the whole write-ahead log.
        try PartitionStore.open(configuration).close()
        try FileManager.default.removeItem(atPath: scratch.subpath("data") + "/lanes/0/journal.db-wal")
        let file = "lanes/0/journal.db"
        let pages =
            try Data(contentsOf: URL(fileURLWithPath: scratch.subpath("data") + "/" + file)).count / 4_096
        #expect(pages > 10)
        for offset in Array(24..<60) + (0..<pages).map({ $0 * 4_096 + 3 }) {
            try corruptFile(file) { $0[offset] ^= 1 << UInt8(offset & 7) }
            let what: Comment = "bit \(offset & 7) of byte \(offset)"
            guard open([log], what) else { continue }
            var again = log
            let more = try PartitionStore.open(.test(scratch.subpath("crash")))
            for _ in 0..<5 {
                more.append([again.turn(1, .set(.state, [UInt8](repeating: 1, count: 9_000)))])
            }
            try more.close()
            #expect(open([again], what), what)
        }
    }

    @Test("A truncated or missing file of the journal is damage (R13)")
    func truncatedOrMissingFileOfJournalIsDamage() throws {
        let logs = try fill(10)
        for file in ["lanes/0/journal.db", "lanes/0/journal.db-wal", "lanes/0/witness", "identity"] {
            let path = scratch.subpath("data") + "/" + file
            let count = try Data(contentsOf: URL(fileURLWithPath: path)).count
            for left in [0, 1, 31, 32, 33, count / 2, count - 1] where left < count {
                try corruptFile(file) { $0.removeLast(count - left) }
                let isOpen = open(logs, "\(file) with \(left) of \(count) bytes")
                // Only a truncated `journal.db` may still open, because the write-ahead log has copies of all
                // its pages.
                #expect(!isOpen || file == "lanes/0/journal.db")
            }
            let crash = scratch.copy("data", to: "crash")
            try FileManager.default.removeItem(atPath: crash + "/" + file)
            #expect(!open(logs, "\(file) missing"))
        }
        scratch.copy("data", to: "crash")
        #expect(open(logs, "the undamaged copy"))
    }

    @Test("An older journal beside a newer witness is damage (D19)")
    func olderJournalBesideNewerWitnessIsDamage() throws {
        let logs = try fill(4)
        let old = try Data(
            contentsOf: URL(fileURLWithPath: scratch.subpath("data") + "/lanes/0/journal.db-wal"))
        let more = try PartitionStore.open(.test(scratch.subpath("data"), partitions: 4))
        let listener = Listener()
        listener.start(more)
        var log = logs[0]
        let record = log.turn(nil, .create(address("A", "new"), time: 1))
        more.append([record])
        listener.waitUntilDurable(record)
        try more.close()
        let crash = scratch.copy("data", to: "crash")
        try old.write(to: URL(fileURLWithPath: crash + "/lanes/0/journal.db-wal"))
        #expect(!open([log], "the older write-ahead log"))
    }

    @Test("A mismatched witness is damage, but a lagging witness is not")
    func mismatchedWitnessIsDamageButLaggingWitnessIsNot() throws {
        let logs = try fill(6)
        try corruptFile("lanes/0/witness") { $0 = Witness(sequence: 2, hash: 99).encoded() }
        #expect(open(logs, "after a power failure the witness may lag"))
        try corruptFile("lanes/0/witness") { $0 = Witness(sequence: 6, hash: 99).encoded() }
        #expect(!open(logs, "another last row"))
        try corruptFile("lanes/0/witness") { $0 = Witness(sequence: 7, hash: 99).encoded() }
        #expect(!open(logs, "a row too many"))
        try corruptFile("lanes/0/witness") { $0[20] ^= 1 }
        #expect(!open(logs, "a bit"))
    }

    @Test("Torn commits from repeated power failures are dropped")
    func tornCommitsFromRepeatedPowerFailuresAreDropped() throws {
        var logs = try fill(9)
        for round in 0..<3 {
            let log = scratch.subpath("data") + "/lanes/0/journal.db-wal"
            let bytes = Array(try Data(contentsOf: URL(fileURLWithPath: log)))
            let frames = WALScan(bytes).validFrameCount
            // Corrupt the last commit, and set the witness file (the last-commit marker) back by two commits,
            // as a power failure could.
            try corruptFile("lanes/0/journal.db-wal") { $0[32 + (frames - 1) * 4_120 + 500] ^= 1 }
            let witness = Array(
                try Data(contentsOf: URL(fileURLWithPath: scratch.subpath("data") + "/lanes/0/witness")))
            let sequence = try #require(Witness(witness)?.sequence)
            try Data(Witness(sequence: sequence - 2, hash: 0).encoded()).write(
                to: URL(fileURLWithPath: scratch.subpath("crash") + "/lanes/0/witness"))
            let store = try PartitionStore.open(.test(scratch.subpath("crash"), partitions: 4))
            let end = store.logEnd(of: PartitionID(round == 0 ? 2 : 0))
            #expect(end.position.next == logs[round == 0 ? 2 : 0].end.position, "round \(round)")
            logs[0].end = store.logEnd(of: PartitionID(0))
            let listener = Listener()
            listener.start(store)
            for number in 0..<4 {
                let turn = logs[0].turn(nil, .create(address("A", "new", "\(round)", "\(number)"), time: 1))
                store.append([turn])
                listener.waitUntilDurable(turn)
            }
            scratch.copy("crash", to: "data")
            try store.close()
        }
    }

    @Test("The error for a damaged state store names its partition")
    func errorForDamagedStateStoreNamesItsPartition() throws {
        let store = try PartitionStore.open(.test(scratch.subpath("data"), partitions: 4))
        var log = LogMaker(2)
        let record = log.turn(nil, .create(address("A", "k"), time: 1))
        store.append([record])
        store.commit([record.mark])
        try store.close()
        try corruptFile("parts/0002/state.db") { bytes in
            for index in bytes.indices { bytes[index] = 0xAA }
        }
        // Remove the write-ahead log, whose intact copies of the pages would hide the damage.
        try FileManager.default.removeItem(atPath: scratch.subpath("crash/parts/0002/state.db-wal"))
        let reopened = try PartitionStore.open(.test(scratch.subpath("crash"), partitions: 4))
        let error = try #require(throws: StoreError.self) { try reopened.wakeTimes(in: log.partition) }
        #expect(
            error.description.contains("partition 2 ") && error.description.contains("apus backup restore"))
        #expect(error.description.contains("apus salvage"))
        try reopened.close()
    }
}
#endif
