import ApusBase
import ApusClusterCore
import ApusMesh
import ApusProtocol
import Synchronization
import Testing

@testable import ApusCluster

/// A mock service that records requests so that the test can respond to them.
private final class ScriptedHost: ActorService {
    struct SubmittedRequest {
        var request: ActorRequest
        var reply: @Sendable (Result<ActorReply, ActorError>) -> Void
    }
    private struct State {
        var submittedRequests: [SubmittedRequest] = []
        var abandonedTokens: [RequestToken] = []
    }
    private let state = Mutex(State())

    var submittedRequests: [SubmittedRequest] { state.withLock { $0.submittedRequests } }
    var abandonedCount: Int { state.withLock { $0.abandonedTokens.count } }
    var kinds: [String] { ["cart"] }

    func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        state.withLock { state in
            state.submittedRequests.append(SubmittedRequest(request: request, reply: reply))
            return RequestToken(rawValue: UInt64(state.submittedRequests.count))
        }
    }
    func abandon(_ token: RequestToken) { state.withLock { $0.abandonedTokens.append(token) } }
    func events(of kind: ActorKind) throws(ActorError) -> [String] { throw .notOwner }
    func status() async -> Payload { Payload("{}") }
    func list(kind: String?, after: ActorAddress?, limit: Int) async throws(ActorError) -> Payload {
        // Simulate a host that cannot reach its replicas.
        try? await Task.sleep(for: .seconds(3_600))
        throw .notOwner
    }
}

@Suite("Request routing")
struct RoutingTests {
    private static let localNode = NodeID(rawValue: 1)
    private let host = ScriptedHost()
    private let maps = MapCache()
    private let service: ClusterService

    init() throws {
        let ring = try #require(HashRing(partitionCount: 1, seed: (1, 2)))
        let cluster = ClusterID(high: 1, low: 1)
        let identity = NodeIdentity(
            cluster: cluster, node: Self.localNode, incarnation: Incarnation(rawValue: 1),
            store: StoreID(high: 1, low: 1), constants: MapConstants(ring))
        let mesh = MeshConfiguration(
            identity, security: .plainTCP, catalog: try FrameCatalog(ClusterFrames.entries), seed: 1)
        let transport = try MeshTransport(mesh, on: EventLoop(name: "routing")) { _, _ in }
        let exchange = PeerExchange(transport, host: host, seed: 1, logger: ClusterLab.logger)
        var limits = ClusterService.Limits()
        limits.waitingMax = 2
        service = ClusterService(
            host: host, me: Self.localNode, ring: ring, maps: maps, exchange: exchange, limits: limits)
    }

    /// Publishes a map with one partition. This node owns it if `isOwned` is true; otherwise it has no owner.
    private func publish(isOwned: Bool) throws {
        let map = try Self.map(isOwned: isOwned)
        #expect((map.partitions[0].owner != nil) == isOwned)
        maps.publish(map)
    }

    /// Returns the map of a cluster with one node and one partition.
    static func map(isOwned: Bool, then further: [Command] = []) throws -> ClusterMap {
        let ring = try #require(HashRing(partitionCount: 1, seed: (1, 2)))
        let constants = ClusterConstants(
            cluster: ClusterID(high: 1, low: 1), ring: ring, formats: .newestSupported)
        let profile = NodeProfile(meshAddress: "a:1", clientAddress: "")
        let instance = NodeIncarnation(
            node: Self.localNode, incarnation: Incarnation(rawValue: 1), store: StoreID(high: 1, low: 1))
        var state = ClusterState()
        var commands: [Command] = [
            .initialize(constants, ClusterSettings(replicationFactor: 2), store: instance.store, profile),
            .confirm(instance),
        ]
        if isOwned { commands.append(.promote(PartitionID(0), Revision(rawValue: 0), to: instance)) }
        _ = state.apply(ClusterEntry(time: Timestamp(rawValue: 1), commands: commands + further), at: 1)
        return try #require(state.map)
    }

    @Test("A search before the first map reports an unavailable node, not a pending upgrade")
    func searchBeforeFirstMapIsUnavailable() async {
        await #expect(throws: ActorError.ownerUnavailable) {
            try await service.search(ActorSearch(ActorFilter()))
        }
    }

    private final class RecordedReplies: Sendable {
        let results = Mutex<[Result<ActorReply, ActorError>]>([])
        var all: [Result<ActorReply, ActorError>] { results.withLock { $0 } }
    }

    private func submitRequest(
        _ operation: ActorRequest.Operation = .destroy, as identity: RequestIdentity? = nil,
        timeLeftMillis: UInt64? = nil, assumedEpoch: Epoch? = nil
    ) throws -> (answer: RecordedReplies, token: RequestToken) {
        let answer = RecordedReplies()
        let actor = try ActorAddress(kind: ActorKind("cart"), key: ActorKey(["a"]))
        let token = service.submit(
            ActorRequest(
                target: actor, operation: operation, identity: identity, timeLeftMillis: timeLeftMillis,
                assumedEpoch: assumedEpoch)
        ) { result in answer.results.withLock { $0.append(result) } }
        return (answer, token)
    }

    @Test("A request waits until its partition has an owner")
    func requestWaitsForOwner() throws {
        let (answer, _) = try submitRequest()
        try publish(isOwned: false)
        service.retry()
        #expect(host.submittedRequests.isEmpty && answer.all.isEmpty)
        try publish(isOwned: true)
        service.retry()
        #expect(host.submittedRequests.count == 1)
        host.submittedRequests[0].reply(.success(.destroyed))
        #expect(answer.all == [.success(.destroyed)])
    }

    @Test("A request rejected with notOwner is always retried, because it was not executed")
    func notOwnerIsAlwaysRetried() throws {
        try publish(isOwned: true)
        let (answer, _) = try submitRequest()
        for round in 0..<3 {
            try #require(host.submittedRequests.count == round + 1)
            host.submittedRequests[round].reply(.failure(.notOwner))
            #expect(answer.all.isEmpty)
            service.retry()
        }
        host.submittedRequests[3].reply(.success(.destroyed))
        #expect(answer.all == [.success(.destroyed)])
    }

    @Test("A13: a request with an unknown outcome is retried only if it is idempotent")
    func retriesOnlyIdempotentRequests() throws {
        try publish(isOwned: true)
        let session = RequestIdentity.session(SessionID(high: 1, low: 1), sequence: 1, acknowledged: 0)
        for (operation, identity, isRepeated) in [
            (ActorRequest.Operation.destroy, nil, false), (.action("add", input: .null), nil, false),
            (.describe, nil, true), (.destroy, session, true), (.destroy, .key("k"), true),
        ] as [(ActorRequest.Operation, RequestIdentity?, Bool)] {
            let before = host.submittedRequests.count
            let (answer, _) = try submitRequest(operation, as: identity)
            host.submittedRequests[before].reply(.failure(.moved))
            service.retry()
            if isRepeated {
                #expect(answer.all.isEmpty && host.submittedRequests.count == before + 2)
                #expect(host.submittedRequests[before + 1].request.identity == identity)
                host.submittedRequests[before + 1].reply(.success(.destroyed))
                #expect(answer.all == [.success(.destroyed)])
            } else {
                #expect(answer.all == [.failure(.moved)] && host.submittedRequests.count == before + 1)
            }
        }
    }

    @Test("A63: an expired request fails with deadlineExceeded only if it cannot have executed")
    func expiredRequestsReportOutcome() throws {
        try publish(isOwned: true)
        let (late, _) = try submitRequest(timeLeftMillis: 0)
        host.submittedRequests[0].reply(.failure(.notOwner))
        #expect(late.all == [.failure(.deadlineExceeded)])
        let session = RequestIdentity.session(SessionID(high: 1, low: 1), sequence: 1, acknowledged: 0)
        let (unsure, _) = try submitRequest(as: session, timeLeftMillis: 0)
        host.submittedRequests[1].reply(.failure(.moved))
        #expect(unsure.all == [.failure(.moved)])
    }

    @Test("Waiting requests are limited in number and fail when the node stops")
    func waitingRequestsAreBounded() throws {
        let waiting = [try submitRequest().answer, try submitRequest().answer]
        let (refused, _) = try submitRequest()
        #expect(refused.all == [.failure(.overloaded)])
        #expect(waiting.allSatisfy { $0.all.isEmpty })
        service.stop()
        #expect(waiting.allSatisfy { $0.all == [.failure(.ownerUnavailable)] })
    }

    @Test("During a bootstrap, a rejected request names the nodes that have joined")
    func rejectionExplainsBootstrap() throws {
        maps.publish(try Self.map(isOwned: false, then: [.awaitNodes(count: 3, hasData: false)]))
        let (waiting, _) = try submitRequest()
        service.stop()
        let error = #expect(throws: ActorError.self) { try waiting.all.first?.get() }
        #expect(error?.code == "unavailable" && error?.message.contains("1 joined so far: node 1") == true)
    }

    @Test("A60: a client is redirected only if this node knows a newer owner")
    func redirectRequiresNewerOwner() throws {
        var history = try MapHistory(partitions: try #require(HashRing(partitionCount: 1, seed: (1, 2))))
        try history.promote(0, to: 1)
        try history.join(2)
        try history.replicate(0, to: 2)
        try history.declareDown(1)
        try history.promote(0, to: 2)
        maps.publish(try history.map)
        let epoch = try history.map.partitions[0].epoch
        let (staleClient, _) = try submitRequest(assumedEpoch: Epoch(rawValue: epoch.rawValue - 1))
        guard case .failure(let error)? = staleClient.all.first, let (entry, address) = error.redirection
        else {
            Issue.record("no redirection: \(staleClient.all)")
            return
        }
        #expect(entry.owner == NodeID(rawValue: 2) && entry.epoch == epoch && address == "c2:1")
        // The node forwards the request if the client already knows this epoch (a redirect would loop) or
        // cannot follow redirects.
        let (knowing, _) = try submitRequest(assumedEpoch: epoch)
        let (following, _) = try submitRequest()
        #expect(knowing.all.isEmpty && following.all.isEmpty && host.submittedRequests.isEmpty)
        // The owner executes the request regardless of the client's assumed epoch.
        try publish(isOwned: true)
        let (mine, _) = try submitRequest(assumedEpoch: Epoch(rawValue: 0))
        #expect(mine.all.isEmpty && host.submittedRequests.count == 1)
    }

    @Test("A list fails when an owner does not respond", .timeLimit(.minutes(1)))
    func listFailsWhenOwnerDoesNotRespond() async throws {
        try publish(isOwned: true)
        var limits = ClusterService.Limits()
        limits.timeout = .milliseconds(20)
        let impatient = ClusterService(
            host: host, me: Self.localNode, ring: try #require(maps.map).constants.ring, maps: maps,
            exchange: service.exchange, limits: limits)
        await #expect(throws: ActorError.ownerUnavailable) {
            try await impatient.list(kind: nil, after: nil, limit: 1)
        }
    }

    @Test("An abandoned request is canceled and gets no response")
    func abandonedRequestGetsNoResponse() throws {
        let (nowhere, first) = try submitRequest()
        service.abandon(first)
        try publish(isOwned: true)
        service.retry()
        #expect(host.submittedRequests.isEmpty && nowhere.all.isEmpty)
        let (here, second) = try submitRequest()
        service.abandon(second)
        #expect(host.abandonedCount == 1)
        host.submittedRequests[0].reply(.success(.destroyed))
        #expect(here.all.isEmpty)
    }
}
