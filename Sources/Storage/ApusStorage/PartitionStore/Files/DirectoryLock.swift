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
    package init(directory: String) throws(StoreError) {
        let path = directory + "/identity.lock"
        let opened = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o644)
        guard opened >= 0 else { throw StoreFile.errnoError("opening", path) }
        var range = flock()
        range.l_type = Int16(F_WRLCK)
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
