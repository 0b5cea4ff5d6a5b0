import ApusBase
import ApusReplicationCore
import Synchronization

/// Directory operations for cluster members.
extension PartitionStore {
    /// Formats the unused directory of a new cluster member, whose incarnation must be 0. Does nothing if it
    /// is already formatted for this member. `lock` must be the lock on `directory`.
    package static func format(
        directory: String, as member: StoreIdentity, holding lock: DirectoryLock
    ) throws(StoreError) {
        try withExtendedLifetime(lock) { () throws(StoreError) in
            try StoreOpener(StoreConfiguration(directory: directory, member: member)).format(as: member)
        }
    }

    /// Returns the directory's identity, or nil if it was never formatted.
    package static func storedIdentity(in directory: String) throws(StoreError) -> StoreIdentity? {
        guard let bytes = try StoreFile.read(StoreOpener.identityPath(in: directory)) else { return nil }
        return try IdentityFile.decode(bytes)
    }

    /// Returns whether the directory contains data, even if its identity file is missing.
    package static func containsRecords(in directory: String) throws(StoreError) -> Bool {
        try StoreOpener(StoreConfiguration(directory: directory)).containsRecords()
    }

    /// Durably stores the incarnation that the control plane issued. Call it before acting in that
    /// incarnation (R15).
    ///
    /// It blocks on the disk, so do not call it on an event loop. After an error, the process must stop
    /// (R14).
    /// - Throws: `.configuration` on a single node, or if the incarnation is not newer than the stored one.
    package func recordIncarnation(_ incarnation: Incarnation) throws(StoreError) {
        try currentIdentity.withLock { (current) throws(StoreError) in
            guard current.role == .member else {
                throw .configuration("a single node assigns its own incarnation numbers")
            }
            guard incarnation > current.incarnation else {
                throw .configuration(
                    """
                    the control plane issued incarnation \(incarnation.rawValue), but the disk is already \
                    at \(current.incarnation.rawValue): another process is using a copy of this directory
                    """)
            }
            var next = current
            next.incarnation = incarnation
            try StoreFile.replace(
                StoreOpener.identityPath(in: directory), with: IdentityFile.encode(next))
            current = next
        }
    }

    private var stopRecordPath: String { directory + "/lanes/0/stop" }

    /// Returns the commit positions of the last graceful stop. Without an intact file there are none, as
    /// after a crash.
    package func storedFinalCommits() -> [PartitionID: FinalCommit] {
        let record: StopRecord? = try? StopRecord.decode(StoreFile.read(stopRecordPath) ?? [])
        return record?.commits ?? [:]
    }

    /// Durably stores the commit positions. Call it after the replicas have stopped, and before `close`.
    package func saveFinalCommits(_ commits: [PartitionID: FinalCommit]) throws(StoreError) {
        try StoreFile.replace(stopRecordPath, with: StopRecord(commits: commits).encoded())
    }
}
