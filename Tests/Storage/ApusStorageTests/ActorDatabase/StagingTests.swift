import ApusBase
import ApusStorage
import Foundation
import TestTiers
import Testing

/// The `.page` items of an actor, as the state store keeps them.
private final class ItemTable: PageStore {
    var items: [UInt32: [UInt8]] = [:]

    func pageCount() throws -> UInt32 { try PageItems.decodePageCount(items[0]) }

    func readPage(_ page: UInt32, into bytes: UnsafeMutableRawBufferPointer) throws -> Bool {
        try items[page].map { try PageItems.copy($0, ofPage: page, into: bytes) } ?? false
    }

    func writePage(_ page: UInt32, _ bytes: [UInt8]) { items[page] = bytes }

    func setPageCount(_ count: UInt32) {
        items = items.filter { $0.key <= count }
        items[0] = TurnOperation.itemID(UInt64(count))
    }

    func apply(_ record: [TurnOperation]) {
        for operation in record {
            switch operation {
            case .put(.page, let id, let body):
                items[PageItems.pages(from: id, through: id).lowerBound] = body
            case .delete(.page, let id): items[PageItems.pages(from: id, through: id).lowerBound] = nil
            case .deleteRange(.page, let from, let through):
                for page in PageItems.pages(from: from, through: through) { items[page] = nil }
            default: Issue.record("unexpected operation")
            }
        }
    }

    /// Runs crash recovery for a staged change, writing at most `limit` cleanup records.
    /// - Returns: True if the recovery is complete.
    @discardableResult
    func recover(pagesMax: Int, limit: Int = .max) throws -> Bool {
        guard let body = items[PageItems.pages(from: StagingMarker.id, through: StagingMarker.id).lowerBound]
        else { return true }
        var cleanup = StagingCleanup(try StagingMarker.decode(body))
        for _ in 0..<limit {
            let record = try cleanup.nextRecord(pagesMax: pagesMax) { from, through in
                PageItems.pages(from: from, through: through).compactMap { page in
                    items[page].map { (PageItems.id(of: page), $0) }
                }
            }
            guard let record else { return true }
            apply(record)
        }
        return false
    }
}

@Suite("Changes that span many records")
struct StagingTests {
    private let context = TransactionContext(microseconds: 0, seed: 0)

    private static func fillScript(rows: Int) -> SQL {
        """
        CREATE TABLE t (id INTEGER PRIMARY KEY, text);
        WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT \(rows))
        INSERT INTO t (text) SELECT hex(i * 7919 % 10007) || printf('%.900c', 'x') FROM n
        """
    }

    private func table(rows: Int) throws -> ItemTable {
        let table = ItemTable()
        let database = ActorDatabase(source: table)
        database.begin(at: context)
        try database.execute(Self.fillScript(rows: rows))
        try database.commit()?.apply(to: table)
        return table
    }

    private func records(of change: StagedChange?, pagesMax: Int) throws -> [[TurnOperation]] {
        let change = try #require(change)
        var records: [[TurnOperation]] = []
        while let record = try change.nextRecord(pagesMax: pagesMax) { records.append(record) }
        return records + [change.commitOperations()]
    }

    private func export(_ database: ActorDatabase, between: () throws -> Void = {}) throws -> [UInt8] {
        var file = [UInt8]()
        var place = DatabaseDocuments.ChunkRequest(offset: 0, snapshot: true)
        while true {
            let piece = try database.readChunk(at: place)
            try #require(place.version == nil || place.version == piece.version)
            file += piece.bytes
            place.offset = file.count
            place.version = piece.version
            if file.count == piece.size { return file }
            try between()
        }
    }

    private func upload(_ file: [UInt8], to database: ActorDatabase) throws {
        for offset in stride(from: 0, to: file.count, by: 30_000) {
            let bytes = Array(file[offset..<min(file.count, offset + 30_000)])
            let piece = DatabaseDocuments.Chunk(offset: offset, size: file.count, version: "v", bytes: bytes)
            // Send each chunk twice, as a client does after a lost response.
            for _ in 0..<2 { #expect(try database.receive(piece) == (offset + 30_000 >= file.count)) }
        }
    }

    @Test(
        "After a crash at any record, recovery leaves exactly the old or the new pages",
        arguments: [(0, 60), (40, 90), (90, 20)])
    func recoveryLeavesOldOrNewPages(rowsBefore: Int, rowsAfter: Int) throws {
        let old = rowsBefore == 0 ? ItemTable() : try table(rows: rowsBefore)
        let new = try table(rows: rowsAfter)
        if rowsBefore == 0 { old.setPageCount(0) }
        let database = ActorDatabase(source: old)
        try upload(try export(ActorDatabase(source: new)), to: database)
        database.beginBulk(BulkOptions(.migration), at: context)
        try database.replaceWithUpload(migrations: [])
        let records = try records(of: try database.stage(ifLargerThan: 0), pagesMax: 3)
        for written in 0...records.count {
            let table = ItemTable()
            table.items = old.items
            for record in records.prefix(written) { table.apply(record) }
            // Interrupt the recovery too: after one record, then after two, and so on until it completes.
            for limit in 1... where try table.recover(pagesMax: 3, limit: limit) { break }
            var expected = (written == records.count ? new : old).items
            // Exclude page 1 from the comparison after a complete import, which rewrites its header counters.
            if written == records.count { expected[1] = table.items[1] }
            #expect(table.items == expected, "after \(written) records")
        }
    }

    #if SYSTEM_TIER
    @Test(
        "A migration larger than the memory limit and the turn limit runs through temporary files",
        .systemTier)
    func largeMigrationUsesTemporaryFiles() throws {
        let table = ItemTable()
        let limits = DatabaseLimits(changedBytesMax: 1 << 20, statementTime: nil, memoryBytesMax: 56 << 20)
        let database = ActorDatabase(source: table, limits: limits)
        var migrations: [SQL] = []
        for migration in [
            Self.fillScript(rows: 36_000), "UPDATE t SET text = 'y' || text; CREATE INDEX i ON t (text)",
        ] {
            migrations.append(migration)
            database.beginBulk(BulkOptions(.migration), at: context)
            try database.migrate(migrations)
            let change = try database.stage(ifLargerThan: 1 << 20)
            for record in try records(of: change, pagesMax: 256) { table.apply(record) }
            try table.recover(pagesMax: 256)
            database.reload()
        }
        database.begin(.read, at: context)
        #expect(try database.first(String.self, "PRAGMA integrity_check") == "ok")
        #expect(
            try database.first(Int.self, "SELECT count(*) FROM t INDEXED BY i WHERE text > 'y'") == 36_000)
    }
    #endif

    @Test("A cancelled or failed bulk transaction changes nothing")
    func failedBulkTransactionChangesNothing() throws {
        let database = ActorDatabase(source: try table(rows: 500))
        for options in [BulkOptions(.migration) { true }, BulkOptions(.migration)] {
            database.beginBulk(options, at: context)
            let error = #expect(throws: DatabaseError.self) {
                try database.migrate(["UPDATE t SET text = ''; CREATE UNIQUE INDEX i ON t (text)"])
            }
            #expect(error?.reason == (options.isCancelled() ? .unavailable : .constraint))
            database.begin(at: context)
            #expect(try database.first(Int.self, "SELECT count(*) FROM t WHERE text <> ''") == 500)
        }
    }

    @Test("An export is a consistent snapshot while the actor keeps writing")
    func exportIsConsistentSnapshot() throws {
        let database = ActorDatabase(source: try table(rows: 900))
        let before = try export(database)
        let during = try export(database) {
            #expect(database.isTransferring)
            database.begin(at: context)
            try database.execute("UPDATE t SET text = text || 'z' WHERE id % 50 = 0")
            _ = try database.commit()
        }
        #expect(during.elementsEqual(before))
        #expect(!database.isTransferring)
        #expect(try !export(database).elementsEqual(before))
    }

    @Test("A corrupt file is rejected, also when the last chunk is repeated, and an idle upload expires")
    func corruptUploadIsRejected() throws {
        let database = ActorDatabase(source: try table(rows: 40))
        var file = try export(database)
        file.replaceSubrange(4_096..<4_200, with: repeatElement(7, count: 104))
        try upload(file, to: database)
        database.beginBulk(BulkOptions(.migration), at: context)
        let error = #expect(throws: DatabaseError.self) { try database.replaceWithUpload(migrations: []) }
        #expect(error?.reason == .damaged)
        database.begin(at: context)
        let last = DatabaseDocuments.Chunk(offset: 30_000, size: file.count, version: "v", bytes: [])
        #expect(#expect(throws: DatabaseError.self) { try database.receive(last) } == error)
        #expect(try database.first(Int.self, "SELECT count(*) FROM t") == 40)
        try upload(file, to: database)
        database.begin(at: TransactionContext(microseconds: ActorDatabase.transferIdleMicros + 1, seed: 0))
        #expect(!database.isTransferring)
    }

    @Test("A chunk of an unknown upload reports that the import must restart")
    func unknownUploadExpectsFirstChunk() throws {
        let database = ActorDatabase(source: try table(rows: 1))
        let chunk = DatabaseDocuments.Chunk(offset: 4_096, size: 8_192, version: "v", bytes: [])
        let error = #expect(throws: DatabaseError.self) { try database.receive(chunk) }
        #expect(error?.expectedChunkOffset == 0)
        // Released versions of `apus` match this text.
        #expect(error?.message.hasSuffix("expected offset 0") == true)
    }

    @Test("The marker has a stable encoding")
    func goldenMarker() throws {
        let marker = StagingMarker(isCommitted: true, pagesBefore: 2, pagesAfter: 300)
        let golden: [UInt8] = [1, 1, 2, 0xAC, 0x02] + repeatElement(0, count: 4_091)
        #expect(marker.encoded() == golden)
        #expect(try StagingMarker.decode(golden) == marker)
        #expect(StagingMarker.id == [0, 0, 0, 0, 0xFF, 0xFF, 0xFF, 0xFE])
        #expect(throws: WireError.self) { try StagingMarker.decode([2, 1, 2, 3]) }
    }
}
