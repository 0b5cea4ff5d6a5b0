import ApusBase
import ApusStorage
import ApusTransport
import Foundation

/// A temporary local file for a copy of one partition's state store. The file is deleted on `deinit`.
package final class ScratchFile: Sendable {
    /// The path of the file. If the file is anonymous, only this process's readers of state stores can open
    /// it.
    package let path: String
    private let descriptor: Int32
    private let isAnonymous: Bool

    /// Creates an empty file. An anonymous file disappears even if the process is killed, so prefer one
    /// unless you move the file or another program reads it.
    package init(in directory: String, isAnonymous: Bool) throws(OperatorFailure) {
        self.isAnonymous = isAnonymous
        guard isAnonymous else {
            path = Self.uniquePath(in: directory)
            descriptor = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
            guard descriptor >= 0 else { throw .fileFailure(StoreFile.errnoError("creating", path)) }
            return
        }
        let file: UnnamedFile
        do {
            file = try UnnamedFile(in: directory)
        } catch {
            throw .fileFailure(error)
        }
        path = file.path
        descriptor = file.descriptor
    }

    /// Returns an unused path, with a name that `BackupRetention` recognizes as temporary.
    static func uniquePath(in directory: String) -> String { "\(directory)/apus-\(UUID()).new" }

    deinit {
        close(descriptor)
        if !isAnonymous { unlink(path) }
    }

    package func write(_ bytes: [UInt8], at offset: Int) throws(OperatorFailure) {
        do {
            try StoreFile.writeAll(descriptor, bytes, at: offset, path: path)
        } catch {
            throw .fileFailure(error)
        }
    }

    /// Returns the concatenation of these pages.
    package func read(pages: [Int]) throws(OperatorFailure) -> [UInt8] {
        let size = PageIndex.pageBytes
        var bytes = [UInt8](repeating: 0, count: pages.count * size)
        for (slot, page) in pages.enumerated() {
            let count = bytes.withUnsafeMutableBytes {
                pread(descriptor, $0.baseAddress?.advanced(by: slot * size), size, off_t(page * size))
            }
            guard count == size else { throw .ended("cannot read page \(page) of \(path)") }
        }
        return bytes
    }

    /// Returns a reader of this state store, which can outlive this object.
    package func makeReader() throws(StoreError) -> StateStoreCopy {
        defer { withExtendedLifetime(self) {} }
        return try StateStoreCopy(path: path)
    }

    /// Calls `body` with a reader of the deleted data in this state store.
    func inspect<Value: Sendable>(_ body: (DeletedData) throws -> Value) throws -> Value {
        defer { withExtendedLifetime(self) {} }
        return try body(DeletedData(path: path, descriptor: descriptor))
    }

    /// Verifies the structure of the state store, and that it ends at the part's position in the hash chain.
    package func verify(_ part: BackupManifest.Part) throws(OperatorFailure) {
        // A malformed hash becomes that of an empty log, so it is reported as a mismatch.
        let hash = UInt64(part.hash, radix: 16) ?? 0
        do throws(StoreError) {
            try StagedBackup.verifyStateStore(
                path, position: LogPosition(rawValue: part.position), hash: hash)
        } catch {
            // The temporary path means nothing to the operator.
            throw .ended("\(error)".replacing(path, with: "the state store of partition \(part.partition)"))
        }
    }
}
