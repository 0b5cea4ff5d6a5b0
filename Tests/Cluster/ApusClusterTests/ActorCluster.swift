import Apus
import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusRuntime
import Testing

@testable import ApusCluster

struct Counter: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Events: Declarations {
        let changed = Event<Int>()
        let kept = Event<Int>(retained: 100)
    }
    struct Actions: Declarations {
        let add = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            turn.broadcast(\.changed, turn.state.count)
            turn.broadcast(\.kept, turn.state.count)
            return turn.state.count
        }
        let count = Query<Int> { $0.state.count }
    }
}

/// Waits for a ticket, sleeps, and then increments a `Counter` actor ten times.
struct Traveller: DurableActor {
    struct State: DurableState { var places: [String] = [] }
    struct Queues: Declarations {
        let tickets = Queue<String>()
    }
    struct Actions: Declarations {
        let places = Query<[String]> { $0.state.places }
    }
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("leave") {
        } commit: {
            $0.state.places.append("home")
        }
        let ticket = try await workflow.next("ticket", from: \.tickets)
        try await workflow.sleep("journey", for: .seconds(1))
        for stop in 0..<10 {
            try await workflow.call("stop-\(stop)", \World.counter, ticket.body) { $0.add(1) }
        }
        try await workflow.step("arrive") {
        } commit: {
            $0.state.places.append(ticket.body)
        }
    }
}

struct World: Registry {
    let counter = Counter()
    let traveller = Traveller()
    let sleeper = Sleeper()
    let deadly = CrashingActor()
    let worker = Worker()
}

/// A test cluster that runs `World`, with client helpers that retry until they get a response.
final class ActorCluster {
    static let keys = (0..<24).map { "k\($0)" }

    let lab: ClusterLab
    /// Whether automatic failure detection is enabled.
    let detectsFailures: Bool
    /// Whether owners may finish their current work before a planned move.
    let usesGracefulHandover: Bool
    var members: [Int: ClusterMember] = [:]
    private(set) var hosts: [Int: ActorHost] = [:]

    init(detects: Bool = false, asksOwners: Bool = true) throws {
        lab = try ClusterLab(partitions: 8)
        self.detectsFailures = detects
        self.usesGracefulHandover = asksOwners
    }

    func start(_ number: Int) async throws {
        let kinds = try RegistryReader.kinds(of: World())
        members[number] = try await lab.start(
            number, detects: detectsFailures, asksOwners: usesGracefulHandover
        ) {
            store, carrier in
            let host = ActorHost(
                kinds: kinds, store: store, carrier: carrier, logger: ClusterLab.logger, onFailure: { _ in })
            hosts[number] = host
            return host
        }
    }

    func startAll() async throws -> ClusterMap {
        for number in 1...3 { try await start(number) }
        return try await waitUntilSettled(3)
    }

    func waitUntilSettled(_ count: Int) async throws -> ClusterMap {
        var settled: [ClusterMap] = []
        // Wait on every member, because a restarted node begins with its outdated map.
        for member in members.values {
            let mapCache = member.control.maps
            settled.append(
                try await withTimeout("\(count) nodes with all copies in place") {
                    await mapCache.first { ClusterLab.isSettled($0, nodes: count) }
                })
        }
        return try #require(settled.max { $0.version < $1.version })
    }

    func service(_ number: Int) throws -> ClusterService { try #require(members[number]).service }

    func stop() async {
        for number in members.keys.sorted() { await members[number]?.stop() }
    }

    /// Crashes a node. If failure detection is disabled, also declares it down as an operator would.
    func failNode(_ number: Int) async throws {
        await members.removeValue(forKey: number)?.abandon()
        guard !detectsFailures else { return }
        let survivor = try #require(members.values.first)
        let instance = try #require(survivor.control.maps.map?[ClusterLab.node(number)]?.instance)
        try await withTimeout("the operator's command") {
            while true {
                let outcomes = try? await survivor.control.propose([
                    .nodeDown(instance.node, instance.incarnation, .operator)
                ])
                if outcomes == [.accepted] || outcomes == [.refused(.notUp)] { return }
            }
        }
    }

    static func address(_ kind: String, _ key: String) throws -> ActorAddress {
        try ActorAddress(kind: ActorKind(kind), key: ActorKey([key]))
    }

    /// Sends a request and retries node errors with the same request identity, as clients do.
    static func send(
        _ service: ClusterService, _ kind: String, _ key: String, _ operation: ActorRequest.Operation,
        as identity: RequestIdentity? = nil
    ) async throws -> ActorReply {
        let request = ActorRequest(target: try address(kind, key), operation: operation, identity: identity)
        return try await withTimeout("an answer of \(request.target)") {
            while true {
                let result = await withCheckedContinuation { continuation in
                    service.submit(request) { continuation.resume(returning: $0) }
                }
                if case .failure(let error) = result, error.group == "node" { continue }
                return try result.get()
            }
        }
    }

    static func add(
        _ service: ClusterService, _ key: String, _ amount: Int, _ sequence: UInt64
    ) async throws -> Int {
        let reply = try await send(
            service, "counter", key, .action("add", input: Payload("\(amount)")),
            as: .session(SessionID(high: 1, low: 1), sequence: sequence, acknowledged: 0))
        guard case .output(let output) = reply, let count = Int(output.text) else {
            throw ClusterLab.Failure.stopped
        }
        return count
    }

    static func count(_ service: ClusterService, _ key: String) async throws -> Int {
        let reply = try await send(service, "counter", key, .action("count", input: .null))
        guard case .output(let output) = reply else { throw ClusterLab.Failure.stopped }
        return Int(output.text) ?? -1
    }

    static func places(_ service: ClusterService, _ key: String) async throws -> String {
        let reply = try await send(service, "traveller", key, .action("places", input: .null))
        guard case .output(let output) = reply else { throw ClusterLab.Failure.stopped }
        return output.text
    }

    static func list(_ service: ClusterService) async throws -> [String] {
        var keys: [String] = []
        var page = ActorPage()
        repeat {
            let after = page.actors.last?.address
            page = try ActorPage(await listPage(service, after: after))
            keys += page.actors.flatMap(\.address.key.parts)
        } while page.hasMore
        return keys
    }

    /// Retries node errors, because a list fails while any partition changes its owner.
    private static func listPage(_ service: ClusterService, after: ActorAddress?) async throws -> Payload {
        while true {
            do throws(ActorError) {
                return try await service.list(kind: "counter", after: after, limit: 7)
            } catch {
                guard error.group == "node" else { throw error }
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }
}
