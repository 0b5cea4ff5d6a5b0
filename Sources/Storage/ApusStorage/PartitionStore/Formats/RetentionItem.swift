import ApusBase

/// The item IDs and encoding of the `.retention` item space. Every value is a timestamp.
///
/// An actor stores up to two items, under `lastUseID` and `exemptionID`. A partition stores one item for each
/// kind that has a retention policy, keyed by kind name, with the time at which usage tracking began.
package enum RetentionItem {
    private static let version: UInt8 = 1

    /// The ID of the item that stores an upper bound on the actor's last-use time.
    package static let lastUseID: [UInt8] = [1]
    /// The ID of the item that exempts the actor from its retention policy. Its value is the time of the
    /// exemption.
    package static let exemptionID: [UInt8] = ActorImage.retentionExemptionID

    /// Encodes a time in microseconds since 1970.
    package static func encode(_ time: UInt64) -> [UInt8] {
        var writer = ByteWriter(version: version, capacity: 11)
        writer.varint(time)
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> UInt64 {
        var reader = try ByteReader(versioned: bytes, "retention item", newest: version)
        let time = try reader.varint()
        try reader.finish()
        return time
    }
}
