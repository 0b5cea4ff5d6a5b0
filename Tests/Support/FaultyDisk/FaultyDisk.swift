import ApusStorage
import CFaultyDisk
import Foundation

/// A directory that simulates power loss, I/O errors, a full disk and bit rot. The faults affect both
/// SQLite's files and the files that the stores write directly.
///
/// The files are real, so tests use the real SQLite. A C shim injects the faults. Not thread-safe.
package final class FaultyDisk {
    /// A way in which a disk operation fails.
    package enum Fault: CaseIterable, Sendable {
        /// A write fails and writes nothing.
        case writeError
        /// A write fails after writing part of its data.
        case shortWrite
        /// A sync fails and loses some unsynced data. The next sync succeeds.
        case syncError
        /// The disk becomes full, so files can no longer grow.
        case full

        fileprivate var number: apus_disk_fault {
            switch self {
            case .writeError: APUS_DISK_WRITE_ERROR
            case .shortWrite: APUS_DISK_SHORT_WRITE
            case .syncError: APUS_DISK_SYNC_ERROR
            case .full: APUS_DISK_FULL
            }
        }
    }

    /// The root directory of the simulated disk.
    package let root: String
    private let handle: OpaquePointer

    /// Creates an empty disk in the existing directory `parent`, or by default in tmpfs if available.
    package init(in parent: String? = nil) {
        Self.install
        let base = parent ?? (access("/dev/shm", W_OK) == 0 ? "/dev/shm" : NSTemporaryDirectory())
        // Resolve symbolic links, as SQLite does, so that the paths that it opens start with `root`.
        let real = URL(fileURLWithPath: base).resolvingSymlinksInPath().path
        root = real + "/apus-disk-\(getpid())-\(UUID().uuidString.prefix(8))"
        mkdir(root, 0o755)
        handle = apus_disk_create(root)
    }

    deinit {
        apus_disk_destroy(handle)
        for path in [root, root + ".graves"] { try? FileManager.default.removeItem(atPath: path) }
    }

    private static let install: Void = {
        apus_disk_install()
        var calls = FileCalls.system
        calls.open = { apus_file_open($0, $1, mode_t(FileMode.file)) }
        calls.close = { apus_file_close($0) }
        calls.write = { Int(apus_file_write($0, $1, $2, Int64($3))) }
        calls.sync = { apus_file_sync($0, $1 ? 1 : 0) }
        calls.syncDirectory = { apus_file_sync_directory($0) }
        calls.makeDirectory = { apus_file_make_directory($0, mode_t(FileMode.directory)) }
        calls.rename = { apus_file_rename($0, $1) }
        calls.unlink = { apus_file_unlink($0) }
        FileCalls.current = calls
    }()

    /// Simulates a power failure, which randomly keeps or reverts each unsynced 512-byte sector. All files on
    /// the disk must be closed first.
    package func crash(seed: UInt64) {
        // Require closed files, because their owners could otherwise keep using cached data that the crash
        // reverts.
        precondition(openFiles == 0, "\(openFiles) files are open")
        apus_disk_crash(handle, seed)
    }

    /// Arms a fault. Of the operations that the fault applies to, the next `count` succeed and the following
    /// one fails.
    package func fail(_ fault: Fault, after count: Int = 0) {
        apus_disk_fail(handle, fault.number, UInt64(count))
    }

    /// Allows `count` more operations and fails all later ones, as if the process had been killed at that
    /// point.
    package func failAll(after count: Int = 0) { apus_disk_die(handle, UInt64(count)) }

    /// Clears all faults.
    package func heal() { apus_disk_heal(handle) }

    /// Whether a fault has occurred since the last `heal`.
    package var hasFailed: Bool { apus_disk_has_failed(handle) != 0 }

    /// Whether every operation fails.
    package var isDead: Bool { apus_disk_is_dead(handle) != 0 }
    /// Whether files can no longer grow.
    package var isFull: Bool { apus_disk_is_full(handle) != 0 }

    /// Sets whether syncs report success without making data durable.
    package func setIgnoresSyncs(_ isLying: Bool) { apus_disk_set_lying(handle, isLying ? 1 : 0) }

    /// Flips a bit in a file. Returns the byte's offset, or nil if the file is empty or missing.
    package func flipBit(_ path: String, seed: UInt64) -> Int? {
        let place = apus_disk_rot(handle, path, seed)
        return place < 0 ? nil : Int(place)
    }

    package var openFiles: Int { Int(apus_disk_open_files(handle)) }
    /// The number of writes, truncations, syncs and directory changes so far.
    package var operationCount: UInt64 { apus_disk_operations(handle) }
    /// A hash of the sequence of operations, excluding their data.
    package var traceHash: UInt64 { apus_disk_trace(handle) }

    /// Seeds SQLite's random number generator. It is process-wide, so use this only in a single-threaded
    /// process.
    package static func seedSQLite(_ seed: UInt64) { apus_disk_seed_sqlite(seed) }
}
