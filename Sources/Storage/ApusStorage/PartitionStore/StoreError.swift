import ApusBase

/// A storage failure. Each description includes a remedy.
package enum StoreError: Error, Hashable, Sendable, CustomStringConvertible {
    /// Another process, or another store of this process, has the directory open.
    case locked(directory: String)
    /// A file or directory is not writable.
    case readOnly(path: String)
    /// The disk is full, or the quota or the journal's page limit is reached. No acknowledged data is lost.
    case full(path: String)
    /// Stored data is corrupt or missing (D15, R13).
    case damaged(what: String, detail: String)
    /// One partition's state store is corrupt, missing or outdated. The other partitions work (D100).
    case partitionDamaged(PartitionID, detail: String)
    /// A newer version of this program wrote the directory.
    case newerFormat(what: String, found: Int, newest: Int)
    /// The data has a valid checksum, but contains a record type or an operation from a newer release.
    case unknownFormat(what: String, detail: String)
    /// The configuration is invalid or does not match the data directory. The text includes any remedy.
    case configuration(String)
    /// A system call failed.
    case io(operation: String, path: String, reason: String)
    /// The store was closed, or stopped after an earlier error.
    case closed

    package var description: String {
        switch self {
        case .locked(let directory):
            "the data directory \(directory) is in use by another process; stop that process first"
        case .readOnly(let path):
            "cannot write to \(path); give this user write permission or mount the volume read-write"
        case .full(let path):
            """
            no disk space left for \(path), or no free inodes; free or add space and restart (no \
            acknowledged data was lost)
            """
        case .damaged(let what, let detail):
            """
            \(what) is damaged (\(detail)); restart a cluster member to rebuild it from the other \
            nodes; on a single node, copy the readable data to a new directory with `apus salvage`, or use \
            `apus backup restore`
            """
        case .partitionDamaged(let partition, let detail):
            """
            the state store of partition \(partition.rawValue) is damaged (\(detail)); it recovers \
            automatically if the disk error is temporary or another replica is intact; otherwise stop the \
            node and run `apus salvage` (`apus cluster recover` for a cluster), or use `apus backup restore`
            """
        case .newerFormat(let what, let found, let newest):
            """
            \(what) has format \(found), but this program supports formats up to \(newest); run the newer \
            release
            """
        case .unknownFormat(let what, let detail):
            "\(what) was written by a newer release (\(detail)); start this node with that release"
        case .configuration(let reason):
            reason
        case .io(let operation, let path, let reason):
            "\(operation) failed for \(path): \(reason); check the disk and the system log, then restart"
        case .closed:
            "the store is closed; open it again"
        }
    }

    /// Whether a failed read may succeed later, for example because another program had locked the file, the
    /// process ran out of file descriptors, or another replica will take over.
    package var isTransient: Bool {
        switch self {
        case .locked, .io, .full, .partitionDamaged: true
        default: false
        }
    }
}
