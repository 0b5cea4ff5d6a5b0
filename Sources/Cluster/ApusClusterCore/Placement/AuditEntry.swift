import ApusBase

/// An entry in the cluster's audit log.
package struct AuditEntry: Hashable, Sendable {
    /// The number of recent entries that `ClusterState` retains.
    package static let retainedMax = 256

    /// The index of the Raft entry that caused the event.
    package var index: UInt64
    package var time: Timestamp
    package var event: Event

    package enum Event: Hashable, Sendable {
        case initialized
        case registered(NodeIncarnation)
        case diskReplaced(NodeIncarnation, former: StoreID)
        case down(NodeIncarnation, DownEvidence)
        case draining(NodeID, Bool)
        case left(NodeIncarnation)
        case dataLossAccepted(PartitionID, NodeIncarnation, generation: UInt32)
        case settings(ClusterSettings)
        case voters(VoterChange)
    }
}

extension AuditEntry: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        index = try reader.varint()
        time = try Timestamp(from: &reader)
        event = try Event(from: &reader)
    }

    package func encode(into writer: inout ByteWriter) {
        writer.varint(index)
        writer.fields(time, event)
    }
}

extension AuditEntry.Event: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        switch try reader.byte() {
        case 1: self = .initialized
        case 2: self = .registered(try NodeIncarnation(from: &reader))
        case 3: self = .diskReplaced(try NodeIncarnation(from: &reader), former: try StoreID(from: &reader))
        case 4: self = .down(try NodeIncarnation(from: &reader), try DownEvidence(from: &reader))
        case 5: self = .draining(try NodeID(from: &reader), try reader.bool())
        case 6: self = .left(try NodeIncarnation(from: &reader))
        case 7:
            let partition = try PartitionID(from: &reader)
            let instance = try NodeIncarnation(from: &reader)
            guard let generation = UInt32(exactly: try reader.varint()) else { throw .integerOverflow }
            self = .dataLossAccepted(partition, instance, generation: generation)
        case 8: self = .settings(try ClusterSettings(from: &reader))
        case 9: self = .voters(try VoterChange(from: &reader))
        case let tag: throw .unknown(what: "audit event", value: UInt64(tag))
        }
    }

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .initialized: writer.byte(1)
        case .registered(let instance): writer.tagged(2, instance)
        case .diskReplaced(let instance, let former): writer.tagged(3, instance, former)
        case .down(let instance, let evidence): writer.tagged(4, instance, evidence)
        case .draining(let node, let isDraining): writer.tagged(5, node, isDraining)
        case .left(let instance): writer.tagged(6, instance)
        case .dataLossAccepted(let partition, let instance, let generation):
            writer.tagged(7, partition, instance)
            writer.varint(UInt64(generation))
        case .settings(let settings): writer.tagged(8, settings)
        case .voters(let change): writer.tagged(9, change)
        }
    }
}
