import ApusBase

/// Makes the control plane leader's automatic decisions. It declares failed nodes down, grants unowned
/// partitions, moves replicas as the `Planner` directs, and maintains the voters.
///
/// It is a state machine without I/O, which `ControlDriver` calls on the mesh event loop at each Raft tick.
/// It only proposes commands. They are validated when applied, so a deposed or outdated controller cannot
/// violate the invariants of `ClusterMap`.
package struct Controller: Sendable {
    package struct Settings: Hashable, Sendable {
        /// The number of ticks to wait for a proposal to take effect before proposing it again.
        package var retryTicks: UInt64 = 40
        /// The interval between runs of the `Planner`, in ticks. A change of the map shortens it.
        package var planTicks: UInt64 = 10
        /// How long to wait for a down node to return before replacing it as a replica and as a voter.
        package var downGraceTicks: UInt64 = 200
        /// The longest wait for a voter, whose replacement copies little data.
        static let voterGraceTicksMax: UInt64 = 200
        /// How long a returning node must be up before ownership moves to it. The time doubles with each
        /// further recent outage (D32).
        package var stableTicks: UInt64 = 600
        /// How long replicas are not rebalanced after a node has joined or returned, so that nodes that start
        /// together receive their replicas from one plan (D84).
        package var settleTicks: UInt64 = 60
        /// How long rebalancing keeps an owner that an operator has chosen.
        package var holdTicks: UInt64 = 12_000
        /// How long an owner has to hand over a partition before the leader forces the change. It is slightly
        /// longer than the owner's own timeout.
        package var handoverTicks: UInt64 = 150
        /// The maximum extension of `handoverTicks` while an owner reports that it is waiting for
        /// long-running steps.
        package var handoverDelayTicksMax: UInt64 = 2_400
        /// How long a new cluster waits for a missing node after the last node joined. It then starts if it
        /// has a node for each replica.
        package var bootstrapTicks: UInt64 = 600
        /// The minimum cluster size at which five voters are used.
        package var fiveVotersNodesMin = 10
        /// The failure detection settings, or nil if only an operator declares nodes down.
        package var failureDetection: FailureSettings? = FailureSettings()

        package init() {}
    }

    /// An action for the driver to perform.
    package enum Decision: Hashable, Sendable {
        /// Propose these commands in one log entry.
        case propose([Command])
        /// Ask an owner to hand over partitions.
        case ask(NodeID, [Handover])
        /// Change the Raft membership.
        case changeVoters(VoterChange)
        /// Transfer leadership, because this voter is slow or must be removed.
        case handOver(to: ReplicaID)
        /// Log that these nodes appear to have failed, but are not declared down because
        /// `FailureSettings.breakerPercent` is exceeded.
        case spare([NodeID])
    }

    /// The Raft configuration in the leader's log.
    package struct Group: Hashable, Sendable {
        package var voters: [ReplicaID]
        package var learners: [ReplicaID]

        var members: [ReplicaID] { voters + learners }
    }

    package let localReplica: ReplicaID
    package let settings: Settings
    private let planner: Planner
    private(set) var now: UInt64 = 0
    /// Each node's uptime history since this voter became the leader.
    var uptimes: [NodeID: NodeUptime] = [:]
    /// The pending proposal of each partition. A partition gets no new proposal until its revision changes or
    /// the pending proposal times out.
    private var pendingProposals: [PartitionID: (revision: Revision, until: UInt64)] = [:]
    /// The handovers that were requested, with the partition's revision and the tick of the request.
    private var requestedHandovers: [PartitionID: (revision: Revision, at: UInt64)] = [:]
    private var pendingTargets: (version: MapVersion, until: UInt64)?
    private var holds: OwnerHolds = OwnerHolds()
    private var nextPlanAt: UInt64 = 0
    /// The map version of the last plan, and the tick from which a newer map is planned.
    private var replan: (after: MapVersion, at: UInt64)?
    private var knownUnfit: Set<NodeID> = []
    /// The inputs of the last plan if that plan was empty, and otherwise nil. Planning is skipped until these
    /// inputs change.
    private var lastEmptyPlanInputs: (version: MapVersion, hints: Planner.Hints)?
    var pendingVoterListChange: (revision: Revision, until: UInt64)?
    var pendingChange: (group: Group, until: UInt64)?
    /// The nodes recently declared down: the tick of the proposal, and the tick after which it may be
    /// repeated.
    var recentlyDeclaredDown: [NodeID: (at: UInt64, until: UInt64)] = [:]
    private var nodesKeptUp: [NodeID] = []
    private var nextSlowNodeDecisionAt: UInt64 = 0
    /// The number of live nodes in a new cluster, and the tick at which it last changed.
    private var joined: (count: Int, at: UInt64) = (0, 0)

    /// Creates the controller that runs on the voter `me`.
    package init(me: ReplicaID, settings: Settings = Settings(), planner: Planner = Planner()) {
        self.localReplica = me
        self.settings = settings
        self.planner = planner
    }

    /// Advances time by one tick and returns the actions to perform.
    ///
    /// - Parameters:
    ///   - map: The latest map that this voter has applied.
    ///   - group: The current Raft configuration.
    ///   - isLeader: Whether this voter leads. If not, the controller resets its state.
    ///   - evidence: The failure evidence for each suspected node.
    ///   - unfit: The nodes that should not own partitions at the moment.
    ///   - delaying: The owners whose handovers are waiting for long-running steps.
    ///   - slowness: This voter's assessment of slow nodes.
    ///   - space: The limits that free disk space puts on new replicas.
    ///   - successor: Chooses a new owner from the candidates, which are sorted best first. Every choice is
    ///     safe (R1, R4), because the new owner compares the logs (R20). Only simulations replace it.
    /// - Returns: The actions, or an empty array if this voter is not the leader.
    package mutating func tick(
        _ map: ClusterMap, group: Group, isLeader: Bool, evidence: [NodeID: Evidence] = [:],
        unfit: Set<NodeID> = [], delaying: Set<NodeID> = [], slowness: SlowNodeDetector = SlowNodeDetector(),
        space: SpaceLimits = SpaceLimits(),
        successor: (PartitionID, [NodeIncarnation]) -> NodeIncarnation? = { $1.first }
    ) -> [Decision] {
        guard isLeader else {
            if now > 0 { self = Controller(me: localReplica, settings: settings, planner: planner) }
            return []
        }
        now += 1
        updateUptimes(map)
        pendingProposals = pendingProposals.filter { isPending($0.key, in: map) }
        requestedHandovers = requestedHandovers.filter { map[$0.key]?.revision == $0.value.revision }
        if !delaying.isEmpty { extendHandovers(of: delaying, in: map) }
        var decisions: [Decision] = []
        let (down, spared) = detectFailures(map, group, evidence)
        if !down.isEmpty { decisions.append(.propose(down)) }
        if spared != self.nodesKeptUp, !spared.isEmpty { decisions.append(.spare(spared)) }
        self.nodesKeptUp = spared
        if map.shareHolders != nil {
            if let decision = maintainVoters(map, group) { decisions.append(decision) }
            return decisions
        }
        if case .awaitingNodes(let count, _)? = map.bootstrap {
            let decision: Decision? =
                maintainVoters(map, group) ?? placePartitions(map, group, nodeCount: count)
            return decisions + (decision.map { [$0] } ?? [])
        }
        if let decision = avoidSlowNodes(map, group, slowness) { decisions.append(decision) }
        let (grants, hasPendingGrants) = proposeGrants(map, successor)
        if !grants.isEmpty { decisions.append(.propose(grants)) }
        // Do not rebalance while ownership grants are pending, because they will change the planner's input.
        if !hasPendingGrants { decisions += plan(map, unfit, space) }
        if let decision = maintainVoters(map, group) { decisions.append(decision) }
        return decisions
    }

    private mutating func extendHandovers(of owners: Set<NodeID>, in map: ClusterMap) {
        for (partition, request) in requestedHandovers {
            guard let owner = map[partition]?.owner, owners.contains(owner.node) else { continue }
            pendingProposals[partition]?.until =
                min(now, request.at + settings.handoverDelayTicksMax) + settings.handoverTicks
        }
    }

    private func isPending(_ id: PartitionID, in map: ClusterMap) -> Bool {
        guard let waiting = pendingProposals[id], let partition = map[id] else { return false }
        return waiting.revision == partition.revision && now < waiting.until
    }

    // MARK: Bootstrap and slow nodes

    /// Places the partitions of a new cluster once its nodes have joined and its voters are chosen, so that
    /// the cluster survives the loss of a node from its first write (R22).
    private mutating func placePartitions(_ map: ClusterMap, _ group: Group, nodeCount: Int) -> Decision? {
        let liveCount: Int = map.nodes.count(where: \.isUp)
        if liveCount != joined.count { joined = (liveCount, now) }
        let isComplete: Bool = liveCount >= nodeCount
        guard now >= nextPlanAt, isComplete || now >= joined.at + settings.bootstrapTicks,
            group.voters.count >= desiredVoterCount(map), map.voters.voters.count == group.voters.count
        else { return nil }
        nextPlanAt = now + settings.planTicks
        let assignments: [TargetAssignment] = planner.targets(map, hints: Planner.Hints())
        let needed: Int = isComplete ? 1 : min(nodeCount, map.settings.replicationFactor)
        guard assignments.count == map.partitions.count, assignments.allSatisfy({ $0.nodes.count >= needed })
        else { return nil }
        return .propose([.placePartitions(assignments, map.version)])
    }

    /// Marks a slow node, clears a mark, or transfers leadership if this node is slow.
    private mutating func avoidSlowNodes(
        _ map: ClusterMap, _ group: Group, _ slowness: SlowNodeDetector
    ) -> Decision? {
        guard now >= nextSlowNodeDecisionAt else { return nil }
        var decision: Decision? = slowness.nextChange(in: map).map { .propose([$0]) }
        // A pending change goes first, so that a transfer that keeps failing cannot prevent it.
        if decision == nil, slowness.isUnfitToLead(localReplica.node) {
            decision = group.voters.first { map.isLive($0) && !slowness.isUnfitToLead($0.node) }
                .map { .handOver(to: $0) }
        }
        if decision != nil { nextSlowNodeDecisionAt = now + settings.retryTicks }
        return decision
    }

    // MARK: Grants

    /// The maximum number of ownership grants in one Raft entry, chosen to stay below the entry size limit.
    private static let grantsMax = 16_384

    /// Returns the commands that assign owners to unowned partitions. `hasPendingGrants` is true if any such
    /// command was created now or is still pending from an earlier tick.
    private mutating func proposeGrants(
        _ map: ClusterMap, _ successor: (PartitionID, [NodeIncarnation]) -> NodeIncarnation?
    ) -> (commands: [Command], hasPendingGrants: Bool) {
        var owned: [NodeID: Int]?
        var commands: [Command] = []
        var hasPendingGrants = false
        for (number, partition) in map.partitions.enumerated() where partition.owner == nil {
            let id = PartitionID(number)
            guard !isPending(id, in: map) else {
                hasPendingGrants = true
                continue
            }
            guard partition.inSync.contains(where: map.isLive) else { continue }
            let counts = owned ?? map.ownedCounts()
            owned = counts
            guard commands.count < Self.grantsMax else { break }
            guard let instance = successor(id, map.candidates(for: partition, owned: counts)),
                let command = map.promotion(of: id, to: instance)
            else { continue }
            hasPendingGrants = true
            owned?[instance.node, default: 0] += 1
            pendingProposals[id] = (partition.revision, now + settings.retryTicks)
            commands.append(command)
        }
        return (commands, hasPendingGrants)
    }

    // MARK: Moves

    private mutating func plan(_ map: ClusterMap, _ unfit: Set<NodeID>, _ space: SpaceLimits) -> [Decision] {
        // Plan immediately if a node has just become unhealthy or started to shut down, because a shutdown
        // waits for its handovers.
        let isUrgent = !unfit.isSubset(of: knownUnfit)
        knownUnfit = unfit
        // Plan early after a change, because each step of a move waits for the next plan. The minimum
        // interval grows with the cost of a plan.
        let hasChanged: Bool = replan.map { map.version != $0.after && now >= $0.at } ?? false
        guard now >= nextPlanAt || isUrgent || hasChanged else { return [] }
        nextPlanAt = now + settings.planTicks
        replan = (map.version, now + UInt64(max(2, map.partitions.count / 256)))
        var hints = hints(map)
        hints.ineligibleOwners.formUnion(unfit)
        hints.unfitNodes = unfit
        hints.space = space
        holds.observe(map, now: now, holdTicks: settings.holdTicks)
        hints.heldPartitions = holds.partitions
        // Skip planning if the inputs have not changed since the last empty plan.
        if let lastEmptyPlanInputs, lastEmptyPlanInputs == (map.version, hints) { return [] }
        let plan = planner.plan(map, hints: hints)
        lastEmptyPlanInputs = plan.isEmpty ? (map.version, hints) : nil
        var commands: [Command] = []
        let waits = pendingTargets.map { $0.version == map.version && now < $0.until } ?? false
        if !plan.assignments.isEmpty, !waits {
            commands.append(.setTargets(plan.assignments, plan.mapVersion))
            pendingTargets = (map.version, now + settings.retryTicks)
            holds.recordProposal(plan.assignments)
        }
        var handovers: [NodeID: [Handover]] = [:]
        for move in plan.moves where !isPending(move.partition, in: map) {
            var timeoutTicks = settings.retryTicks
            if let (owner, handover) = handover(for: move, in: map) {
                handovers[owner, default: []].append(handover)
                timeoutTicks = settings.handoverTicks
            } else {
                commands.append(move.command)
            }
            pendingProposals[move.partition] = (move.revision, now + timeoutTicks)
        }
        return (commands.isEmpty ? [] : [.propose(commands)])
            + handovers.sorted { $0.key < $1.key }
            .map { .ask($0.key, Array($0.value.prefix(Handover.countMax))) }
    }

    /// Converts a promotion to a request that the current owner hand the partition over. Returns nil if the
    /// move must be proposed directly: it is not a promotion, the owner is not live, or an earlier request
    /// timed out.
    private mutating func handover(for move: Move, in map: ClusterMap) -> (owner: NodeID, Handover)? {
        guard case .promote(let successor) = move.kind, settings.handoverTicks > 0,
            let partition = map[move.partition], let owner = partition.owner, map.isLive(owner.replica),
            requestedHandovers[move.partition]?.revision != move.revision
        else { return nil }
        requestedHandovers[move.partition] = (move.revision, now)
        let handover = Handover(
            partition: move.partition, epoch: partition.epoch, revision: move.revision, successor: successor)
        return (owner.node, handover)
    }
}
