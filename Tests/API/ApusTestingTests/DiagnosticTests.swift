import Apus
import ApusClient
import ApusProtocol
import ApusTesting
import Logging
import Synchronization
import Testing

/// These kinds are not private, because the detection of skipped hooks looks up their symbols.
enum Diagnosed {
    struct Mutating: DurableActor {
        mutating func onCreate(_ turn: inout Turn<Self>, input: NoInput?) {}
        mutating func onSleep(_ turn: inout Turn<Self>) {}
        mutating func onDestroy(_ turn: inout Turn<Self>) {}
        mutating func run(_ workflow: inout Workflow<Self>) async throws {}
    }

    struct Echo: DurableActor {
        typealias Input = String

        func run(_ workflow: inout Workflow<Self>) async throws -> String { try workflow.requiredInput }
    }

    struct Blocked: DurableActor {
        struct Outage: Error {}
        struct Queues: Declarations { let questions = CompletableQueue<Int, Int>() }

        func run(_ workflow: inout Workflow<Self>) async throws {
            switch workflow.key.parts[0] {
            case "sleeps": try await workflow.sleep("pause", for: .seconds(1))
            case "retries": try await workflow.step("mail") { () -> Int in throw Outage() }
            case "stalls": for _ in 1...2 { try await workflow.step("twice") {} }
            default: _ = try await workflow.next("question", from: \.questions)
            }
        }
    }

    struct Kinds: Registry {
        let ported = Mutating()
        let echo = Echo()
        let blocked = Blocked()
    }
}

private struct Injected: Registry {
    static let defaultCount: Atomic<Int> = Atomic(0)

    var job: ClosureActor = ClosureActor()
    let echo = Diagnosed.Echo()

    init() { Self.defaultCount.add(1, ordering: .relaxed) }
    init(_ body: @escaping ClosureActor.Body) { job.body = body }
}

@Suite("Diagnostics for mistakes that compile", .timeLimit(.minutes(5)))
struct DiagnosticTests {
    private let log: TestLog = TestLog(level: .error)

    #if os(Linux)
    @Test("Each mutating hook is reported once, and no correct hook")
    func mutatingHooksAreReported() async throws {
        let node = try await TestNode(Diagnosed.Kinds(), logger: log.logger)
        for key in ["a", "b"] {
            try await node.client.ported(key).create()
            try await node.client.echo(key).create("text")
            try await node.client.blocked(key).create()
            try await node.advance(by: .minutes(1))
            try await node.client.ported(key).destroy()
        }
        let hooks: [String] = log.lines.map { $0.split(separator: "`").prefix(2).joined() }
        #expect(hooks == ["onCreate", "run", "onSleep", "onDestroy"].map { "ported: \($0)" })
    }

    @Test("A mutating run fails a test that replays")
    func mutatingRunFailsTheTest() async throws {
        let test = try #require(Test.current)
        try await withKnownIssue {
            try await ReplayingTrait.replayingAfterEachOperation.provideScope(for: test, testCase: nil) {
                let node = try await TestNode(Diagnosed.Kinds(), logger: log.logger)
                try await node.client.ported("a").create()
                try await node.settle()
            }
        } matching: {
            $0.comments.first?.rawValue.contains("is never called") == true
        }
        #expect(log.lines.contains { $0.hasPrefix("ported: `run`") })
    }
    #endif

    @Test("A loop that catches every error fails a test that replays, and does not hang it")
    func catchAllLoopFailsTheTest() async throws {
        let test = try #require(Test.current)
        let registry = Injected { workflow in
            while (try? await workflow.step("work") { 1 }) == nil {}
        }
        try await withKnownIssue {
            try await ReplayingTrait.replayingAfterEachOperation.provideScope(for: test, testCase: nil) {
                let node = try await TestNode(registry, logger: log.logger)
                try await node.client.job("a").create()
                try await node.settle()
                #expect(try await node.history(of: node.client.job("a")) == "work: step completed")
            }
        } matching: {
            $0.comments.first?.rawValue.contains("catches every error in a loop") == true
        }
    }

    @Test("The response and the log report an input for an actor that has none", arguments: [0, 60])
    func discardedInputIsReported(idleSeconds: Int) async throws {
        let node = try await TestNode(Injected { _ in }, logger: log.logger)
        let early = node.client.echo("early")
        let regular = node.client.echo("regular")
        try await early.create()
        try await regular.create("first")
        let failure = await #expect(throws: RunFailure.self) { try await early.awaitRun() }
        #expect(failure?.message.contains("without an input") == true)
        #expect(try await regular.awaitRun() == "first")
        try await node.advance(by: .seconds(idleSeconds))

        func isDiscarded(_ input: Payload?, by actor: ActorReference<Diagnosed.Echo>) async throws -> Bool {
            let response = try await node.client.connection.create(
                actor.address, input: input, ifAbsent: true)
            return response.description["inputDiscarded"] == Payload("true")
        }
        #expect(try await !isDiscarded(nil, by: early))
        #expect(try await !isDiscarded(Payload(#""late""#), by: regular))
        #expect(log.lines.isEmpty)
        #expect(try await isDiscarded(Payload(#""late""#), by: early))
        #expect(log.lines.first?.hasPrefix("the input for echo/early was discarded") == true)
    }

    @Test("A node and its client use only the supplied registry")
    func registryIsNotConstructedAgain() async throws {
        let node = try await TestNode(
            Injected { try await $0.start("child", \Injected.echo, "a", input: "text") })
        try await node.client.job("a").create()
        try await node.client.job("a").awaitRun()
        let count = Injected.defaultCount.load(ordering: .relaxed)
        #expect(count == 0)
    }

    @Test("Subtracting a duration from a time stops at 1970")
    func timeSubtraction() {
        let time = Timestamp(rawValue: 3_000_000)
        let results: [Timestamp] = [time - .seconds(1), time - .days(1), time - .seconds(-1)]
        #expect(results.map(\.rawValue) == [2_000_000, 0, 4_000_000])
    }

    @Test(
        "Awaiting a blocked run fails with its explanation and a remedy",
        arguments: [
            ["sleeps", "pause", "advance(by:)"], ["retries", "mail", "advance(by:)"],
            ["stalls", "twice", ". Fix", "deploy(_:)"], ["waits", "questions", "send(_:to:)"],
        ])
    func blockedRunFailsTheCall(words: [String]) async throws {
        let node = try await TestNode(Diagnosed.Kinds(), timeout: .milliseconds(100), logger: log.logger)
        let actor = node.client.blocked(words[0])
        try await actor.create()
        let error = try await #require(throws: ActorError.self) { try await actor.awaitRun() }
        for word in words { #expect(error.message.contains(word)) }
        await node.stop()
    }

    @Test("A request to a blocked run fails in a test cluster")
    func blockedRequestFails() async throws {
        let cluster = try await TestCluster(Diagnosed.Kinds(), timeout: .milliseconds(100))
        let error = await #expect(throws: ActorError.self) {
            try await cluster.client.blocked("sleeps").request(1, to: \.questions)
        }
        #expect(error?.code == "run_blocked")
        await cluster.stop()
    }

    @Test("A step that outlasts the timeout is logged, and its run can still be awaited")
    func slowStepIsAwaited() async throws {
        let registry = ClosureRegistry<Int> { [log] workflow in
            try await workflow.step("slow") {
                while !log.lines.contains(where: { $0.contains("slow") }) {
                    try await Task.sleep(for: .milliseconds(5))
                }
            }
        }
        let node = try await TestNode(registry, timeout: .milliseconds(100), logger: log.logger)
        try await node.job.create()
        try await node.job.awaitRun()
        await node.stop()
    }
}
