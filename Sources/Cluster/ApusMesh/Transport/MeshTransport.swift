import ApusBase
import ApusClusterCore
import ApusStorage
import CApusLibUV
import Synchronization

/// A node's connections to its peers. It performs the socket, TLS and timer operations that `MeshCore`
/// requests.
///
/// It runs on the mesh event loop, where other drivers call it synchronously with `assumeIsolated`. It keeps
/// itself alive until `close` is called.
package actor MeshTransport {
    /// Receives mesh events in order, on the loop's thread.
    package typealias Handler = @Sendable (isolated MeshTransport, MeshEvent) -> Void

    package nonisolated let loop: EventLoop
    package nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }

    /// The total number of bytes written to sockets, including TLS overhead.
    package nonisolated var bytesWritten: UInt64 { writtenByteCount.load(ordering: .relaxed) }
    nonisolated let writtenByteCount = Atomic<UInt64>(0)

    private let handler: Handler
    private var core: MeshCore
    private var random: SplitMix64
    private var context: TLSContext?
    private let sourceAddress: SocketAddress?
    private var connections: [LinkID: MeshConnection] = [:]
    private var listener: TCPListener?
    private let buffers = SharedBuffers()
    /// Links with bytes to write at the end of this round.
    private var linksToFlush: [LinkID] = []
    private var deferredEffects: [MeshEffect] = []
    private var isPerforming = false
    private var deadlineTimer: LoopTimer?
    private var armedDeadline: Duration?
    private var timers: [MeshTimer: LoopTimer] = [:]
    private var lastTimer = MeshTimer(rawValue: 0)
    /// The number of sockets that libuv has not released yet.
    private(set) var openHandleCount = 0
    private var isClosing = false
    private var isClosed = false
    private var closeWaiters: [CheckedContinuation<Void, Never>] = []

    package init(
        _ configuration: MeshConfiguration, on loop: EventLoop, handler: @escaping Handler
    ) throws(MeshTransportError) {
        self.loop = loop
        self.handler = handler
        core = MeshCore(
            configuration.identity, catalog: configuration.catalog, settings: configuration.settings)
        random = SplitMix64(seed: configuration.seed)
        sourceAddress = try configuration.sourceAddress.map { host throws(MeshTransportError) in
            guard let address = SocketAddress(numeric: MeshAddress(host: host, port: 0)) else {
                throw .dialFrom(host)
            }
            return address
        }
        switch configuration.security {
        case .plainTCP: context = nil
        case .mutualTLS(let credentials):
            context = try Self.makeTLSContext(credentials, of: configuration.identity)
        }
    }

    private static func makeTLSContext(
        _ credentials: NodeCredentials, of identity: NodeIdentity
    ) throws(MeshTransportError) -> TLSContext {
        let own = CertificateIdentity(cluster: identity.cluster, node: identity.node)
        guard credentials.identity == own else { throw .otherIdentity(credentials.identity) }
        do { return try TLSContext(credentials) } catch { throw .credentials(error) }
    }

    // MARK: Operations

    /// Starts accepting connections.
    ///
    /// - Parameter address: A numeric address. Port 0 lets the system choose a port.
    /// - Returns: The bound address, including the actual port.
    package func listen(_ address: MeshAddress) throws(MeshTransportError) -> MeshAddress {
        guard !isClosing else { throw .closed }
        guard listener == nil else { throw .listen(address, reason: "already listening") }
        guard let numeric = SocketAddress(numeric: address) else {
            throw .listen(address, reason: "expected an IP address")
        }
        openHandleCount += 1
        do {
            let listener = try TCPListener(numeric, on: loop.thread, for: self)
            self.listener = listener
            return listener.address ?? address
        } catch {
            openHandleCount -= 1
            throw .listen(address, reason: "\(error)")
        }
    }

    /// Keeps a connection to the node on each of the lanes, trying the addresses in turn.
    package func connect(_ node: NodeID, at addresses: [MeshAddress], lanes: Set<MeshLane>) {
        handle(.connect(node, addresses, lanes: lanes))
    }

    /// Closes the connections to the node and stops reconnecting.
    package func disconnect(_ node: NodeID) { handle(.disconnect(node)) }

    /// Dials an address once to discover which node listens there.
    package func discoverNode(_ address: MeshAddress) { handle(.introduce(address)) }

    /// Updates a node's store and incarnation from the partition map.
    package func updatePeer(_ node: NodeID, _ record: PeerDirectory.Record) { handle(.learn(node, record)) }

    /// Sets the cluster's members. `issued` is the highest node ID assigned so far. Non-members with an ID up
    /// to `issued` have been removed, and are rejected.
    package func update(members: [NodeID], issued: NodeID) { handle(.members(members, issued: issued)) }

    /// Adopts the incarnation that the control plane has issued, and reconnects so that every peer learns it
    /// (R8).
    package func adoptIncarnation(_ incarnation: Incarnation) { handle(.become(incarnation)) }

    /// Pauses or resumes reading from a peer, to apply back pressure. The peer closes the connection if the
    /// pause exceeds its timeouts.
    package func pauseReading(_ node: NodeID, on lane: MeshLane, _ isPaused: Bool) {
        handle(.pauseReading(node, lane, isPaused))
    }

    /// Queues a frame. Queued frames are written together at the end of the loop's current round.
    @discardableResult
    package func send(_ frame: Frame, to node: NodeID, on lane: MeshLane) -> SendOutcome {
        let (outcome, effects) = core.send(frame, to: node, on: lane)
        perform(effects)
        return outcome
    }

    /// Returns the peer if it is connected on the lane.
    package func peer(_ node: NodeID, on lane: MeshLane) -> MeshPeer? { core.peer(node, on: lane) }

    /// Returns the number of bytes for a peer that are queued or being written.
    package func pendingBytes(to node: NodeID, on lane: MeshLane) -> Int {
        core.pendingBytes(to: node, on: lane)
    }

    /// Uses new credentials for future connections. Existing connections are unaffected.
    package func renew(_ credentials: NodeCredentials) throws(MeshTransportError) {
        context = try Self.makeTLSContext(credentials, of: core.identity)
    }

    /// Closes all connections gracefully, and returns when libuv has released every socket.
    /// `DeadlineSettings.close` limits the wait.
    package func close() async {
        if isClosed { return }
        await withCheckedContinuation { continuation in
            closeWaiters.append(continuation)
            guard !isClosing else { return }
            isClosing = true
            listener?.close()
            listener = nil
            for timer in timers.values { timer.close() }
            timers = [:]
            handle(.stop)
            closeIfDone()
        }
    }

    // MARK: Timers

    /// Runs `body` on the loop after `delay`, and then every `period` if one is given. `close` cancels all
    /// timers.
    @discardableResult
    package func schedule(
        after delay: Duration, every period: Duration? = nil,
        _ body: @escaping @Sendable (isolated MeshTransport) -> Void
    ) -> MeshTimer? {
        guard !isClosing else { return nil }
        lastTimer.rawValue += 1
        let id = lastTimer
        let timer = LoopTimer(on: loop.thread) { [self] in
            assumeIsolated { transport in
                if period == nil { transport.cancel(id) }
                body(transport)
            }
        }
        timers[id] = timer
        timer.start(after: delay, every: period)
        return id
    }

    /// Cancels a timer. Does nothing if the timer has already ended.
    package func cancel(_ timer: MeshTimer) { timers.removeValue(forKey: timer)?.close() }

    // MARK: Effects

    func handle(_ input: MeshInput) {
        perform(core.handle(input, now: linkTime, random: &random))
        armDeadlineTimer()
    }

    /// Performs effects in order. Effects from reentrant calls are deferred until the current ones are done.
    private func perform(_ effects: [MeshEffect]) {
        if effects.isEmpty { return }
        guard !isPerforming else { return deferredEffects.append(contentsOf: effects) }
        isPerforming = true
        for effect in effects { perform(effect) }
        while !deferredEffects.isEmpty {
            let next = deferredEffects
            deferredEffects = []
            for effect in next { perform(effect) }
        }
        isPerforming = false
    }

    private func perform(_ effect: MeshEffect) {
        switch effect {
        case .report(let event):
            handler(self, event)
            if event == .stopped { closeIfDone() }
        case .flush(let id): scheduleFlush(id)
        case .dial(let id, let address):
            switch makeConnection(isDialler: true) {
            case .success(let connection):
                connection.id = id
                connections[id] = connection
                connection.dial(address, from: sourceAddress)
            case .failure(let error): handle(.ended(id, failure: "\(error)"))
            }
        case .finish(let id): connections[id]?.finish()
        case .abort(let id): connections.removeValue(forKey: id)?.close()
        case .read(let id, let isPaused): connections[id]?.setReading(!isPaused)
        }
    }

    private func makeConnection(isDialler: Bool) -> Result<MeshConnection, CertificateError> {
        do throws(CertificateError) {
            let connection = try MeshConnection(
                of: self, context: context, isDialler: isDialler, buffers: buffers)
            openHandleCount += 1
            return .success(connection)
        } catch { return .failure(error) }
    }

    /// Schedules a flush of the link at the end of the round, which batches its writes.
    private func scheduleFlush(_ id: LinkID) {
        guard let connection = connections[id], !connection.isFlushScheduled else { return }
        connection.isFlushScheduled = true
        linksToFlush.append(id)
        guard linksToFlush.count == 1 else { return }
        loop.thread.atEndOfRound { [self] in assumeIsolated { $0.flush() } }
    }

    private func flush() {
        let ids = linksToFlush
        linksToFlush = []
        for id in ids {
            guard let connection = connections[id] else { continue }
            connection.isFlushScheduled = false
            flush(connection)
        }
        armDeadlineTimer()
    }

    private func flush(_ connection: MeshConnection) {
        let id = connection.id
        let size = context == nil ? buffers.outgoing.count : SharedBuffers.encryptionBatchBytes
        let space = UnsafeMutableRawBufferPointer(rebasing: buffers.outgoing[..<size])
        while connection.canWrite {
            let now = linkTime
            let count = core.fill(space, for: id, now: now)
            guard count > 0 else { return }
            guard connection.write(UnsafeRawBufferPointer(rebasing: space[..<count])) else { return }
            perform(core.handle(.wrote(id, count), now: now, random: &random))
        }
    }

    /// The clock of the links' deadlines. It omits pauses of this process, which are no peer's fault (D56).
    private var linkTime: Duration { .microseconds(RunningClock.shared.micros) }

    /// Sets the deadline timer to the core's next deadline.
    private func armDeadlineTimer() {
        guard core.nextDeadline != armedDeadline else { return }
        armedDeadline = core.nextDeadline
        guard let deadline = armedDeadline else { return }
        let timer =
            deadlineTimer
            ?? LoopTimer(on: loop.thread) { [self] in
                assumeIsolated { transport in
                    // Clear `armedDeadline` so that the timer is set again if it fired early, which can
                    // happen because libuv caches the current time.
                    transport.armedDeadline = nil
                    transport.handle(.tick)
                }
            }
        deadlineTimer = timer
        timer.start(after: max(.zero, deadline - linkTime))
    }

    private func closeIfDone() {
        guard isClosing, !isClosed, core.linkCount == 0, openHandleCount == 0 else { return }
        isClosed = true
        deadlineTimer?.close()
        deadlineTimer = nil
        for waiter in closeWaiters { waiter.resume() }
        closeWaiters = []
    }

    // MARK: Socket events

    func handleRead(_ id: LinkID, _ bytes: UnsafeRawBufferPointer) {
        perform(core.receive(bytes, on: id, now: linkTime, random: &random))
        armDeadlineTimer()
    }

    func handleDisconnect(_ id: LinkID, _ input: MeshInput) {
        connections[id] = nil
        handle(input)
    }

    func handleWrite(_ id: LinkID, _ bytes: Int) {
        handle(.wrote(id, bytes))
        scheduleFlush(id)
    }

    func acceptConnection(on stream: UnsafeMutablePointer<uv_stream_t>) {
        guard case .success(let connection) = makeConnection(isDialler: false) else { return }
        guard connection.accept(from: stream),
            let id = core.accept(from: connection.peerAddress, now: linkTime)
        else { return connection.close() }
        connection.id = id
        connections[id] = connection
        connection.startHandshake()
        armDeadlineTimer()
    }

    func handleReleased() {
        openHandleCount -= 1
        closeIfDone()
    }
}

/// Identifies a timer of a `MeshTransport`.
package struct MeshTimer: RawRepresentable, Hashable, Sendable {
    package var rawValue: UInt64
    package init(rawValue: UInt64) { self.rawValue = rawValue }
}
