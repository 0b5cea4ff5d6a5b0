import ApusBase
import ApusProtocol

/// The client's routing state machine: it decides which nodes to connect to, where to send each request, and
/// when to retry. It performs no I/O; the client passes in events and executes the resulting effects.
///
/// A request goes to its actor's owner if the client is connected to it, and otherwise to any node, which
/// forwards it. Requests therefore succeed even if the client cannot reach the owners. A request is in flight
/// on one node at a time, and keeps its sequence number across retries (A13).
package struct RoutingCore {
    package struct Settings {
        /// The access token.
        package var token: String?
        /// The maximum number of open connections.
        package var connectionsMax = 64
        /// The time after which an unused connection is closed.
        package var idleTimeout: Duration = .seconds(60)
        package var connectTimeout: Duration = .seconds(10)
        /// The delay before trying another node in parallel while no connection is usable.
        package var staggerDelay: Duration = .milliseconds(500)
        /// The time without incoming frames after which a connection is pinged. It is also the timeout for
        /// the reply to that ping.
        package var heartbeat: Duration = .seconds(30)
        /// A shorter `heartbeat`, used while a connection has pending requests.
        package var probeInterval: Duration = .seconds(2)
        /// The delay between connection attempts to one address.
        package var backoff = Backoff(minimum: .milliseconds(250), maximum: .seconds(30))
        /// The delay before resending a request that no node could serve.
        package var retryBackoff = Backoff(minimum: .milliseconds(50), maximum: .seconds(1))
        /// The maximum number of redirects for one request. After that, the client asks the node to forward
        /// the request.
        package var redirectsMax = 4
        /// The number of lost connections after which a mutating request fails. This keeps a request that
        /// crashes its node from crashing the whole cluster.
        package var connectionLossesMax = 5
        /// The timeout of a map long poll.
        package var mapPollTimeout: Duration = .seconds(25)
        /// The delay after a map request that failed or returned no change.
        package var mapRetryDelay: Duration = .seconds(1)
        /// The time after which a pending request counts as slow. The client then polls the routing map on
        /// `mapPollsMax` nodes, because the request's own node may be unable to report a failover.
        package var slowThreshold: Duration = .milliseconds(500)
        package var mapPollsMax = 3

        package init() {}
    }

    package enum Effect {
        case connect(ClientLinkID, NodeAddress)
        case send(ClientLinkID, ClientFrame)
        /// Closes a connection. Its remaining frames are ignored.
        case close(ClientLinkID)
        case answer(RequestLedger.Reply, Result<ActorReply, ClientError>)
        case value(RequestLedger.ValueHandler, Payload, position: String?)
        case flow(StreamFlow.Observer, StreamFlow)
        case status(ConnectionStatus)
        /// A message to log.
        case note(String)
    }

    /// The connection and backoff state of one address.
    struct AddressState {
        var attempts = 0
        /// The earliest time for the next connection attempt.
        var retryAt: Duration = .zero
        var link: ClientLinkID?
        /// The reason why TLS has failed since the last successful connection.
        var tlsProblem: String?
    }

    package let settings: Settings
    /// The configured addresses, in the order in which this client tries them.
    let seeds: [NodeAddress]
    package var ledger: RequestLedger
    package private(set) var status = ConnectionStatus.idle
    package var table: RouteTable?
    var links: [ClientLinkID: Link] = [:]
    var addressStates: [NodeAddress: AddressState] = [:]
    /// The connection on which requests are sent to each node.
    var linkOfNode: [NodeID: ClientLinkID] = [:]
    /// The requests and subscriptions that wait for a usable connection.
    var waitingIDs: Set<UInt64> = []
    /// The retry times of delayed requests and subscriptions.
    var retryTimes: [UInt64: Duration] = [:]
    /// Whether a request had waited for `slowThreshold` at the last tick.
    var hasSlowRequest = false
    /// Whether any node has ever accepted this client.
    var hasEverConnected = false
    /// Whether the client opens no connections until `resume`.
    var isSuspended: Bool = false
    /// Nil unless the latest new connection had its token rejected.
    var tokenRejections: TokenRejections?
    private var nextLink: UInt64 = 1
    /// Whether a redirect is ignored unless it is newer than the cached map (A60). Only the simulator
    /// disables this check, to verify that the check is necessary.
    package var comparesEpochs = true
    /// The random number generator. It is seeded so that simulations are deterministic.
    var random: SplitMix64

    /// Creates the state machine. `seeds` lists the configured node addresses and must not be empty. `seed`
    /// initializes the random number generator.
    package init(session: SessionID, seeds: [NodeAddress], settings: Settings = Settings(), seed: UInt64) {
        ledger = RequestLedger(session: session)
        self.settings = settings
        random = SplitMix64(seed: seed)
        // Shuffle the seeds, so that clients with the same list do not all use its first node.
        var unique: [NodeAddress] = []
        for seed in seeds where !unique.contains(seed) { unique.append(seed) }
        self.seeds = unique.shuffled(using: &random)
    }

    var isActive: Bool { status != .idle && status != .closed }

    /// Whether more than one node address is known.
    var knowsMultipleNodes: Bool { seeds.count > 1 || (table?.addresses.count ?? 0) > 1 }

    // MARK: Lifecycle

    package mutating func connect(now: Duration, _ effects: inout [Effect]) {
        guard status == .idle else { return }
        status = isSuspended ? .disconnected : .connecting
        effects.append(.status(status))
        ensureConnection(now, &effects)
    }

    package mutating func close(_ effects: inout [Effect]) {
        guard status != .closed else { return }
        status = .closed
        effects.append(.status(.closed))
        for id in ledger.pending.keys.sorted() {
            if let request = ledger.finish(id) { effects.append(.answer(request.reply, .failure(.closed))) }
        }
        for link in links.keys.sorted() { effects.append(.close(link)) }
        links = [:]
        linkOfNode = [:]
        waitingIDs = []
        retryTimes = [:]
    }

    /// Recomputes the `ConnectionStatus`, and emits an effect if it has changed.
    mutating func updateStatus(_ now: Duration, _ effects: inout [Effect]) {
        guard isActive else { return }
        func isConnected(_ link: Link) -> Bool {
            let mayBeRejected = tokenRejections != nil && link.token == .unconfirmed
            return link.phase == .open && link.isTrusted && !mayBeRejected
        }
        let new: ConnectionStatus =
            if links.values.contains(where: isConnected) {
                .connected
            } else if links.values.contains(where: { $0.phase != .leaving }) {
                .connecting
            } else {
                .disconnected
            }
        guard new != status else { return }
        status = new
        effects.append(.status(new))
    }

    // MARK: Connections

    /// The seed addresses followed by the addresses from the routing map, in the order in which they are
    /// tried.
    package var addresses: [NodeAddress] {
        var all = seeds
        for node in (table?.addresses ?? [:]).sorted(by: { $0.key < $1.key }) where !all.contains(node.value)
        {
            all.append(node.value)
        }
        return all
    }

    /// The start time of the newest connection attempt that is not ready for requests yet.
    private var latestAttemptStart: Duration? {
        links.values.lazy.filter { !$0.isTrusted && $0.phase != .leaving }.map(\.startedAt).max()
    }

    /// If no connection is usable, connects to the address with the fewest failures. Parallel attempts start
    /// every `staggerDelay`, so that the client does not wait for an unreachable host to time out.
    mutating func ensureConnection(_ now: Duration, _ effects: inout [Effect]) {
        guard isActive, !links.values.contains(where: { $0.isUsable(at: now) }) else { return }
        if let latestAttemptStart, now - latestAttemptStart < settings.staggerDelay { return }
        let free = addresses.filter {
            addressStates[$0]?.link == nil && (addressStates[$0]?.retryAt ?? .zero) <= now
        }
        let best = free.enumerated().min { one, other in
            (addressStates[one.element]?.attempts ?? 0, one.offset)
                < (addressStates[other.element]?.attempts ?? 0, other.offset)
        }
        if let best { open(best.element, now, &effects) }
    }

    /// The earliest time at which `ensureConnection` can start another attempt.
    func nextConnectTime(after now: Duration) -> Duration? {
        guard !isSuspended, !links.values.contains(where: { $0.isUsable(at: now) }) else { return nil }
        let free = addresses.filter { addressStates[$0]?.link == nil }
        guard let first = free.map({ addressStates[$0]?.retryAt ?? .zero }).min(),
            links.count < settings.connectionsMax
        else { return nil }
        let staggered: Duration = latestAttemptStart.map { $0 + settings.staggerDelay } ?? .zero
        return max(first, staggered, tokenRejections?.retryAt ?? .zero)
    }

    /// Connects to a node, unless it is already connected or in backoff.
    mutating func connectIfNeeded(_ node: NodeID, _ now: Duration, _ effects: inout [Effect]) {
        guard let address = table?.addresses[node], addressStates[address]?.link == nil,
            (addressStates[address]?.retryAt ?? .zero) <= now
        else { return }
        open(address, now, &effects)
    }

    mutating func open(_ address: NodeAddress, _ now: Duration, _ effects: inout [Effect]) {
        guard !isSuspended, links.count < settings.connectionsMax else { return }
        if let tokenRejections, now < tokenRejections.retryAt { return }
        let link = ClientLinkID(rawValue: nextLink)
        nextLink += 1
        links[link] = Link(address, at: now)
        addressStates[address, default: AddressState()].link = link
        effects.append(.connect(link, address))
        updateStatus(now, &effects)
    }

    /// Sends `hello` on a newly opened socket. `token` overrides the token in the settings.
    /// - Returns: `false` if the connection is no longer needed.
    package mutating func linkOpened(
        _ link: ClientLinkID, token: String? = nil, now: Duration, _ effects: inout [Effect]
    ) -> Bool {
        guard links[link]?.phase == .connecting else { return false }
        links[link]?.phase = .greeting
        if token != nil { links[link]?.token = .unconfirmed }
        recordProgress(on: link, now: now)
        effects.append(
            .send(
                link,
                .hello(version: ClientWire.version, session: ledger.session, token: token ?? settings.token)))
        return true
    }

    /// Handles a lost or failed connection, and moves its requests and subscriptions to another node.
    package mutating func linkClosed(_ link: ClientLinkID, now: Duration, _ effects: inout [Effect]) {
        guard let place = links[link]?.address else { return }
        addressStates[place, default: AddressState()].attempts += 1
        let attempts = addressStates[place]?.attempts ?? 1
        let pause = settings.backoff.delay(attempts: attempts, jitter: .random(in: 0...1, using: &random))
        addressStates[place]?.retryAt = now + pause
        for id in ledger.recordDisconnect(of: link, limit: settings.connectionLossesMax) {
            abandon(id, .actor(.outcomeUnknown(after: settings.connectionLossesMax)), now: now, &effects)
        }
        removeLink(link, now, &effects)
    }

    /// Handles a connection that failed because of the TLS settings or the node's certificate.
    ///
    /// If TLS fails for every seed before any connection has succeeded, the client is misconfigured, and
    /// queued requests fail with the cause. Otherwise the failure is treated as an ordinary outage.
    package mutating func tlsFailed(
        _ link: ClientLinkID, because problem: String, now: Duration, _ effects: inout [Effect]
    ) {
        guard let address = links[link]?.address else { return }
        let message = "cannot connect to \(address): \(problem)"
        if addressStates[address]?.tlsProblem != problem { effects.append(.note(message)) }
        addressStates[address]?.tlsProblem = problem
        linkClosed(link, now: now, &effects)
        guard !hasEverConnected, seeds.allSatisfy({ addressStates[$0]?.tlsProblem != nil }) else { return }
        let error = ClientError.actor(ActorError(.tlsFailed, message))
        for id in waitingIDs.sorted() { abandon(id, error, now: now, &effects) }
    }

    /// Closes a connection from the client's side.
    mutating func drop(_ link: ClientLinkID, retryAt: Duration?, _ now: Duration, _ effects: inout [Effect]) {
        guard let address = links[link]?.address else { return }
        effects.append(.close(link))
        if let retryAt { addressStates[address]?.retryAt = retryAt }
        removeLink(link, now, &effects)
    }

    private mutating func removeLink(_ link: ClientLinkID, _ now: Duration, _ effects: inout [Effect]) {
        guard let gone = links.removeValue(forKey: link) else { return }
        addressStates[gone.address]?.link = nil
        if let node = gone.node, linkOfNode[node] == link { linkOfNode[node] = nil }
        // Forget an address that is neither a seed nor in the map.
        if !addresses.contains(gone.address) { addressStates[gone.address] = nil }
        let orphans = gone.isIdle ? [] : ledger.pendingIDs(link)
        for id in orphans {
            ledger.pending[id]?.link = nil
            dispatch(id, now, &effects)
        }
        pollMap(now, &effects)
        ensureConnection(now, &effects)
        updateStatus(now, &effects)
    }
}
