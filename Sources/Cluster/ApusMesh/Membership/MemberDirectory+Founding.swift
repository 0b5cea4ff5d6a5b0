import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusStorage
import Synchronization

/// The options for bootstrapping a cluster.
package struct BootstrapOptions: Hashable, Sendable {
    package static let defaultPartitions = 256

    package var partitionCount: Int = defaultPartitions
    package var settings: ClusterSettings = ClusterSettings()
    /// The number of nodes, including this one, that must join before the cluster serves requests.
    package var nodeCount: Int = 1
}

extension MemberDirectory {
    /// Bootstraps a cluster with this node as its first member and initially its only voter.
    ///
    /// The files of an interrupted attempt are discarded. `profile` must be the profile with which the node
    /// will register. A restored backup or a single node's data becomes the cluster's data, and determines
    /// its partition count.
    package func bootstrap(
        _ founding: BootstrapOptions, profile: NodeProfile, at now: Timestamp
    ) throws(MembershipError) -> Membership {
        try withExclusiveAttempt { () throws(MembershipError) in
            let address = try Self.validatedMeshAddress(profile)
            guard founding.settings.isValid else { throw .invalid(Self.invalidSettingsMessage) }
            guard 1...ClusterMap.nodesMax ~= founding.nodeCount else {
                throw .invalid(
                    "the number of nodes must be from 1 to \(ClusterMap.nodesMax), not \(founding.nodeCount)")
            }
            if let singleNodeStager {
                return try adoptSingleNode { target in
                    try singleNodeStager(lock, target)
                    _ = try MemberDirectory.open(target).bootstrap(founding, profile: profile, at: now)
                }
            }
            var generator = SystemRandomNumberGenerator()
            let seed: (UInt64, UInt64) = (generator.next(), generator.next())
            let restored = try restoredOrigin()
            guard let ring = restored?.ring ?? HashRing(partitionCount: founding.partitionCount, seed: seed)
            else {
                throw .invalid(
                    """
                    the partition count must be a power of two from 1 to 65536, not \
                    \(founding.partitionCount); choose at least 16 for each node, such as 256 for up to \
                    16 nodes (it cannot be changed later)
                    """)
            }
            let files = MemberFiles(path)
            let store = try files.beginDraft()
            let constants = ClusterConstants(
                cluster: restored?.cluster ?? .random(using: &generator), ring: ring,
                formats: .newestSupported)
            var commands: [Command] = try restoredGrants().map { .grantAccess($0) }
            commands.append(.raiseFirstEra(try restoredFirstEra()))
            if let share = restored?.share {
                commands.append(.awaitShares(share, nodeCount: founding.nodeCount))
            } else if founding.nodeCount > 1 {
                commands.append(.awaitNodes(count: founding.nodeCount, hasData: restored != nil))
            }
            let first = try Self.initialRaftState(
                constants, founding.settings, store, profile, then: commands, at: now)
            let record = MembershipRecord(
                origin: .founded, constants: constants, node: first.node, store: store)
            try createStores(record, consensus: first.state)
            let authority = try mappingCertificateError(ClusterAuthority(cluster: constants.cluster, at: now))
            try mappingCertificateError(authority.save(in: files.clusterPath))
            let credentials = try mappingCertificateError(authority.credentials(for: first.node, at: now))
            try mappingCertificateError(credentials.save(in: files.clusterPath))
            let membership = Membership(
                record: record, peers: [Peer(node: first.node, address: address)], credentials: credentials)
            try commitMembership(membership, authority)
            return membership
        }
    }

    /// Replaces the single node's files with those that `build` writes, and loads their membership.
    private func adoptSingleNode(
        _ build: (_ target: String) throws -> Void
    ) throws(MembershipError) -> Membership {
        let adoption = SingleNodeAdoption(of: path)
        // An earlier attempt of this process may have failed after its commit.
        try adoption.resolveInterruption()
        if adoption.isPossible {
            for step in try adoption.prepare(build) { try adoption.perform(step) }
        }
        let files = MemberFiles(path)
        guard let membership = try files.membership() else {
            throw .damaged(path: path + "/identity", detail: "it has changed since the node started")
        }
        try commitMembership(membership, try files.authority(of: membership))
        return membership
    }

    static let invalidSettingsMessage =
        """
        invalid cluster settings: the replication factor must be 1 to \
        \(ClusterSettings.replicationFactorMax), the minimum number of in-sync replicas must be from 1 to \
        the replication factor, and the number of voters must be 1, 3 or 5
        """

    /// Validates the profile and returns its mesh address.
    static func validatedMeshAddress(_ profile: NodeProfile) throws(MembershipError) -> MeshAddress {
        guard profile.isValid else {
            throw .invalid("an address or the zone exceeds the limit of \(NodeProfile.textBytesMax) bytes")
        }
        guard let address = MeshAddress(profile.meshAddress) else {
            throw .invalid(
                """
                "\(profile.meshAddress)" is not a valid HOST:PORT; set this node's address with \
                --advertise
                """)
        }
        return address
    }

    /// Returns the access tokens of the backup that is being restored into this directory.
    private func restoredGrants() throws(MembershipError) -> [AccessGrant] {
        let bytes = try mappingStoreError(StagedBackup(directory: path).accessTokens())
        guard let bytes else { return [] }
        do { return try AccessTable.decode(bytes).grants } catch {
            throw .invalid("cannot read the restored access tokens in \(path): \(error)")
        }
    }

    /// Builds the initial Raft state of the first voter.
    private static func initialRaftState(
        _ constants: ClusterConstants, _ settings: ClusterSettings, _ store: StoreID,
        _ profile: NodeProfile, then commands: [Command], at now: Timestamp
    ) throws(MembershipError) -> (node: NodeID, state: Raft.PersistentState) {
        var state = ClusterState()
        let initialize: Command = .initialize(constants, settings, store: store, profile)
        let applied = state.apply(ClusterEntry(time: now, commands: [initialize] + commands), at: 1)
        guard case .registered(let instance) = applied.outcomes.first,
            let voters = Raft.Configuration(voters: [instance.replica])
        else { throw .invalid(invalidSettingsMessage) }
        for case .refused(let refusal) in applied.outcomes {
            throw .invalid("cannot restore the backup's access tokens: \(refusal)")
        }
        return (instance.node, Raft.PersistentState(founding: voters, state: state.encoded()))
    }

    // MARK: Shared by bootstrap and join

    func restoredFirstEra() throws(MembershipError) -> MessageEra {
        try mappingStoreError(StagedBackup(directory: path).firstEra())
    }

    /// Runs a bootstrap or join attempt. Throws if another attempt is running or the node is already a
    /// member.
    func withExclusiveAttempt<Value>(
        _ body: () throws(MembershipError) -> Value
    ) throws(MembershipError) -> Value {
        try beginAttempt()
        defer { endAttempt() }
        return try body()
    }

    func beginAttempt() throws(MembershipError) {
        try state.withLock { (state) throws(MembershipError) in
            if let membership = state.membership {
                throw .member(of: membership.cluster, node: membership.record.node)
            }
            guard !state.isBusy else { throw .busy }
            state.isBusy = true
        }
    }

    func endAttempt() { state.withLock { $0.isBusy = false } }

    /// Creates the Raft log and the partition store. Only a bootstrap or join creates them, so a later
    /// startup can treat missing files as data loss (R12).
    func createStores(
        _ record: MembershipRecord, consensus: Raft.PersistentState
    ) throws(MembershipError) {
        let replica = ReplicaID(node: record.node, store: record.store)
        do throws(ConsensusStoreError) {
            _ = try ConsensusStore.open(
                directory: consensusDirectory, replica: replica, creating: consensus)
        } catch { throw .consensus(error) }
        try mappingStoreError(PartitionStore.format(directory: path, as: record.storeIdentity, holding: lock))
    }

    /// Writes the membership file, which makes the node a member.
    func commitMembership(_ membership: Membership, _ authority: ClusterAuthority?) throws(MembershipError) {
        let files = MemberFiles(path)
        try files.write(membership.peers)
        try files.write(membership.record)
        state.withLock { state in
            state.membership = membership
            state.authority = authority
        }
        // Ignore a failure to delete the draft file. It has no effect once the `member` file exists, and the
        // next startup deletes it.
        try? files.removeDraft()
    }
}
