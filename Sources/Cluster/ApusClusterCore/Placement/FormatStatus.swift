import ApusBase

/// A node's release and format versions, as it reports them to every other member.
///
///     version u8 | release string | supported u8 | automatic u8 | marked u8 | requested u8 | [low disk u8]
///     | [report] | [SQLite version string | set-aside count varint] | [differing partitions] | [first era]
///
/// A later release may append fields, which this decoder skips.
package struct FormatStatus: Hashable, Sendable {
    static let version: UInt8 = 1

    package var release: String
    /// The newest version that the node's program can read.
    package var supportedVersion: FormatVersion
    /// The newest version to which this node's configuration allows an automatic upgrade, without `apus
    /// cluster upgrade`.
    package var automaticVersion: FormatVersion
    /// The format version recorded in the node's data directory.
    package var markedVersion: FormatVersion
    /// The version with which this node asks all members to mark their data directories, or `.v1` if it is
    /// not coordinating an upgrade.
    package var requestedVersion: FormatVersion
    /// Whether the node's free disk space is below its reserve. It is encoded if it is true or a report
    /// follows.
    package var isLowOnDisk = false
    /// The node's disk space and broken links.
    package var report: NodeReport?
    /// The version of the node's SQLite library. It is encoded only after a report.
    package var sqliteVersion: String?
    /// The highest first era in the node's replicas, or nil until the node has read them for the upgrade to
    /// format version 11. It is encoded only after the SQLite version.
    package var firstEra: MessageEra?

    package init(
        release: String, supported: FormatVersion, automatic: FormatVersion, marked: FormatVersion = .v1,
        requested: FormatVersion = .v1
    ) {
        self.release = release
        self.supportedVersion = supported
        self.automaticVersion = automatic
        self.markedVersion = marked
        self.requestedVersion = requested
    }

    /// Encodes the status as the payload of a format status frame.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: 32)
        writer.string(release)
        for version in [supportedVersion, automaticVersion, markedVersion, requestedVersion] {
            version.encode(into: &writer)
        }
        if isLowOnDisk || report != nil { writer.byte(isLowOnDisk ? 1 : 0) }
        report?.encode(into: &writer)
        if let report, let sqliteVersion {
            writer.string(sqliteVersion)
            writer.varint(report.setAsideCount)
            if !report.differingPartitions.isEmpty || firstEra != nil {
                writer.values(report.differingPartitions)
            }
            firstEra?.encode(into: &writer)
        }
        return writer.bytes
    }

    /// Decodes the payload of a format status frame.
    package static func decode(_ bytes: [UInt8]) throws(WireError) -> FormatStatus {
        var reader = try ByteReader(versioned: bytes, "format status", newest: version)
        var status = FormatStatus(
            release: try reader.string(), supported: try FormatVersion(from: &reader),
            automatic: try FormatVersion(from: &reader), marked: try FormatVersion(from: &reader),
            requested: try FormatVersion(from: &reader))
        if reader.peek() != nil { status.isLowOnDisk = try reader.byte() == 1 }
        if reader.peek() != nil {
            status.report = try NodeReport(from: &reader)
        }
        if reader.peek() != nil {
            status.sqliteVersion = try reader.string()
            status.report?.setAsideCount = try reader.count("set-aside copies", limit: NodeReport.bytesMax)
        }
        if reader.peek() != nil {
            status.report?.differingPartitions = try reader.values(
                "differing partitions", limit: NodeReport.listedPartitionsMax)
        }
        if status.supportedVersion.supports(.mappedFirstEra), reader.peek() != nil {
            status.firstEra = try MessageEra(from: &reader)
        }
        return status
    }
}
