import ApusBase
import ApusReplicationCore
import Foundation
import TestTiers
import Testing

@testable import ApusStorage

@Suite("A replica's journal with a damaged row (D211)") struct DamagedRowTests {
    private let scratch = Scratch()
    private static let partitions: [PartitionID] = (0..<4).map { PartitionID($0) }

    /// The facts about a log that recovery must reproduce.
    private struct Log: Equatable {
        var end: LogMark
        var epochs: [EpochStart]
        var promised: Epoch
    }

    private func open(_ name: String, journalBytesMax: Int = 64 << 20) throws(StoreError) -> PartitionStore {
        var configuration = StoreConfiguration.replica(scratch.subpath(name))
        configuration.isStepped = true
        configuration.journalBytesMax = journalBytesMax
        return try PartitionStore.open(configuration)
    }

    private func logs(of store: PartitionStore) -> [Log] {
        Self.partitions.map(store.recoveredLog).map {
            Log(end: $0.tail.end, epochs: $0.tail.epochs, promised: $0.promisedEpoch)
        }
    }

    /// Writes one row for each random append, commit, truncation or adoption in the first three partitions.
    /// - Returns: The rows whose records are in a log but not applied.
    private func fill(rows: ClosedRange<UInt64>, seed: UInt64) throws -> Set<UInt64> {
        var random = SplitMix64(seed: seed)
        let store = try open("data")
        var logs = (0..<3).map { LogMaker($0) }
        var committed = logs.map(\.end)
        var unapplied: [[UInt64]] = [[], [], []]
        for row in rows {
            let number = Int.random(in: logs.indices, using: &random)
            var writes: [LogWrite] = []
            if Int.random(in: 0..<3, using: &random) == 0 {
                logs[number].epoch += 1
                logs[number].end = committed[number]
                unapplied[number] = []
                writes = [
                    .adopt(Epoch(rawValue: logs[number].epoch)), .truncate(after: committed[number].position),
                ]
            }
            if writes.isEmpty || Bool.random(using: &random) {
                writes.append(.append([logs[number].create("\(row)").logRecord]))
                unapplied[number].append(row)
            }
            store.append(writes.map { (PartitionID(number), $0) }, batch: row)
            while store.stepJournal() {}
            guard Bool.random(using: &random) else { continue }
            committed[number] = logs[number].end
            unapplied[number] = []
            store.commit([DurableMark(partition: PartitionID(number), position: committed[number].position)])
        }
        try store.close()
        return Set(unapplied.joined())
    }

    /// Copies the directory, and overwrites a row of the copy with zeros.
    private func damage(_ row: UInt64) throws {
        let connection = try Connection(durable: scratch.copy("data", to: "damaged") + "/lanes/0/journal.db")
        try connection.execute("UPDATE log SET body = zeroblob(length(body)) WHERE seq = \(row)")
    }

    @Test(
        "The store starts with all its logs exactly if the row has no unapplied record",
        arguments: 0..<UInt64(TestTier.choose(quick: 2, system: 20)))
    func startsUnlessRowIsNeeded(seed: UInt64) throws {
        let rows: ClosedRange<UInt64> = 1...14
        let needed = try fill(rows: rows, seed: seed)
        let expected = logs(of: try open("data"))
        for row in rows {
            try damage(row)
            let store = try? open("damaged")
            #expect(store.map(logs) == (needed.contains(row) ? nil : expected), "row \(row)")
            try store?.close()
        }
    }

    @Test("The logs survive the deletion of the row, and then no longer need the summary")
    func logsSurviveTrimming() throws {
        let needed = try fill(rows: 1...4, seed: 3)
        let expected = logs(of: try open("data"))
        for row in Set(1...4).subtracting(needed) {
            try damage(row)
            let store = try open("damaged", journalBytesMax: 1_024)
            #expect(store.takeJournalDamage() != nil)
            store.commit(
                Self.partitions.map { DurableMark(partition: $0, position: store.logEnd(of: $0).position) })
            _ = store.stepApplier(isRound: true)
            var filler = LogMaker(3)
            for batch in 1...UInt64(20) {
                store.append(
                    [(filler.partition, .append([filler.create("\(batch)").logRecord]))], batch: batch)
                while store.stepJournal() {}
            }
            try store.close()
            try StoreFile.remove(scratch.subpath("damaged") + "/lanes/0/summary")
            #expect(logs(of: try open("damaged")).prefix(3) == expected.prefix(3), "row \(row)")
        }
    }

    @Test("A read of the row returns no records, and the store continues and restarts")
    func readOfDamagedRowDoesNotStopStore() throws {
        let owner = try TestReplica(.replica(scratch.subpath("data")))
        owner.fill(1)
        // The rows must exceed SQLite's cache.
        let large = owner.log.turn(1, .set(.state, [UInt8](repeating: 7, count: 5 << 20)))
        owner.append([large.logRecord])
        let file = try FileHandle(
            forUpdating: URL(filePath: scratch.subpath("data") + "/lanes/0/journal.db-wal"))
        let frameBytes = WALScan.frameHeaderBytes + 4_096
        try file.seek(toOffset: UInt64(WALScan.headerBytes + 20 * frameBytes + 500))
        try file.write(contentsOf: [6])
        #expect(try owner.log(after: .zero).isEmpty)
        #expect(owner.store.takeJournalDamage() != nil)
        owner.fill(1)
        #expect(try owner.log(after: large.position).count == 1)
        try owner.store.close()
        #expect(try open("data").recoveredLog(of: owner.partition).tail.end == owner.mark)
    }

    @Test("A summary has stable bytes")
    func summaryHasStableBytes() throws {
        let entry = ControlEntry(partition: PartitionID(1), kind: .truncate(after: LogPosition(rawValue: 9)))
        let summary = JournalSummary(sequence: 5, hash: 6, entries: [entry])
        let bytes: [UInt8] = [
            3, 0, 0, 0, 1, 0, 0, 0, 24, 0, 0, 0, 148, 34, 118, 159, 5, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
            0, 0, 6, 0, 0, 0, 0, 0, 0, 0, 130, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0,
            0, 0,
        ]
        #expect(summary.encoded() == bytes)
        #expect(try JournalSummary.decode(bytes) == summary)
    }
}
