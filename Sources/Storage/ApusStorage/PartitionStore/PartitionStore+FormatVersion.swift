import ApusBase
import Synchronization

extension PartitionStore {
    /// The format version in the directory's identity file, or nil if the file records none.
    package var markedVersion: FormatVersion? { applier.storeSet.markedVersion }

    /// Raises the directory's format version, so that releases that do not support `version` cannot open it.
    /// Call this before appending the first record in that version. It blocks on disk I/O only if the version
    /// changes.
    package func mark(with version: FormatVersion) throws(StoreError) {
        guard version > markedVersion ?? .v1 else { return }
        try currentIdentity.withLock { (current) throws(StoreError) in
            guard lifecycle.withLock({ !$0.isClosed }) else { throw .closed }
            let next = current.marked(with: version)
            try StoreFile.replace(StoreOpener.identityPath(in: directory), with: IdentityFile.encode(next))
            current = next
            applier.storeSet.markedVersion = next.markedVersion
        }
    }
}

extension StoreIdentity {
    /// Returns a copy whose `markedVersion` is at least `version`.
    func marked(with version: FormatVersion) -> StoreIdentity {
        var identity = self
        identity.markedVersion = max(version, markedVersion ?? version)
        return identity
    }
}
