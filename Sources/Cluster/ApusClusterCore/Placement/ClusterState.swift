import ApusBase

/// The replicated state machine of the control plane. `ControlServer` applies each committed Raft entry to
/// it, and `ClusterMap` lists its invariants.
///
/// It must be deterministic and must never trap: the same entries produce the same state on every voter.
package struct ClusterState: Hashable, Sendable {
    /// The partition map, or nil before the cluster is initialized.
    package internal(set) var map: ClusterMap?
    /// The index of the last applied entry.
    package internal(set) var appliedIndex: UInt64 = 0
    /// The most recent audit entries, oldest first.
    package internal(set) var auditLog: [AuditEntry] = []
    /// The last node ID that was assigned.
    package internal(set) var lastNodeID: UInt64 = 0
    /// The safety rules that a test or simulation has disabled.
    package var disabledRules: DisabledRules = []

    package init() {}

    /// The result of applying one log entry.
    package struct ApplyResult: Hashable, Sendable {
        /// One outcome per command.
        package var outcomes: [Outcome]
        /// The map update to send to other nodes, or nil if the map did not change.
        package var update: MapUpdate?
    }

    /// Applies the entry at the Raft log index `index`. An entry that was already applied has no effect.
    package mutating func apply(_ entry: ClusterEntry, at index: UInt64) -> ApplyResult {
        guard index > appliedIndex, index <= ClusterMap.counterMax else {
            return ApplyResult(
                outcomes: entry.commands.map { _ in .refused(.staleVersion(version)) }, update: nil)
        }
        appliedIndex = index
        var commands = entry.commands[...]
        var outcomes: [Outcome] = []
        var isNew = false
        while map == nil, let command = commands.popFirst() {
            outcomes.append(
                Self.outcome { () throws(CommandRejection) in try initialize(command, entry, at: index) })
            isNew = map != nil
        }
        guard let current = map else { return ApplyResult(outcomes: outcomes, update: nil) }
        // Clear `map` while the commands run, to avoid a copy-on-write of its storage.
        map = nil
        var transition = Transition(current, disabled: disabledRules, time: entry.time)
        for command in commands {
            outcomes.append(Self.outcome { () throws(CommandRejection) in try perform(command, &transition) })
        }
        let delta = transition.finish(at: index)
        map = transition.map
        for event in transition.events { appendAuditEntry(event, entry, at: index) }
        let update = isNew ? map.map { MapUpdate.snapshot($0) } : delta.map { .delta($0) }
        return ApplyResult(outcomes: outcomes, update: update)
    }

    /// Checks the whole map. Only tests call it, because it scans all nodes and partitions. A state with
    /// disabled rules is exempt.
    package func assertInvariants() {
        guard let map, disabledRules.isEmpty else { return }
        if let violation = map.firstViolation() { assertionFailure(violation) }
        assert(map.version.rawValue <= appliedIndex, "a map's version is the index of an applied entry")
        assert(map.nodes.allSatisfy { $0.id.rawValue <= lastNodeID }, "a node ID is never assigned twice")
    }

    private var version: MapVersion { map?.version ?? MapVersion(rawValue: 0) }

    private static func outcome(_ body: () throws(CommandRejection) -> Outcome) -> Outcome {
        do { return try body() } catch { return .refused(error) }
    }

    /// Creates the initial map, in which node 1 holds the only replica of every partition. The partitions
    /// have no owner until later `confirm` and `promote` commands.
    private mutating func initialize(
        _ command: Command, _ entry: ClusterEntry, at index: UInt64
    ) throws(CommandRejection) -> Outcome {
        guard case .initialize(let constants, let settings, let store, let profile) = command else {
            throw .notInitialized
        }
        guard settings.isValid, profile.isValid else { throw .invalid }
        lastNodeID = 1
        let node = NodeState(
            id: NodeID(rawValue: 1), profile: profile,
            disk: .init(store: store, persistedIncarnation: Incarnation(rawValue: 0)),
            incarnation: Incarnation(rawValue: 1), liveness: .joining, changedAt: entry.time)
        map = ClusterMap(
            version: MapVersion(rawValue: index), constants: constants, settings: settings,
            voters: VoterList(voters: [node.replica]), nodes: [node],
            partitions: Array(
                repeating: PartitionState(inSync: [node.replica]), count: constants.ring.partitionCount))
        appendAuditEntry(.initialized, entry, at: index)
        return .registered(node.instance)
    }

    private mutating func perform(
        _ command: Command, _ transition: inout Transition
    ) throws(CommandRejection) -> Outcome {
        switch command {
        case .initialize: throw .alreadyInitialized
        case .register(let registration):
            return .registered(try transition.register(registration, nodesIssued: &lastNodeID))
        case .confirm(let instance): try transition.confirm(instance)
        case .nodeDown(let node, let incarnation, let evidence):
            try transition.declareDown(node, incarnation, evidence)
        case .drain(let node, let incarnation, let wanted): try transition.drain(node, incarnation, wanted)
        case .leave(let node, let incarnation): try transition.leave(node, incarnation)
        case .changeInSync(let partition, let epoch, let revision, let change):
            try transition.changeInSync(partition, epoch, revision, change)
        case .promote(let partition, let revision, let instance):
            try transition.promote(partition, revision, to: instance)
        case .forcePromote(let partition, let revision, let instance, let acceptsDataLoss):
            try transition.forcePromote(partition, revision, to: instance, acceptsDataLoss: acceptsDataLoss)
        case .addLearner(let partition, let revision, let replica):
            try transition.addLearner(partition, revision, replica)
        case .removeReplica(let partition, let revision, let replica):
            try transition.removeReplica(partition, revision, replica)
        case .setTargets(let assignments, let version): try transition.setTargets(assignments, version)
        case .changeVoters(let change, let revision): try transition.changeVoters(change, revision)
        case .changeSettings(let settings, let revision):
            try transition.changeSettings(to: settings, revision)
        case .grantAccess(let grant): try transition.grantAccess(grant)
        case .revokeAccess(let digest): transition.revokeAccess(digest)
        case .raiseFormatVersion(let version, let members):
            try transition.raiseFormatVersion(to: version, members: members)
        case .awaitNodes(let count, let hasData): try transition.awaitNodes(count: count, hasData: hasData)
        case .placePartitions(let assignments, let version):
            try transition.placePartitions(assignments, version)
        case .markSlow(let node, let isSlow): try transition.markSlow(node, isSlow)
        case .awaitShares(let share, let count): try transition.awaitShares(with: share, nodeCount: count)
        case .holdShare(let share, let store): try transition.holdShare(share, on: store)
        case .raiseFirstEra(let era): try transition.raiseFirstEra(to: era)
        }
        return .accepted
    }

    private mutating func appendAuditEntry(_ event: AuditEntry.Event, _ entry: ClusterEntry, at index: UInt64)
    {
        if auditLog.count == AuditEntry.retainedMax { auditLog.removeFirst() }
        auditLog.append(AuditEntry(index: index, time: entry.time, event: event))
    }
}
