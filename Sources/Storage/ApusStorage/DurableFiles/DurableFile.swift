import Foundation

/// Blocking file operations for the files that SQLite does not manage. Errors are thrown as `Failure`, so
/// that each store can use its own error type.
package enum DurableFile<Failure: FileFailure> {
    /// Converts the current `errno` to an error for `path`.
    package static func errnoError(_ operation: String, _ path: String) -> Failure {
        let code = errno
        switch code {
        case EROFS, EACCES, EPERM: return .readOnly(path: path)
        case ENOSPC, EDQUOT: return .full(path: path)
        default: return .io(operation: operation, path: path, reason: String(cString: strerror(code)))
        }
    }

    package static func exists(_ path: String) -> Bool { access(path, F_OK) == 0 }

    /// Like `exists`, but throws if the disk cannot tell. Use it where a missing file counts as an empty one.
    package static func isPresent(_ path: String) throws(Failure) -> Bool {
        if exists(path) { return true }
        guard errno == ENOENT || errno == ENOTDIR else { throw errnoError("looking up the file", path) }
        return false
    }

    /// Creates the directory if it does not exist. If `syncName` is false, the caller must sync the parent
    /// directory. Missing parents are not created, because they often mean that a volume is not mounted.
    package static func createDirectory(_ path: String, syncName: Bool = true) throws(Failure) {
        if FileCalls.current.makeDirectory(path) == 0 {
            if syncName { try syncDirectory(parent(of: path)) }
            return
        }
        if errno == ENOENT || errno == ENOTDIR {
            let parent: String = URL(filePath: path).deletingLastPathComponent().path
            throw .configuration(
                "cannot create \(path): the directory \(parent) does not exist; correct the configuration")
        }
        guard errno == EEXIST else { throw errnoError("creating the directory", path) }
        var status = stat()
        guard stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFDIR else {
            throw .configuration("cannot create the directory \(path): a file with that name exists")
        }
    }

    /// Creates an empty file if it does not exist. The caller must sync the parent directory.
    ///
    /// Call this before SQLite opens a new database, which it would make readable by all users. SQLite gives
    /// the write-ahead log the permissions of its database.
    package static func createFile(_ path: String) throws(Failure) {
        close(try open(path, O_WRONLY | O_CREAT | O_CLOEXEC, operation: "creating"))
    }

    /// Returns the parent directory of `path`.
    package static func parent(of path: String) -> String {
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "/" : String(path[..<slash])
    }

    /// Syncs a directory, so that new and renamed entries survive a power failure.
    package static func syncDirectory(_ path: String) throws(Failure) {
        guard FileCalls.current.syncDirectory(path) == 0 else {
            throw errnoError("syncing the directory", path)
        }
    }

    /// Reads a whole file. Returns nil if the file does not exist.
    package static func read(_ path: String) throws(Failure) -> [UInt8]? {
        let descriptor = Foundation.open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else {
            if errno == ENOENT { return nil }
            throw errnoError("opening", path)
        }
        defer { Foundation.close(descriptor) }
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw errnoError("reading", path) }
        var bytes = [UInt8](repeating: 0, count: Int(status.st_size))
        var done = 0
        while done < bytes.count {
            // The buffer is not empty, so it has a base address.
            let count = bytes.withUnsafeMutableBytes { buffer in
                Foundation.read(descriptor, buffer.baseAddress! + done, buffer.count - done)
            }
            if count < 0 { throw errnoError("reading", path) }
            if count == 0 { break }
            done += count
        }
        bytes.removeLast(bytes.count - done)
        return bytes
    }

    /// Replaces a file atomically: writes a temporary file, syncs it and renames it (D21). If `syncName` is
    /// false, the caller must sync the directory.
    package static func replace(_ path: String, with bytes: [UInt8], syncName: Bool = true) throws(Failure) {
        let temporary = path + ".new"
        let descriptor = try open(
            temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, operation: "creating")
        do {
            defer { close(descriptor) }
            try writeAll(descriptor, bytes, at: 0, path: temporary)
            try sync(descriptor, path: temporary)
        }
        try rename(temporary, to: path)
        if syncName { try syncDirectory(parent(of: path)) }
    }

    /// Syncs an open file to disk. With `withMetadata: false`, syncs only the data and the length, like
    /// `fdatasync`.
    package static func sync(
        _ descriptor: Int32, path: String, withMetadata isWhole: Bool = true
    ) throws(Failure) {
        guard FileCalls.current.sync(descriptor, isWhole) == 0 else { throw errnoError("syncing", path) }
    }

    /// Opens a file for use with `writeAll` and `sync`. The flags are those of open(2).
    package static func open(
        _ path: String, _ flags: Int32, operation: String = "opening"
    ) throws(Failure) -> Int32 {
        let descriptor = FileCalls.current.open(path, flags)
        guard descriptor >= 0 else { throw errnoError(operation, path) }
        return descriptor
    }

    /// Closes a descriptor returned by `open`.
    package static func close(_ descriptor: Int32) { _ = FileCalls.current.close(descriptor) }

    /// Writes all bytes at `offset`, extending the file if necessary.
    package static func writeAll(
        _ descriptor: Int32, _ bytes: [UInt8], at offset: Int, path: String
    ) throws(Failure) {
        let calls = FileCalls.current
        var done = 0
        while done < bytes.count {
            // The buffer is not empty, so it has a base address.
            let count = bytes.withUnsafeBytes { buffer in
                calls.write(descriptor, buffer.baseAddress! + done, buffer.count - done, offset + done)
            }
            guard count > 0 else { throw errnoError("writing", path) }
            done += count
        }
    }

    /// Renames a file. The caller must sync the directory.
    package static func rename(_ path: String, to name: String) throws(Failure) {
        guard FileCalls.current.rename(path, name) == 0 else { throw errnoError("renaming", path) }
    }

    /// Deletes a file if it exists. The caller must sync the directory.
    package static func remove(_ path: String) throws(Failure) {
        guard FileCalls.current.unlink(path) == 0 || errno == ENOENT else {
            throw errnoError("deleting", path)
        }
    }

    /// Lists a directory. Returns an empty array if it does not exist.
    package static func fileNames(in path: String) throws(Failure) -> [String] {
        guard try isPresent(path) else { return [] }
        do {
            return try FileManager.default.contentsOfDirectory(atPath: path)
        } catch {
            throw .io(operation: "listing the directory", path: path, reason: "\(error)")
        }
    }
}
