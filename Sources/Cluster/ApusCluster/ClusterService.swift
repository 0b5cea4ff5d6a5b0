import ApusBase
import ApusClusterCore
import ApusMesh
import ApusProtocol
import ApusStorage
import Synchronization

/// Routes each request to the actor's owner: the local host, or another node in one hop.
///
/// The gateway and local actors call it from any thread. `CallRouter` makes the decisions; this class
/// provides the locks, the clock and the I/O.
package final class ClusterService: ActorService {
    /// The limits for requests that wait for an owner.
    package struct Limits: Sendable {
        /// How long a request waits for a partition that has no owner, or whose owner does not respond.
        package var timeout: Duration = .seconds(10)
        /// The maximum number of requests that wait for an owner.
        package var waitingMax = 16_384

        package init() {}
    }

    /// The retry interval of waiting requests. They are also retried after each map change.
    static let tickInterval = Duration.milliseconds(50)
    private static let stripeCount = 16

    private let host: any ActorService
    let localNode: NodeID
    private let ring: HashRing
    let maps: MapCache
    let loop: EventLoop
    let exchange: PeerExchange
    let limits: Limits
    /// The routers, striped by partition to reduce lock contention.
    private let routers: [LockedRouter]
    /// The number of requests that wait for an owner, across all routers.
    private let waitingCount = Atomic<Int>(0)
    private let isStopped = Atomic<Bool>(false)

    init(
        host: any ActorService, me: NodeID, ring: HashRing, maps: MapCache, exchange: PeerExchange,
        limits: Limits = Limits()
    ) {
        self.host = host
        self.localNode = me
        self.ring = ring
        self.maps = maps
        self.exchange = exchange
        loop = exchange.loop
        self.limits = limits
        routers = (0..<Self.stripeCount).map { _ in LockedRouter(me: me, limits) }
    }

    package var kinds: [String] { host.kinds }
    package var healthProblem: ActorError? {
        host.healthProblem ?? (maps.isIsolated.load(ordering: .relaxed) ? .cutOff : brokenLinkProblem)
    }

    /// An error if the cluster avoids a broken link by moving work off this node, and no node can relay
    /// its searches. Load balancers must then avoid the node too.
    private var brokenLinkProblem: ActorError? {
        let lost = maps.lostPeers.withLock { $0 }
        guard !lost.isEmpty, let marked = maps.map?.slowNodes, marked.contains(localNode) else { return nil }
        return lost.first { !marked.contains($0) && documentRelay(to: $0) == nil }.map {
            ActorError(.nodeCutOff, "this node cannot reach node \($0.rawValue); use another node")
        }
    }
    var local: any ActorService { host }

    package func events(of kind: ActorKind) throws(ActorError) -> [String] { try host.events(of: kind) }

    // MARK: Requests

    @discardableResult
    package func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        if let redirection = redirection(of: request) {
            reply(.failure(redirection))
            // The request is already complete, so return a token that `abandon` ignores.
            return RequestToken(rawValue: .max)
        }
        var reply = reply
        if let subject = ReadHistoryPage.Subject(unpaged: request.operation) {
            reply = PagedHistoryRead(request: request, subject: subject, service: self, reply: reply).receive
        }
        let partition = ring.partition(of: request.target)
        let (stripe, owner) = (Int(partition.rawValue) % Self.stripeCount, maps.owner(of: partition))
        var id: UInt64 = 0
        updateRouter(stripe) { router, effects in
            id = router.begin(
                request, in: partition, ownedBy: owner, for: reply, now: EventLoop.now, &effects)
        }
        return RequestToken(rawValue: id * UInt64(Self.stripeCount) + UInt64(stripe))
    }

    /// Returns a redirect to the owner if the client used an outdated routing map (A60). Returns nil if this
    /// node's entry for the partition is not newer than the client's, because a redirect could then loop.
    private func redirection(of request: ActorRequest) -> ActorError? {
        guard let epoch = request.assumedEpoch else { return nil }
        let partition = ring.partition(of: request.target)
        guard maps.owner(of: partition) != localNode else { return nil }
        return maps.routeIndex.withLock { $0.index.redirection(of: partition, from: epoch, at: localNode) }
            .map { ActorError.redirect(to: $0.entry, at: $0.address) }
    }

    package func abandon(_ token: RequestToken) {
        let (id, stripe) = token.rawValue.quotientAndRemainder(dividingBy: UInt64(Self.stripeCount))
        updateRouter(Int(stripe)) { $0.abandon(id, &$1) }
    }

    /// Retries the waiting requests and subscriptions. Called on the mesh event loop after a map change or a
    /// tick.
    func retry() {
        let (now, pauses) = (EventLoop.now, Self.pauses)
        for stripe in routers.indices {
            updateRouter(stripe) {
                $0.discountPauses(total: pauses, now: now)
                $0.retry(now: now, owner: maps.owner(of:), &$1)
            }
        }
    }

    /// Fails all requests that are waiting for an owner. Later requests fail instead of waiting.
    func stop() {
        isStopped.store(true, ordering: .relaxed)
        for stripe in routers.indices { updateRouter(stripe) { $0.stop(now: EventLoop.now, &$1) } }
    }

    // MARK: Driving the routers

    private static var pauses: Duration { .microseconds(RunningClock.shared.pausedMicros(since: 0)) }

    /// Passes an event to a router, then performs its effects outside the lock.
    private func updateRouter(_ stripe: Int, _ event: (inout Router, inout [Router.Effect]) -> Void) {
        let effects = routers[stripe].router.withLock { router in
            var effects: [Router.Effect] = []
            let before = router.waitingCount
            router.otherWaitingCount = waitingCount.load(ordering: .relaxed) - before
            event(&router, &effects)
            if router.waitingCount != before {
                waitingCount.add(router.waitingCount - before, ordering: .relaxed)
            }
            return effects
        }
        for effect in effects {
            switch effect {
            case .reply(let reply, let result): reply(result.mapError(explainingBootstrap))
            case .submit(let attempt, let request):
                let token = host.submit(request) { [self, stream = request.stream] in
                    finishAttempt(attempt, .answered($0), stream, stripe)
                }
                updateRouter(stripe) { $0.attemptStarted(attempt, as: .host(token), &$1) }
            case .forward(let attempt, let request, let node):
                loop.post { [self] in forward(attempt, request, to: nextHop(to: node), stripe) }
            case .abandon(.host(let token)): host.abandon(token)
            case .abandon(.peer(let id)):
                loop.post { [exchange] in exchange.assumeIsolated { $0.abandon(id) } }
            }
        }
    }

    /// Returns the owner, or a node that relays the request if the link to the owner is broken (D110).
    private func nextHop(to owner: NodeID) -> NodeID {
        let lost = maps.lostPeers.withLock { $0 }
        guard lost.contains(owner), let map = maps.map, map.slowNodes.contains(localNode) else {
            return owner
        }
        let relay = map.nodes.first { $0.isUp && !lost.contains($0.id) && !map.slowNodes.contains($0.id) }
        return relay?.id ?? owner
    }

    /// Returns the node that relays lists and searches to `owner`, if they need one.
    func documentRelay(to owner: NodeID) -> NodeID? {
        let hop: NodeID = nextHop(to: owner)
        return hop != owner ? hop : nil
    }

    /// Sends a request to another node. Must be called on the mesh event loop.
    private func forward(_ attempt: CallAttempt, _ request: ActorRequest, to node: NodeID, _ stripe: Int) {
        guard !isStopped.load(ordering: .relaxed) else {
            return finishAttempt(attempt, .notSent, request.stream, stripe)
        }
        if let feature = request.operation.definition.feature, !maps.formatVersion.supports(feature) {
            let error = ActorError.upgradePending("this operation", needs: feature)
            return finishAttempt(attempt, .answered(.failure(error)), nil, stripe)
        }
        let id = exchange.assumeIsolated { exchange in
            exchange.call(.request(request), at: node) { [self] outcome in
                finishAttempt(attempt, outcome, request.stream, stripe)
            }
        }
        if let id { updateRouter(stripe) { $0.attemptStarted(attempt, as: .peer(id), &$1) } }
    }

    private func finishAttempt(
        _ attempt: CallAttempt, _ outcome: CallOutcome, _ stream: (any ReplyStream)?, _ stripe: Int
    ) {
        let progress = stream?.progress ?? .none
        updateRouter(stripe) {
            // A failure can arrive before the first tick after a pause.
            if !outcome.isSuccess { $0.discountPauses(total: Self.pauses, now: EventLoop.now) }
            $0.attemptEnded(attempt, outcome, progress: progress, now: EventLoop.now, &$1)
        }
    }
}

private typealias Router = CallRouter<@Sendable (Result<ActorReply, ActorError>) -> Void>

private final class LockedRouter: Sendable {
    let router: Mutex<Router>

    init(me: NodeID, _ limits: ClusterService.Limits) {
        router = Mutex(Router(me: me, timeout: limits.timeout, waitingMax: limits.waitingMax))
    }
}
