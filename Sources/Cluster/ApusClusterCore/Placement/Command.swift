import ApusBase
import ApusProtocol

/// One entry of the control plane's Raft log: a batch of commands, which are validated when they are applied.
///
/// The batch is not atomic, so one outdated promotion does not block the others in a failover. Commands name
/// the revision or incarnation that they expect, so stale proposals, such as a deposed leader's, are
/// rejected.
package struct ClusterEntry: Hashable, Sendable {
    package static let commandsMax = 1 << 17

    /// The proposer's wall-clock time, which is used only for display and grace periods.
    package var time: Timestamp
    package var commands: [Command]

    package init(time: Timestamp, commands: [Command]) {
        self.time = time
        self.commands = commands
    }
}

/// One change of the control plane's state.
package enum Command: Hashable, Sendable {
    /// Creates the cluster with its first node. It succeeds only once.
    case initialize(ClusterConstants, ClusterSettings, store: StoreID, NodeProfile)
    /// Requests a new incarnation for a starting process.
    case register(Registration)
    /// Confirms that the node has persisted its incarnation, and marks it as up.
    case confirm(NodeIncarnation)
    case nodeDown(NodeID, Incarnation, DownEvidence)
    /// Starts (`true`) or cancels (`false`) moving all replicas off a node.
    case drain(NodeID, Incarnation, Bool)
    /// Removes a node that has no replicas and is not a voter.
    case leave(NodeID, Incarnation)
    /// Changes the in-sync set at the owner's request: removes a lagging member, or adds a learner that has
    /// caught up.
    case changeInSync(PartitionID, Epoch, Revision, InSyncChange)
    /// Makes a member of the in-sync set the owner in a new epoch. The in-sync set does not change.
    case promote(PartitionID, Revision, to: NodeIncarnation)
    /// Grants an offline partition to a node that may lack acknowledged records. Only an operator issues this
    /// command.
    case forcePromote(PartitionID, Revision, to: NodeIncarnation, acceptsDataLoss: Bool)
    case addLearner(PartitionID, Revision, ReplicaID)
    /// Removes a learner replica from a partition. In-sync replicas cannot be removed with this command.
    case removeReplica(PartitionID, Revision, ReplicaID)
    /// Sets the nodes on which the given partitions should have replicas. Rejected unless the map still has
    /// the given version.
    case setTargets([TargetAssignment], MapVersion)
    case changeVoters(VoterChange, Revision)
    case changeSettings(ClusterSettings, Revision)
    /// Adds an access token.
    case grantAccess(AccessGrant)
    /// Revokes the access token with this digest.
    case revokeAccess(digest: [UInt8])
    /// Raises the cluster's format version. `members` lists the nodes that have recorded the new version in
    /// their data directories (see `FormatUpgrade`). Rejected if the cluster's members differ from this list.
    case raiseFormatVersion(FormatVersion, members: [ReplicaID])
    /// Makes a new cluster wait for `count` nodes before it places its partitions (see `Bootstrap`).
    case awaitNodes(count: Int, hasData: Bool)
    /// Sets the first targets of a cluster that has waited for its nodes. Rejected unless the map still has
    /// the given version.
    case placePartitions([TargetAssignment], MapVersion)
    /// Adds a node to `ClusterMap.slowNodes` (`true`), or removes it (`false`).
    case markSlow(NodeID, Bool)
    /// Makes a new cluster wait for all shares of a restore, of which its first node holds this one, and then
    /// for `nodeCount` nodes.
    case awaitShares(RestoreShare, nodeCount: Int)
    /// States which share of the restore a joining node's disk holds, if any.
    case holdShare(RestoreShare?, StoreID)
    /// Raises `ClusterMap.firstEra`. A lower era changes nothing.
    case raiseFirstEra(MessageEra)
}

/// A starting process's request for an incarnation.
package struct Registration: Hashable, Sendable {
    package var cluster: ClusterID
    /// The node ID, or nil for a new node that has not been assigned one.
    package var node: NodeID?
    package var store: StoreID
    /// The last incarnation stored on the disk, or 0 for a new disk.
    package var lastIncarnation: Incarnation
    package var profile: NodeProfile
    /// The newest format versions that the process can read.
    package var formats: FormatVersions

    package init(
        cluster: ClusterID, node: NodeID?, store: StoreID, lastIncarnation: Incarnation,
        profile: NodeProfile, formats: FormatVersions
    ) {
        self.cluster = cluster
        self.node = node
        self.store = store
        self.lastIncarnation = lastIncarnation
        self.profile = profile
        self.formats = formats
    }
}

/// The reason why a node is declared down (`docs/internals/decisions/0015-declaring-nodes-down.md`).
package enum DownEvidence: UInt8, CaseIterable, Sendable {
    /// The leader and enough peers cannot reach the node, and its heartbeats are overdue at a majority of the
    /// voters.
    case unreachable = 1
    /// The node's heartbeats are long overdue at a majority of the voters, or it never confirmed its
    /// incarnation.
    case silent = 2
    /// The node asked to be declared down, for example during a graceful shutdown.
    case reported = 3
    case `operator` = 4
}

/// A partition and its target nodes. The first node is the intended owner.
package struct TargetAssignment: Hashable, Sendable {
    package var partition: PartitionID
    package var nodes: [NodeID]

    package init(partition: PartitionID, nodes: [NodeID]) {
        self.partition = partition
        self.nodes = nodes
    }
}

/// A single change of the Raft membership. A new member starts as a learner.
package typealias VoterChange = Raft.Change
