import Foundation

/// A file that a command writes sequentially at a path that the user has chosen.
///
/// Symbolic links are followed. A regular file is replaced atomically by `finish`. A pipe, a device or an
/// open descriptor, such as /dev/stdout, is written in place and never replaced.
struct OutputFile {
    private let path: String
    private let handle: FileHandle
    private let replacement: ReplacementFile?

    /// Opens the destination. If `isPrivate` is true, only its owner can read a file that `finish` creates.
    init(path: String, isPrivate: Bool = false) throws(OperatorFailure) {
        self.path = path
        if try Self.isStream(path) {
            let descriptor: Int32 = open(path, O_WRONLY | O_TRUNC | O_NOCTTY | O_CLOEXEC)
            guard descriptor >= 0 else { throw ReplacementFile.systemFailure(path) }
            handle = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
            replacement = nil
        } else {
            let file = try ReplacementFile(path: path, isPrivate: isPrivate)
            handle = file.handle
            replacement = file
        }
    }

    /// Writes a whole file.
    static func write(_ bytes: [UInt8], to path: String, isPrivate: Bool = false) throws(OperatorFailure) {
        let file = try OutputFile(path: path, isPrivate: isPrivate)
        try file.append(bytes)
        try file.finish()
    }

    func append(_ bytes: [UInt8]) throws(OperatorFailure) {
        do {
            try handle.write(contentsOf: bytes)
        } catch { throw .ended("cannot write \(path): \(error.fileReason)") }
    }

    func finish() throws(OperatorFailure) { try replacement?.finish() }

    private static func isStream(_ path: String) throws(OperatorFailure) -> Bool {
        var status = stat()
        guard stat(path, &status) == 0 else { return false }
        if status.st_mode & S_IFMT != S_IFREG { return true }
        // The owner of a descriptor would not see a replacement, and its file may have no name.
        return try ReplacementFile.linkChain(from: path).contains { link in
            guard let resolved = realpath(ReplacementFile.folderPrefix(of: link) + ".", nil) else {
                return false
            }
            defer { free(resolved) }
            let folder = String(cString: resolved)
            return folder == "/dev/fd" || (folder.hasPrefix("/proc/") && folder.hasSuffix("/fd"))
        }
    }
}
