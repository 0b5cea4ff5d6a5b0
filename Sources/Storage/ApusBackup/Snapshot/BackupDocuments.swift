// The JSON responses of `/backup`, which nodes write and `apus backup` reads.

/// The response to `POST /backup/hold`, which briefly pauses message delivery between actors.
package struct BackupNode: Hashable, Sendable, Codable {
    package var cluster: String
    package var node: UInt64
    /// The partition count. The count and `seed` determine the partition of each actor, and are the same on
    /// all nodes.
    package var partitions: Int
    package var seed: String

    package init(cluster: String, node: UInt64, partitions: Int, seed: String) {
        (self.cluster, self.node, self.partitions, self.seed) = (cluster, node, partitions, seed)
    }
}

/// The response to `POST /backup/mark`: the node's partitions, which stay frozen until `POST /backup/end`.
package struct BackupMarks: Hashable, Sendable, Codable {
    package struct Mark: Hashable, Sendable, Codable {
        package var partition: UInt32
        /// The position of the last applied record. `hash` is the hexadecimal chain hash at that position.
        package var position: UInt64
        package var hash: String
        /// The size of the state store file.
        package var bytes: Int

        package init(partition: UInt32, position: UInt64, hash: String, bytes: Int) {
            (self.partition, self.position, self.hash, self.bytes) = (partition, position, hash, bytes)
        }
    }
    /// The partitions that have ever stored data.
    package var marks: [Mark]
    /// The partitions that the node serves but that have never stored data.
    package var empty: [UInt32]
    /// The size of each chunk that `GET /backup/{partition}/{piece}` returns.
    package var pieceBytes: Int

    package init(marks: [Mark], empty: [UInt32], pieceBytes: Int) {
        (self.marks, self.empty, self.pieceBytes) = (marks, empty, pieceBytes)
    }
}

/// The response to `POST /backup/flow`, which resumes message delivery.
package struct BackupFlow: Hashable, Sendable, Codable {
    /// Whether message delivery has been paused continuously since `POST /backup/hold`. If not, the
    /// partitions that different nodes froze may be inconsistent with each other.
    package var held: Bool

    package init(held: Bool) { self.held = held }
}
