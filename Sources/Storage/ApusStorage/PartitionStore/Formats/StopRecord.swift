import ApusBase
import ApusReplicationCore

/// The commit positions that a member stores at a graceful stop (R300).
///
///     version u8 | count varint | count x (partition varint, epoch varint, position varint) | crc32c u32
package struct StopRecord: Hashable, Sendable {
    private static let version: UInt8 = 1
    private static let partitionsMax: Int = 65_536

    package var commits: [PartitionID: FinalCommit]

    package init(commits: [PartitionID: FinalCommit]) { self.commits = commits }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version)
        writer.varint(commits.count)
        for (partition, commit) in commits.sorted(by: { $0.key < $1.key }) {
            writer.varint(UInt64(partition.rawValue))
            writer.varint(commit.epoch.rawValue)
            writer.varint(commit.position.rawValue)
        }
        writer.fixed(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> StopRecord {
        var reader = try ByteReader(versioned: bytes, "stop record", newest: version)
        var record = StopRecord(commits: [:])
        for _ in 0..<(try reader.count("partitions", limit: partitionsMax)) {
            let partition = PartitionID(try reader.count("partition", limit: partitionsMax - 1))
            let epoch = Epoch(rawValue: try reader.varint())
            record.commits[partition] = FinalCommit(
                epoch: epoch, position: LogPosition(rawValue: try reader.varint()))
        }
        guard record.encoded() == bytes else { throw .checksum(what: "stop record") }
        return record
    }
}
