import ApusStorage
import FaultyDisk
import Foundation
import Testing

@Suite("A connection that combines adjacent writes")
struct DurableConnectionTests {
    private let disk = FaultyDisk()
    private var path: String { disk.root + "/test.db" }

    init() throws {
        let connection = try Connection(path: path, create: true)
        try connection.pragma("journal_mode=WAL")
        try connection.execute("CREATE TABLE t(body BLOB)")
    }

    private static func row(_ count: Int) -> [UInt8] { (0..<count).map { UInt8($0 % 251) } }

    private func insert(_ row: [UInt8], _ connection: Connection) throws(SQLiteError) {
        let insert = try connection.statement("INSERT INTO t VALUES(?1)")
        try insert.bind(copying: row, at: 1)
        try insert.run()
    }

    private func rows(_ connection: Connection) throws -> [[UInt8]] {
        let select = try connection.statement("SELECT body FROM t ORDER BY rowid")
        var rows: [[UInt8]] = []
        while try select.step() { rows.append(select.blob(at: 0)) }
        return rows
    }

    @Test("A commit of 256 pages takes fewer than 32 calls")
    func commitUsesFewSystemCalls() throws {
        let connection = try Connection(durable: path)
        let before = disk.operationCount
        try insert(Self.row(1 << 20), connection)
        #expect(disk.operationCount - before < 32)
    }

    @Test("R6: every commit survives a power failure, with or without checkpoints", arguments: [false, true])
    func commitsSurvivePowerFailure(checkpoints: Bool) throws {
        let written = [1, 4_000, 61_000, 65_536, 300_000, 7].map(Self.row)
        do {
            let connection = try Connection(durable: path)
            for row in written {
                if checkpoints { try connection.checkpoint() }
                try insert(row, connection)
            }
            disk.failAll()
        }
        disk.crash(seed: 1)
        disk.heal()
        #expect(try rows(Connection(path: path, create: false)) == written)
    }

    @Test("A transaction can read pages that were spilled from its cache")
    func spilledPagesStayReadable() throws {
        let connection = try Connection(durable: path)
        try connection.pragma("cache_size=2")
        try connection.execute("BEGIN")
        let written = (1...40).map { Self.row($0 * 500) }
        for (index, row) in written.enumerated() {
            try insert(row, connection)
            #expect(try rows(connection) == Array(written[...index]))
        }
    }

    @Test(
        "Any failed write, including the last, fails its commit",
        arguments: [FaultyDisk.Fault.writeError, .shortWrite, .full], 0..<4)
    func failedWriteFailsCommit(_ fault: FaultyDisk.Fault, after count: Int) throws {
        let connection = try Connection(durable: path)
        try insert([1], connection)
        disk.fail(fault, after: count)
        // This row needs four disk writes, so the test arguments fail each of them in turn.
        #expect(throws: SQLiteError.self) { try insert(Self.row(220_000), connection) }
    }

    @Test("A file with a corrupt schema is rejected, and its write-ahead log is unchanged")
    func corruptSchemaIsRejected() throws {
        try Connection(durable: path).execute(
            "PRAGMA writable_schema=ON; UPDATE sqlite_schema SET sql = 'CREATE TABLE t('")
        let log = try #require(FileManager.default.contents(atPath: path + "-wal"))
        #expect(throws: SQLiteError.self) { try Connection(durable: path).execute("SELECT * FROM t") }
        #expect(FileManager.default.contents(atPath: path + "-wal") == log)
    }
}
