import ApusBase
import ApusProtocol
import Synchronization
import Testing

@testable import ApusTransport

func counter(_ key: String) -> ActorAddress {
    // `try!` is safe: the tests use only valid kinds and keys.
    ActorAddress(kind: try! ActorKind("counter"), key: try! ActorKey([key]))
}

/// Drives a `RoutingCore` with a manual clock and simulated nodes.
struct RoutingHarness {
    /// A summary of a frame that the client sent.
    enum SentFrame: Hashable {
        case request(UInt64, sequence: UInt64?, epoch: UInt64?)
        case subscribe(UInt64)
        case cancel(UInt64)
        case credit(UInt64, UInt64)
        case map(UInt64, after: UInt64?, waits: Bool)
        case ping, hello, unsubscribe, renewToken
    }

    static let cluster = ClusterID(high: 7, low: 7)
    static let ring = HashRing(partitionCount: 2, seed: (1, 2))!

    var core: RoutingCore
    var now = Duration.zero
    /// The connection attempts that the core has requested. This and the following properties collect the
    /// core's effects for the test to inspect.
    var pendingConnections: [(link: ClientLinkID, address: String)] = []
    var closingLinks: [ClientLinkID] = []
    var sentFrames: [ClientLinkID: [SentFrame]] = [:]
    var replies: [Result<ActorReply, ClientError>] = []
    /// The errors that ended subscriptions.
    var failures: [ClientError] = []
    private let lastFailure = LastFailure()
    private final class LastFailure: Sendable { let error = Mutex<ClientError?>(nil) }
    var deliveredEvents: [String] = []
    var statuses: [ConnectionStatus] = []

    init(_ seeds: [String], _ settings: RoutingCore.Settings = .init(), session: UInt64 = 1) {
        core = RoutingCore(
            session: SessionID(high: 1, low: session), seeds: seeds.compactMap { NodeAddress($0) },
            settings: settings, seed: session)
    }

    mutating func withCore<Value>(
        _ body: (inout RoutingCore, Duration, inout [RoutingCore.Effect]) -> Value
    ) -> Value {
        var effects: [RoutingCore.Effect] = []
        let value = body(&core, now, &effects)
        for effect in effects {
            switch effect {
            case .connect(let link, let address): pendingConnections.append((link, address.description))
            case .send(let link, let frame): sentFrames[link, default: []].append(Self.summary(frame))
            case .close(let link): closingLinks.append(link)
            case .answer(let reply, let result):
                reply(result)
                let failure = lastFailure.error.withLock { $0.take() }
                if let failure { failures.append(failure) } else { replies.append(result) }
            case .value(_, let value, _): deliveredEvents.append(value.text)
            case .status(let status): statuses.append(status)
            case .flow(let observer, let flow): observer(flow)
            case .note: break
            }
        }
        return value
    }

    private static func summary(_ frame: ClientFrame) -> SentFrame {
        switch frame {
        case .hello: .hello
        case .request(let id, let request):
            .request(id, sequence: request.sequence, epoch: request.epoch?.rawValue)
        case .subscribe(let id, _, _, _): .subscribe(id)
        case .unsubscribe: .unsubscribe
        case .cancel(let id): .cancel(id)
        case .map(let id, let after, let waitMillis): .map(id, after: after, waits: waitMillis > 0)
        case .credit(let id, let credit): .credit(id, credit)
        case .renewToken: .renewToken
        case .ping: .ping
        }
    }

    // MARK: The client

    mutating func connect() { withCore { core, now, effects in core.connect(now: now, &effects) } }

    mutating func request(
        _ actor: ActorAddress, _ operation: RequestFrame.Operation = .destroy, within limit: Duration? = nil
    ) -> UInt64 {
        withCore { core, now, effects in
            core.begin(
                actor, operation, deadline: limit.map { now + $0 }, now: now, &effects, reply: { _ in })
        }
    }

    mutating func subscribe(_ actor: ActorAddress) -> UInt64 {
        withCore { [lastFailure] core, now, effects in
            core.subscribe(to: "e", of: actor, after: nil, now: now, &effects) { _, _ in
            } reply: { result in
                if case .failure(let error) = result { lastFailure.error.withLock { $0 = error } }
            }
        }
    }

    /// Advances the clock in steps of ten milliseconds.
    mutating func advance(_ time: Duration) {
        let end = now + time
        while now < end {
            now += .milliseconds(10)
            withCore { core, now, effects in core.tick(now, &effects) }
        }
    }

    // MARK: The nodes

    /// Removes and returns the oldest pending connection attempt.
    mutating func nextConnection() throws -> (link: ClientLinkID, address: String) {
        try #require(!pendingConnections.isEmpty)
        return pendingConnections.removeFirst()
    }

    /// Opens the connection and delivers `welcome`.
    mutating func welcome(_ link: ClientLinkID, version: UInt64 = 2) {
        let isWanted = withCore { core, now, effects in core.linkOpened(link, now: now, &effects) }
        #expect(isWanted)
        receive(.welcome(version: version, node: "n"), from: link)
    }

    mutating func receive(_ frame: ServerFrame, from link: ClientLinkID) {
        withCore { core, now, effects in core.receive(frame, from: link, now: now, &effects) }
    }

    mutating func disconnect(_ link: ClientLinkID) {
        withCore { core, now, effects in core.linkClosed(link, now: now, &effects) }
    }

    /// Returns and clears the frames that were sent on a connection.
    mutating func takeSent(_ link: ClientLinkID) -> [SentFrame] { sentFrames.removeValue(forKey: link) ?? [] }

    /// Replies to the connection's pending map request.
    mutating func deliverMap(_ map: RoutingMap, from link: ClientLinkID) throws {
        let mapRequest = try #require(core.links[link]?.mapRequest)
        receive(.reply(id: mapRequest, .document(map.encoded())), from: link)
    }

    mutating func rejectMap(_ error: ActorError, from link: ClientLinkID) throws {
        let mapRequest = try #require(core.links[link]?.mapRequest)
        receive(.error(id: mapRequest, error), from: link)
    }

    /// Builds a map with nodes at `n1:1`, `n2:1`, … and the given partition owners.
    static func map(
        _ owners: [UInt64], epoch: UInt64 = 1, version: UInt64 = 10, reported by: UInt64 = 1,
        nodes: UInt64 = 3,
        cluster: ClusterID = cluster
    ) -> RoutingMap {
        RoutingMap(
            cluster: cluster, sourceNode: NodeID(rawValue: by), version: version, ring: ring,
            nodes: (1...nodes).map { RoutingMap.Node(node: NodeID(rawValue: $0), address: "n\($0):1") },
            entries: owners.enumerated().map { index, owner in
                RoutingMap.Entry(
                    partition: PartitionID(index), epoch: Epoch(rawValue: epoch), revision: 1,
                    owner: NodeID(rawValue: owner))
            })
    }

    /// Returns the address of an actor in the given partition.
    static func actor(in partition: Int) throws -> ActorAddress {
        try #require(
            (0..<100).map { counter("\($0)") }.first { ring.partition(of: $0) == PartitionID(partition) })
    }

    /// Returns a client that is connected to node 1. Node 1 owns partition 0, and node 2 owns partition 1.
    static func connectedToFirst(
        _ settings: RoutingCore.Settings = .init()
    ) throws -> (RoutingHarness, ClientLinkID) {
        var harness = RoutingHarness(["n1:1"], settings)
        harness.connect()
        let (link, _) = try harness.nextConnection()
        harness.welcome(link)
        try harness.deliverMap(map([1, 2]), from: link)
        _ = harness.takeSent(link)
        return (harness, link)
    }

    /// Returns a client like `connectedToFirst` does, but connected to both node 1 and node 2.
    static func connectedToBoth(
        _ settings: RoutingCore.Settings = .init()
    ) throws -> (RoutingHarness, ClientLinkID, ClientLinkID) {
        var (harness, first) = try connectedToFirst(settings)
        let id = harness.request(try actor(in: 1), .get)
        let (second, address) = try harness.nextConnection()
        #expect(address == "n2:1")
        harness.welcome(second)
        try harness.deliverMap(map([], version: 10, reported: 2), from: second)
        harness.receive(.reply(id: id, .document(.null)), from: first)
        _ = (harness.takeSent(first), harness.takeSent(second))
        harness.replies = []
        return (harness, first, second)
    }
}
