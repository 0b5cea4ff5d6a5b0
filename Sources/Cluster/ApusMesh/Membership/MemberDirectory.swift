import ApusBase
import ApusClusterCore
import ApusStorage
import Synchronization

/// Manages a node's cluster membership, which is stored in `cluster/` in its data directory. It is
/// thread-safe.
///
/// It locks the data directory at startup, even before the node is a member, so that two processes cannot
/// each create a membership in it (D30).
package final class MemberDirectory: Sendable {
    /// The data directory.
    package let path: String
    /// The directory lock. Pass it to `PartitionStore.open`.
    package let lock: DirectoryLock
    let state: Mutex<State>
    /// Stages the directory's data at bootstrap. Nil unless a single node owned the directory at startup.
    let singleNodeStager: SingleNodeAdoption.Stager?

    struct State {
        var membership: Membership?
        /// The certificate authority. The bootstrap node creates it, and each voter obtains a copy.
        var authority: ClusterAuthority?
        var tokens = JoinTokenTable()
        /// Whether a bootstrap or join is in progress.
        var isBusy = false
    }

    private init(path: String, lock: DirectoryLock, state: sending State, stager: SingleNodeAdoption.Stager?)
    {
        singleNodeStager = stager
        self.path = path
        self.lock = lock
        self.state = Mutex(state)
    }

    /// Creates the data directory if necessary, locks it, and reads the membership if there is one.
    ///
    /// - Parameter stager: Allows `bootstrap` to adopt the data of a single node.
    /// - Throws: `.inUse` if the directory has data but no membership, and cannot be adopted.
    ///   `.olderCluster` if its cluster has a format version that this release does not write.
    package static func open(
        _ path: String, adoptingWith stager: SingleNodeAdoption.Stager? = nil
    ) throws(MembershipError) -> MemberDirectory {
        try mappingStoreError(StoreFile.createDirectory(path))
        try mappingStoreError(StoreFile.createDirectory(path + "/cluster"))
        let lock = try mappingStoreError(DirectoryLock(directory: path))
        let adoption = SingleNodeAdoption(of: path)
        try adoption.resolveInterruption()
        let files = MemberFiles(path)
        if let stager, adoption.isPossible, !files.hasMembership {
            return MemberDirectory(path: path, lock: lock, state: State(), stager: stager)
        }
        let state: State = try readState(files)
        if state.membership != nil { try files.removeDraft() }
        return MemberDirectory(path: path, lock: lock, state: state, stager: nil)
    }

    /// Reads and verifies the files in `cluster/`, without changing them.
    static func readState(_ files: MemberFiles) throws(MembershipError) -> sending State {
        do throws(MembershipError) {
            guard let membership = try files.membership() else {
                try files.checkUnused()
                return State()
            }
            try files.requireWritableFormat(of: membership)
            var state = State(membership: membership)
            if membership.record.origin == .founded || files.holdsAuthority {
                state.authority = try files.authority(of: membership)
                state.tokens = try files.tokens()
            }
            return state
        } catch {
            guard case .certificate = error else { throw error }
            throw .invalid(
                "\(error); if you cannot repair \(files.clusterPath), \(MembershipError.rejoinAdvice)")
        }
    }

    /// The membership, or nil if the node belongs to no cluster.
    package var membership: Membership? { state.withLock { $0.membership } }

    /// Whether the directory contains the data of a single node, which `bootstrap` will adopt.
    package var awaitsAdoption: Bool { singleNodeStager != nil && membership == nil }

    /// Returns the origin of the backup that is restored in the directory, or nil if there is none.
    func restoredOrigin() throws(MembershipError) -> StagedBackup.Origin? {
        try mappingStoreError(StagedBackup(directory: path).origin())
    }

    /// Whether this node can admit new nodes.
    package var canAdmitNodes: Bool { authority != nil }

    /// The directory of the `ConsensusStore`. Its files exist once the node is a member. Open them without
    /// `creating`, so that their loss is detected.
    package var consensusDirectory: String { MemberFiles(path).controlPath }

    /// The configuration to pass to `PartitionStore.open`, or nil if the node is not a member.
    package var storeConfiguration: StoreConfiguration? {
        membership.map { StoreConfiguration(directory: path, member: $0.storeIdentity) }
    }

    /// Saves the map and the voters' addresses for the next startup. Blocks on disk I/O.
    package func save(_ record: ClusterKnowledge.Record) throws(MembershipError) {
        let files = MemberFiles(path)
        try mappingStoreError(StoreFile.replace(files.mapPath, with: SavedMap.encode(record.map)))
        guard let peers = record.peers, !peers.isEmpty, peers != membership?.peers else { return }
        try files.write(peers)
        state.withLock { $0.membership?.peers = peers }
    }

    /// Returns the map that `save` has stored, or nil if there is no readable map of this cluster. The node
    /// can start without one.
    package func savedMap() -> SavedMap? {
        guard let constants = membership?.constants, let saved = try? MemberFiles(path).savedMap(),
            saved.map.constants.cluster == constants.cluster, saved.map.constants.ring == constants.ring
        else { return nil }
        return saved
    }

    // MARK: Join tokens

    /// Changes the join tokens and persists them. If it throws, the tokens are unchanged.
    func changeTokens<Value: Sendable>(
        _ change: (inout JoinTokenTable) throws -> Value
    ) throws -> Value {
        try state.withLock { state in
            var table = state.tokens
            let value = try change(&table)
            if table != state.tokens { try MemberFiles(path).write(table) }
            state.tokens = table
            return value
        }
    }

    var tokens: JoinTokenTable { state.withLock { $0.tokens } }

    /// The cluster's certificate authority, or nil if this node lacks its key. While the key is missing, each
    /// access looks for the key file again, so an operator can add it without a restart. A restart could
    /// leave the cluster without a majority of voters.
    var authority: ClusterAuthority? {
        state.withLock { state in
            let files = MemberFiles(path)
            if state.authority == nil, let membership = state.membership, files.holdsAuthority {
                state.authority = try? files.authority(of: membership)
            }
            return state.authority
        }
    }
}

extension ClusterMap {
    /// How long nodes must be up before `onlyVoterWarning` counts them. The delay gives the controller time
    /// to add voters.
    private static let voterWarningDelay = Duration.seconds(60)

    /// Returns a warning if a cluster of several nodes has only one voter.
    func onlyVoterWarning(at now: Timestamp) -> String? {
        let settled = nodes.filter { $0.isUp && now > $0.changedAt + Self.voterWarningDelay }
        guard voters.voters.count == 1, settled.count > 1, let voter = voters.voters.first else { return nil }
        return
            """
            node \(voter.node.rawValue) is the only voter, so failover is impossible while it is down. A \
            cluster of three nodes survives the loss of any one
            """
    }
}
