import Apus
import ApusBase
import ApusClient
import ApusProtocol
import ApusRuntime
import ApusServer
import ApusStorage
import Foundation
import Logging
import Synchronization
import TestTiers
import Testing

private struct Counter: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Queues: Declarations { let changes = CompletableQueue<Int, Int>() }
    struct Events: Declarations { let changed = Event<Int>() }
    struct Actions: Declarations {
        let increment = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            turn.broadcast(\.changed, turn.state.count)
            return turn.state.count
        }
        let count = Query<Int> { $0.state.count }
        let refuse = Action<NoInput, Int> { _ in throw ActorError("too_early", "come back later") }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("changes") { loop in
            let change = try await loop.next("take", from: \.changes)
            try await loop.turn("apply", answering: change) { turn in
                turn.state.count += change.body
                return turn.state.count
            }
        }
    }
}

private struct Reminder: DurableActor {
    struct Input: Codable, Sendable { var millis: Int }
    struct State: DurableState { var isReminded = false }
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.sleep("wait", for: .milliseconds(try workflow.input?.millis ?? 0))
        try await workflow.turn("remind") { turn in turn.state.isReminded = true }
    }
}

/// A kind whose run returns a value.
private struct Quote: DurableActor {
    struct Input: Codable, Sendable { var items: [String] }
    struct Receipt: Codable, Sendable, Equatable { var total: Int }
    struct Queues: Declarations { let prices = Queue<Int>() }

    func run(_ workflow: inout Workflow<Self>) async throws -> Receipt {
        var total = 0
        for item in try workflow.input?.items ?? [] {
            let price = try await workflow.next("price-of-\(item)", from: \.prices).body
            guard price >= 0 else { throw Unretryable("no shop sells a \(item)") }
            total += price
        }
        return Receipt(total: total)
    }
}

private struct Shop: Registry {
    let counter = Counter()
    let quote = Quote()
    let reminder = Reminder()
}

/// A node with a temporary data directory, which is deleted when the test ends.
private final class TestNode: Sendable {
    let directory: String
    private let node: Mutex<Node?>
    private let settings: HostSettings

    init(idle: Duration? = nil) async throws {
        directory = NSTemporaryDirectory() + "apus-node-\(UUID().uuidString)"
        settings = HostSettings(idleOverride: idle)
        node = Mutex(nil)
        try await start()
    }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    func start() async throws {
        var logger = Logger(label: "test")
        logger.logLevel = .critical
        let configuration = NodeConfiguration(dataDirectory: directory, port: 0, settings: settings)
        let started = try await Node.start(Shop(), configuration: configuration, logger: logger) { error in
            Issue.record("the journal failed: \(error)")
        }
        node.withLock { $0 = started }
    }

    func stop() async throws {
        let running = node.withLock { node in
            defer { node = nil }
            return node
        }
        try await running?.stop()
    }

    func perform(_ operation: ActorRequest.Operation, as key: String) async throws -> ActorReply? {
        let address = ActorAddress(kind: try ActorKind("counter"), key: try ActorKey(["a"]))
        let request = ActorRequest(target: address, operation: operation, identity: .key(key))
        return try await node.withLock { $0?.host }?.perform(request)
    }

    func client() throws -> Client<Shop> {
        try Client(Shop.self, node: "http://127.0.0.1:\(node.withLock { $0?.port ?? 1 })")
    }
}

@Suite("A single node with a typed client")
struct NodeTests {
    @Test("A10 A12 A14: the typed client calls actions and queries and receives their errors")
    func typedClientCallsActions() async throws {
        let node = try await TestNode()
        let client = try node.client()
        #expect(try await client.counter("a").increment(4) == 4)
        #expect(try await client.counter("a").increment(-1) == 3)
        #expect(try await client.counter("a").count() == 3)
        #expect(try await client.counter("b", "with/slash", "").count() == 0)
        await #expect(throws: ActorError("too_early", "come back later")) {
            try await client.counter("a").refuse()
        }
        #expect(try await client.counter("a").snapshot().state.count == 3)
        await client.close()
        try await node.stop()
    }

    @Test("A node warns if its data is newer than --keep-format-version")
    func ineffectiveKeptVersionIsReported() async throws {
        var configuration = NodeConfiguration(
            dataDirectory: NSTemporaryDirectory() + "apus-\(UUID())", port: 0)
        defer { try? FileManager.default.removeItem(atPath: configuration.dataDirectory) }
        for (version, warningCount) in [(FormatVersion.v10, 0), (.v10, 0), (.v11, 0), (.v10, 1), (.v11, 0)] {
            let lines = Mutex<[String]>([])
            let handler = RecordingHandler(logLevel: .warning) { line in lines.withLock { $0.append(line) } }
            configuration.formatVersion = version
            let logger = Logger(label: "test") { _ in handler }
            try await Node.start(Shop(), configuration: configuration, logger: logger) { Issue.record($0) }
                .stop()
            let warning = "--keep-format-version has no effect: the data already has version 11"
            #expect(lines.withLock { $0.count { $0 == warning } } == warningCount)
        }
    }

    @Test("A single node reports each start that raises its format version")
    func raisedVersionIsReported() async throws {
        var configuration = NodeConfiguration(
            dataDirectory: NSTemporaryDirectory() + "apus-\(UUID())", port: 0)
        defer { try? FileManager.default.removeItem(atPath: configuration.dataDirectory) }
        for (version, noticeCount) in [(FormatVersion.v10, 0), (.v10, 0), (.v11, 1), (.v11, 0)] {
            let lines = Mutex<[String]>([])
            let handler = RecordingHandler(logLevel: .notice) { line in lines.withLock { $0.append(line) } }
            configuration.formatVersion = version
            let logger = Logger(label: "test") { _ in handler }
            try await Node.start(Shop(), configuration: configuration, logger: logger) { Issue.record($0) }
                .stop()
            let notices = lines.withLock { $0.filter { $0.hasPrefix("raised the format version to 11") } }
            #expect(notices.count == noticeCount)
        }
    }

    @Test("W33 A40: the typed client receives message replies and events")
    func clientReceivesRepliesAndEvents() async throws {
        let node = try await TestNode()
        let client = try node.client()
        #expect(try await client.counter("a").request(5, to: \.changes) == 5)
        let events = client.counter("a").events(\.changed)
        var iterator = events.makeAsyncIterator()
        // The subscription starts asynchronously, so keep making changes until an event arrives.
        let changes = Task {
            while !Task.isCancelled { try await client.counter("a").increment(1) }
        }
        let first = try await iterator.next()
        let second = try await iterator.next()
        changes.cancel()
        #expect(second == first.map { $0 + 1 })
        await client.close()
        try await node.stop()
    }

    #if SYSTEM_TIER
    @Test("W6: a client receives a run's result after a node restart", .systemTier)
    func runOutputSurvivesRestart() async throws {
        let node = try await TestNode(idle: .zero)
        let client = try node.client()
        try await client.quote("q").create(.init(items: ["lamp", "chair"]))
        try await client.quote("q").send(30, to: \.prices)
        let receipt = Task { try await client.quote("q").awaitRun() }
        try await node.stop()
        try await node.start()
        let other = try node.client()
        try await other.quote("q").send(12, to: \.prices)
        #expect(try await other.quote("q").awaitRun() == Quote.Receipt(total: 42))
        // The first client cannot reconnect, because the node restarted on a different port.
        receipt.cancel()
        try await other.quote("r").create(.init(items: ["moon"]))
        try await other.quote("r").send(-1, to: \.prices)
        let failure = await #expect(throws: RunFailure.self) { try await other.quote("r").awaitRun() }
        #expect(failure?.message == "no shop sells a moon")
        await #expect(throws: ActorError.self) { try await other.quote("nobody").awaitRun() }
        try await other.reminder("r").create(.init(millis: 1))
        try await other.reminder("r").awaitRun()
        await other.close()
        await client.close()
        try await node.stop()
    }
    #endif

    @Test("W2 W30 A5: state, queues and sleeping runs survive a restart and hibernation")
    func durableDataSurvivesRestart() async throws {
        let node = try await TestNode(idle: .zero)
        var client = try node.client()
        try await client.counter("a").increment(7)
        try await client.reminder("r").create(.init(millis: 300))
        await client.close()
        try await node.stop()
        try await node.start()
        client = try node.client()
        #expect(try await client.counter("a").count() == 7)
        #expect(try await client.counter("a").request(1, to: \.changes) == 8)
        while try await client.reminder("r").snapshot().run?.status != "completed" { await Task.yield() }
        #expect(try await client.reminder("r").snapshot().state.isReminded)
        await client.close()
        try await node.stop()
    }

    @Test("A13 A63: each call applies once, and a destroyed actor is recreated with new state")
    func callsApplyOnceAcrossRestart() async throws {
        let node = try await TestNode()
        let client = try node.client()
        for _ in 0..<20 { try await client.counter("a").increment(1) }
        #expect(try await client.counter("a").count() == 20)
        try await client.counter("a").destroy()
        await #expect(throws: ActorError.self) { _ = try await client.counter("a").snapshot() }
        #expect(try await client.counter("a").increment(1) == 1)
        await client.close()
        try await node.stop()
    }

    @Test("A13 A2: a retried destroy is deduplicated across restarts, even if the key is reused")
    func retriedDestroyIsDeduplicated() async throws {
        let node = try await TestNode()
        let increment = ActorRequest.Operation.action("increment", input: Payload("7"))
        #expect(try await node.perform(increment, as: "one") == .output(Payload("7")))
        for _ in 0..<2 {
            #expect(try await node.perform(.destroy, as: "end") == .destroyed)
            #expect(try await node.perform(increment, as: "one") == .output(Payload("7")))
            try await node.stop()
            try await node.start()
        }
        await #expect(throws: ActorError.self) { _ = try await node.perform(.describe, as: "") }
        for _ in 0..<2 {
            #expect(try await node.perform(increment, as: "two") == .output(Payload("7")))
            #expect(try await node.perform(.destroy, as: "end") == .destroyed)
            try await node.stop()
            try await node.start()
        }
        #expect(try await node.perform(increment, as: "three") == .output(Payload("14")))
        try await node.stop()
    }

    @Test("R5: only one node at a time can use a data directory")
    func dataDirectoryIsExclusive() async throws {
        let node = try await TestNode()
        await #expect(throws: StoreError.locked(directory: node.directory)) { try await node.start() }
        try await node.stop()
        try await node.start()
        try await node.stop()
    }
}
