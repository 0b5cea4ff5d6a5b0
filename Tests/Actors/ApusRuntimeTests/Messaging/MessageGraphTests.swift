import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Foundation
import TestTiers
import Testing

/// The way of a letter through the graph.
private struct Route: Codable, Sendable {
    /// The remaining recipients. A route can visit a peer several times.
    var stops: [String]
    /// Whether each recipient calls the letter's sender before it continues.
    var callsBack: Bool
    var padding: String
}

private struct Letter: Codable, Sendable {
    var sender: String
    /// The position among the sender's letters to this recipient.
    var number: Int
    var route: Route
}

/// An actor that records the letters that it receives, and forwards each to its next stop.
private struct Peer: DurableActor {
    struct State: DurableState {
        /// The number of letters sent, by recipient.
        var sent: [String: Int] = [:]
        /// The numbers of the letters received, by sender.
        var received: [String: [Int]] = [:]
    }
    struct Queues: Declarations { let letters: Queue<Letter> = Queue(capacity: 2) }
    struct Actions: Declarations {
        let post: Action<[Route], NoOutput> = .init { turn, routes in
            for route in routes { turn.forward(route) }
        }
        let ping: Query<Int> = .init { _ in 1 }
    }

    var options: ActorOptions { ActorOptions(creation: .explicit, retainedIterations: 2) }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("letters") { loop in
            let letter = try await loop.next("take", from: \.letters).body
            if letter.route.callsBack {
                try await loop.call("ping", \Graph.peer, letter.sender) { $0.ping() }
            }
            try await loop.turn("forward") { turn in
                turn.state.received[letter.sender, default: []].append(letter.number)
                turn.forward(letter.route)
            }
        }
    }
}

extension Turn<Peer> {
    fileprivate mutating func forward(_ route: Route) {
        guard let stop = route.stops.first else { return }
        let number = state.sent[stop, default: 0]
        state.sent[stop] = number + 1
        var letter = Letter(sender: key.parts[0], number: number, route: route)
        letter.route.stops.removeFirst()
        send(letter, to: \.letters, of: \Graph.peer, stop)
    }
}

/// A sender that is destroyed again and again, and whose letters all return.
private struct Passerby: DurableActor {
    struct Actions: Declarations {
        let post: Action<NoInput, NoOutput> = .init { turn in
            let letter = Letter(sender: "", number: 0, route: Route(stops: [], callsBack: false, padding: ""))
            turn.send(letter, to: \.letters, of: \Graph.peer, GraphScenario.absentPeer)
        }
    }
}

private struct Graph: Registry {
    let peer: Peer = Peer()
    let passerby: Passerby = Passerby()
}

/// A generated graph of peers on a `ShakyNode`.
private struct GraphScenario {
    /// The members of an actor's description that the invariant needs.
    private struct Description: Decodable {
        var state: Peer.State?
        var queues: [String: Int]?
        var undelivered: Undelivered?
    }
    private struct Undelivered: Decodable { var count: Int }

    static let absentPeer: String = "absent"
    private static let paddingBytesMax: Int = 600
    /// The time for all retries. It is shorter than any timeout after which a blocked stream continues.
    private static let retryTime: Duration = .seconds(20)

    private let node: ShakyNode
    private let peers: [String]
    private var pausedPeers: [String]
    private var random: SplitMix64
    private var passerbyPosts: [ShakyNode.Call] = []

    init(seed: UInt64) throws {
        random = SplitMix64(seed: ~seed)
        var settings = HostSettings(shards: 2, idleOverride: seed % 2 == 0 ? .zero : .days(1))
        settings.outboxMemoryBytesMax = [0, 6_000, 40_000][Int(seed % 3)]
        settings.queueBacklogBytesMax = 1_000
        node = try ShakyNode(Graph(), settings: settings, seed: seed)
        // Each shard can exceed the budget by one message.
        let memoryBytesMax = settings.outboxMemoryBytesMax + settings.shards * (Self.paddingBytesMax + 1_000)
        node.afterRound = { #expect($0.outboxMemoryBytes <= memoryBytesMax, "seed \(seed)") }
        peers = (0..<Int.random(in: 3...7, using: &random)).map { "p\($0)" }
        pausedPeers = Array(peers.prefix(Int.random(in: 1...2, using: &random)))
        for peer in peers { _ = try node.perform(.getOrCreate(input: nil), on: "peer/\(peer)") }
        for peer in pausedPeers {
            _ = try node.perform(.steer(Steering(.pause(reason: ""))), on: "peer/\(peer)")
        }
    }

    private mutating func number(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
    private mutating func pick(_ names: [String]) -> String { names[number(0...names.count - 1)] }

    private mutating func randomRoute() -> Route {
        let recipients = peers + pausedPeers + [Self.absentPeer]
        return Route(
            stops: (0..<number(1...3)).map { _ in pick(recipients) }, callsBack: number(0...1) == 1,
            padding: String(repeating: "x", count: number(0...Self.paddingBytesMax)))
    }

    /// Sends bursts of letters while partitions fail over.
    mutating func send(bursts: Int) throws {
        for _ in 0..<bursts {
            let routes = (0..<number(1...6)).map { _ in randomRoute() }
            let input = Payload(Array(try JSONEncoder().encode(routes)))
            try node.submit(.action("post", input: input), to: "peer/\(pick(peers))")
            passerbyPosts.append(try node.submit(.action("post", input: .null), to: "passerby/a"))
            node.shake(rounds: number(0...40))
            if number(1...3) == 1 { try node.submit(.destroy, to: "passerby/a") }
        }
    }

    mutating func resumePeers() throws {
        for peer in exchange(&pausedPeers, with: []) {
            try node.submit(.steer(Steering(.resume)), to: "peer/\(peer)")
        }
    }

    private func describe(_ path: String) throws -> Description {
        do {
            guard case .document(let document) = try node.perform(.describe, on: path) else {
                throw ActorError.internalError
            }
            let members = path.hasPrefix("peer/") ? ["state", "queues", "undelivered"] : ["undelivered"]
            let bytes = ActorFilter.project(document, to: Set(members)).bytes
            return try JSONDecoder().decode(Description.self, from: Data(bytes))
        } catch let error as ActorError where error.is(.actorNotFound) {
            return Description()
        }
    }

    /// Checks that every letter has reached its recipient's run or queue, or is reported by its sender.
    /// - Returns: The number of queued letters.
    func check() throws -> Int {
        node.settle(for: Self.retryTime)
        #expect(node.host.outboxMemoryBytes == 0)
        let descriptions = try peers.map { try describe("peer/\($0)") }
        let states = try descriptions.map { try #require($0.state) }
        var queuedTotal = 0
        for (index, peer) in peers.enumerated() {
            let sent = states.reduce(0) { $0 + $1.sent[peer, default: 0] }
            let received = states[index].received
            let queued = descriptions[index].queues?["letters"] ?? 0
            #expect(sent == received.values.joined().count + queued, "letters to \(peer)")
            #expect(queued == 0 || pausedPeers.contains(peer), "\(peer) is running")
            for (sender, numbers) in received {
                #expect(numbers == Array(numbers.indices), "letters from \(sender) to \(peer)")
            }
            let reported = descriptions[index].undelivered?.count ?? 0
            #expect(reported == states[index].sent[Self.absentPeer, default: 0], "letters from \(peer)")
            queuedTotal += queued
        }
        for post in passerbyPosts { _ = try #require(post.result).get() }
        let keepers = try ["passerby", UndeliveredHolder.kindName].map { try describe("\($0)/a") }
        #expect(keepers.compactMap(\.undelivered?.count).reduce(0, +) == passerbyPosts.count)
        return queuedTotal
    }
}

@Suite("Generated graphs of senders")
struct MessageGraphTests {
    @Test(
        "W60: sent equals received plus queued plus reported, and a backlog delays no other actor",
        arguments: 0..<TestTier.choose(quick: 3 as UInt64, system: 30))
    func backlogsDelayNoOtherActor(seed: UInt64) throws {
        let bursts: Int = TestTier.choose(quick: 12, system: 30)
        var scenario = try GraphScenario(seed: seed)
        try scenario.send(bursts: bursts)
        #expect(try scenario.check() > 0, "the paused peers have a backlog")
        try scenario.resumePeers()
        try scenario.send(bursts: bursts / 2)
        #expect(try scenario.check() == 0)
    }
}
