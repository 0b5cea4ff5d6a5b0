import CApusSQLite
import Foundation

/// An error returned by SQLite.
package struct SQLiteError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The primary result code, such as `SQLITE_FULL`.
    package var code: Int32
    /// The extended result code, such as `SQLITE_IOERR_FSYNC`.
    package var extendedCode: Int32
    /// SQLite's error message.
    package var message: String
    /// The SQL text or the name of the call that failed.
    package var operation: String
    /// The `errno` of the system call that failed; 0 if none did.
    package var systemError: Int32 = 0

    package init(extendedCode: Int32, message: String, operation: String) {
        code = extendedCode & 0xFF
        self.extendedCode = extendedCode
        self.message = message
        self.operation = operation
    }

    /// Reads the connection's last error.
    init(_ extendedCode: Int32, on handle: OpaquePointer?, operation: String) {
        let text = handle.flatMap { sqlite3_errmsg($0) } ?? sqlite3_errstr(extendedCode)
        let message = text.map { String(cString: $0) } ?? "no error message"
        self.init(extendedCode: extendedCode, message: message, operation: operation)
        systemError = handle.map { sqlite3_system_errno($0) } ?? 0
    }

    /// Whether the disk is full, or the quota or `max_page_count` was reached.
    package var isFull: Bool {
        // SQLite reports an exceeded quota as an I/O error, not as a full disk.
        code == SQLITE_FULL || code == SQLITE_IOERR && systemError == EDQUOT
    }
    /// Whether an allocation failed. This does not imply a problem with the file.
    package var isOutOfMemory: Bool { code == SQLITE_NOMEM }
    /// Whether the file or its directory is read-only.
    package var isReadOnly: Bool { code == SQLITE_READONLY || code == SQLITE_PERM }
    /// Whether another connection has locked the file.
    package var isBusy: Bool { code == SQLITE_BUSY || code == SQLITE_LOCKED }
    /// Whether a read, write or sync system call failed.
    package var isIOError: Bool { code == SQLITE_IOERR }
    /// Whether the disk failed to read a page (`SQLITE_IOERR_CORRUPTFS`, which Swift does not import).
    var isUnreadablePage: Bool { isIOError && extendedCode >> 8 == 33 }
    /// Whether a page failed verification (`SQLITE_IOERR_DATA`).
    private var isChecksumMismatch: Bool { isIOError && extendedCode >> 8 == 32 }
    var isDamagedPage: Bool { isUnreadablePage || isChecksumMismatch }
    /// Whether the file could not be opened, because it is missing or inaccessible or too many files are
    /// open.
    package var isOpenFailure: Bool { code == SQLITE_CANTOPEN }

    package var description: String { "SQLite error \(extendedCode) (\(message)) in: \(operation)" }
}
