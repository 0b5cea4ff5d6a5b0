import ApusBase

/// The contents of the file `cluster/map`: the newest committed partition map that a member has reported.
///
/// The file is a `MapUpdate` with the whole map. A CRC-32C of those bytes follows, except in
/// files from before format version 9.
package struct SavedMap: Hashable, Sendable {
    private static let checksumBytes: Int = 4

    package let map: ClusterMap
    /// Whether a checksum protects the map. Without one, the map may be damaged. It may also be very old,
    /// because earlier releases do not update the file on a voter.
    package let isVerified: Bool

    package static func encode(_ map: ClusterMap) -> [UInt8] {
        let bytes: [UInt8] = MapUpdate.snapshot(map).encoded()
        return bytes + checksum(of: bytes)
    }

    /// Returns nil if the bytes are damaged, or come from a newer release.
    package init?(decoding bytes: [UInt8]) {
        let body = Array(bytes.dropLast(Self.checksumBytes))
        isVerified = bytes.suffix(Self.checksumBytes).elementsEqual(Self.checksum(of: body))
        guard case .snapshot(let map)? = try? MapUpdate.decode(isVerified ? body : bytes) else { return nil }
        self.map = map
    }

    private static func checksum(of bytes: [UInt8]) -> [UInt8] {
        var writer = ByteWriter(capacity: checksumBytes)
        writer.fixed(CRC32C.checksum(bytes))
        return writer.bytes
    }
}

extension Raft.PersistentState {
    /// Returns the map after all entries, including uncommitted ones, or nil if the log has no map.
    package func latestMap() throws -> ClusterMap? {
        guard !snapshot.state.isEmpty else { return nil }
        var state = try ClusterState.decode(snapshot.state)
        for entry in entries {
            guard case .command(let bytes) = entry.payload else { continue }
            _ = state.apply(try ClusterEntry.decode(bytes), at: entry.index)
        }
        return state.map
    }
}
