import ApusBase
import ApusProtocol
import ApusTransport
import Logging
import NIOCore
import NIOPosix
import Synchronization

/// An untyped connection to a node or a cluster, for any number of actors and callers.
///
/// The connection discovers the cluster and sends each request to the owner of its actor, or through another
/// node if the owner is unreachable. After a failure, it reconnects, renews subscriptions and resends pending
/// requests, each of which takes effect only once. Concurrent requests have no defined order.
public final class ApusConnection: Sendable {
    struct State {
        var core: RoutingCore
        var sockets: [ClientLinkID: Socket] = [:]
        /// The tokens of the sockets that are open or opening, if the client has a token provider.
        var tokens: [ClientLinkID: LinkToken] = [:]
        var isFlushScheduled = false
        var timer: Scheduled<Void>?
        var timerDeadline: Duration?
        let statuses: StatusBroadcast = StatusBroadcast()
        var masks = MaskingKeys()
        var scratch: [UInt8] = []
    }

    /// An open WebSocket to one node.
    struct Socket {
        let channel: any Channel
        /// Encoded frames that the next `flush()` writes to the channel.
        var output: SocketOutput = SocketOutput()
    }

    let state: Mutex<State>
    let loop: any EventLoop
    let configuration: ClientConfiguration
    let dialer: NodeDialer
    let logger: Logger
    let outages: OutageLog

    /// Creates a connection to one node and its cluster. The first request, or `connect()`, opens it.
    public convenience init(
        host: String, port: Int, configuration: ClientConfiguration = .init(),
        group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
        logger: Logger = Logger(label: "apus.client")
    ) {
        self.init(
            seeds: [NodeAddress(host: host, port: port)], configuration: configuration, group: group,
            logger: logger)
    }

    /// Creates a connection to a cluster. The first request, or `connect()`, opens it.
    ///
    /// `nodes` contains URLs in the form `http://HOST:PORT` or `https://HOST:PORT`.
    /// - Throws: ``ClientConfigurationError`` if the list is empty, or a URL or the TLS settings are invalid.
    public convenience init(
        nodes: [String], configuration: ClientConfiguration = .init(),
        group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
        logger: Logger = Logger(label: "apus.client")
    ) throws(ClientConfigurationError) {
        var seeds: [NodeAddress] = []
        for node in nodes {
            guard let address = NodeAddress(node) else {
                throw ClientConfigurationError(
                    description: "\"\(node.redactedAsURL)\" is not a valid node URL; "
                        + "expected \(NodeAddress.acceptedForms)")
            }
            seeds.append(address)
        }
        guard !seeds.isEmpty else {
            throw ClientConfigurationError(description: "specify at least one node URL (http://HOST:PORT)")
        }
        self.init(seeds: seeds, configuration: configuration, group: group, logger: logger)
        guard let secure = seeds.first(where: \.isSecure) else { return }
        do { try dialer.loadTLS() } catch {
            throw ClientConfigurationError(description: "\(secure): \(error)")
        }
    }

    init(
        seeds: [NodeAddress], configuration: ClientConfiguration, group: any EventLoopGroup, logger: Logger
    ) {
        self.configuration = configuration
        self.logger = logger
        outages = OutageLog(logger)
        dialer = NodeDialer(caFile: configuration.caFile)
        loop = group.next()
        var generator = SystemRandomNumberGenerator()
        let core = RoutingCore(
            session: SessionID.random(using: &generator), seeds: seeds,
            settings: RoutingCore.Settings(configuration), seed: generator.next())
        state = Mutex(State(core: core))
    }

    /// The ID of the client's current session.
    package var session: SessionID { state.withLock { $0.core.ledger.session } }
    /// The current connection status.
    public var status: ConnectionStatus { state.withLock { $0.core.status } }

    /// A stream that yields the current status and then every change. It ends after `closed`.
    public var statuses: AsyncStream<ConnectionStatus> {
        AsyncStream(bufferingPolicy: .bufferingNewest(16)) { continuation in
            let statuses = state.withLock { state in
                state.statuses.add(continuation, startingWith: state.core.status)
                return state.statuses
            }
            statuses.deliver()
        }
    }

    /// Starts connecting, and reconnects until you call `close`.
    public func connect() {
        guard status == .idle else { return }
        updateCore { core, now, effects in core.connect(now: now, &effects) }
    }

    /// Checks the open sockets, reconnects without a delay, and calls the token provider again.
    ///
    /// Call this method after a network change, and when the user's token has new claims.
    public func refresh() {
        let tokens = state.withLock { $0.tokens }
        updateCore { core, now, effects in core.refresh(now: now, &effects) }
        for token in tokens.values { token.refresh() }
    }

    /// Closes all sockets until you call ``resume()``. Call this method when an app enters the background.
    ///
    /// Subscriptions and requests wait. The timeouts of requests keep running.
    public func suspend() {
        updateCore { core, now, effects in core.suspend(now: now, &effects) }
    }

    /// Reconnects after ``suspend()``, renews subscriptions and sends pending requests.
    public func resume() {
        updateCore { core, now, effects in core.resume(now: now, &effects) }
    }

    /// Closes all connections. Pending requests fail with `closed`, and subscriptions end.
    public func close() async {
        let channels = state.withLock { $0.sockets.values.map(\.channel) }
        updateCore { core, _, effects in core.close(&effects) }
        for channel in channels { try? await channel.closeFuture.get() }
    }

    var now: Duration { .nanoseconds(Int64(clamping: loop.now.uptimeNanoseconds)) }

    // MARK: Driving the routing core

    /// Runs `body` on the routing core under the lock, then performs its effects outside the lock. Frames are
    /// buffered for the event loop, or flushed immediately if `isOnLoop` is true.
    @discardableResult
    func updateCore<Value: Sendable>(
        isOnLoop: Bool = false,
        _ body: (inout RoutingCore, Duration, inout [RoutingCore.Effect]) -> Value
    ) -> Value {
        let now = now
        let (value, rest, wakes) = state.withLock { state in
            var effects: [RoutingCore.Effect] = []
            let value = body(&state.core, now, &effects)
            let rest = state.bufferEffects(effects)
            let wakes = !state.isFlushScheduled && !isOnLoop
            if wakes { state.isFlushScheduled = true }
            return (value, rest, wakes)
        }
        if wakes { loop.execute { self.flush() } }
        if isOnLoop { flush() }
        for action in rest { perform(action) }
        return value
    }

    private func perform(_ action: Action) {
        switch action {
        case .connect(let link, let address): openSocket(link, address)
        case .close(let channel): Self.sendCloseFrame(channel)
        case .call(let call): call()
        case .note(let text): logger.warning("\(text)")
        }
    }

    private static func sendCloseFrame(_ channel: any Channel) {
        var closeFrame = ByteBuffer()
        MaskedFrames.append(opcode: 8, [0x03, 0xE8], mask: .random(in: .min ... .max), to: &closeFrame)
        channel.writeAndFlush(closeFrame, promise: nil)
        channel.close(promise: nil)
    }

    /// Writes the buffered frames and updates the timer. Runs on the event loop.
    private func flush() {
        let now = now
        let (writes, next) = state.withLock { state in
            state.isFlushScheduled = false
            var writes: [(any Channel, ByteBuffer)] = []
            for (link, socket) in state.sockets where socket.output.buffer.readableBytes > 0 {
                writes.append((socket.channel, socket.output.buffer))
                state.sockets[link]?.output.buffer = ByteBuffer()
            }
            return (writes, state.core.nextTick(after: now))
        }
        for (channel, buffer) in writes { channel.writeAndFlush(buffer, promise: nil) }
        scheduleTick(next)
    }

    /// Schedules the core's next tick, unless an earlier timer is already pending.
    private func scheduleTick(_ next: Duration?) {
        let isLate = state.withLock { state in
            guard let next else { return false }
            return state.timerDeadline.map { next < $0 } ?? true
        }
        guard let next, isLate else { return }
        let timer = loop.scheduleTask(in: TimeAmount(max(.zero, next - now))) { [weak self] () -> Void in
            self?.timerFired()
        }
        state.withLock { state in
            state.timer?.cancel()
            state.timer = timer
            state.timerDeadline = next
        }
    }

    private func timerFired() {
        state.withLock { state in
            state.timer = nil
            state.timerDeadline = nil
        }
        updateCore(isOnLoop: true) { core, now, effects in core.tick(now, &effects) }
    }

    private func openSocket(_ link: ClientLinkID, _ address: NodeAddress) {
        guard let provider = configuration.accessTokenProvider else { return dial(address, link, token: nil) }
        let token = LinkToken(provider: provider) { [weak self] frame in
            self?.updateCore { _, _, effects in effects.append(.send(link, frame)) }
        }
        state.withLock { $0.tokens[link] = token }
        Task {
            do {
                try await token.load()
                dial(address, link, token: token)
            } catch {
                releaseToken(of: link)
                logger.warning("cannot get an access token: \(error)")
                updateCore { core, now, effects in core.linkClosed(link, now: now, &effects) }
            }
        }
    }

    fileprivate func releaseToken(of link: ClientLinkID) {
        let token = state.withLock { $0.tokens.removeValue(forKey: link) }
        token?.stop()
    }

    private func dial(_ address: NodeAddress, _ link: ClientLinkID, token: LinkToken?) {
        let owner = LinkSocket(connection: self, link: link, to: address, token: token)
        dialer.connect(to: address, on: loop, within: configuration.connectTimeout)
            .flatMapThrowing { try ConnectionSocket.upgrade($0, host: address.authority, owner: owner) }
            .whenFailure { [self] error in
                outages.connectionFailed(to: address, because: HTTPFailure.reason(error))
                guard case HTTPFailure.tls(let problem) = error else { return owner.socketClosed() }
                releaseToken(of: link)
                updateCore(isOnLoop: true) { core, now, effects in
                    core.tlsFailed(link, because: problem, now: now, &effects)
                }
            }
    }
}

extension RoutingCore.Settings {
    init(_ configuration: ClientConfiguration) {
        self.init()
        token = configuration.accessToken
        connectionsMax = max(1, configuration.connectionsMax)
        idleTimeout = configuration.idle
        connectTimeout = configuration.connectTimeout
        heartbeat = configuration.heartbeat
        probeInterval = configuration.probe
        backoff = Backoff(minimum: configuration.backoffMin, maximum: configuration.backoffMax)
    }
}

/// Forwards the events of one socket to the routing core.
private final class LinkSocket: SocketOwner {
    private let connection: ApusConnection
    private let link: ClientLinkID
    private let address: NodeAddress
    private let token: LinkToken?

    init(connection: ApusConnection, link: ClientLinkID, to address: NodeAddress, token: LinkToken?) {
        self.address = address
        self.token = token
        self.connection = connection
        self.link = link
    }

    func upgradeFailed(because cause: String) {
        connection.outages.connectionFailed(to: address, because: cause)
    }

    func socketOpened(_ channel: any Channel) {
        connection.outages.connected(to: address)
        connection.state.withLock { $0.sockets[link] = ApusConnection.Socket(channel: channel) }
        let isWanted = connection.updateCore(isOnLoop: true) { [link] core, now, effects in
            core.linkOpened(link, token: token?.current, now: now, &effects)
        }
        guard !isWanted else { return }
        connection.state.withLock { $0.sockets[link] = nil }
        channel.close(promise: nil)
    }

    func socketProgressed() {
        let now = connection.now
        connection.state.withLock { $0.core.recordProgress(on: link, now: now) }
    }

    func socketReceived(_ frames: [ServerFrame]) {
        if let token { for frame in frames { token.handle(frame) } }
        connection.updateCore(isOnLoop: true) { [link] core, now, effects in
            for frame in frames { core.receive(frame, from: link, now: now, &effects) }
        }
    }

    func socketClosed() {
        connection.releaseToken(of: link)
        connection.state.withLock { $0.sockets[link] = nil }
        connection.updateCore(isOnLoop: true) { [link] core, now, effects in
            core.linkClosed(link, now: now, &effects)
        }
    }
}

extension ApusConnection {
    /// Work to perform after the lock is released.
    enum Action {
        case connect(ClientLinkID, NodeAddress)
        case close(any Channel)
        case call(() -> Void)
        case note(String)
    }
}

extension ApusConnection.State {
    /// Buffers outgoing frames for the event loop, and returns the effects that must run outside the lock.
    mutating func bufferEffects(_ effects: [RoutingCore.Effect]) -> [ApusConnection.Action] {
        var rest: [ApusConnection.Action] = []
        for effect in effects {
            switch effect {
            case .send(let link, let frame): append(frame, to: link)
            case .connect(let link, let address): rest.append(.connect(link, address))
            case .close(let link):
                if let socket = sockets.removeValue(forKey: link) { rest.append(.close(socket.channel)) }
            case .answer(let reply, let result): rest.append(.call { reply(result) })
            case .value(let receive, let value, let position): rest.append(.call { receive(value, position) })
            case .flow(let observer, let flow): rest.append(.call { observer(flow) })
            case .status(let status):
                statuses.enqueue(status)
                rest.append(.call(statuses.deliver))
            case .note(let text): rest.append(.note(text))
            }
        }
        return rest
    }

    private mutating func append(_ frame: ClientFrame, to link: ClientLinkID) {
        scratch.removeAll(keepingCapacity: scratch.capacity <= 64 << 10)
        frame.encode(into: &scratch)
        guard let place = sockets.index(forKey: link) else { return }
        sockets.values[place].output.append(message: scratch, masks: &masks)
    }
}
