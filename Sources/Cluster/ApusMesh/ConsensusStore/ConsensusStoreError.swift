import ApusBase
import ApusClusterCore
import ApusStorage

/// An error in reading or writing the Raft state. Each description includes a remedy.
package enum ConsensusStoreError: Error, Hashable, Sendable, CustomStringConvertible {
    /// Another process, or another store of this process, has the files open.
    case locked(path: String)
    /// A file or directory is not writable.
    case readOnly(path: String)
    /// The disk is full, or the quota or page limit is reached.
    case full(path: String)
    /// The stored data is corrupt or incomplete (D15, R13).
    case damaged(path: String, detail: String)
    /// The files belong to another replica, probably because the directory was copied.
    case foreign(path: String, owner: ReplicaID)
    /// A newer version of this program wrote the files.
    case newerFormat(path: String, detail: String)
    /// The write was rejected because the entry at this index is not contiguous with the stored log.
    case contradiction(at: Raft.Index)
    /// A system call failed.
    case io(operation: String, path: String, reason: String)
    /// The store's directory cannot be created at its path.
    case configuration(String)

    package var description: String {
        switch self {
        case .locked(let path):
            "\(path) is in use by another process; stop that process first"
        case .readOnly(let path):
            "cannot write to \(path); give this user write permission or mount the volume read-write"
        case .full(let path):
            """
            no disk space left for \(path), or no free inodes; free or add space and restart (no \
            acknowledged data was lost)
            """
        case .damaged(let path, let detail):
            """
            \(path) is damaged (\(detail)); restart the node to rebuild it from the other nodes
            """
        case .foreign(let path, let owner):
            "\(path) belongs to replica \(owner); do not copy files between nodes"
        case .newerFormat(let path, let detail):
            "\(path) was written by a newer release (\(detail)); run that release"
        case .contradiction(let index):
            "entry \(index) does not follow the stored log; this is a bug in Apus, please report it"
        case .io(let operation, let path, let reason):
            "\(operation) failed for \(path): \(reason); check the disk and the system log, then restart"
        case .configuration(let reason): "\(reason); correct the configuration"
        }
    }

    init(_ error: SQLiteError, path: String) {
        if error.isFull {
            self = .full(path: path)
        } else if error.isReadOnly {
            self = .readOnly(path: path)
        } else if error.isBusy {
            self = .locked(path: path)
        } else if error.isIOError || error.isOpenFailure {
            self = .io(operation: error.operation, path: path, reason: error.message)
        } else {
            // The store's statements cannot fail on an intact file, so any other error indicates corruption.
            self = .damaged(path: path, detail: error.description)
        }
    }
}
