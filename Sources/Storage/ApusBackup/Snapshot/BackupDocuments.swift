// The JSON responses of `/backup`, which nodes write and `apus backup` reads.

/// The response to `POST /backup/hold`, which briefly pauses message delivery between actors.
struct BackupNode: Sendable, Codable {
    var cluster: String
    var node: UInt64
    /// The partition count. The count and `seed` determine the partition of each actor, and are the same on
    /// all nodes.
    var partitions: Int
    var seed: String
    /// The name under which the deployment writes backups. Nodes of earlier releases omit it.
    var timeline: String?
    /// The node's record of its backups, including this one. Nodes of earlier releases omit it.
    var lineage: BackupLineage?
    /// The places in which the node keeps earlier data. Nodes of earlier releases omit them.
    var otherCopies: [String]?
}

/// The response to `POST /backup/mark`: the node's partitions, which stay frozen until `POST /backup/end`.
struct BackupMarks: Sendable, Codable {
    /// The partitions that have ever stored data, without file names.
    var marks: [BackupManifest.Part] = []
    /// The partitions that the node serves but that have never stored data.
    var empty: [UInt32] = []
    /// The size of each chunk that `GET /backup/{partition}/{piece}` returns.
    var pieceBytes: Int = 0
}

/// The response to `POST /backup/flow`, which resumes message delivery.
struct BackupFlow: Sendable, Codable {
    /// Whether message delivery has been paused continuously since `POST /backup/hold`. If not, the
    /// partitions that different nodes froze may be inconsistent with each other.
    var held: Bool
}
