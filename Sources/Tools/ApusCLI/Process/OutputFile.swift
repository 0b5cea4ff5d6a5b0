import ApusStorage
import Foundation

/// A file that a command writes sequentially at a path that the user has chosen.
///
/// Symbolic links are followed. A regular file is replaced atomically by `finish`, or overwritten by it if
/// the system forbids the replacement. A pipe, a device or an open descriptor, such as /dev/stdout, is
/// written in place and never replaced.
struct OutputFile {
    /// The place that receives the output until `finish`.
    private enum Stage {
        case destination
        case sameFolder(ReplacementFile)
        case unnamedFile(FileHandle)
    }

    private let path: String
    private let isPrivate: Bool
    private let handle: FileHandle
    private let stage: Stage

    /// Opens the destination. If `isPrivate` is true, only its owner can read the file that `finish` creates.
    init(path: String, isPrivate: Bool = false) throws(OperatorFailure) {
        self.path = path
        self.isPrivate = isPrivate
        stage = try Self.stage(for: path, isPrivate: isPrivate)
        switch stage {
        case .destination: handle = try Self.openForWriting(path, flags: O_TRUNC)
        case .sameFolder(let file): handle = file.handle
        case .unnamedFile(let file): handle = file
        }
    }

    private static func stage(for path: String, isPrivate: Bool) throws(OperatorFailure) -> Stage {
        if try isStream(path) { return .destination }
        let isOverwritable: Bool = !isPrivate && access(path, W_OK) == 0
        guard isOverwritable, try !ReplacementFile.canBeCreated(for: path) else {
            return .sameFolder(try ReplacementFile(path: path, isPrivate: isPrivate))
        }
        // In a container with a read-only root, a mounted file can be the only writable one.
        guard access(NSTemporaryDirectory(), W_OK) == 0 else { return .destination }
        do {
            let file = try UnnamedFile(in: NSTemporaryDirectory())
            return .unnamedFile(FileHandle(fileDescriptor: file.descriptor, closeOnDealloc: true))
        } catch { throw .ended("cannot write \(path): \(error)") }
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

    func finish() throws(OperatorFailure) {
        switch stage {
        case .destination: break
        case .sameFolder(let file) where isPrivate: try file.finish()
        case .sameFolder(let file): if try !file.finishIfReplaceable() { try overwriteDestination() }
        case .unnamedFile: try overwriteDestination()
        }
    }

    /// Copies the complete output into the destination. It appends the part beyond the earlier end first, so
    /// that a full disk leaves the earlier content intact.
    private func overwriteDestination() throws(OperatorFailure) {
        let destination: FileHandle = try Self.openForWriting(path)
        try TemporaryPaths.withoutInterruption { () throws(OperatorFailure) in
            do {
                let size: UInt64 = try handle.seekToEnd()
                let overlap: UInt64 = min(size, try destination.seekToEnd())
                do {
                    try copy(overlap..<size, to: destination)
                } catch {
                    try? destination.truncate(atOffset: overlap)
                    throw error
                }
                try copy(0..<overlap, to: destination)
                try destination.truncate(atOffset: size)
                try destination.synchronize()
            } catch { throw .ended("cannot write \(path): \(error.fileReason)") }
        }
    }

    private func copy(_ range: Range<UInt64>, to destination: FileHandle) throws {
        let chunkBytes: Int = 1 << 20
        try handle.seek(toOffset: range.lowerBound)
        try destination.seek(toOffset: range.lowerBound)
        for offset in stride(from: range.lowerBound, to: range.upperBound, by: chunkBytes) {
            let count: Int = min(chunkBytes, Int(range.upperBound - offset))
            try destination.write(contentsOf: handle.read(upToCount: count) ?? Data())
        }
    }

    private static func openForWriting(_ path: String, flags: Int32 = 0) throws(OperatorFailure) -> FileHandle
    {
        let descriptor: Int32 = open(path, O_WRONLY | O_NOCTTY | O_CLOEXEC | flags)
        guard descriptor >= 0 else { throw ReplacementFile.systemFailure(path) }
        return FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
    }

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
