import Foundation

/// A temporary file that atomically replaces its destination once it is complete. Until then, an earlier
/// file stays intact, and no failure or signal leaves a part of the new one.
final class ReplacementFile {
    private static let linkCountMax: Int = 40

    let path: String
    let temporaryPath: String
    let handle: FileHandle

    /// Creates the temporary file. It has the permissions of the destination, if that exists, unless
    /// `isPrivate` limits it to its owner. A new destination gives other users no permissions. A symbolic
    /// link at `name` is followed.
    init(path name: String, isPrivate: Bool = false) throws(OperatorFailure) {
        let path: String = try Self.linkChain(from: name).last ?? name
        let partial: String = Self.temporaryPath(for: path)
        var status = stat()
        let exists: Bool = stat(path, &status) == 0
        guard !exists || status.st_mode & S_IFMT == S_IFREG else {
            throw .ended("cannot replace \(path), because it is not a regular file")
        }
        TemporaryPaths.add(partial)
        let mode: mode_t = exists || isPrivate ? 0o600 : 0o660
        let descriptor: Int32 = open(partial, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, mode)
        guard descriptor >= 0 else {
            let failure: OperatorFailure = Self.systemFailure(path)
            TemporaryPaths.release(partial)
            throw failure
        }
        if exists, !isPrivate { fchmod(descriptor, status.st_mode & 0o777 | 0o600) }
        self.path = path
        temporaryPath = partial
        handle = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
    }

    deinit {
        unlink(temporaryPath)
        TemporaryPaths.release(temporaryPath)
    }

    /// Replaces the destination. `obsolete` lists files that belong to the earlier one.
    func finish(removing obsolete: [String] = []) throws(OperatorFailure) {
        guard fsync(handle.fileDescriptor) == 0 else { throw Self.systemFailure(path) }
        for file in obsolete where unlink(file) != 0 && errno != ENOENT {
            throw Self.systemFailure(file)
        }
        guard rename(temporaryPath, path) == 0 else { throw Self.systemFailure(path) }
    }

    /// Replaces the destination.
    /// - Returns: `false` if the destination cannot be replaced, like a mounted file, and is unchanged.
    func finishIfReplaceable() throws(OperatorFailure) -> Bool {
        guard fsync(handle.fileDescriptor) == 0 else { throw Self.systemFailure(path) }
        if rename(temporaryPath, path) == 0 { return true }
        guard [EBUSY, EXDEV, EPERM, EACCES].contains(errno) else { throw Self.systemFailure(path) }
        return false
    }

    /// Whether the folder of `name` accepts the temporary file.
    static func canBeCreated(for name: String) throws(OperatorFailure) -> Bool {
        let path: String = try linkChain(from: name).last ?? name
        var status = stat()
        if stat(temporaryPath(for: path), &status) != 0, errno == ENAMETOOLONG { return false }
        return access(folderPrefix(of: path) + ".", W_OK) == 0
    }

    private static func temporaryPath(for path: String) -> String {
        path + ".\(UUID().uuidString.prefix(8)).partial"
    }

    /// Returns `name`, followed by the target of each symbolic link in turn. The last path need not exist.
    static func linkChain(from name: String) throws(OperatorFailure) -> [String] {
        // The system rejects a loop, and a link in a shared folder that this user must not follow.
        var status = stat()
        guard stat(name, &status) == 0 || errno == ENOENT else { throw systemFailure(name) }
        var chain: [String] = [name]
        var path: String = name
        while let target = try? FileManager.default.destinationOfSymbolicLink(atPath: path) {
            guard chain.count <= linkCountMax else {
                throw .ended("cannot write \(name): too many symbolic links")
            }
            path = target.hasPrefix("/") ? target : folderPrefix(of: path) + target
            chain.append(path)
        }
        return chain
    }

    /// Returns `path` through its last slash. Only the system can resolve a `..` that follows a link.
    static func folderPrefix(of path: String) -> String {
        path.lastIndex(of: "/").map { String(path[...$0]) } ?? ""
    }

    static func systemFailure(_ path: String) -> OperatorFailure {
        .ended("cannot write \(path): \(String(cString: strerror(errno)))")
    }
}
