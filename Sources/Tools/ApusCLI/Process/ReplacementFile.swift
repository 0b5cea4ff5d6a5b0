import Foundation

/// A temporary file that atomically replaces its destination once it is complete. Until then, an earlier
/// file stays intact, and no failure or signal leaves a part of the new one.
final class ReplacementFile {
    let path: String
    let temporaryPath: String
    let handle: FileHandle

    /// Creates the temporary file. It has the permissions of the destination, if that exists.
    init(path name: String) throws(OperatorFailure) {
        let path: String = URL(filePath: name).resolvingSymlinksInPath().path
        let partial: String = path + ".\(UUID().uuidString.prefix(8)).partial"
        var status = stat()
        let exists: Bool = stat(path, &status) == 0
        guard !exists || status.st_mode & S_IFMT == S_IFREG else {
            throw .ended("cannot replace \(path), because it is not a regular file")
        }
        TemporaryPaths.add(partial)
        let descriptor: Int32 = open(partial, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, exists ? 0o600 : 0o666)
        guard descriptor >= 0 else {
            let failure: OperatorFailure = Self.systemFailure(path)
            TemporaryPaths.release(partial)
            throw failure
        }
        if exists { fchmod(descriptor, status.st_mode & 0o777 | 0o600) }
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

    static func systemFailure(_ path: String) -> OperatorFailure {
        .ended("cannot write \(path): \(String(cString: strerror(errno)))")
    }
}
