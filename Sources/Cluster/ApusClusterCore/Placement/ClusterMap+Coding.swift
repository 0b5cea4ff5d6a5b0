import ApusBase
import ApusProtocol

extension ClusterMap: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        version = try MapVersion(from: &reader)
        constants = try ClusterConstants(from: &reader)
        settings = try ClusterSettings(from: &reader)
        settingsRevision = try Revision(from: &reader)
        voters = try VoterList(from: &reader)
        nodes = try reader.values("nodes", limit: Self.nodesMax)
        partitions = try reader.values("partitions", limit: constants.ring.partitionCount)
        if constants.formats.supportsAccessTokens { access = try AccessTable(from: &reader) }
        if formatVersion >= .v4 { highestRemovedNode = try NodeID(from: &reader) }
        if formatVersion >= .v5 {
            bootstrap = try reader.optionalValue()
            slowNodes = try reader.values("slow nodes", limit: Self.nodesMax)
        }
        if formatVersion.supports(.mappedFirstEra) { firstEra = try MessageEra(from: &reader) }
        if let breach = firstViolation() { throw .invalid(breach) }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.fields(version, constants, settings, settingsRevision, voters)
        writer.values(nodes)
        writer.values(partitions)
        if constants.formats.supportsAccessTokens { access.encode(into: &writer) }
        if formatVersion >= .v4 { highestRemovedNode.encode(into: &writer) }
        if formatVersion >= .v5 {
            writer.optionalValue(bootstrap)
            writer.values(slowNodes)
        }
        if formatVersion.supports(.mappedFirstEra) { firstEra.encode(into: &writer) }
    }
}
