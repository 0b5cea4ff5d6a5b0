import Foundation
import Synchronization

/// The system calls that `DurableFile` uses. Tests replace them to simulate a failing disk.
package struct FileCalls: Sendable {
    /// Opens a file with the flags of open(2). A new file gets the mode `FileMode.file`.
    package var open: @Sendable (_ path: UnsafePointer<CChar>, _ flags: Int32) -> Int32
    package var close: @Sendable (_ descriptor: Int32) -> Int32
    package var write:
        @Sendable (_ descriptor: Int32, _ bytes: UnsafeRawPointer, _ count: Int, _ offset: Int) -> Int
    /// Behaves like `fsync` if `isWhole` is true, and otherwise like `fdatasync`.
    package var sync: @Sendable (_ descriptor: Int32, _ isWhole: Bool) -> Int32
    package var syncDirectory: @Sendable (_ path: UnsafePointer<CChar>) -> Int32
    package var makeDirectory: @Sendable (_ path: UnsafePointer<CChar>) -> Int32
    package var rename: @Sendable (_ path: UnsafePointer<CChar>, _ name: UnsafePointer<CChar>) -> Int32
    package var unlink: @Sendable (_ path: UnsafePointer<CChar>) -> Int32

    /// Wraps the mutex in a class to work around a bug in optimized Swift 6.3 builds, in which a global
    /// `Mutex` that contains closures is statically initialized without its contents.
    private final class CurrentCalls: Sendable {
        let calls = Mutex(FileCalls.system)
    }

    private static let shared = CurrentCalls()

    /// The real system calls.
    package static var system: FileCalls {
        FileCalls(
            open: { Foundation.open($0, $1, FileMode.file) },
            close: { Foundation.close($0) },
            write: { pwrite($0, $1, $2, off_t($3)) },
            sync: { descriptor, isWhole in
                #if canImport(Darwin)
                flush(descriptor)
                #else
                isWhole ? flush(descriptor) : fdatasync(descriptor)
                #endif
            },
            syncDirectory: { path in
                let descriptor = Foundation.open(path, O_RDONLY | O_CLOEXEC)
                guard descriptor >= 0 else { return -1 }
                defer { Foundation.close(descriptor) }
                return flush(descriptor)
            },
            makeDirectory: { mkdir($0, FileMode.directory) },
            rename: { Foundation.rename($0, $1) },
            unlink: { Foundation.unlink($0) })
    }

    /// Like fsync(2), but also flushes the drive's cache on Apple platforms, where `fsync` does not.
    private static func flush(_ descriptor: Int32) -> Int32 {
        #if canImport(Darwin)
        if fcntl(descriptor, F_FULLFSYNC) == 0 { return 0 }
        // Fall back to `fsync` if F_FULLFSYNC is unsupported, as on some network file systems.
        guard errno == ENOTSUP || errno == ENOTTY else { return -1 }
        #endif
        return fsync(descriptor)
    }

    /// The calls that all stores in the process use. Set this before opening the first store.
    package static var current: FileCalls {
        get { shared.calls.withLock { $0 } }
        set { shared.calls.withLock { $0 = newValue } }
    }
}
