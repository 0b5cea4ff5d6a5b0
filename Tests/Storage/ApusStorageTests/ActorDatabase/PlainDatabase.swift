#if SYSTEM_TIER
import ApusBase
import ApusStorage
import CApusSQLite
import Foundation

/// An ordinary SQLite file, used as the test oracle.
final class PlainDatabase {
    private var handle: OpaquePointer?
    private let path: String

    init() {
        path = FileManager.default.temporaryDirectory.appendingPathComponent("oracle-\(UUID()).db").path
        sqlite3_open(path, &handle)
        execute("PRAGMA synchronous=OFF; PRAGMA foreign_keys=ON; PRAGMA locking_mode=EXCLUSIVE")
    }

    deinit {
        sqlite3_close(handle)
        try? FileManager.default.removeItem(atPath: path)
    }

    var isInTransaction: Bool { sqlite3_get_autocommit(handle) == 0 }

    /// Executes the SQL, and returns SQLite's extended result code, or 0 on success.
    @discardableResult
    func execute(_ sql: String) -> Int32 {
        sqlite3_exec(handle, sql, nil, nil, nil) == SQLITE_OK ? 0 : sqlite3_extended_errcode(handle)
    }

    func rows(_ sql: String) -> [[SQLValue]] {
        var statement: OpaquePointer?
        guard sqlite3_prepare_v2(handle, sql, -1, &statement, nil) == SQLITE_OK else { return [] }
        defer { sqlite3_finalize(statement) }
        var rows: [[SQLValue]] = []
        while sqlite3_step(statement) == SQLITE_ROW {
            rows.append((0..<sqlite3_column_count(statement)).map { value(statement, $0) })
        }
        return rows
    }

    private func value(_ statement: OpaquePointer?, _ column: Int32) -> SQLValue {
        let count = Int(sqlite3_column_bytes(statement, column))
        switch sqlite3_column_type(statement, column) {
        case SQLITE_INTEGER: return .integer(sqlite3_column_int64(statement, column))
        case SQLITE_FLOAT: return .real(sqlite3_column_double(statement, column))
        case SQLITE_TEXT:
            let text = UnsafeBufferPointer(start: sqlite3_column_text(statement, column), count: count)
            return .text(String(decoding: text, as: UTF8.self))
        case SQLITE_BLOB:
            let bytes = UnsafeRawBufferPointer(start: sqlite3_column_blob(statement, column), count: count)
            return .blob([UInt8](bytes))
        default: return .null
        }
    }
}
#endif
