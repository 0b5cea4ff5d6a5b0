import ApusMesh
import ApusStorage
import Synchronization

/// The traffic counters of one cluster process since it started.
package struct MemberTraffic: Hashable, Sendable, Codable {
    /// The number of records that local actors wrote.
    package var records: UInt64
    package var recordBytes: UInt64
    /// All bytes sent to other nodes, including TLS overhead.
    package var meshBytes: UInt64
    /// The number of journal group commits, each with one fsync. Includes commits of replicated records.
    package var journalCommits: UInt64
}

extension ClusterMember {
    package var traffic: MemberTraffic {
        MemberTraffic(
            records: replicas.inbox.recordsTotal.load(ordering: .relaxed),
            recordBytes: replicas.inbox.recordBytesTotal.load(ordering: .relaxed),
            meshBytes: transport.bytesWritten, journalCommits: replicas.store.commitCount)
    }
}
