import ApusBase

/// Identifies an established connection. There is at most one per peer and lane.
struct LinkKey: Hashable, Comparable, Sendable {
    var node: NodeID
    var lane: MeshLane
    static func < (a: Self, b: Self) -> Bool { (a.node, a.lane) < (b.node, b.lane) }
}

/// The state of one connection.
struct Link: Sendable {
    enum Origin: Hashable, Sendable {
        /// An outgoing connection. `expected` is nil if only the peer's address is known.
        case dialled(MeshAddress, MeshLane, expected: NodeID?)
        case accepted(from: String)
    }

    enum Phase: Hashable, Sendable {
        /// No TCP connection yet.
        case dialling
        /// The TLS or mesh handshake is in progress.
        case greeting
        case open(MeshPeer)
        /// A close frame is being sent. Incoming frames are ignored.
        case closing
    }

    let origin: Origin
    var phase: Phase
    var deadlines: LinkDeadlines
    var decoder: FrameDecoder
    var queue: OutgoingQueue
    /// The mesh handshake, which is created when TLS completes.
    var handshake: Handshake?
    /// A rejection that was sent to the peer, and is reported when the link closes.
    var pendingRejection: HandshakeRejection?
    var openedAt: Duration?
    /// The state of the check that the peer is still alive. It is nil unless another process has connected
    /// with the peer's node ID.
    var livenessProbe: LivenessProbe?

    /// The state of the liveness probe that is sent when a second process claims the peer's identity.
    enum LivenessProbe: Hashable, Sendable {
        case awaitingPong
        case answered(at: Duration)
    }

    init(_ origin: Origin, _ phase: Phase, _ settings: MeshSettings, now: Duration) {
        self.origin = origin
        self.phase = phase
        deadlines = LinkDeadlines(
            settings.deadlines, phase == .dialling ? .connecting : .handshaking, now: now)
        decoder = FrameDecoder(payloadBytesMax: settings.handshakeFrameBytesMax)
        queue = OutgoingQueue(limits: settings.controlQueue, lane: .control)
    }

    var isDialler: Bool {
        if case .dialled = origin { true } else { false }
    }

    var peer: MeshPeer? {
        if case .open(let peer) = phase { peer } else { nil }
    }

    /// The intended peer and lane of an outgoing connection.
    var target: LinkKey? {
        guard case .dialled(_, let lane, let expected?) = origin else { return nil }
        return LinkKey(node: expected, lane: lane)
    }

    var role: Handshake.Role {
        switch origin {
        case .dialled(_, let lane, let expected): .dialler(lane, expected: expected)
        case .accepted: .acceptor
        }
    }

    mutating func open(_ peer: MeshPeer, _ settings: MeshSettings, now: Duration) {
        phase = .open(peer)
        openedAt = now
        deadlines.enter(.open, now: now)
        decoder.payloadBytesMax = Frame.largePayloadBytesMax
        decoder.lane = peer.lane
        queue.setLane(peer.lane, limits: settings.queueLimits(of: peer.lane))
    }
}
