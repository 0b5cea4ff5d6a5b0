import ApusStorage
import Foundation

/// Writes an exported database to a temporary file, which atomically replaces the destination once the export
/// is complete.
final class ExportFile {
    private let path: String
    private let temporaryPath: String
    private let file: FileHandle

    init(path name: String) throws(OperatorFailure) {
        let path = URL(filePath: name).resolvingSymlinksInPath().path
        let partial = path + ".\(UUID().uuidString.prefix(8)).partial"
        let descriptor = open(partial, O_RDWR | O_CREAT | O_EXCL, 0o666)
        guard descriptor >= 0 else { throw Self.systemFailure(path) }
        self.path = path
        self.temporaryPath = partial
        file = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
    }

    deinit { unlink(temporaryPath) }

    /// Appends a chunk. A chunk at offset 0 first discards everything written so far.
    func write(_ bytes: Data, at offset: Int) throws(OperatorFailure) {
        do {
            if offset == 0 { try file.truncate(atOffset: 0) }
            try file.write(contentsOf: bytes)
        } catch { throw .ended("cannot write \(path): \(error.fileReason)") }
    }

    /// Erases the remains of deleted rows. Call it after the last chunk.
    func eraseDeletedRows() throws(OperatorFailure) {
        do {
            try DeletedRows.erase(in: temporaryPath, descriptor: file.fileDescriptor)
        } catch { throw .ended("cannot erase the deleted rows from \(path): \(error)") }
    }

    func finish() throws(OperatorFailure) {
        guard fsync(file.fileDescriptor) == 0 else { throw Self.systemFailure(path) }
        // Delete the old database's journal files, which SQLite would otherwise apply to the new file.
        for suffix in ["-wal", "-shm", "-journal"] where unlink(path + suffix) != 0 && errno != ENOENT {
            throw Self.systemFailure(path + suffix)
        }
        guard rename(temporaryPath, path) == 0 else { throw Self.systemFailure(path) }
    }

    static func systemFailure(_ path: String) -> OperatorFailure {
        .ended("cannot write \(path): \(String(cString: strerror(errno)))")
    }
}
