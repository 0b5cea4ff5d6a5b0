import ApusBase
import ApusProtocol

extension ClusterEntry {
    static let formatVersion: UInt8 = 1

    /// Encodes the entry for the Raft log. All future releases must be able to decode it.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.formatVersion, capacity: 64 * commands.count)
        time.encode(into: &writer)
        writer.values(commands)
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ClusterEntry {
        var reader = try ByteReader(versioned: bytes, "cluster entry", newest: formatVersion)
        let entry = ClusterEntry(
            time: try Timestamp(from: &reader), commands: try reader.values("commands", limit: commandsMax))
        try reader.finish()
        return entry
    }
}

extension Command: WireValue {
    /// The first byte of an encoded command. Never reuse a value.
    private enum CommandTag: UInt8, WireValue {
        case initialize = 1
        case register, confirm, nodeDown, drain, leave, changeInSync, promote, forcePromote, addLearner
        case removeReplica, setTargets, changeVoters, changeSettings, grantAccess, revokeAccess
        case raiseFormatVersion, awaitNodes, placePartitions, markSlow, awaitShares, holdShare
        case raiseFirstEra
    }

    package init(from reader: inout ByteReader) throws(WireError) {
        switch try CommandTag(from: &reader) {
        case .initialize:
            self = .initialize(
                try ClusterConstants(from: &reader), try ClusterSettings(from: &reader),
                store: try StoreID(from: &reader), try NodeProfile(from: &reader))
        case .register: self = .register(try Registration(from: &reader))
        case .confirm: self = .confirm(try NodeIncarnation(from: &reader))
        case .nodeDown:
            self = .nodeDown(
                try NodeID(from: &reader), try Incarnation(from: &reader), try DownEvidence(from: &reader))
        case .drain:
            self = .drain(try NodeID(from: &reader), try Incarnation(from: &reader), try reader.bool())
        case .leave: self = .leave(try NodeID(from: &reader), try Incarnation(from: &reader))
        case .changeInSync:
            self = .changeInSync(
                try PartitionID(from: &reader), try Epoch(from: &reader), try Revision(from: &reader),
                try InSyncChange(from: &reader))
        case .promote:
            self = .promote(
                try PartitionID(from: &reader), try Revision(from: &reader),
                to: try NodeIncarnation(from: &reader))
        case .forcePromote:
            self = .forcePromote(
                try PartitionID(from: &reader), try Revision(from: &reader),
                to: try NodeIncarnation(from: &reader),
                acceptsDataLoss: try reader.bool())
        case .addLearner:
            self = .addLearner(
                try PartitionID(from: &reader), try Revision(from: &reader), try ReplicaID(from: &reader))
        case .removeReplica:
            self = .removeReplica(
                try PartitionID(from: &reader), try Revision(from: &reader), try ReplicaID(from: &reader))
        case .setTargets:
            self = .setTargets(
                try reader.values("targets", limit: 65_536), try MapVersion(from: &reader))
        case .changeVoters:
            self = .changeVoters(try VoterChange(from: &reader), try Revision(from: &reader))
        case .changeSettings:
            self = .changeSettings(try ClusterSettings(from: &reader), try Revision(from: &reader))
        case .grantAccess: self = .grantAccess(try AccessGrant(from: &reader))
        case .revokeAccess: self = .revokeAccess(digest: try reader.blob())
        case .raiseFormatVersion:
            self = .raiseFormatVersion(
                try FormatVersion(from: &reader),
                members: try reader.values("members", limit: ClusterMap.nodesMax))
        case .awaitNodes:
            self = .awaitNodes(count: Int(clamping: try reader.varint()), hasData: try reader.bool())
        case .placePartitions:
            self = .placePartitions(
                try reader.values("targets", limit: 65_536), try MapVersion(from: &reader))
        case .markSlow: self = .markSlow(try NodeID(from: &reader), try reader.bool())
        case .awaitShares:
            self = .awaitShares(
                try RestoreShare(from: &reader), nodeCount: Int(clamping: try reader.varint()))
        case .holdShare: self = .holdShare(try reader.optionalValue(), try StoreID(from: &reader))
        case .raiseFirstEra: self = .raiseFirstEra(try MessageEra(from: &reader))
        }
    }

    package func encode(into writer: inout ByteWriter) {
        func write(_ tag: CommandTag, _ values: any WireValue...) {
            tag.encode(into: &writer)
            for value in values { value.encode(into: &writer) }
        }
        switch self {
        case .initialize(let constants, let settings, let store, let profile):
            write(.initialize, constants, settings, store, profile)
        case .register(let registration): write(.register, registration)
        case .confirm(let instance): write(.confirm, instance)
        case .nodeDown(let node, let incarnation, let evidence): write(.nodeDown, node, incarnation, evidence)
        case .drain(let node, let incarnation, let wanted): write(.drain, node, incarnation, wanted)
        case .leave(let node, let incarnation): write(.leave, node, incarnation)
        case .changeInSync(let partition, let epoch, let revision, let change):
            write(.changeInSync, partition, epoch, revision, change)
        case .promote(let partition, let revision, let instance):
            write(.promote, partition, revision, instance)
        case .forcePromote(let partition, let revision, let instance, let acceptsDataLoss):
            write(.forcePromote, partition, revision, instance, acceptsDataLoss)
        case .addLearner(let partition, let revision, let replica):
            write(.addLearner, partition, revision, replica)
        case .removeReplica(let partition, let revision, let replica):
            write(.removeReplica, partition, revision, replica)
        case .setTargets(let assignments, let version):
            write(.setTargets)
            writer.values(assignments)
            version.encode(into: &writer)
        case .changeVoters(let change, let revision): write(.changeVoters, change, revision)
        case .changeSettings(let settings, let revision): write(.changeSettings, settings, revision)
        case .grantAccess(let grant): write(.grantAccess, grant)
        case .revokeAccess(let digest):
            write(.revokeAccess)
            writer.blob(digest)
        case .raiseFormatVersion(let version, let members):
            write(.raiseFormatVersion, version)
            writer.values(members)
        case .awaitNodes(let count, let hasData):
            write(.awaitNodes)
            writer.varint(UInt64(clamping: count))
            writer.bool(hasData)
        case .placePartitions(let assignments, let version):
            write(.placePartitions)
            writer.values(assignments)
            version.encode(into: &writer)
        case .markSlow(let node, let isSlow): write(.markSlow, node, isSlow)
        case .awaitShares(let share, let nodeCount):
            write(.awaitShares, share)
            writer.varint(UInt64(clamping: nodeCount))
        case .holdShare(let share, let store):
            write(.holdShare)
            writer.optionalValue(share)
            store.encode(into: &writer)
        case .raiseFirstEra(let era): write(.raiseFirstEra, era)
        }
    }
}

extension DownEvidence: WireValue {}
extension FormatVersion: WireValue {}
extension AccessGrant: WireValue {}

extension Registration: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        cluster = try ClusterID(from: &reader)
        node = try reader.optionalValue()
        store = try StoreID(from: &reader)
        lastIncarnation = try Incarnation(from: &reader)
        profile = try NodeProfile(from: &reader)
        formats = try FormatVersions(from: &reader)
    }

    package func encode(into writer: inout ByteWriter) {
        cluster.encode(into: &writer)
        writer.optionalValue(node)
        writer.fields(store, lastIncarnation, profile, formats)
    }
}

extension InSyncChange: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        switch try reader.byte() {
        case 1: self = .drop(try ReplicaID(from: &reader))
        case 2: self = .add(try NodeIncarnation(from: &reader))
        case let tag: throw .unknown(what: "in-sync set change", value: UInt64(tag))
        }
    }

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .drop(let replica): writer.tagged(1, replica)
        case .add(let instance): writer.tagged(2, instance)
        }
    }
}

extension TargetAssignment: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        self.init(
            partition: try PartitionID(from: &reader),
            nodes: try reader.values("targets", limit: ClusterSettings.replicationFactorMax))
    }

    package func encode(into writer: inout ByteWriter) {
        partition.encode(into: &writer)
        writer.values(nodes)
    }
}

extension VoterChange: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        let tag = try reader.byte()
        let replica = try ReplicaID(from: &reader)
        switch tag {
        case 1: self = .addLearner(replica)
        case 2: self = .promote(replica)
        case 3: self = .remove(replica)
        default: throw .unknown(what: "voter change", value: UInt64(tag))
        }
    }

    package func encode(into writer: inout ByteWriter) {
        let (tag, replica): (UInt8, ReplicaID) =
            switch self {
            case .addLearner(let replica): (1, replica)
            case .promote(let replica): (2, replica)
            case .remove(let replica): (3, replica)
            }
        writer.tagged(tag, replica)
    }
}
