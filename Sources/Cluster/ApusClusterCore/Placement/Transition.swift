import ApusBase
import ApusProtocol

/// Applies the commands of one log entry to the map, and collects the resulting delta.
///
/// Each command's method validates before it mutates, so a rejected command has no effect. All mutations use
/// the methods in this file, which track the changes.
struct Transition {
    private(set) var map: ClusterMap
    let disabledRules: DisabledRules
    let time: Timestamp
    private(set) var events: [AuditEntry.Event] = []
    private var changedPartitions: [Int] = []
    private var changedNodes: [NodeID] = []
    private var haveSettingsChanged = false
    private var haveVotersChanged = false
    private var haveFormatsChanged = false
    /// The changes of access tokens, slow nodes, the first era and the bootstrap stage, in order.
    private var otherChanges: [MapChange] = []

    init(_ map: ClusterMap, disabled: DisabledRules, time: Timestamp) {
        self.map = map
        self.disabledRules = disabled
        self.time = time
    }

    mutating func record(_ event: AuditEntry.Event) { events.append(event) }

    mutating func changePartition(_ number: Int, _ change: (inout PartitionState) -> Void) {
        let oldEpoch = map.partitions[number].epoch
        let oldOwner = map.partitions[number].owner
        change(&map.partitions[number])
        assert(map.partitions[number].epoch >= oldEpoch, "an epoch never decreases")
        if let owner = map.partitions[number].owner, owner != oldOwner, disabledRules.isEmpty {
            assert(map.partitions[number].epoch > oldEpoch, "each grant starts a new epoch (R5)")
            assert(map.partitions[number].inSync.contains(owner.replica), "a new owner is in sync (R4)")
        }
        map.partitions[number].revision.rawValue += 1
        changedPartitions.append(number)
    }

    mutating func changePartitions(
        where condition: (PartitionState) -> Bool, _ change: (inout PartitionState) -> Void
    ) {
        for number in map.partitions.indices where condition(map.partitions[number]) {
            changePartition(number, change)
        }
    }

    mutating func changeNode(at index: Int, _ change: (inout NodeState) -> Void) {
        change(&map.nodes[index])
        changedNodes.append(map.nodes[index].id)
    }

    mutating func insertNode(_ node: NodeState) {
        map.nodes.insert(node, at: map.insertionIndex(of: node.id))
        changedNodes.append(node.id)
    }

    mutating func removeNode(at index: Int) {
        changedNodes.append(map.nodes.remove(at: index).id)
    }

    mutating func changeSettings(to settings: ClusterSettings) {
        map.settings = settings
        map.settingsRevision.rawValue += 1
        haveSettingsChanged = true
    }

    mutating func changeVoters(_ change: (inout VoterList) -> Void) {
        change(&map.voters)
        map.voters.revision.rawValue += 1
        haveVotersChanged = true
    }

    mutating func raiseFormatVersion(to version: FormatVersion, members: [ReplicaID]) throws(CommandRejection)
    {
        guard version > map.formatVersion else { return }
        guard members == map.nodes.map(\.replica) else { throw .staleVersion(map.version) }
        map.constants.formats = FormatVersions(version)
        haveFormatsChanged = true
    }

    mutating func grantAccess(_ grant: AccessGrant) throws(CommandRejection) {
        guard grant.isValid, map.constants.formats.supportsAccessTokens else { throw .invalid }
        for old in map.access.expiredGrants(at: time) { revokeAccess(old.digest) }
        guard map.access.add(grant) else { throw .full }
        otherChanges.append(.access(grant))
    }

    mutating func revokeAccess(_ digest: [UInt8]) {
        if map.access.remove(digest) { otherChanges.append(.accessRevoked(digest: digest)) }
    }

    mutating func changeBootstrap(to stage: Bootstrap?) {
        map.bootstrap = stage
        otherChanges.append(.bootstrap(stage))
    }

    mutating func markSlow(_ node: NodeID, _ isSlow: Bool) throws(CommandRejection) {
        guard map.formatVersion >= .v5 else { throw .invalid }
        guard map[node] != nil else { throw .unknownNode }
        guard map.slowNodes.contains(node) != isSlow else { return }
        map.slowNodes = isSlow ? (map.slowNodes + [node]).sorted() : map.slowNodes.filter { $0 != node }
        otherChanges.append(.slowNodes(map.slowNodes))
    }

    mutating func raiseFirstEra(to era: MessageEra) throws(CommandRejection) {
        guard map.formatVersion.supports(.mappedFirstEra) else { throw .invalid }
        guard era > map.firstEra else { return }
        map.firstEra = era
        otherChanges.append(.firstEra(era))
    }

    /// Sets the map's new version and returns the delta. Returns nil if nothing has changed.
    mutating func finish(at index: UInt64) -> MapDelta? {
        finishAwaitingShares()
        if map.hasFinishedReplicating { changeBootstrap(to: nil) }
        var changes: [MapChange] = []
        if haveFormatsChanged { changes.append(.formatVersion(map.formatVersion)) }
        if haveSettingsChanged { changes.append(.settings(map.settings, map.settingsRevision)) }
        if haveVotersChanged { changes.append(.voters(map.voters)) }
        for node in Set(changedNodes).sorted() { changes.append(map[node].map { .node($0) } ?? .left(node)) }
        for case .left(let node) in changes { map.recordRemoval(of: node) }
        for number in Set(changedPartitions).sorted() {
            changes.append(.partition(PartitionID(number), map.partitions[number]))
        }
        changes += otherChanges
        guard !changes.isEmpty else { return nil }
        let from = map.version
        map.version = MapVersion(rawValue: index)
        return MapDelta(from: from, to: map.version, changes: changes)
    }
}
