import ApusBase
import FaultyDisk
import Foundation
import Testing

@testable import ApusStorage

/// Preallocation of the journal's write-ahead log.
@Suite struct WALPreallocatorTests {
    private let scratch = Scratch()

    @Test("Preallocated space does not affect recovery")
    func preallocatedSpaceDoesNotAffectRecovery() throws {
        var configuration = StoreConfiguration.test(scratch.subpath("data"))
        configuration.walPreallocationBytes = 64 << 10
        configuration.journalLogBytesMax = 200 << 10
        let path = scratch.subpath("data") + "/lanes/0/journal.db-wal"
        var log = LogMaker(0)
        for round in 0..<4 {
            let store = try PartitionStore.open(configuration)
            #expect(store.logEnd(of: PartitionID(0)) == log.end, "round \(round)")
            let listener = Listener()
            listener.start(store)
            for number in 0..<50 {
                let record = log.turn(nil, .create(address("A", "\(round)", "\(number)"), time: 1))
                store.append([record])
                listener.waitUntilDurable(record)
                if number == 25 { scratch.copy("data", to: "crash\(round)") }
            }
            try store.close()
            let bytes = Array(try Data(contentsOf: URL(fileURLWithPath: path)))
            #expect(bytes.count < 1 << 20)
            #expect(!WALScan(bytes).losesCommits)
            configuration.directory = scratch.subpath("crash\(round)")
            let crashed = try PartitionStore.open(configuration)
            #expect(crashed.logEnd(of: PartitionID(0)).position.rawValue == UInt64(round * 50 + 26))
            try crashed.close()
            configuration.directory = scratch.subpath("data")
        }
    }

    @Test("A power failure while a truncated log is preallocated leaves a valid log (D15)")
    func powerFailureAfterTruncationLeavesValidLog() throws {
        for seed in UInt64(0)..<64 {
            let disk = FaultyDisk()
            let path = disk.root + "/journal.db"
            try JournalDatabase.create(path: path)
            do {
                let journal = try JournalDatabase(path: path, pagesMax: nil, logStep: 64 << 10)
                try StoreFile.syncDirectory(disk.root)
                try journal.append([1], sequence: 1, deletingThrough: nil)
                try journal.truncateWAL()
                // The first write of zeros succeeds, but is never synced.
                disk.failAll(after: 1)
                #expect(throws: StoreError.self) { try journal.preallocateWAL() }
            }
            disk.crash(seed: seed)
            disk.heal()
            let journal = try RecoveredJournal.open(directory: disk.root, configuration: .test(disk.root))
            #expect(try journal.row(1) == [1], "seed \(seed)")
        }
    }

    @Test("Trailing zeros are valid, but a zeroed header is damage (D15)")
    func trailingZerosAreValidButZeroedHeaderIsDamage() throws {
        #expect(!WALScan([UInt8](repeating: 0, count: 10_000)).losesCommits)
        let store = try PartitionStore.open(.test(scratch.subpath("data")))
        let listener = Listener()
        listener.start(store)
        var log = LogMaker(0)
        let record = log.turn(nil, .create(address("A", "a"), time: 1))
        store.append([record])
        listener.waitUntilDurable(record)
        var bytes = Array(
            try Data(contentsOf: URL(fileURLWithPath: scratch.subpath("data") + "/lanes/0/journal.db-wal")))
        try store.close()
        bytes += [UInt8](repeating: 0, count: 20_000)
        #expect(!WALScan(bytes).losesCommits)
        #expect(WALScan(bytes).validFrameCount > 0)
        for index in 0..<32 { bytes[index] = 0 }
        #expect(WALScan(bytes).losesCommits)
    }
}
