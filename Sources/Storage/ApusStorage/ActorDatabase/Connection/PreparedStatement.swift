import ApusBase
import CApusSQLite

/// A compiled SQLite statement. Its connection finalizes it.
final class PreparedStatement {
    let handle: OpaquePointer
    private var columns: [String] = []
    /// SQLite's recompilation count when `columns` was read. A schema change recompiles the statement.
    private var recompileCount: Int32 = -1
    /// The value of the connection's `useCounter` when this statement was last used. The cache evicts the
    /// statement with the lowest value.
    var lastUse: UInt64 = 0
    var isInUse = true
    /// Whether the statement is in the connection's cache.
    var isCached = false

    init(_ handle: OpaquePointer) { self.handle = handle }

    var parameterCount: Int { Int(sqlite3_bind_parameter_count(handle)) }
    var isReadOnly: Bool { sqlite3_stmt_readonly(handle) != 0 }

    /// Binds a value to the parameter at the 1-based `index`. Returns an SQLite result code.
    func bind(_ value: SQLValue, at index: Int32) -> Int32 {
        switch value {
        case .null: return sqlite3_bind_null(handle, index)
        case .integer(let number): return sqlite3_bind_int64(handle, index, number)
        case .real(let number): return sqlite3_bind_double(handle, index, number)
        case .text(var text):
            return text.withUTF8 { bytes in
                guard let base = bytes.baseAddress, let count = Int32(exactly: bytes.count) else {
                    return bytes.isEmpty ? apus_bind_text_copy(handle, index, "", 0) : SQLITE_TOOBIG
                }
                return base.withMemoryRebound(to: CChar.self, capacity: bytes.count) {
                    apus_bind_text_copy(handle, index, $0, count)
                }
            }
        case .blob(let bytes):
            guard !bytes.isEmpty else { return sqlite3_bind_zeroblob(handle, index, 0) }
            guard let count = Int32(exactly: bytes.count) else { return SQLITE_TOOBIG }
            return bytes.withUnsafeBytes { apus_bind_blob_copy(handle, index, $0.baseAddress, count) }
        }
    }

    /// Resets the statement and releases its bound values.
    func reset() {
        sqlite3_reset(handle)
        sqlite3_clear_bindings(handle)
    }

    /// Returns the column names. Call it after the first step, which may recompile the statement.
    func columnNames() -> [String] {
        let compilation = sqlite3_stmt_status(handle, SQLITE_STMTSTATUS_REPREPARE, 0)
        if compilation != recompileCount {
            columns = (0..<sqlite3_column_count(handle)).map { column in
                sqlite3_column_name(handle, column).map { String(cString: $0) } ?? ""
            }
            recompileCount = compilation
        }
        return columns
    }

    /// A copy of a column of the current row.
    func value(at column: Int32) -> SQLValue {
        switch sqlite3_column_type(handle, column) {
        case SQLITE_INTEGER: return .integer(sqlite3_column_int64(handle, column))
        case SQLITE_FLOAT: return .real(sqlite3_column_double(handle, column))
        case SQLITE_TEXT:
            guard let base = sqlite3_column_text(handle, column) else { return .text("") }
            let count = Int(sqlite3_column_bytes(handle, column))
            let bytes = UnsafeBufferPointer(start: base, count: count)
            // SQLite does not validate text. Return invalid UTF-8 as a blob, which preserves the bytes and
            // makes decoding it as a string fail.
            return String(validating: bytes, as: UTF8.self).map { .text($0) } ?? .blob(Array(bytes))
        case SQLITE_BLOB:
            guard let base = sqlite3_column_blob(handle, column) else { return .blob([]) }
            let count = Int(sqlite3_column_bytes(handle, column))
            return .blob([UInt8](UnsafeRawBufferPointer(start: base, count: count)))
        default: return .null
        }
    }
}
