import ApusBase

extension ClusterState {
    static let formatVersion: UInt8 = 1

    /// Encodes the state as a Raft snapshot. `disabledRules` is not included.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(
            version: Self.formatVersion, capacity: 1024 + 96 * (map?.partitions.count ?? 0))
        writer.varint(appliedIndex)
        writer.varint(lastNodeID)
        writer.values(auditLog)
        writer.optionalValue(map)
        return writer.bytes
    }

    /// Decodes a snapshot, and rejects it if it violates the state's invariants.
    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ClusterState {
        var reader = try ByteReader(versioned: bytes, "cluster state", newest: formatVersion)
        var state = ClusterState()
        state.appliedIndex = try reader.varint()
        state.lastNodeID = try reader.varint()
        state.auditLog = try reader.values("audit", limit: AuditEntry.retainedMax)
        state.map = try reader.optionalValue()
        try reader.finish()
        guard state.appliedIndex >= state.map?.version.rawValue ?? 0,
            max(state.appliedIndex, state.lastNodeID) <= ClusterMap.counterMax,
            state.map?.nodes.last.map({ $0.id.rawValue <= state.lastNodeID }) ?? true
        else { throw .invalid("the counters of the cluster state are inconsistent") }
        return state
    }
}
