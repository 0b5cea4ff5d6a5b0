import ApusStorage
import Foundation

/// A database file or an SQL dump, prepared for upload. The original file and its journal files are never
/// modified.
final class ImportSource {
    private static let signature = Array("SQLite format 3\0".utf8)
    private static let headerBytes = 100

    /// The folder for converted files, once one is needed.
    private var workspace: String?
    private let name: String
    /// The file to upload: the original, or a temporary database if the original had to be converted.
    private var path: String
    private var initialModificationDate: Date?
    private var file: FileHandle?
    private(set) var size = 0

    init(path name: String) throws(OperatorFailure) {
        self.name = name
        // Resolve symbolic links, because SQLite keeps the write-ahead log next to the link's target.
        path = URL(filePath: name).resolvingSymlinksInPath().path
        do {
            if try !header().starts(with: Self.signature) { try loadScript() }
            let header = try header()
            guard header.count == Self.headerBytes else {
                throw OperatorFailure.ended("\(name) is truncated")
            }
            // Convert the file if it has a journal, or a page size other than 4096 (header bytes 16 and 17).
            if hasLog || header[16] != 0x10 || header[17] != 0 { try makeNormalizedCopy() }
            initialModificationDate = modificationDate
            let opened = try FileHandle(forReadingFrom: URL(filePath: path))
            file = opened
            size = Int(try opened.seekToEnd())
        } catch let error as OperatorFailure {
            throw error
        } catch let error as SQLiteError {
            throw .ended("cannot read \(name) as a database: \(error.message)")
        } catch { throw .ended("cannot read \(name): \(error.fileReason)") }
    }

    deinit {
        if let workspace { try? FileManager.default.removeItem(atPath: workspace) }
    }

    func read(_ count: Int, at offset: Int) throws(OperatorFailure) -> Data {
        var bytes: Data
        do {
            try file?.seek(toOffset: UInt64(offset))
            bytes = try file?.read(upToCount: count) ?? Data()
        } catch { throw .ended("cannot read \(name): \(error.fileReason)") }
        let isLast = offset + count >= size
        let hasChanged = isLast && (modificationDate != initialModificationDate || hasLog)
        guard bytes.count == count, !hasChanged else {
            throw .ended("\(name) changed during the import; nothing was imported")
        }
        // Switch the header from WAL mode to rollback journal mode. This is safe because the file has no
        // write-ahead log.
        if offset == 0 { bytes.replaceSubrange(18..<20, with: [1, 1]) }
        return bytes
    }

    private func header() throws -> [UInt8] {
        let file = try FileHandle(forReadingFrom: URL(filePath: path))
        defer { try? file.close() }
        guard let bytes = try file.read(upToCount: Self.headerBytes), !bytes.isEmpty else {
            throw OperatorFailure.ended("\(name) is empty")
        }
        return [UInt8](bytes)
    }

    private var modificationDate: Date? {
        (try? FileManager.default.attributesOfItem(atPath: path))?[.modificationDate] as? Date
    }

    private func hasSidecarFile(_ suffix: String) -> Bool {
        FileManager.default.fileExists(atPath: path + suffix)
    }

    private var hasLog: Bool { hasSidecarFile("-wal") || hasSidecarFile("-journal") }

    private func temporaryPath(_ name: String) throws -> String {
        let folder: String = workspace ?? TemporaryFolder.path + "apus-import-\(UUID().uuidString)"
        workspace = folder
        try FileManager.default.createDirectory(
            atPath: folder, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        return folder + "/" + name
    }

    private func loadScript() throws {
        let built = try temporaryPath("script.db")
        let connection = try Connection(path: built, create: true)
        try connection.execute("PRAGMA synchronous = OFF")
        try SQLScriptText.run(file: path, on: connection)
        guard (try? connection.execute("BEGIN; COMMIT")) != nil else {
            throw OperatorFailure.ended("\(name) has a BEGIN without a COMMIT; it may be truncated")
        }
        // Reject a script that creates no tables, such as a failed dump that ends with ROLLBACK. Importing it
        // would erase the actor's data.
        guard try connection.statement("SELECT 1 FROM sqlite_schema").step() else {
            throw OperatorFailure.ended("\(name) creates no tables")
        }
        path = built
    }

    /// Copies the database to a temporary file with 4 KiB pages, including any changes in its write-ahead
    /// log.
    private func makeNormalizedCopy() throws {
        let connection: Connection
        if hasSidecarFile("-wal"), hasSidecarFile("-shm"), !hasSidecarFile("-journal") {
            // A `-shm` file means that another process may be writing, so open the original with SQLite's
            // locking.
            connection = try Connection(readOnly: path)
        } else {
            // Open a copy, because SQLite modifies the files when it recovers a journal. `VACUUM INTO` also
            // keeps the page size of a file that is opened as immutable.
            let copy = try temporaryPath("original.db")
            for suffix in ["", "-wal", "-journal"] where hasSidecarFile(suffix) {
                try FileManager.default.copyItem(atPath: path + suffix, toPath: copy + suffix)
                try FileManager.default.setAttributes([.posixPermissions: 0o600], ofItemAtPath: copy + suffix)
            }
            connection = try Connection(path: copy, create: false)
        }
        let converted = try temporaryPath("converted.db")
        try connection.execute("PRAGMA page_size = 4096")
        let vacuum = try connection.statement("VACUUM INTO ?1")
        try vacuum.bind(text: converted, at: 1)
        try vacuum.run()
        path = converted
    }
}
