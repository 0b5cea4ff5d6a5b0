#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusTesting
import Foundation
import TestTiers
import Testing

@testable import WorkflowTrials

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

    struct Tally {
        var sent: Int = 0
        /// The letters to `absentPeer`.
        var misaddressed: Int = 0
        var received: Int = 0
        var queued: Int = 0
        /// The queued letters of peers that are not paused.
        var delayed: Int = 0
        var reported: Int = 0

        var missing: Int { sent - received - queued - reported }
    }

    static let absentPeer: String = "absent"
    private static let paddingBytesMax: Int = 600
    /// The time for all retries. It is shorter than any timeout after which a blocked stream continues.
    private static let retryTime: Duration = .seconds(20)

    let node: ShakyNode
    /// Whether queues are so small that they return letters.
    private let hasSmallQueues: Bool
    private let peers: [String]
    private var pausedPeers: [String]
    private var random: SplitMix64
    private var passerbyPosts: [ShakyNode.Call] = []

    init(seed: UInt64, hasSmallQueues: Bool = false) throws {
        self.hasSmallQueues = hasSmallQueues
        random = SplitMix64(seed: ~seed)
        var settings = HostSettings(shards: 2, idleOverride: seed % 2 == 0 ? .zero : .days(1))
        settings.outboxMemoryBytesMax = [0, 6_000, 40_000][Int(seed % 3)]
        settings.queueWindowBytesMax = [0, 2_000][Int(seed / 2 % 2)]
        settings.loadedKeysMax = settings.queueWindowBytesMax / 64
        if hasSmallQueues { settings.queueBacklogBytesMax = 3_000 }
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

    /// Counts the letters of all peers once the node is idle, and checks their order.
    func count() throws -> Tally {
        node.settle(for: Self.retryTime)
        var tally = Tally()
        for peer in peers {
            let description = try describe("peer/\(peer)")
            let state = try #require(description.state)
            let queued = description.queues?["letters"] ?? 0
            if !pausedPeers.contains(peer) { tally.delayed += queued }
            for (sender, numbers) in state.received {
                let expected = hasSmallQueues ? Set(numbers).sorted() : Array(numbers.indices)
                #expect(numbers == expected, "letters from \(sender) to \(peer)")
            }
            tally.sent += state.sent.values.reduce(0, +)
            tally.misaddressed += state.sent[Self.absentPeer, default: 0]
            tally.received += state.received.values.joined().count
            tally.queued += queued
            tally.reported += description.undelivered?.count ?? 0
        }
        return tally
    }

    /// Checks that every letter has reached its recipient's run or queue, or is reported.
    func check() throws -> Tally {
        let tally = try count()
        #expect(tally.missing == 0 && tally.delayed == 0, "\(tally)")
        #expect(hasSmallQueues || tally.reported == tally.misaddressed, "\(tally)")
        #expect(node.host.outboxMemoryBytes == 0)
        for post in passerbyPosts { _ = try #require(post.result).get() }
        let keepers = try ["passerby", UndeliveredHolder.kindName].map { try describe("\($0)/a") }
        #expect(keepers.compactMap(\.undelivered?.count).reduce(0, +) == passerbyPosts.count)
        return tally
    }
}

@Suite("Generated graphs of senders", .systemTier)
struct MessageGraphTests {
    private static let bursts: Int = TestTier.choose(quick: 12, system: 24)

    private func drain(_ scenario: inout GraphScenario) throws {
        try scenario.resumePeers()
        try scenario.send(bursts: Self.bursts / 2)
        #expect(try scenario.check().queued == 0)
    }

    @Test(
        "W60: sent equals received plus queued plus reported, and a backlog delays no other actor",
        arguments: 0..<TestTier.choose(quick: 2 as UInt64, system: 12))
    func backlogsDelayNoOtherActor(seed: UInt64) throws {
        var scenario = try GraphScenario(seed: seed)
        try scenario.send(bursts: Self.bursts)
        #expect(try scenario.check().queued > 0, "the paused peers have a backlog")
        try drain(&scenario)
    }

    @Test(
        "W60: a queue at its maximum size returns messages, and delays no other actor",
        arguments: 20..<TestTier.choose(quick: 21 as UInt64, system: 26))
    func fullQueuesReturnMessages(seed: UInt64) throws {
        var scenario = try GraphScenario(seed: seed, hasSmallQueues: true)
        try scenario.send(bursts: Self.bursts)
        let tally = try scenario.check()
        #expect(tally.reported > tally.misaddressed, "a queue was full")
        try drain(&scenario)
    }
}
#endif
