import ApusStorage
import Foundation

/// Writes an exported database, which replaces the destination once it is complete and has no deleted rows.
struct ExportFile {
    private let file: ReplacementFile

    init(path: String) throws(OperatorFailure) { file = try ReplacementFile(path: path) }

    /// Appends a chunk. A chunk at offset 0 first discards everything written so far.
    func write(_ bytes: Data, at offset: Int) throws(OperatorFailure) {
        do {
            if offset == 0 { try file.handle.truncate(atOffset: 0) }
            try file.handle.write(contentsOf: bytes)
        } catch { throw .ended("cannot write \(file.path): \(error.fileReason)") }
    }

    /// Erases the remains of deleted rows, and replaces the destination. Call it after the last chunk.
    func finish() throws(OperatorFailure) {
        do {
            let isEmpty: Bool = try file.handle.seekToEnd() == 0
            if !isEmpty {
                try DeletedRows.erase(in: file.temporaryPath, descriptor: file.handle.fileDescriptor)
            }
        } catch {
            throw .ended(
                """
                \(file.path) was not written, because its deleted rows cannot be erased: \(error); free disk \
                space or, if the database is damaged, read its pages with POST /database/read
                """)
        }
        // Delete the old database's journal files, which SQLite would otherwise apply to the new file.
        try file.finish(removing: ["-wal", "-shm", "-journal"].map { file.path + $0 })
    }
}
