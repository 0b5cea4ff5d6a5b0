import CApusSQLite

/// A reusable prepared statement. Parameter indices start at 1, and column indices start at 0. Do not use a
/// statement after its connection has closed.
package final class Statement {
    private let handle: OpaquePointer
    private let sql: String
    private var isFinalized = false

    init(_ sql: String, on connection: OpaquePointer) throws(SQLiteError) {
        var prepared: OpaquePointer?
        let flags = UInt32(SQLITE_PREPARE_PERSISTENT)
        let code = sqlite3_prepare_v3(connection, sql, -1, flags, &prepared, nil)
        guard code == SQLITE_OK else { throw SQLiteError(code, on: connection, operation: sql) }
        guard let prepared else {
            throw SQLiteError(extendedCode: SQLITE_MISUSE, message: "the statement is empty", operation: sql)
        }
        handle = prepared
        self.sql = sql
    }

    deinit { finalize() }

    func finalize() {
        guard !isFinalized else { return }
        isFinalized = true
        sqlite3_finalize(handle)
    }

    private func check(_ code: Int32) throws(SQLiteError) {
        if code != SQLITE_OK { throw SQLiteError(code, on: sqlite3_db_handle(handle), operation: sql) }
    }

    // MARK: Parameters

    package func bind(_ value: Int64, at index: Int32) throws(SQLiteError) {
        try check(sqlite3_bind_int64(handle, index, value))
    }

    /// Binds a copy of the text.
    package func bind(text: String, at index: Int32) throws(SQLiteError) {
        let count = Int32(text.utf8.count)
        let code = text.withCString { apus_bind_text_copy(handle, index, $0, count) }
        try check(code)
    }

    /// Binds a copy of the bytes.
    package func bind(copying bytes: [UInt8], at index: Int32) throws(SQLiteError) {
        guard !bytes.isEmpty else { return try check(sqlite3_bind_zeroblob(handle, index, 0)) }
        let code = bytes.withUnsafeBytes { raw in
            apus_bind_blob_copy(handle, index, raw.baseAddress, Int32(raw.count))
        }
        try check(code)
    }

    /// Binds the buffer without copying it. The buffer must stay valid and unchanged until `reset()` or
    /// `run()`, so call this only inside `withUnsafeBufferPointer`.
    package func bind(borrowing bytes: UnsafeBufferPointer<UInt8>, at index: Int32) throws(SQLiteError) {
        guard let base = bytes.baseAddress, !bytes.isEmpty else {
            return try check(sqlite3_bind_zeroblob(handle, index, 0))
        }
        // A nil destructor means `SQLITE_STATIC`, so SQLite neither copies nor frees the buffer.
        try check(sqlite3_bind_blob64(handle, index, base, UInt64(bytes.count), nil))
    }

    /// Binds copies of all columns of another statement's current row, and returns the size of its blobs.
    func bind(rowOf other: Statement) throws(SQLiteError) -> Int {
        var bytes: Int = 0
        for column in 0..<Int32(other.columnCount) {
            try check(sqlite3_bind_value(handle, column + 1, sqlite3_column_value(other.handle, column)))
            guard sqlite3_column_type(other.handle, column) == SQLITE_BLOB else { continue }
            bytes += Int(sqlite3_column_bytes(other.handle, column))
        }
        return bytes
    }

    // MARK: Running

    /// Advances to the next row.
    /// - Returns: false after the last row. The statement is then reset.
    package func step() throws(SQLiteError) -> Bool {
        let code = sqlite3_step(handle)
        if code == SQLITE_ROW { return true }
        if code == SQLITE_DONE {
            reset()
            return false
        }
        let error = SQLiteError(code, on: sqlite3_db_handle(handle), operation: sql)
        reset()
        throw error
    }

    /// Runs the statement to completion and releases borrowed parameters.
    package func run() throws(SQLiteError) {
        while try step() {}
    }

    /// Resets the statement and clears its parameters.
    package func reset() {
        // Ignore the result, which repeats the error that the last step already reported.
        sqlite3_reset(handle)
        sqlite3_clear_bindings(handle)
    }

    // MARK: Columns of the current row

    var columnCount: Int { Int(sqlite3_column_count(handle)) }

    var columnNames: [String] {
        (0..<Int32(columnCount)).compactMap { sqlite3_column_name(handle, $0).map(String.init(cString:)) }
    }

    package func integer(at column: Int32) -> Int64 { sqlite3_column_int64(handle, column) }

    func byteCount(at column: Int32) -> Int { Int(sqlite3_column_bytes(handle, column)) }

    package func isNull(at column: Int32) -> Bool { sqlite3_column_type(handle, column) == SQLITE_NULL }

    /// A copy of the column's bytes; empty for NULL.
    package func blob(at column: Int32) -> [UInt8] {
        guard let base = sqlite3_column_blob(handle, column) else { return [] }
        let count = Int(sqlite3_column_bytes(handle, column))
        return [UInt8](UnsafeRawBufferPointer(start: base, count: count))
    }

    /// A copy of the column's bytes, or nil for NULL.
    package func optionalBlob(at column: Int32) -> [UInt8]? { isNull(at: column) ? nil : blob(at: column) }

    package func optionalInteger(at column: Int32) -> Int64? {
        isNull(at: column) ? nil : integer(at: column)
    }

    /// The column's text; empty for NULL.
    package func text(at column: Int32) -> String {
        guard let base = sqlite3_column_text(handle, column) else { return "" }
        let count = Int(sqlite3_column_bytes(handle, column))
        return String(decoding: UnsafeBufferPointer(start: base, count: count), as: UTF8.self)
    }
}
