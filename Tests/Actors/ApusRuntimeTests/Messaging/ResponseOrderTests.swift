import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusTesting
import TestTiers
import Testing

@testable import WorkflowTrials

/// Asks for `count` lines, which go to the queue of the peer `caller`.
private struct Inquiry: Codable, Sendable {
    enum Way: String, Codable, CaseIterable { case call, asyncCall, failure, request, child, nestedCall }

    var way: Way
    var caller: String
    var responder: String
    var count: Int
}

/// Sends lines before each of its responses, and counts the lines that it has when it receives a response.
private struct Peer: DurableActor {
    struct State: DurableState {
        /// The number of lines that were missing at each response.
        var missing: [Int] = []
        var expected: Int = 0
    }
    struct Queues: Declarations {
        let orders: Queue<Inquiry> = Queue()
        let queries: CompletableQueue<Inquiry, Int> = CompletableQueue()
        /// Nothing consumes this queue, so it is always full.
        let lines: Queue<Int> = Queue(capacity: 2)
    }
    struct Actions: Declarations {
        let list: Action<Inquiry, Int> = Action { turn, query in turn.sendLines(for: query) }
        let listLater: AsyncAction<Inquiry, Int> = AsyncAction { context, query in
            try await context.turn { $0.sendLines(for: query) }
        }
        let ask: AsyncAction<Inquiry, NoOutput> = AsyncAction { context, query in
            _ = try await context.call(\Peers.peer, query.responder) { $0.list(query) }
            try await context.turn { try $0.countLines(adding: query.count) }
            return NoOutput()
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let serving = Branch<Self, Bool>("serving") { branch in
            try await Self.serve(in: &branch)
            return true
        }
        let asking = Branch<Self, Bool>("asking") { branch in
            try await Self.askForEachOrder(in: &branch)
            return true
        }
        _ = try await workflow.race("both", serving, asking)
    }

    private static func serve(in branch: inout Workflow<Self>) async throws {
        try await branch.consume("serve", from: \.queries) { scope, message in
            try await scope.turn("send") { _ = $0.sendLines(for: message.body) }
            if message.body.way == .failure { throw ActorError("closed", "the list is incomplete") }
            try await message.complete(0)
        }
    }

    private static func askForEachOrder(in branch: inout Workflow<Self>) async throws {
        try await branch.consume("ask", from: \.orders) { scope, message in
            try await ask(message.body, in: &scope)
            try await scope.turn("count") { try $0.countLines(adding: message.body.count) }
        }
    }

    private static func ask(_ query: Inquiry, in scope: inout Workflow<Self>) async throws {
        switch query.way {
        case .call, .nestedCall: try await scope.call("call", \Peers.peer, query.responder) { $0.list(query) }
        case .asyncCall: try await scope.call("call", \Peers.peer, query.responder) { $0.listLater(query) }
        case .request, .failure:
            do {
                _ = try await scope.request("request", query, to: \.queries, of: \Peers.peer, query.responder)
            } catch let error as ActorError where error.code == "closed" {}
        case .child:
            let key: String = "\(scope.uuid())"
            try await scope.start("start", \Peers.child, key, input: query)
            try await scope.awaitRun("end", \Peers.child, key)
        }
    }
}

private struct Child: DurableActor {
    typealias Input = Inquiry

    func run(_ workflow: inout Workflow<Self>) async throws {
        let query: Inquiry = try workflow.requiredInput
        // Let the parent wait first, so that the result leaves together with the lines.
        try await workflow.sleep("wait", for: .milliseconds(100))
        try await workflow.turn("send") { _ = $0.sendLines(for: query) }
    }
}

private struct Peers: Registry {
    let peer: Peer = Peer()
    let child: Child = Child()
}

extension Turn {
    fileprivate mutating func sendLines(for query: Inquiry) -> Int {
        for line in 0..<query.count { send(line, to: \.lines, of: \Peers.peer, query.caller) }
        return query.count
    }
}

extension Turn<Peer> {
    fileprivate mutating func countLines(adding count: Int) throws {
        state.expected += count
        let found: Int = try waitingMessages(in: \.lines).count
        state.missing.append(state.expected - found)
    }
}

extension Inquiry {
    fileprivate func operation() throws -> ActorRequest.Operation {
        let input = Payload(try PayloadCoding.encode(self))
        return way == .nestedCall ? .action("ask", input: input) : .send(queue: "orders", body: input)
    }
}

@Suite("A response follows its sender's earlier messages")
struct ResponseOrderTests {
    /// More than two batches.
    private static let lineCount: Int = 2 * MessageBatch.messagesMax + 8

    private func ask(_ way: String, count: Int, on node: SteppedNode) throws -> String? {
        let way: Inquiry.Way = try #require(Inquiry.Way(rawValue: way))
        try node.submit(
            Inquiry(way: way, caller: "a", responder: "b", count: count).operation(), to: "peer/a")
        try node.run(for: .seconds(20))
        return try node.json("state", "missing", of: "peer/a")
    }

    @Test(
        "W62: the caller has all lines when it receives the response",
        arguments: Inquiry.Way.allCases.map(\.rawValue))
    func responseFollowsMessages(way: String) throws {
        let node = try SteppedNode(Peers())
        #expect(try ask(way, count: Self.lineCount, on: node) == "[0]")
    }

    @Test(
        "W62: the order survives a crash while the lines are in transit",
        arguments: ["call", "request", "child"])
    func orderSurvivesCrashes(way: String) throws {
        for records in stride(from: 1, through: 16, by: TestTier.choose(quick: 5, system: 1)) {
            let node = try SteppedNode(Peers())
            node.restart(crashingAfter: records)
            #expect(
                try ask(way, count: MessageBatch.messagesMax + 4, on: node) == "[0]", "\(records) records")
        }
    }

    @Test("Before the format version rises, no response needs the new encoding")
    func previousFormatKeepsAnswerFlow() throws {
        let node = try SteppedNode(Peers())
        node.store.formatVersion = .v10
        let missing: String? = try ask("call", count: Self.lineCount, on: node)
        #expect(missing != nil && missing != "[0]", "the response has used its own stream")
    }

    @Test(
        "W62: peers with full queues that call each other in cycles all finish, across failovers",
        arguments: 0..<TestTier.choose(quick: 3 as UInt64, system: 24))
    func cyclesDoNotDeadlock(seed: UInt64) throws {
        var random = SplitMix64(seed: ~seed)
        // No timeout may be what ends a wait.
        var settings = HostSettings(
            shards: 2, idleOverride: seed % 2 == 0 ? .zero : .days(1), blockedStreamTimeout: .days(1_000))
        settings.outboxMemoryBytesMax = [0, 6_000, 1 << 20][Int(seed % 3)]
        let node = try ShakyNode(Peers(), settings: settings, seed: seed)
        let peers: [String] = ["p0", "p1", "p2"]
        let ways: [Inquiry.Way] = [.call, .failure, .request, .child]
        let roundCount: Int = 4
        for _ in 0..<roundCount {
            let distance = Int.random(in: 0..<peers.count, using: &random)
            for (index, caller) in peers.enumerated() {
                let query = Inquiry(
                    way: ways[Int.random(in: ways.indices, using: &random)], caller: caller,
                    responder: peers[(index + distance) % peers.count],
                    count: Int.random(in: 1...12, using: &random))
                try node.submit(query.operation(), to: "peer/\(caller)")
            }
            node.shake(rounds: 400)
        }
        node.settle(for: .seconds(30))
        for peer in peers {
            guard case .document(let document) = try node.perform(.describe, on: "peer/\(peer)") else {
                throw ActorError.internalError
            }
            #expect(document["state"]?["missing"]?.text == "[0,0,0,0]", "\(peer)")
        }
    }
}
