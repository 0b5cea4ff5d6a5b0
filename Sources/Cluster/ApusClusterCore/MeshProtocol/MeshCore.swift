import ApusBase

/// An input to `MeshCore`.
package enum MeshInput: Hashable, Sendable {
    /// Keep a connection to the node on each of the lanes, trying the addresses in turn.
    case connect(NodeID, [MeshAddress], lanes: Set<MeshLane>)
    /// Close the connections to the node and do not dial it again.
    case disconnect(NodeID)
    /// Dial the address once to discover which node listens there.
    case introduce(MeshAddress)
    /// Update a node's store and incarnation from the partition map.
    case learn(NodeID, PeerDirectory.Record)
    /// Set the cluster's members. `issued` is the highest node ID assigned so far. Non-members with an ID up
    /// to `issued` have been removed, and are rejected.
    case members([NodeID], issued: NodeID? = nil)
    /// Adopt a new incarnation, and reconnect to all peers with it.
    case become(Incarnation)
    /// Pause (`true`) or resume (`false`) reading from a peer on one lane.
    case pauseReading(NodeID, MeshLane, Bool)
    /// An outgoing TCP connection is established.
    case connected(LinkID)
    /// The TLS handshake is complete. The identity is nil on a connection without TLS.
    case secured(LinkID, CertificateIdentity?)
    /// The socket has accepted this many of the bytes that `fill` provided.
    case wrote(LinkID, Int)
    /// The connection has closed. `failure` is nil if the peer closed it.
    case ended(LinkID, failure: String?)
    /// The connection has closed because of a TLS error on either side.
    case tlsFailed(LinkID, String)
    /// The timer for `nextDeadline` has fired.
    case tick
    /// Close all connections gracefully.
    case stop
}

/// Manages a node's connections to its peers: dialling, handshakes, framing, send queues and timeouts.
///
/// It is a state machine without I/O. `MeshTransport` runs it on the mesh event loop, operates the sockets,
/// and sends `tick` at `nextDeadline`. Times are `Duration` values since an arbitrary origin.
package struct MeshCore: Sendable {
    struct Failure {
        var link: Link
        var reason: LinkCloseReason
    }

    package private(set) var identity: NodeIdentity
    let catalog: FrameCatalog
    let settings: MeshSettings
    var directory = PeerDirectory()
    var links = LinkTable()
    var establishedLinks: [LinkKey: LinkID] = [:]
    var targets: [NodeID: Target] = [:]
    var handshakeCount = 0
    var effects: [MeshEffect] = []
    /// The links that closed during the current event. `finishEvent` reports them and schedules their
    /// reconnection.
    var failures: [Failure] = []
    var mayDial = false
    private(set) var isStopping = false
    private var hasReportedStop = false
    private var isDeadlinePast = false
    /// The time at which the driver must send the next `tick`. It may be earlier than the next actual
    /// timeout.
    package internal(set) var nextDeadline: Duration?

    package init(_ identity: NodeIdentity, catalog: FrameCatalog, settings: MeshSettings = MeshSettings()) {
        self.identity = identity
        self.catalog = catalog
        self.settings = settings
    }

    package var linkCount: Int { links.count }

    package mutating func handle(
        _ input: MeshInput, now: Duration, random: inout some RandomNumberGenerator
    ) -> [MeshEffect] {
        switch input {
        case .connect(let node, let addresses, let lanes): maintainConnections(node, addresses, lanes, now)
        case .disconnect(let node): removeTarget(node, now)
        case .introduce(let address): if !isStopping { dial(address, .control, expected: nil, now) }
        case .learn(let node, let record):
            directory.update(node, record)
            closeOutdated(node, now)
        case .members(let nodes, let issued):
            directory.update(members: nodes, issued: issued)
            closeRemoved(now)
        case .become(let incarnation): adoptIncarnation(incarnation, now)
        case .pauseReading(let node, let lane, let isPaused): pauseReading(node, lane, isPaused, now)
        case .connected(let id):
            guard links[id]?.phase == .dialling else { break }
            links[id]?.phase = .greeting
            links[id]?.deadlines.enter(.handshaking, now: now)
            scheduleTick(at: links[id]?.deadlines.nextDeadline)
        case .secured(let id, let certificate): startHandshake(id, certificate, now)
        case .wrote(let id, let bytes): recordWrite(id, bytes, now)
        case .ended(let id, let failure): linkClosed(id, failure.map { .transport($0) })
        case .tlsFailed(let id, let sentence): linkClosed(id, .security(sentence))
        case .tick: tick(now)
        case .stop: stop(now)
        }
        return finishEvent(now, &random)
    }

    /// Creates a link for an incoming connection. The driver must report `MeshInput.secured` before it passes
    /// any received bytes.
    ///
    /// - Returns: The link's ID, or nil if a connection limit is reached or the mesh is stopping. The driver
    ///   must then close the connection.
    package mutating func accept(from address: String, now: Duration) -> LinkID? {
        guard !isStopping, links.count < settings.linksMax, handshakeCount < settings.handshakesMax else {
            return nil
        }
        return add(Link(.accepted(from: address), .greeting, settings, now: now))
    }

    mutating func add(_ link: Link) -> LinkID {
        if !link.isDialler { handshakeCount += 1 }
        scheduleTick(at: link.deadlines.nextDeadline)
        return links.insert(link)
    }

    mutating func scheduleTick(at moment: Duration?) {
        guard let moment else { return }
        nextDeadline = nextDeadline.map { min($0, moment) } ?? moment
    }

    private mutating func tick(_ now: Duration) {
        guard let due = nextDeadline, due <= now else { return }
        for id in links.ids {
            switch links[id]?.deadlines.check(now: now) {
            case .ping: push(Frame(.ping), on: id, now)
            case .close(let reason): closeLink(id, reason, sending: nil, now)
            case .wait, nil: break
            }
        }
        mayDial = true
        isDeadlinePast = true
    }

    private mutating func updateNextDeadline() {
        isDeadlinePast = false
        nextDeadline = links.reduce(nil) { earliest, link in
            earliest.map { min($0, link.deadlines.nextDeadline) } ?? link.deadlines.nextDeadline
        }
        for target in targets.values { scheduleTick(at: target.nextDial) }
    }

    private mutating func stop(_ now: Duration) {
        isStopping = true
        targets = [:]
        for id in links.ids { closeLink(id, .requested, sending: .stopping, now) }
    }

    /// Adopts a new incarnation, and closes the links whose handshake has used the previous one.
    private mutating func adoptIncarnation(_ incarnation: Incarnation, _ now: Duration) {
        guard incarnation != identity.incarnation else { return }
        identity.incarnation = incarnation
        for id in links.ids where links[id]?.handshake != nil {
            closeLink(id, .requested, sending: .nextIncarnation, now)
        }
    }

    /// Runs after every event: schedules reconnections, starts the dials that are due, and returns the
    /// effects.
    mutating func finishEvent(_ now: Duration, _ random: inout some RandomNumberGenerator) -> [MeshEffect] {
        if !failures.isEmpty { scheduleReconnections(now, &random) }
        if mayDial { dialDue(now) }
        if isDeadlinePast { updateNextDeadline() }
        if isStopping, !hasReportedStop, links.count == 0 {
            hasReportedStop = true
            effects.append(.report(.stopped))
        }
        defer { effects = [] }
        return effects
    }
}
