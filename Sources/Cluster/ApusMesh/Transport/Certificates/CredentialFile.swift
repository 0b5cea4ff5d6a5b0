import ApusStorage
import Foundation

/// Reads and writes key and certificate files. Files are replaced atomically (write a temporary file, fsync,
/// rename, fsync the directory), and only their owner can read keys.
package enum CredentialFile {
    package enum Access: UInt32 {
        case secret = 0o600
        case open = 0o640
    }

    package static func replace(
        _ path: String, with bytes: [UInt8], _ access: Access
    ) throws(CertificateError) {
        let temporary = path + ".new"
        // Remove any leftover temporary file, because it may have the wrong permissions.
        unlink(temporary)
        let descriptor = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode_t(access.rawValue))
        guard descriptor >= 0 else { throw failure("creating", temporary) }
        do throws(CertificateError) {
            defer { close(descriptor) }
            var done = 0
            while done < bytes.count {
                let count = bytes[done...].withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
                guard count > 0 else { throw failure("writing", temporary) }
                done += count
            }
            guard FileCalls.system.sync(descriptor, true) == 0 else { throw failure("syncing", temporary) }
        } catch {
            unlink(temporary)
            throw error
        }
        guard rename(temporary, path) == 0 else { throw failure("renaming", temporary) }
        let directory = StoreFile.parent(of: path)
        guard FileCalls.system.syncDirectory(directory) == 0 else { throw failure("syncing", directory) }
    }

    /// The maximum file size. Valid keys and certificates are much smaller.
    package static let bytesMax = 1 << 16

    package static func read(_ path: String, _ access: Access) throws(CertificateError) -> [UInt8] {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw failure("opening", path) }
        defer { close(descriptor) }
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw failure("reading", path) }
        guard access == .open || status.st_mode & 0o077 == 0 else {
            throw .openFile(path: path, mode: String(status.st_mode & 0o777, radix: 8))
        }
        guard status.st_size <= bytesMax else { throw .unreadable(what: path) }
        var bytes: [UInt8] = []
        while bytes.count <= bytesMax {
            let part = [UInt8](unsafeUninitializedCapacity: 4096) { buffer, count in
                count = max(0, Foundation.read(descriptor, buffer.baseAddress, buffer.count))
            }
            guard !part.isEmpty else { return bytes }
            bytes += part
        }
        throw .unreadable(what: path)
    }

    private static func failure(_ operation: String, _ path: String) -> CertificateError {
        .file(operation: operation, path: path, reason: String(cString: strerror(errno)))
    }
}
