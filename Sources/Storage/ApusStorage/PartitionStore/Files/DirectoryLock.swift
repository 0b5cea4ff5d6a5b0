import Foundation
import Synchronization

/// An exclusive lock on a data directory, which excludes other processes and other stores in this process
/// (D30).
///
/// It is an open file description lock. Unlike a POSIX record lock, it is not lost when another descriptor of
/// the same file closes (D23). The kernel releases it when the process exits or crashes.
package final class DirectoryLock: Sendable {
    private let descriptor: Atomic<Int32>

    /// Acquires the lock. The directory must exist.
    /// - Throws: `.locked` if the lock is already held.
    package convenience init(directory: String) throws(StoreError) {
        let path = directory + "/identity.lock"
        let opened = open(path, O_RDWR | O_CREAT | O_CLOEXEC, FileMode.file)
        guard opened >= 0 else { throw StoreFile.errnoError("opening", path) }
        try self.init(opened, type: Int16(F_WRLCK), directory: directory)
    }

    /// Keeps nodes out of a directory without writing to it. Returns nil if the lock file is missing or
    /// unreadable on a failing disk.
    package convenience init?(reading directory: String) throws(StoreError) {
        let path: String = directory + "/identity.lock"
        let opened: Int32 = open(path, O_RDONLY | O_CLOEXEC)
        if opened < 0, errno == ENOENT || errno == EIO { return nil }
        guard opened >= 0 else { throw StoreFile.errnoError("opening", path) }
        try self.init(opened, type: Int16(F_RDLCK), directory: directory)
    }

    private init(_ opened: Int32, type: Int16, directory: String) throws(StoreError) {
        let path: String = directory + "/identity.lock"
        var range = flock()
        range.l_type = type
        range.l_whence = Int16(SEEK_SET)
        guard withUnsafeMutablePointer(to: &range, { fcntl(opened, Self.setLockCommand, $0) }) == 0 else {
            let failure: StoreError =
                errno == EAGAIN || errno == EACCES
                ? .locked(directory: directory) : StoreFile.errnoError("locking", path)
            close(opened)
            throw failure
        }
        descriptor = Atomic(opened)
    }

    deinit { release() }

    /// Releases the lock. Call this only after the store has stopped all I/O.
    package func release() {
        let held = descriptor.exchange(-1, ordering: .acquiringAndReleasing)
        if held >= 0 { close(held) }
    }

    #if canImport(Darwin)
    private static let setLockCommand: Int32 = 90
    #else
    /// The value of `F_OFD_SETLK`, which is hard-coded because Swift does not always import it from the C
    /// library.
    private static let setLockCommand: Int32 = 37
    #endif
}
