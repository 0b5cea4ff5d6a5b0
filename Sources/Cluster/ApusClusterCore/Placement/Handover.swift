import ApusBase

/// The leader's request that an owner drain a partition and pass it to a successor
/// (`docs/internals/decisions/0016-planned-ownership-handover.md`).
///
/// The request is advisory. Ownership changes only through `command`, which is equally safe if the leader
/// proposes it without the owner's cooperation (R1, R4).
package struct Handover: Hashable, Sendable {
    /// The maximum number of handovers in one message, which exceeds the size of any plan.
    package static let countMax = 4_096

    package var partition: PartitionID
    /// The current owner's epoch.
    package var epoch: Epoch
    /// The partition revision on which the decision was based.
    package var revision: Revision
    package var successor: NodeIncarnation

    package var command: Command { .promote(partition, revision, to: successor) }
}

extension Handover: WireValue {
    package static let formatVersion: UInt8 = 1

    package init(from reader: inout ByteReader) throws(WireError) {
        partition = try PartitionID(from: &reader)
        epoch = try Epoch(from: &reader)
        revision = try Revision(from: &reader)
        successor = try NodeIncarnation(from: &reader)
    }

    package func encode(into writer: inout ByteWriter) {
        writer.fields(partition, epoch, revision, successor)
    }

    package static func encode(_ handovers: [Handover]) -> [UInt8] {
        var writer = ByteWriter(version: formatVersion, capacity: 16 + 40 * handovers.count)
        writer.values(handovers)
        return writer.bytes
    }

    /// Decodes exactly one message. Trailing bytes are an error.
    package static func decode(_ bytes: [UInt8]) throws(WireError) -> [Handover] {
        var reader = try ByteReader(versioned: bytes, "handover", newest: formatVersion)
        let handovers: [Handover] = try reader.values("handovers", limit: countMax)
        try reader.finish()
        return handovers
    }
}
