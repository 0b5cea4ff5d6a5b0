import ApusBase

/// The values that are set when a cluster is bootstrapped. `cluster` and `ring` never change, and every
/// handshake compares them (R16). Only `formats` can change, through a format upgrade.
package struct ClusterConstants: Hashable, Sendable {
    package var cluster: ClusterID
    /// Partition count and hash seed.
    package var ring: HashRing
    package var formats: FormatVersions

    package init(cluster: ClusterID, ring: HashRing, formats: FormatVersions) {
        self.cluster = cluster
        self.ring = ring
        self.formats = formats
    }
}

/// The journal and map format versions: either those that a cluster writes, or the newest that a release can
/// read.
package struct FormatVersions: Hashable, Sendable {
    package var journal: UInt8
    package var map: UInt8

    /// The first map version that contains access tokens.
    package static let mapWithAccessTokens: UInt8 = 2

    package var supportsAccessTokens: Bool { map >= Self.mapWithAccessTokens }

    /// The effective format version, which is the lower of the journal and map versions.
    package var version: FormatVersion { FormatVersion(rawValue: min(journal, map)) }

    package init(_ version: FormatVersion) { self.init(journal: version.rawValue, map: version.rawValue) }

    package init(journal: UInt8, map: UInt8) {
        self.journal = journal
        self.map = map
    }

    /// Returns whether a node that supports these versions can read data in the `written` formats.
    package func canRead(_ written: Self) -> Bool { journal >= written.journal && map >= written.map }
}

/// The cluster settings that can change at run time.
package struct ClusterSettings: Hashable, Sendable {
    package static let replicationFactorMax = 5
    /// The fewest replicas with which one node can stop while every write still reaches two disks.
    package static let defaultReplicationFactor: Int = 3

    /// The desired number of replicas of each partition.
    package var replicationFactor: Int
    /// The minimum number of in-sync replicas that a partition needs to commit records.
    package var inSyncMin: Int
    /// How many voters the control plane should have: an odd number up to `VoterList.votersMax`.
    package var voterTarget: Int

    /// Creates settings. By default, `inSyncMin` is 2 if that leaves a spare replica, and otherwise 1.
    package init(
        replicationFactor: Int = defaultReplicationFactor, inSyncMin: Int? = nil, voterTarget: Int = 3
    ) {
        self.replicationFactor = replicationFactor
        self.inSyncMin = inSyncMin ?? (replicationFactor > 2 ? 2 : 1)
        self.voterTarget = voterTarget
    }

    package var isValid: Bool {
        1...Self.replicationFactorMax ~= replicationFactor && 1...replicationFactor ~= inSyncMin
            && 1...VoterList.votersMax ~= voterTarget && voterTarget % 2 == 1
    }
}

/// The Raft membership as recorded in the partition map. Voters are identified by node and store ID, because
/// a node with a wiped disk could otherwise vote twice in a term.
package struct VoterList: Hashable, Sendable {
    package static let votersMax = 5
    package static let learnersMax = 5

    package internal(set) var revision = Revision(rawValue: 0)
    /// The voters, in ascending order.
    package internal(set) var voters: [ReplicaID]
    /// The members that receive the log but do not vote, in ascending order.
    package internal(set) var learners: [ReplicaID] = []

    package func includes(_ node: NodeID) -> Bool { voters.includes(node) || learners.includes(node) }
}

extension ClusterConstants: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        let cluster = try ClusterID(from: &reader)
        let count = try reader.count("partitions", limit: 65_536)
        let seed = (try reader.fixed(UInt64.self), try reader.fixed(UInt64.self))
        guard let ring = HashRing(partitionCount: count, seed: seed) else {
            throw .invalid("the partition count \(count) is not a power of two")
        }
        self.init(cluster: cluster, ring: ring, formats: try FormatVersions(from: &reader))
    }

    package func encode(into writer: inout ByteWriter) {
        cluster.encode(into: &writer)
        writer.varint(ring.partitionCount)
        writer.fixed(ring.seed.0)
        writer.fixed(ring.seed.1)
        formats.encode(into: &writer)
    }
}

extension FormatVersions: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        self.init(journal: try reader.byte(), map: try reader.byte())
    }

    package func encode(into writer: inout ByteWriter) {
        writer.byte(journal)
        writer.byte(map)
    }
}

extension ClusterSettings: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        self.init(
            replicationFactor: Int(try reader.byte()), inSyncMin: Int(try reader.byte()),
            voterTarget: Int(try reader.byte()))
    }

    package func encode(into writer: inout ByteWriter) {
        for number in [replicationFactor, inSyncMin, voterTarget] { writer.byte(UInt8(clamping: number)) }
    }
}

extension VoterList: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        revision = try Revision(from: &reader)
        voters = try reader.values("voters", limit: Self.votersMax)
        learners = try reader.values("voting learners", limit: Self.learnersMax)
    }

    package func encode(into writer: inout ByteWriter) {
        revision.encode(into: &writer)
        writer.values(voters)
        writer.values(learners)
    }
}
