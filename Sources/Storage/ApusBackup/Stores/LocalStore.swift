import ApusBase
import ApusStorage
import ApusTransport
import Foundation

/// A backup folder in the file system.
package struct LocalStore: BackupStore {
    package let location: String

    package init(location: String) { self.location = location }

    /// Returns an error message if the path is empty or is a URL, which would be treated as a relative path.
    package static func validationError(for path: String) -> String? {
        guard !path.isEmpty else { return "the folder name is empty; expected a folder on this machine" }
        guard path.prefixMatch(of: /\s*[A-Za-z][A-Za-z0-9+.-]+:\//) != nil else { return nil }
        return "\"\(path.redactedAsURL)\" is not a supported location; expected a folder on this machine"
    }

    package var scratchDirectory: String { path(PartitionArchive.directory) }

    package var repeatedChecksMax: Int { 4_096 }

    package func create() throws(OperatorFailure) {
        do {
            try Self.createWithParents(path(PartitionArchive.directory))
        } catch {
            throw .ended("cannot create \(location): \(error)")
        }
    }

    private static func createWithParents(_ directory: String) throws(StoreError) {
        let parent: String = StoreFile.parent(of: directory)
        if parent != directory, !StoreFile.exists(parent) { try createWithParents(parent) }
        try StoreFile.createDirectory(directory, syncName: false)
    }

    package func read(_ name: String, range: Range<Int>?) throws(OperatorFailure) -> [UInt8]? {
        guard let range else { return try mappingErrors { try StoreFile.read(path(name)) } }
        guard try isPresent(path(name)) else { return nil }
        do {
            let file = try FileHandle(forReadingFrom: URL(filePath: path(name)))
            // The file is only read, so a failure to close it loses nothing.
            defer { try? file.close() }
            try file.seek(toOffset: UInt64(range.lowerBound))
            // `FileHandle` returns nil for a range that starts at or after the end of the file.
            return try file.read(upToCount: range.count)?.withUnsafeBytes { [UInt8]($0) } ?? []
        } catch {
            throw .ended("cannot read \(path(name)): \(error.localizedDescription)")
        }
    }

    package func write(_ bytes: [UInt8], to name: String) throws(OperatorFailure) {
        try mappingErrors {
            try StoreFile.createDirectory(location)
            for slash in name.indices where name[slash] == "/" {
                try StoreFile.createDirectory(path(String(name[..<slash])))
            }
            try StoreFile.replace(path(name), with: bytes, syncName: false)
        }
    }

    package func sync(_ directory: String) throws(OperatorFailure) {
        try mappingErrors { try StoreFile.syncDirectory(path(directory)) }
    }

    package func list(_ directory: String) throws(OperatorFailure) -> [String: StoredFile] {
        // As in object storage, a missing subdirectory is empty. Only a missing root is an error.
        let isRoot = directory.isEmpty
        if !isRoot, try !isPresent(path(directory)) { return [:] }
        let names: [String]
        do {
            names = try FileManager.default.contentsOfDirectory(atPath: path(directory))
        } catch {
            let reason =
                folderExists
                ? error.localizedDescription : "there is no such folder; expected the whole backup folder"
            throw .ended("cannot read \(location): \(reason)")
        }
        var files: [String: StoredFile] = [:]
        for name in names {
            if let file = try listing(at: path(directory) + "/" + name) { files[name] = file }
        }
        return files
    }

    package func attributes(of name: String) throws(OperatorFailure) -> StoredFile? {
        try listing(at: path(name))
    }

    private func isPresent(_ path: String) throws(OperatorFailure) -> Bool {
        try mappingErrors { try StoreFile.isPresent(path) }
    }

    private var folderExists: Bool {
        var isFolder: ObjCBool = false
        let exists = FileManager.default.fileExists(atPath: location, isDirectory: &isFolder)
        return exists && isFolder.boolValue
    }

    /// Describes a file. Returns nil for a broken link or a deleted file.
    private func listing(at path: String) throws(OperatorFailure) -> StoredFile? {
        let url = URL(filePath: path).resolvingSymlinksInPath()
        let attributes: [FileAttributeKey: Any]
        do {
            attributes = try FileManager.default.attributesOfItem(atPath: url.path)
        } catch CocoaError.fileReadNoSuchFile {
            return nil
        } catch {
            guard try isPresent(path) else { return nil }
            throw .ended("cannot read \(path): \(error.localizedDescription)")
        }
        // Both defaults are safe: an empty pack is not reused, and a new file gets its grace period.
        return StoredFile(
            bytes: (attributes[.size] as? NSNumber)?.intValue ?? 0,
            modified: attributes[.modificationDate] as? Date ?? Date())
    }

    package func delete(_ name: String) throws(OperatorFailure) {
        try mappingErrors { try StoreFile.remove(path(name)) }
        // Remove continuous backup directories that are now empty, to match the behavior of object storage.
        var directory = StoreFile.parent(of: name)
        while directory.hasPrefix(Timeline.root + "/") {
            let wasRemoved = rmdir(path(directory)) == 0
            guard wasRemoved else { break }
            directory = StoreFile.parent(of: directory)
        }
    }

    private func mappingErrors<Value>(_ work: () throws -> Value) throws(OperatorFailure) -> Value {
        do {
            return try work()
        } catch {
            throw .fileFailure(error)
        }
    }
}
