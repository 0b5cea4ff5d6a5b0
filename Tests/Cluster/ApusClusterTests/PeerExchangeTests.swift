import ApusBase
import ApusClusterCore
import ApusMesh
import ApusProtocol
import Synchronization
import Testing

@testable import ApusCluster

/// A mock service that records subscriptions and unsubscriptions.
private final class Broadcaster: ActorService {
    struct State {
        var subscribers: [any ReplyStream] = []
        var unsubscribedIDs: [RequestToken] = []
    }
    let state = Mutex(State())
    var kinds: [String] { ["cart"] }

    func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        state.withLock { state in
            if let stream = request.stream { state.subscribers.append(stream) }
            return RequestToken(rawValue: UInt64(state.subscribers.count))
        }
    }
    func abandon(_ token: RequestToken) { state.withLock { $0.unsubscribedIDs.append(token) } }
    func events(of kind: ActorKind) -> [String] { ["changed"] }
    func status() async -> Payload { Payload("{}") }
    func list(kind: String?, after: ActorAddress?, limit: Int) async throws(ActorError) -> Payload {
        throw .notOwner
    }
}

extension PeerExchange {
    /// Fills the send queue to `node` and then unsubscribes, so that the unsubscribe message is dropped.
    fileprivate func unsubscribe(_ id: UInt64, behindFullQueueOf transport: MeshTransport, to node: NodeID) {
        let garbage = Frame(ClusterFrames.call, [UInt8](repeating: 0, count: 1 << 16))
        transport.assumeIsolated { transport in
            while transport.send(garbage, to: node, on: .data) == .queued {}
        }
        abandon(id)
    }
}

@Suite("Calls between nodes")
struct PeerExchangeTests {
    private struct Side {
        let transport: MeshTransport
        let exchange: PeerExchange
        let host: Broadcaster
        let box = Box()

        init(_ number: UInt64) throws {
            let ring = try #require(HashRing(partitionCount: 1, seed: (1, 2)))
            let identity = NodeIdentity(
                cluster: ClusterID(high: 1, low: 1), node: NodeID(rawValue: number),
                incarnation: Incarnation(rawValue: 1), store: StoreID(high: 1, low: number),
                constants: MapConstants(ring))
            var mesh = MeshConfiguration(
                identity, security: .plainTCP, catalog: try FrameCatalog(ClusterFrames.entries), seed: number)
            mesh.settings.dataQueue.bytesMax = 1 << 10
            let box = box
            transport = try MeshTransport(mesh, on: EventLoop(name: "exchange\(number)")) { _, event in
                guard case .frame(let frame, let peer) = event else { return }
                if frame.kind == ClusterFrames.callResponse,
                    case .ending(let error)? = try? PeerResponse.decode(frame.payload).body
                {
                    box.endings.withLock { $0.append(error) }
                }
                box.exchange?.assumeIsolated { $0.receive(frame, from: peer.node) }
            }
            host = Broadcaster()
            exchange = PeerExchange(transport, host: host, seed: number, logger: ClusterLab.logger)
            box.set(exchange)
        }
    }

    /// Holds the exchange for the transport's callback, because the transport is created first.
    private final class Box: Sendable {
        /// The errors that arrived in `ending` responses, the only way in which earlier releases learn that a
        /// subscription has ended.
        let endings = Mutex<[ActorError]>([])
        private let lockedExchange = Mutex<PeerExchange?>(nil)
        var exchange: PeerExchange? { lockedExchange.withLock { $0 } }
        func set(_ exchange: PeerExchange) { lockedExchange.withLock { $0 = exchange } }
    }

    @Test("If a full queue drops an unsubscribe message, the next event ends the subscription")
    func nextEventRepeatsLostUnsubscribe() async throws {
        let (caller, owner) = (try Side(1), try Side(2))
        let node = NodeID(rawValue: 2)
        let address = try await owner.transport.listen(MeshAddress(host: "127.0.0.1", port: 0))
        await caller.transport.connect(node, at: [address], lanes: [.data])
        let actor = try ActorAddress(kind: ActorKind("cart"), key: ActorKey(["a"]))
        let id = try await withTimeout("a subscription") {
            var request = ActorRequest(target: actor, operation: .subscribe(event: "changed"))
            request.stream = ReplyChannel { _ in }
            while true {
                let id = await caller.exchange.call(.request(request), at: node) { _ in }
                if let id { return id }
                await Task.yield()
            }
        }
        try await withTimeout("the owner's side of it") {
            while owner.host.state.withLock({ $0.subscribers.isEmpty }) { await Task.yield() }
        }
        await caller.exchange.unsubscribe(id, behindFullQueueOf: caller.transport, to: node)
        try await withTimeout("its end", limit: .seconds(20)) {
            while owner.host.state.withLock({ $0.unsubscribedIDs.isEmpty }) {
                for stream in owner.host.state.withLock({ $0.subscribers }) {
                    stream.yield(.event(Payload("1"), position: nil))
                }
                try await Task.sleep(for: .milliseconds(10))
            }
        }
        await caller.transport.close()
        await owner.transport.close()
    }

    @Test("A subscription delivers events, and is repeated after the owner has ended it")
    func endedSubscriptionIsRepeated() async throws {
        let (owner, caller) = (try Side(1), try Side(2))
        let address = try await owner.transport.listen(MeshAddress(host: "127.0.0.1", port: 0))
        await caller.transport.connect(NodeID(rawValue: 1), at: [address], lanes: [.data])
        let map = try RoutingTests.map(isOwned: true)
        let maps = MapCache()
        maps.publish(map)
        let service = ClusterService(
            host: caller.host, me: NodeID(rawValue: 2), ring: map.constants.ring, maps: maps,
            exchange: caller.exchange)
        let actor = try ActorAddress(kind: ActorKind("cart"), key: ActorKey(["a"]))
        let receivedEvents = Mutex<[EventDelivery]>([])
        _ = try service.subscribe(to: "changed", of: actor, after: "1.2") { event in
            receivedEvents.withLock { $0.append(event) }
        }
        try await withTimeout("a subscription") {
            while owner.host.state.withLock({ $0.subscribers.isEmpty }) {
                service.loop.post { service.retry() }
                try await Task.sleep(for: .milliseconds(10))
            }
        }
        let event = EventDelivery(actor: actor, event: "changed", payload: Payload("1"), position: "1.3")
        for stream in owner.host.state.withLock({ $0.subscribers }) {
            stream.yield(.event(event.payload, position: "1.3"))
        }
        try await withTimeout("an event") {
            while receivedEvents.withLock({ $0.isEmpty }) { await Task.yield() }
        }
        #expect(receivedEvents.withLock { $0 } == [event])
        await owner.exchange.applyMap(try Self.map(isUp: false))
        try await withTimeout("a second subscription") {
            while owner.host.state.withLock({ $0.subscribers.count < 2 }) {
                service.loop.post { service.retry() }
                try await Task.sleep(for: .milliseconds(10))
            }
        }
        #expect(caller.box.endings.withLock { $0.map(\.code) } == ["moved"])
        #expect(owner.host.state.withLock { $0.unsubscribedIDs } == [RequestToken(rawValue: 1)])
        await caller.transport.close()
        await owner.transport.close()
    }

    /// Returns a two-node map in which node 2 is either up or declared down.
    private static func map(isUp: Bool) throws -> ClusterMap {
        let ring = try #require(HashRing(partitionCount: 1, seed: (1, 2)))
        let constants = ClusterConstants(
            cluster: ClusterID(high: 1, low: 1), ring: ring, formats: .newestSupported)
        let profile = NodeProfile(meshAddress: "a:1", clientAddress: "")
        let registration = Registration(
            cluster: constants.cluster, node: nil, store: StoreID(high: 1, low: 2),
            lastIncarnation: Incarnation(rawValue: 0), profile: profile, formats: constants.formats)
        let instance = NodeIncarnation(
            node: NodeID(rawValue: 2), incarnation: Incarnation(rawValue: 1), store: registration.store)
        var commands: [Command] = [
            .initialize(
                constants, ClusterSettings(replicationFactor: 2), store: StoreID(high: 1, low: 1), profile),
            .register(registration), .confirm(instance),
        ]
        if !isUp { commands.append(.nodeDown(instance.node, instance.incarnation, .operator)) }
        var state = ClusterState()
        _ = state.apply(ClusterEntry(time: Timestamp(rawValue: 1), commands: commands), at: 1)
        let map = try #require(state.map)
        #expect(map[instance.node]?.isUp == isUp)
        return map
    }

    @Test("A connected node that is declared down gets an error for its pending calls")
    func downCallerGetsError() async throws {
        let (owner, caller) = (try Side(1), try Side(2))
        let node = NodeID(rawValue: 1)
        let address = try await owner.transport.listen(MeshAddress(host: "127.0.0.1", port: 0))
        await caller.transport.connect(node, at: [address], lanes: [.data])
        let request = ActorRequest(
            target: try ActorAddress(kind: ActorKind("cart"), key: ActorKey(["a"])), operation: .describe)
        let results = Mutex<[Result<ActorReply, ActorError>]>([])
        let map = try Self.map(isUp: false)
        try await withTimeout("the error") {
            var id: UInt64?
            while results.withLock({ $0.isEmpty }) {
                if id == nil {
                    id = await caller.exchange.call(.request(request), at: node) { outcome in
                        if case .answered(let result) = outcome { results.withLock { $0.append(result) } }
                    }
                }
                await owner.exchange.applyMap(map)
                try await Task.sleep(for: .milliseconds(10))
            }
        }
        #expect(results.withLock { $0 } == [.failure(.moved)])
        await caller.transport.close()
        await owner.transport.close()
    }

    @Test("Pending calls to a node fail when it is declared down, even if it is still connected")
    func callsToDownNodeFail() async throws {
        let (caller, owner) = (try Side(1), try Side(2))
        let node = NodeID(rawValue: 2)
        let address = try await owner.transport.listen(MeshAddress(host: "127.0.0.1", port: 0))
        await caller.transport.connect(node, at: [address], lanes: [.data])
        let request = ActorRequest(
            target: try ActorAddress(kind: ActorKind("cart"), key: ActorKey(["a"])), operation: .describe)
        let lost = Atomic<Int>(0)
        try await withTimeout("a call") {
            while true {
                let id = await caller.exchange.call(.request(request), at: node) { outcome in
                    if case .lost = outcome { lost.add(1, ordering: .relaxed) }
                }
                if id != nil { return }
                await Task.yield()
            }
        }
        await caller.exchange.applyMap(try Self.map(isUp: true))
        #expect(lost.load(ordering: .relaxed) == 0)
        await caller.exchange.applyMap(try Self.map(isUp: false))
        #expect(lost.load(ordering: .relaxed) == 1)
        await caller.transport.close()
        await owner.transport.close()
    }
}
