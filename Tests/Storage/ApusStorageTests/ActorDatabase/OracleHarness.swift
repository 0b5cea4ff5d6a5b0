#if SYSTEM_TIER
import ApusBase
import ApusStorage

/// A differential test harness that runs the same SQL on an `ActorDatabase` and on a plain SQLite file.
final class OracleHarness {
    private let table = PageTable()
    private let oracle = PlainDatabase()
    private var database: ActorDatabase
    private var sql: RandomSQL
    /// The commits that have not yet been applied to the page table.
    private var unappliedCommits: [(change: DatabaseChange, revision: UInt64)] = []
    /// The executed operations, for failure reports.
    private(set) var history: [String] = []

    /// Injected bugs that the comparison must detect.
    enum InjectedBug: CaseIterable {
        case skippedPage, wrongDelta, forgottenRollback
    }
    private let injectedBug: InjectedBug?

    /// Counts commits, rollbacks and other events, so that tests can check that a random run exercised them.
    struct Counts {
        var commits = 0, rollbacks = 0, faults = 0, errors = 0, reopenings = 0
    }
    private(set) var counts = Counts()

    init(seed: UInt64, _ injectedBug: InjectedBug? = nil) {
        self.injectedBug = injectedBug
        sql = RandomSQL(seed: seed)
        database = ActorDatabase(source: table)
        database.begin(at: TransactionContext(microseconds: 0, seed: 0))
        for table in 0...2 {
            let statement = "CREATE TABLE t\(table) (id INTEGER PRIMARY KEY, a, b, c)"
            oracle.execute(statement)
            _ = try? database.execute(SQL(text: statement))
        }
        if let change = try? database.commit() { unappliedCommits.append((change, database.revision)) }
    }

    /// A mismatch between the two databases.
    struct Difference: Error, CustomStringConvertible {
        var description: String
    }

    private func expect(_ isRight: Bool, _ text: @autoclosure () -> String) throws(Difference) {
        if !isRight { throw Difference(description: text()) }
    }

    /// Runs a random transaction on both databases.
    func runTurn() throws {
        var calls = sql.randomBool(25) ? sql.number(0...60) : Int.max
        let isLasting = sql.randomBool(50)
        database.faultInjector = { _ in
            calls -= 1
            return isLasting ? calls < 0 : calls == -1
        }
        defer { database.faultInjector = nil }
        database.begin(at: TransactionContext(microseconds: 1_700_000_000_000_000, seed: 1))
        oracle.execute("BEGIN")
        defer { if oracle.isInTransaction { oracle.execute("ROLLBACK") } }
        for _ in 0..<sql.number(1...12) {
            let statement = sql.statement()
            history.append(String(statement.prefix(200)))
            guard try perform(statement) else {
                database.rollback()
                return
            }
        }
        guard sql.randomBool(75) else {
            history.append("-- rolled back")
            counts.rollbacks += 1
            guard injectedBug == .forgottenRollback else { return database.rollback() }
            if let change = try database.commit() { unappliedCommits.append((change, database.revision)) }
            return
        }
        try commit()
    }

    /// Runs one statement on both databases. Returns false if the transaction was aborted.
    private func perform(_ statement: String) throws -> Bool {
        var code: Int32 = 0
        do throws(DatabaseError) { try database.execute(SQL(text: statement)) } catch {
            guard error.reason != .unavailable else {
                history.append("-- a fault: \(error.message)")
                counts.faults += 1
                return false
            }
            code = error.code ?? -1
            counts.errors += 1
        }
        let right = oracle.execute(statement)
        try expect(code == right, "the answer is \(code), and not \(right)")
        guard !oracle.isInTransaction else { return true }
        history.append("-- ended by SQLite")
        do {
            _ = try database.commit()
            throw Difference(description: "a transaction that SQLite has rolled back was committed")
        } catch is DatabaseError { return false }
    }

    private func commit() throws {
        history.append("-- commit")
        let change: DatabaseChange?
        do throws(DatabaseError) { change = try database.commit() } catch {
            if error.reason == .unavailable {
                counts.faults += 1
                return
            }
            let right = oracle.execute("COMMIT")
            return try expect(error.code == right, "COMMIT fails with \(error), and not with \(right)")
        }
        if let change, sql.randomBool(3) {
            // Revert the commit, as the host does when it rejects a turn's record.
            history.append("-- taken back")
            try expect(database.revertCommit(), "\(change.changes.count) changes cannot be taken back")
            return
        }
        let right = oracle.execute("COMMIT")
        try expect(right == 0, "COMMIT succeeds, and \(right) is right")
        counts.commits += 1
        if let change { unappliedCommits.append((change, database.revision)) }
    }

    /// Applies a random number of pending commits. Then may close or reopen the actor database, or vacuum
    /// both databases.
    func runMaintenance() throws {
        while !unappliedCommits.isEmpty, sql.randomBool(60) { try applyOne() }
        switch sql.number(0...19) {
        case 0..<3: database.close()
        case 3..<6:
            history.append("-- opened from its pages")
            try reopen()
        case 6:
            history.append("-- VACUUM")
            let moment = TransactionContext(microseconds: 0, seed: 0)
            let change = try database.vacuum(at: moment)
            if let change { unappliedCommits.append((change, database.revision)) }
            oracle.execute("VACUUM")
        default: break
        }
    }

    private func applyOne() throws {
        let (change, revision) = unappliedCommits.removeFirst()
        // Round-trip the change through its encoding, as replication does.
        var bytes = change.encoded()
        if injectedBug == .skippedPage, change.changes.count > 1 {
            let rest = DatabaseChange(
                pagesBefore: change.pagesBefore, pagesAfter: change.pagesAfter,
                changes: Array(change.changes.dropLast()))
            bytes = rest.encoded()
        }
        if injectedBug == .wrongDelta { bytes[bytes.count - 1] ^= 1 }
        var reader = ByteReader(bytes)
        try DatabaseChange(from: &reader).apply(to: table)
        database.markApplied(through: revision)
    }

    private func reopen() throws {
        while !unappliedCommits.isEmpty { try applyOne() }
        try expect(!database.hasUnappliedCommits, "pages are kept that the table has")
        database = ActorDatabase(source: table)
        counts.reopenings += 1
    }

    /// Compares the two databases, before and after reopening the actor database.
    func compare() throws {
        let right = try Self.dump { oracle.rows($0) }
        for _ in 0..<2 {
            database.begin(.read, at: TransactionContext(microseconds: 0, seed: 0))
            let found = try Self.dump { try database.rows(SQL(text: $0)).map(\.values) }
            for (name, rows) in right {
                try expect(found[name] == rows, "\(name) differs")
            }
            try expect(found.count == right.count, "there are \(found.count) tables, and not \(right.count)")
            let report = try database.query(String.self, "PRAGMA integrity_check")
            try expect(report == ["ok"], "the database is damaged: \(report)")
            database.rollback()
            try reopen()
        }
    }

    /// Returns a database's schema and the rows of all its tables.
    private static func dump(_ rows: (String) throws -> [[SQLValue]]) throws -> [String: [[SQLValue]]] {
        var dump = [
            "the schema": try rows("SELECT type, name, tbl_name, sql FROM sqlite_schema ORDER BY type, name"),
            "application_id": try rows("PRAGMA application_id"),
        ]
        for row in try rows("SELECT name FROM sqlite_schema WHERE type = 'table'") {
            guard case .text(let name)? = row.first else { continue }
            // Sort the statistics table, because the order in which ANALYZE writes its rows differs between
            // connections.
            let order = name == "sqlite_stat1" ? " ORDER BY tbl, idx" : ""
            dump[name] = try rows("SELECT * FROM \"\(name)\"" + order)
        }
        return dump
    }
}
#endif
