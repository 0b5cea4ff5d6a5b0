import ApusBase

/// One node's failure detector, which estimates whether the other members are reachable
/// (`docs/internals/gossip.md`).
///
/// The protocol is SWIM (Das, Gupta and Motivala, 2002) with the Lifeguard extensions (Dadgar, Phillips and
/// Currey, 2018). Its results are only evidence for the control plane: the partition map defines membership
/// and ownership, and gossip changes neither.
///
/// It is a state machine without I/O, and is deterministic for a given seed. `GossipDriver` runs it on the
/// mesh event loop, and passes the time as a monotonic `Duration` since an arbitrary origin.
package struct Swim: Sendable {
    package let settings: SwimSettings
    /// The status that this process advertises.
    package internal(set) var presence: Presence
    /// All other known nodes.
    package internal(set) var members: [NodeID: Member] = [:]
    /// A score for how slow or poorly connected this node appears to be, from 0 (healthy) to
    /// `localHealthMax`. Probe timeouts are multiplied by this value plus one (Lifeguard, 4.1: "LHA-Probe").
    package internal(set) var localHealth = 0

    var random: SplitMix64
    var now: Duration
    var effects: [Effect] = []
    var queue = BroadcastQueue()
    var suspicions: [NodeID: Suspicion] = [:]
    /// The other nodes in the partition map, in ascending order.
    var roster: [NodeID] = []
    /// The nodes to which gossip is sent.
    package internal(set) var activeView: [NodeID] = []
    /// The nodes in the partition map that are unreachable or have left, in the order in which they will be
    /// probed again.
    var unreachableNodes: [NodeID] = []
    var unlistedNodes: [NodeID] = []

    // The probes in progress, keyed by sequence number.
    var probes: [UInt64: Probe] = [:]
    var relays: [UInt64: Relay] = [:]
    var nextSequence: UInt64
    /// The roster in probe order. `nextProbeIndex` is the index of the next node to probe.
    var probeOrder: [NodeID] = []
    var nextProbeIndex = 0
    var nextProbe: Duration
    var nextGossip: Duration
    var nextPushPull: Duration
    /// Whether this node has received a peer's full state.
    var hasSynchronized = false
    var lastResponseAt: Duration
    var failuresSinceReply = 0
    var isLeaving = false

    /// Creates a failure detector. `seed` determines all random choices, and distinguishes this process's
    /// probe numbers from those of earlier processes.
    package init(
        _ node: NodeID, _ incarnation: Incarnation, settings: SwimSettings = SwimSettings(), seed: UInt64,
        now: Duration
    ) {
        self.settings = settings
        self.now = now
        random = SplitMix64(seed: seed)
        presence = Presence(node: node, incarnation: incarnation, meta: NodeMeta())
        nextSequence = random.next() >> 8
        // Stagger the probes of nodes that start at the same time.
        let part = Double(UInt64.random(in: 0..<1_000, using: &random)) / 1_000
        nextProbe = now + settings.probePeriod * part
        nextGossip = now
        nextPushPull = nextProbe
        lastResponseAt = now
    }

    package var localNode: NodeID { presence.node }
    package var isIsolated: Bool { presence.meta.isIsolated }
    /// The number of nodes in the partition map, including this node.
    package var clusterSize: Int { roster.count + 1 }

    /// Processes an event and returns the effects to perform.
    package mutating func handle(_ event: Event, now: Duration) -> [Effect] {
        advance(to: now)
        switch event {
        case .tick: tick()
        case .message(let message): receive(message)
        case .members(let listed): updateMembers(listed)
        case .facts(let mapVersion, let health, let backlog): updateMetadata(mapVersion, health, backlog)
        case .linkChanged(let node): probeAfterLinkChange(at: node)
        case .leave: leave()
        }
        defer { effects = [] }
        return effects
    }

    /// Advances the clock, and detects whether this process was suspended. After a gap longer than
    /// `stallThreshold`, discards the probes and extends the suspicion deadlines, because responses may be
    /// waiting unread (D33).
    private mutating func advance(to moment: Duration) {
        let silence = moment - now
        now = max(now, moment)
        guard silence > settings.stallThreshold else { return }
        // Discard the pending probes: their timeouts would not indicate a failure of the peers.
        probes = [:]
        relays = [:]
        // Allow one extra period to read the refutations that arrived during the pause.
        let grace = silence + settings.probePeriod
        for node in suspicions.keys {
            suspicions[node]?.start += grace
            suspicions[node]?.finalProbeSentAt = nil
        }
        lastResponseAt += grace
        nextProbe = now + settings.directTimeout
        changeLocalHealth(by: 1)
        effects.append(.stalled(silence))
    }

    private mutating func tick() {
        guard !isLeaving else { return }
        expireProbes()
        expireRelays()
        expireSuspicions()
        expireUnlisted()
        updateIsolation()
        if now >= nextProbe, !probes.values.contains(where: { $0.purpose == .periodic }) { probeNext() }
        if now >= nextGossip { gossip() }
        if now >= nextPushPull { pushPull() }
    }

    mutating func changeLocalHealth(by amount: Int) {
        localHealth = min(max(0, localHealth + amount), settings.localHealthMax)
    }

    private mutating func updateMetadata(_ mapVersion: UInt64, _ health: UInt8, _ backlog: UInt32) {
        var meta = presence.meta
        meta.mapVersion = mapVersion
        meta.health = health
        meta.backlogKiB = backlog
        setMetadata(to: meta)
    }

    mutating func setMetadata(to meta: NodeMeta) {
        let old = presence.meta
        guard meta != old else { return }
        presence.meta = meta
        presence.meta.revision = old.revision + 1
        if meta.needsBroadcast(after: old) { queue.add(presence.gossipUpdate) }
    }

    private mutating func updateIsolation() {
        let isIsolated =
            !roster.isEmpty && failuresSinceReply >= 2
            && now - lastResponseAt >= settings.probePeriod * settings.isolationPeriods
        guard isIsolated != self.isIsolated else { return }
        var meta = presence.meta
        meta.isIsolated = isIsolated
        setMetadata(to: meta)
        effects.append(.isolationChanged(isIsolated))
    }

    private mutating func leave() {
        guard !isLeaving else { return }
        isLeaving = true
        let rumour = GossipUpdate(
            node: localNode, incarnation: presence.incarnation, swimIncarnation: presence.swimIncarnation,
            content: .left)
        let message = SwimMessage(sender: presence, body: .gossip, rumours: [rumour])
        for node in pick(2 * settings.gossipFanOut, from: activeView) {
            effects.append(.send(message, to: node))
        }
    }

    // MARK: Sending

    /// Sends a message with piggybacked updates. A suspicion about the recipient comes first, so that it can
    /// refute immediately (Lifeguard, 4.3: "Buddy System").
    mutating func send(_ body: SwimMessage.Body, to node: NodeID, first: GossipUpdate? = nil) {
        var rumours: [GossipUpdate] = []
        if let member = members[node], let suspicion = suspicion(about: node, member) {
            rumours.append(suspicion)
        }
        if let first { rumours.append(first) }
        let included = Set(rumours.map(\.node))
        rumours += queue.take(
            settings.updatesPerMessage, transmissionsMax: transmissionsMax, besides: node
        ).filter { !included.contains($0.node) }
        effects.append(.send(SwimMessage(sender: presence, body: body, rumours: rumours), to: node))
    }

    private func suspicion(about node: NodeID, _ member: Member) -> GossipUpdate? {
        member.state == .alive || member.state == .left ? nil : gossipUpdate(about: node, member)
    }

    /// Returns an update that describes a member's current status.
    func gossipUpdate(about node: NodeID, _ member: Member) -> GossipUpdate {
        let content: GossipUpdate.Content =
            switch member.state {
            case .alive: .alive(member.meta)
            case .suspect: .suspect(by: member.accusers.first ?? localNode)
            case .unreachable: .unreachable(by: member.accusers.first ?? localNode)
            case .left: .left
            }
        return GossipUpdate(
            node: node, incarnation: member.incarnation, swimIncarnation: member.status.swimIncarnation,
            content: content)
    }

    private var transmissionsMax: Int {
        settings.retransmitMultiplier * Int(Logarithm.decimal(clusterSize + 1).rounded(.up))
    }

    private mutating func gossip() {
        guard !queue.isEmpty else { return }
        nextGossip = now + settings.gossipPeriod
        for node in pick(settings.gossipFanOut, from: activeView) where !queue.isEmpty {
            send(.gossip, to: node)
        }
    }

    /// Exchanges the full state with a random node, which repairs any missed updates.
    private mutating func pushPull() {
        guard let partner = pick(1, from: roster).first else {
            nextPushPull = now + settings.probePeriod
            return
        }
        let part = Double(UInt64.random(in: 0..<200, using: &random)) / 1_000
        let period = hasSynchronized ? settings.pushPullPeriod * pushPullScale : settings.probePeriod
        nextPushPull = now + period * (0.9 + part)
        effects.append(.send(SwimMessage(sender: presence, body: .pull, rumours: fullState), to: partner))
    }

    private var pushPullScale: Int {
        guard clusterSize > settings.pushPullScaleNodes else { return 1 }
        let doublings = Logarithm.binary(clusterSize) - Logarithm.binary(settings.pushPullScaleNodes)
        return 1 + Int(doublings.rounded(.up))
    }

    var fullState: [GossipUpdate] {
        roster.prefix(SwimMessage.statesMax).compactMap { node in
            members[node].map { gossipUpdate(about: node, $0) }
        }
    }

    /// Picks up to `count` random nodes whose state is alive or suspect. The node `besides` is never picked.
    mutating func pick(_ count: Int, from nodes: [NodeID], besides: NodeID? = nil) -> [NodeID] {
        var (nodes, picked) = (nodes, [NodeID]())
        var end = nodes.count
        while picked.count < count, end > 0 {
            let index = Int.random(in: 0..<end, using: &random)
            end -= 1
            nodes.swapAt(index, end)
            let node = nodes[end]
            if node != besides, members[node]?.isAliveOrSuspect == true { picked.append(node) }
        }
        return picked
    }
}
