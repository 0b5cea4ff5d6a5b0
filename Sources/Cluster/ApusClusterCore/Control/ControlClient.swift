import ApusBase

/// A node's client of the control plane, implemented as a state machine without I/O.
///
/// It registers the process, follows the partition map, sends heartbeats and submits commands to the leader.
/// Every node has one, including the voters. `ControlDriver` runs it on the mesh event loop.
///
/// To register, the process obtains a new incarnation, persists it, confirms it to the leader, and waits for
/// a map that shows it as up.
package struct ControlClient: Sendable {
    package enum Event: Sendable {
        case tick
        case reply(ControlReply, from: ControlPeer)
        /// The local Raft member has applied this map. Voters use it instead of waiting for a map reply, so
        /// that they reject outdated incarnations promptly (R15).
        case applied(ClusterMap)
        /// The local Raft member has learned of a new leader.
        case elected(NodeID)
        /// The issued incarnation is now stored on this node's disk.
        case incarnationPersisted
        /// Submits commands to the leader. The outcome is reported with the same token.
        case propose(token: UInt64, [Command])
        case changeVoters(token: UInt64, Raft.Change)
        /// The leader requests the handover of partitions that this process owns.
        case handOver([Handover])
        /// The host has drained the partition: no work is in progress, and none will start.
        case readyToHandOver(PartitionID, Epoch)
        /// Running steps have requested a grace period of this many ticks, counted from the start of the
        /// partition's handover.
        case delayHandover(PartitionID, Epoch, ticks: Int)
        /// The peer is unreachable, so pending requests to it will get no reply.
        case gone(ControlPeer)
    }

    package enum Effect: Hashable, Sendable {
        case send(ControlRequest, to: ControlPeer)
        /// Persist the incarnation. The process must not use the incarnation until it is durable (R15).
        case persistIncarnation(NodeIncarnation)
        /// Registration is complete, and the local map shows this incarnation as up (R12).
        case registered(NodeIncarnation)
        /// The control plane rejects this process. It must report the reason and stop.
        case refused(CommandRejection)
        case mapChanged
        /// A voter's update conflicts with the local map. The process must stop (I9).
        case contradiction(String)
        case outcomes(token: UInt64, [Outcome])
        case votersChanged(token: UInt64)
        /// Pass a handover instruction to the host.
        case handOver(PartitionID, Epoch, HandoverStage)
        /// The commands may or may not have been applied. Commands that are conditional on a revision are
        /// safe to retry.
        case unknown(token: UInt64)
    }

    package enum Phase: Hashable, Sendable {
        case registering
        case persisting(NodeIncarnation, MapVersion)
        case confirming(NodeIncarnation, MapVersion)
        /// The incarnation is confirmed. The client waits for the local map to reach the given version, which
        /// shows the process as up.
        case waiting(NodeIncarnation, MapVersion)
        case up(NodeIncarnation)
        case stopped
    }

    /// The number of ticks without a successful reply after which this node considers itself isolated. This
    /// allows for an election and for timeouts at several voters.
    static let isolationTicks = 200
    /// The heartbeat interval in ticks. Clusters with more than `largeClusterThreshold` nodes use
    /// `largeClusterHeartbeatTicks` instead, to limit the load on the voters.
    static let heartbeatTicks: UInt64 = 5
    static let largeClusterHeartbeatTicks: UInt64 = 20
    static let largeClusterThreshold = 64

    package private(set) var registration: Registration
    package private(set) var follower = MapFollower()
    package private(set) var phase = Phase.registering
    var requests: ControlRequests

    /// The health and shutdown status that heartbeats report. Setting `isLeaving` triggers a heartbeat at the
    /// next tick.
    package var condition = Heartbeat.Condition() {
        didSet { if condition.isLeaving, !oldValue.isLeaving { isHeartbeatUrgent = true } }
    }
    /// Whether the disk has stopped responding. If so, the client sends no heartbeats, so that the leader
    /// declares this node down (D35).
    package var isStalled = false
    /// The nodes that this node cannot reach, for the next heartbeat.
    package var unreachableNodes: [Heartbeat.UnreachableNode] = []
    /// The nodes whose heartbeats to this voter are overdue. Reported in this node's next heartbeat.
    package var overdueNodes: [Heartbeat.OverdueNode] = []
    /// The nodes that are connected on the control lane.
    package var connectedPeers: Set<ControlPeer> = []
    var ticks: UInt64 = 0
    /// The ticks since the last successful reply from the leader, or from a voter in contact with it.
    package private(set) var silentTicks = 0
    private var isHeartbeatUrgent = false
    /// The handovers in progress for partitions that this process owns.
    var handovers: [PartitionID: HandoverProgress] = [:]
    /// The disconnected nodes, with the tick at which each disconnection was first observed.
    var disconnectedSince: [NodeID: UInt64] = [:]

    /// Creates an unregistered client. `seed` distinguishes this process's request IDs from those of earlier
    /// processes.
    package init(registration: Registration, voters: [ControlPeer], seed: UInt64) {
        self.registration = registration
        requests = ControlRequests(voters: voters, firstID: seed << 24)
    }

    /// Whether this node has had no successful reply from the control plane for `isolationTicks`.
    package var isIsolated: Bool { silentTicks >= Self.isolationTicks }

    package var instance: NodeIncarnation? { if case .up(let instance) = phase { instance } else { nil } }

    package var map: ClusterMap? { follower.map }

    /// Whether any proposed commands still await their outcome.
    package var isProposing: Bool { requests.isProposing }

    /// Sets the voters that receive requests and heartbeats.
    package mutating func setVoters(_ peers: [ControlPeer]) { requests.voterSelector.replace(with: peers) }

    package mutating func handle(_ event: Event) -> [Effect] {
        var effects: [Effect] = []
        switch event {
        case .tick: tick(&effects)
        case .reply(let reply, let peer): receive(reply, peer, &effects)
        case .applied(let map): applyUpdates([.snapshot(map)], &effects)
        case .elected(let leader): requests.voterSelector.setLeader(leader)
        case .incarnationPersisted:
            guard case .persisting(let instance, let version) = phase else { break }
            phase = .confirming(instance, version)
            requests.send(.confirm, .commands([.confirm(instance)]), &effects)
        case .propose(let token, let commands): propose(token, commands, &effects)
        case .changeVoters(let token, let change): requests.send(.voters(token), .voters(change), &effects)
        case .handOver(let wanted): beginHandovers(wanted, &effects)
        case .readyToHandOver(let partition, let epoch): finishHandover(partition, epoch, &effects)
        case .delayHandover(let partition, let epoch, let ticks): delayHandover(partition, epoch, ticks)
        case .gone(let peer): requests.abandonAll(at: peer, &effects)
        }
        return effects
    }

    private mutating func tick(_ effects: inout [Effect]) {
        silentTicks += 1
        sendHeartbeat(&effects)
        tickHandovers(&effects)
        requests.tick(&effects)
        searchForVoters(&effects)
        if !requests.isWaiting(for: .register), phase == .registering {
            requests.send(.register, .commands([.register(registration)]), &effects)
        }
        if case .confirming(let instance, _) = phase, !requests.isWaiting(for: .confirm) {
            requests.send(.confirm, .commands([.confirm(instance)]), &effects)
        }
        if !requests.isWaiting(for: .map), phase != .stopped {
            requests.send(.map, .map(after: follower.version), &effects)
        }
    }

    /// Whether the next tick sends a heartbeat. If so, call `collectObservations` first.
    package var isHeartbeatDue: Bool {
        guard case .up = phase, let map = follower.map, !isStalled else { return false }
        return isHeartbeatUrgent || ticks.isMultiple(of: Self.heartbeatInterval(in: map))
    }

    /// Returns the number of ticks between two heartbeats of a node.
    static func heartbeatInterval(in map: ClusterMap) -> UInt64 {
        map.nodes.count > largeClusterThreshold ? largeClusterHeartbeatTicks : heartbeatTicks
    }

    private mutating func sendHeartbeat(_ effects: inout [Effect]) {
        guard case .up(let instance) = phase else { return }
        defer { ticks += 1 }
        guard isHeartbeatDue else { return }
        isHeartbeatUrgent = false
        var condition = condition
        condition.isDelayingHandover = isDelayingHandover
        let heartbeat = Heartbeat(
            instance: instance, condition: condition,
            complaints: unreachableNodes.sorted { $0.node < $1.node },
            silences: overdueNodes)
        let request = ControlRequest(id: 0, body: .heartbeat(heartbeat))
        for voter in requests.voterSelector.voters { effects.append(.send(request, to: voter)) }
    }

    /// Submits commands. A removal from an in-sync set first requires a round trip to the leader.
    ///
    /// A node may be able to send but not receive, in which case all its followers appear unresponsive. If it
    /// removed them and was then declared down, no in-sync replica would be left to take over (D25).
    private mutating func propose(_ token: UInt64, _ commands: [Command], _ effects: inout [Effect]) {
        let drops = commands.contains {
            if case .changeInSync(_, _, _, .drop) = $0 { true } else { false }
        }
        if drops {
            requests.send(.leaderCheck(token, commands), .commands([]), &effects)
        } else {
            requests.send(.command(token), .commands(commands), &effects)
        }
    }

    /// The voters that the map shows as down. Excludes the Raft leader, which can still process requests
    /// after it is declared down.
    private var downVoters: [ControlPeer] {
        requests.voterSelector.voters.filter {
            $0 != requests.voterSelector.leader && map?[NodeID(rawValue: $0.rawValue)]?.liveness == .down
        }
    }

    private mutating func receive(_ reply: ControlReply, _ peer: ControlPeer, _ effects: inout [Effect]) {
        if reply.id == Self.searchID, case .map(let updates) = reply.body { applyUpdates(updates, &effects) }
        guard let purpose = requests.receive(reply, peer, &effects) else { return }
        silentTicks = 0
        switch (reply.body, purpose) {
        case (.map(let updates), _): applyUpdates(updates, &effects)
        case (.votersChanged, .voters(let token)): effects.append(.votersChanged(token: token))
        case (.outcomes(let outcomes, let version), _): handleOutcomes(outcomes, version, purpose, &effects)
        default: break
        }
    }

    private mutating func handleOutcomes(
        _ outcomes: [Outcome], _ version: MapVersion, _ purpose: ControlRequests.Purpose,
        _ effects: inout [Effect]
    ) {
        switch (purpose, phase, outcomes.first) {
        case (.register, .registering, .registered(let instance)):
            phase = .persisting(instance, version)
            effects.append(.persistIncarnation(instance))
        case (.confirm, .confirming(let instance, _), .accepted):
            phase = .waiting(instance, version)
            completeRegistration(&effects)
        case (.register, .registering, .refused(.notInitialized)): break
        case (.register, .registering, .refused(let refusal)), (.confirm, .confirming, .refused(let refusal)):
            phase = .stopped
            effects.append(.refused(refusal))
        case (.leaderCheck(let token, let commands), _, _):
            requests.send(.command(token), .commands(commands), &effects)
        case (.command(let token), _, _): effects.append(.outcomes(token: token, outcomes))
        case (.handover(let partition), _, .refused): cancelHandover(partition, &effects)
        default: break
        }
    }

    private mutating func applyUpdates(_ updates: [MapUpdate], _ effects: inout [Effect]) {
        let (before, downBefore) = (follower.version, downVoters)
        for update in updates {
            if case .contradiction(let reason) = follower.applyUpdate(update) {
                phase = .stopped
                return effects.append(.contradiction(reason))
            }
        }
        guard follower.version > before else { return }
        effects.append(.mapChanged)
        // Switch away only from voters that this update declared down. The map may be outdated, so voters
        // that were already down must still be tried.
        for voter in downVoters where !downBefore.contains(voter) {
            requests.voterSelector.switchVoter(from: voter)
            requests.abandonAll(at: voter, &effects)
        }
        updateHandovers(&effects)
        completeRegistration(&effects)
        if case .up(let instance) = phase { stopIfIncarnationEnded(instance, &effects) }
    }

    private mutating func completeRegistration(_ effects: inout [Effect]) {
        guard case .waiting(let instance, let version) = phase, follower.version >= version else { return }
        // Stop if this process was declared down or replaced while it waited for registration to complete.
        guard !stopIfIncarnationEnded(instance, &effects) else { return }
        phase = .up(instance)
        effects.append(.registered(instance))
    }

    /// Stops the client if this process was declared down or replaced by a later incarnation (I19). Returns
    /// whether it stopped.
    @discardableResult
    private mutating func stopIfIncarnationEnded(
        _ instance: NodeIncarnation, _ effects: inout [Effect]
    ) -> Bool {
        guard let map = follower.map else { return false }
        // `node` is nil if an operator has removed this node from the cluster.
        let node = map[instance.node]
        if let node, node.instance == instance, node.isUp { return false }
        phase = .stopped
        effects.append(.refused(node.map { .staleIncarnation($0.instance) } ?? .unknownNode))
        return true
    }
}
