import ApusBase

/// The server side of the control plane on one node, implemented as a state machine without I/O.
///
/// It proposes requested commands to `Raft`, applies committed entries to the `ClusterState`, serves map
/// updates, and records heartbeats. On a node outside the Raft group, it is idle until the node is added.
/// `ControlDriver` runs it on the mesh event loop.
package struct ControlServer: Sendable {
    package enum Event: Sendable {
        /// Advances time by one Raft tick.
        case tick
        case raft(Raft.Message)
        case request(ControlRequest, from: ControlPeer)
        /// The write with this number is durable.
        case persisted(UInt64)
        /// The peer has disconnected.
        case gone(ControlPeer)
        /// Transfers leadership to another voter. Nothing changes if that voter does not catch up in time.
        case handOver(to: ReplicaID)
    }

    package struct Output: Sendable {
        /// Writes to persist in order. Reporting one as `persisted` also covers all earlier writes.
        package var writes: [Raft.Write] = []
        package var messages: [Raft.Message] = []
        package var replies: [(peer: ControlPeer, reply: ControlReply)] = []
        package var hasMapChanged = false
        /// The leader of the group, if it has changed.
        package var newLeader: NodeID?
        /// A fatal Raft error. If it is set, the process must stop (R14).
        package var fault: Raft.Fault?
        /// The decoding error, if `fault` was caused by a log entry or a snapshot from a newer release.
        package var unknownFormat: WireError?
    }

    /// The maximum number of requests that wait to be committed. Further requests are rejected.
    static let pendingMax = 4_096
    /// The maximum number of peers that wait for a map change.
    static let watchersMax = ClusterMap.nodesMax
    /// The long-poll timeout of a map request, in ticks. When it expires, the reply is empty, or
    /// `unavailable` if this node has no contact with the leader.
    static let watchTicks = 20
    /// The number of ticks for which a heartbeat's reports about other nodes remain valid.
    static let reportLifetimeTicks: UInt64 = 30

    package private(set) var raft: Raft
    package private(set) var state: ClusterState
    /// Whether to verify that the sending node is permitted to issue each command. Only simulations disable
    /// this check.
    package var checksSenders = true
    private var log = MapLog()
    private var nextToken: UInt64 = 1
    private var pendingByToken: [UInt64: (peer: ControlPeer, id: UInt64)] = [:]
    /// The term and token of each pending request, by log index.
    private var pendingByIndex: [Raft.Index: (term: Raft.Term, token: UInt64)] = [:]
    private var sessions = SessionTable()
    private var watchers: [ControlPeer: (id: UInt64, after: MapVersion, ticksLeft: Int)] = [:]

    /// Creates a server from the Raft state on disk.
    package init(
        id: ReplicaID, state persistent: Raft.PersistentState, settings: Raft.Settings = Raft.Settings(),
        seed: UInt64
    ) throws {
        raft = try Raft(id: id, state: persistent, settings: settings, seed: seed)
        let bytes = persistent.snapshot.state
        state = bytes.isEmpty ? ClusterState() : try ClusterState.decode(bytes)
    }

    package var isLeader: Bool { raft.role == .leader }

    /// The current Raft voters and learners, in the form that `Controller` takes as input.
    package var group: Controller.Group {
        Controller.Group(voters: raft.configuration.voters, learners: raft.configuration.learners)
    }

    /// The nodes whose heartbeats are overdue. Empty on a non-voter, which receives no heartbeats.
    package var overdueNodes: [Heartbeat.OverdueNode] { isVoter ? sessions.overdueNodes : [] }

    private var isVoter: Bool { raft.configuration.voters.contains(raft.id) }

    /// The nodes that should not own partitions, because they report that they are shutting down or
    /// unhealthy.
    package var unfitNodes: Set<NodeID> { sessions.unfitNodes }
    package var slowness: SlowNodeDetector { sessions.slowness }
    /// The nodes that are delaying a partition handover because running steps requested a longer grace
    /// period.
    package var nodesDelayingHandover: Set<NodeID> { sessions.nodesDelayingHandover }

    /// Returns this voter's evidence that nodes have failed.
    package func evidence() -> [NodeID: Evidence] {
        sessions.evidence(
            me: raft.id.node, voters: raft.configuration.voters.map(\.node),
            reportLifetimeTicks: Self.reportLifetimeTicks)
    }

    /// Whether this node is the leader or is in contact with the leader. Without contact its map cannot
    /// advance, so it rejects long polls for the map.
    private var hasLeaderContact: Bool { isLeader || raft.hasActiveLeader }

    /// Disables safety rules and injects Raft bugs, so that simulations can verify that they detect the
    /// resulting failures.
    package mutating func disable(_ rules: DisabledRules, _ mutations: Mutations) {
        state.disabledRules = rules
        raft.mutations = mutations
    }

    /// Processes an event and returns the effects. `time` becomes the `ClusterEntry.time` of any proposed
    /// entry.
    package mutating func handle(_ event: Event, time: Timestamp) -> Output {
        var output = Output()
        let leader = raft.leader
        switch event {
        case .tick:
            advance(raft.handle(.tick), &output)
            tickWatchers(&output)
            sessions.tick(state.map)
        case .raft(let message): advance(raft.handle(.message(message)), &output)
        case .persisted(let number): advance(raft.handle(.persisted(number)), &output)
        case .request(let request, let peer): handleRequest(request, peer, time, &output)
        case .gone(let peer): watchers[peer] = nil
        case .handOver(let voter):
            advance(raft.handle(.transfer(token: nextToken, to: voter)), &output)
            nextToken += 1
        }
        if raft.role != .leader { failPendingRequests(&output) }
        if raft.leader != leader { output.newLeader = raft.leader?.node }
        return output
    }

    private mutating func handleRequest(
        _ request: ControlRequest, _ peer: ControlPeer, _ time: Timestamp, _ output: inout Output
    ) {
        switch request.body {
        case .map(let version):
            guard let map = state.map, version < map.version else {
                guard hasLeaderContact, watchers.count < Self.watchersMax else {
                    return reply(.unavailable(nil), to: (peer, request.id), &output)
                }
                watchers[peer] = (request.id, version, Self.watchTicks)
                return
            }
            reply(.map(log.updates(after: version, of: map)), to: (peer, request.id), &output)
        case .commands(let commands):
            guard let token = accept(request, peer, &output) else { return }
            let entry = ClusterEntry(time: time, commands: commands).encoded()
            advance(raft.handle(.propose([Raft.Proposal(token: token, command: entry)])), &output)
        case .voters(let change):
            guard let token = accept(request, peer, &output) else { return }
            advance(raft.handle(.change(token: token, change)), &output)
        case .heartbeat(let heartbeat):
            // Accept a heartbeat only from the node that it describes.
            if heartbeat.instance.node.rawValue == peer.rawValue { sessions.recordHeartbeat(heartbeat) }
        }
    }

    private mutating func accept(
        _ request: ControlRequest, _ peer: ControlPeer, _ output: inout Output
    ) -> UInt64? {
        guard raft.role == .leader else {
            reply(.notLeader(hasLeaderContact ? raft.leader?.node : nil), to: (peer, request.id), &output)
            return nil
        }
        guard pendingByToken.count < Self.pendingMax, isSenderAllowed(request, from: peer) else {
            reply(.unavailable(nil), to: (peer, request.id), &output)
            return nil
        }
        defer { nextToken += 1 }
        pendingByToken[nextToken] = (peer, request.id)
        return nextToken
    }

    /// Returns whether the sender may issue this request. The caller reports a rejection as retryable,
    /// because a new leader's map can lag behind the sender's.
    private func isSenderAllowed(_ request: ControlRequest, from peer: ControlPeer) -> Bool {
        let sender = NodeID(rawValue: peer.rawValue)
        guard checksSenders, sender != raft.id.node, let map = state.map else { return true }
        guard case .commands(let commands) = request.body else { return false }
        return commands.allSatisfy { $0.isPermitted(from: sender, in: map) }
    }

    private func reply(
        _ body: ControlReply.Body, to requester: (peer: ControlPeer, id: UInt64), _ output: inout Output
    ) {
        output.replies.append((requester.peer, ControlReply(id: requester.id, body: body)))
    }

    // MARK: Raft output

    private mutating func advance(_ step: Raft.Output, _ output: inout Output) {
        if let write = step.write { output.writes.append(write) }
        output.messages += step.messages
        output.fault = step.fault ?? output.fault
        for acceptance in step.acceptances {
            pendingByIndex[acceptance.position.index] = (acceptance.position.term, acceptance.token)
        }
        for refused in step.rejections {
            guard let requester = pendingByToken.removeValue(forKey: refused.token) else { continue }
            if case .notLeader(let leader) = refused.reason {
                reply(.notLeader(leader?.node), to: requester, &output)
            } else {
                reply(.unavailable(refused.reason), to: requester, &output)
            }
        }
        if let snapshot = step.snapshotToRestore { restore(snapshot, &output) }
        for entry in step.committedEntries { apply(entry, &output) }
        if step.isCompactionDue {
            advance(raft.handle(.compact(through: raft.appliedIndex, state: state.encoded())), &output)
        }
        if output.hasMapChanged { notifyWatchers(&output) }
    }

    private mutating func restore(_ snapshot: Raft.Snapshot, _ output: inout Output) {
        let disabled = state.disabledRules
        do throws(WireError) { state = try ClusterState.decode(snapshot.state) } catch {
            if error.isUnknownFormat { output.unknownFormat = error }
            output.fault = .committedEntryContradicted(snapshot.position.index)
            return
        }
        state.disabledRules = disabled
        if let map = state.map { log.append(.snapshot(map)) }
        output.hasMapChanged = true
    }

    private mutating func apply(_ entry: Raft.Entry, _ output: inout Output) {
        let place = pendingByIndex.removeValue(forKey: entry.index)
        let requester = place.flatMap { pendingByToken.removeValue(forKey: $0.token) }
        let isOurs = place?.term == entry.term
        var outcome = ControlReply.Body.votersChanged
        if case .command(let bytes) = entry.payload {
            // Treat a decoding failure as fatal: the leader uses a newer entry format only after all voters
            // support it.
            let commands: ClusterEntry
            do throws(WireError) { commands = try ClusterEntry.decode(bytes) } catch {
                if error.isUnknownFormat { output.unknownFormat = error }
                output.fault = .committedEntryContradicted(entry.index)
                return
            }
            let applied = state.apply(commands, at: entry.index)
            if let update = applied.update {
                log.append(update)
                output.hasMapChanged = true
            }
            outcome = .outcomes(applied.outcomes, version: state.map?.version ?? MapVersion(rawValue: 0))
        }
        guard let requester else { return }
        reply(isOurs ? outcome : .unavailable(nil), to: requester, &output)
    }

    /// Fails the pending requests after this node has lost leadership. Their outcome is unknown.
    private mutating func failPendingRequests(_ output: inout Output) {
        guard !pendingByToken.isEmpty else { return }
        for token in pendingByToken.keys.sorted() {
            if let requester = pendingByToken[token] { reply(.unavailable(nil), to: requester, &output) }
        }
        pendingByToken.removeAll()
        pendingByIndex.removeAll()
    }

    // MARK: Map watchers

    private mutating func notifyWatchers(_ output: inout Output) {
        guard let map = state.map else { return }
        for peer in watchers.keys.sorted() {
            guard let watcher = watchers[peer], watcher.after < map.version else { continue }
            watchers[peer] = nil
            reply(.map(log.updates(after: watcher.after, of: map)), to: (peer, watcher.id), &output)
        }
    }

    private mutating func tickWatchers(_ output: inout Output) {
        for peer in watchers.keys.sorted() {
            guard var watcher = watchers[peer] else { continue }
            watcher.ticksLeft -= 1
            watchers[peer] = watcher
            guard watcher.ticksLeft <= 0 else { continue }
            watchers[peer] = nil
            reply(hasLeaderContact ? .map([]) : .unavailable(nil), to: (peer, watcher.id), &output)
        }
    }
}
