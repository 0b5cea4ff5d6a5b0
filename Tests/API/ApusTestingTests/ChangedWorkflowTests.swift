import Apus
import ApusClient
import ApusTesting
import Foundation
import TestTiers
import Testing

/// A kind whose workflow each test supplies.
struct ClosureActor: DurableActor {
    typealias Body = @Sendable (inout Workflow<ClosureActor>) async throws -> Void
    struct State: DurableState { var notes: [String] = [] }
    struct Queues: Declarations {
        let go = Queue<Bool>()
        let mail = Queue<String>()
    }

    var body: Body = { _ in }

    func run(_ workflow: inout Workflow<Self>) async throws { try await body(&workflow) }

    func onUnreadMessages(_ turn: inout Turn<Self>, _ messages: inout UnreadMessages<Self>) throws {
        turn.state.notes += try messages.take(from: \.mail).map { "unread \($0) \(messages.isRunCompleted)" }
        if turn.state.notes.contains("unread poison true") { throw Unretryable("poison") }
    }

    func onFailure(_ turn: inout Turn<Self>, _ failure: RunFailure) { turn.state.notes.append("failed") }
}

struct ClosureRegistry<Release>: Registry {
    var job: ClosureActor = ClosureActor()

    init() {}
    init(_ body: @escaping ClosureActor.Body) { job.body = body }
}

extension TestNode where R == ClosureRegistry<Int> {
    var job: ActorReference<ClosureActor> { client.job("a") }

    static func running(_ body: @escaping ClosureActor.Body) async throws -> TestNode {
        let node = try await TestNode(ClosureRegistry<Int>(body))
        try await node.job.create()
        return node
    }

    func settledSnapshot() async throws -> ActorSnapshot<ClosureActor.State> {
        try await settle()
        return try await job.snapshot()
    }

    fileprivate func changeWorkflow(to body: @escaping ClosureActor.Body) async throws {
        #expect(try await !deploy(switchingTo: ClosureRegistry<Bool>(body)).client.job("a").create())
    }
}

#if SYSTEM_TIER
@Suite("Changed workflows", .systemTier)
struct ChangedWorkflowTests {
    private typealias Node = TestNode<ClosureRegistry<Int>>

    private let attempts = AsyncStream<String>.makeStream()

    /// Starts a run whose step "send" hangs, and returns the step's idempotency key.
    private func startHanging() async throws -> (Node, String?) {
        let node = try await Node.running { workflow in
            try await workflow.step("send", timeout: nil) { attempt in
                attempts.continuation.yield(attempt.idempotencyKey)
                try await Task.sleep(for: .hours(1))
            }
        }
        return (node, await attempts.stream.first { _ in true })
    }

    private let renamedWorkflow: ClosureActor.Body = { workflow in
        let key = try await workflow.step("deliver", formerly: "send") { $0.idempotencyKey }
        try await workflow.turn("note") { $0.state.notes = [key] }
    }

    @Test(
        "A renamed step keeps the key of its attempt, and new runs use the new name",
        arguments: [true, false])
    func renamedStepKeepsItsKey(isRecorded: Bool) async throws {
        let (node, key) = try await startHanging()
        if isRecorded {
            try await node.changeWorkflow(to: renamedWorkflow)
        } else {
            try node.deploy(.init(renamedWorkflow))
        }
        #expect(try await node.settledSnapshot().state.notes == [key])
        try await node.client.job("b").create()
        try await node.settle()
        #expect(try await node.history(of: node.client.job("b")).hasPrefix("deliver: step completed"))
    }

    @Test("An undeclared rename stalls the run until it is declared", arguments: [true, false])
    func undeclaredRenameStallsRun(usesRemoved: Bool) async throws {
        let (node, key) = try await startHanging()
        try await node.changeWorkflow { workflow in
            if usesRemoved { try await workflow.removed("send", was: .step) }
            try await workflow.step("deliver") {}
        }
        #expect(try await node.settledSnapshot().run?.reason?.contains("`formerly:`") == true)
        try await node.changeWorkflow(to: renamedWorkflow)
        #expect(try await node.settledSnapshot().state.notes == [key])
    }

    @Test("A slow attempt is recorded before a crash, and can be abandoned explicitly")
    func slowAttemptIsRecorded() async throws {
        let node = try await Node(.init { try await $0.step("send") {} })
        node.delay(step: "send", by: .seconds(20))
        try await node.job.create()
        try await node.advance(by: .milliseconds(100))
        try node.deploy(.init { try await $0.step("deliver") {} })
        #expect(try await node.settledSnapshot().run?.status == "stalled")
        try await node.changeWorkflow { workflow in
            try await workflow.removed("send", was: .step, abandoningAttempt: true)
            try await workflow.step("deliver") {}
        }
        #expect(try await node.settledSnapshot().run?.status == "completed")
    }

    /// Starts a `forEach` over `old`, completes one branch, and then deploys a workflow that iterates over
    /// `new`. Returns the item names in processing order, followed by the results or by "stalled".
    private func fanOut<Old: Sendable, New: Sendable>(
        _ old: [Old], _ oldName: @escaping @Sendable (Old) -> String, _ new: [New],
        _ newName: @escaping @Sendable (New) -> String, isInterrupted: Bool = false
    ) async throws -> String {
        func body<Item: Sendable>(
            _ items: [Item], _ name: @escaping @Sendable (Item) -> String
        ) -> ClosureActor.Body {
            { workflow in
                let results: [String] = try await workflow.forEach("all", over: items, limit: 1) {
                    branch, item in
                    _ = try await branch.next("wait", from: \.go)
                    try await branch.turn("note") { $0.state.notes.append(name(item)) }
                    return try await branch.step("name") { name(item) }
                }
                try await workflow.turn("end") { $0.state.notes += [" "] + results }
            }
        }
        let node = try await Node.running(body(old, oldName))
        try await node.job.send(true, to: \.go)
        try await node.settle()
        // A deploy crashes the test node. To avoid interrupting the run, let the actor hibernate first.
        if !isInterrupted { try await node.advance(by: .minutes(1)) }
        try await node.changeWorkflow(to: body(new, newName))
        for _ in 0..<2 { try await node.job.send(true, to: \.go) }
        let end = try await node.settledSnapshot()
        return end.state.notes.joined()
            + (end.run?.reason?.contains("the items differ") == true ? " stalled" : "")
    }

    @Test("A fan-out handles reordered items once each, and stalls on other items")
    func fanOutHandlesReorderedItems() async throws {
        struct Row: Identifiable { var id: String, visits: Int }
        struct Old: Codable { var name: String, tags: [Int] = [1, 2] }
        struct New: Codable { var name: String, tags: Set<Int> = [2, 1], added: Bool = true }
        let abc = ["a", "b", "c"]
        let cab = ["c", "a", "b"]
        #expect(try await fanOut(abc, \.self, cab, \.self) == "abc cab")
        #expect(try await fanOut(["a", "b", "a"], \.self, ["b", "a", "a"], \.self) == "aba baa")
        #expect(try await fanOut(abc, \.self, ["c", "b", "b"], \.self) == "a stalled")
        #expect(try await fanOut(abc.map { ($0, 1) }, { $0.0 }, cab.map { ($0, 1) }, { $0.0 }) == "abc cab")
        #expect(
            try await fanOut(abc.map { Old(name: $0) }, \.name, cab.map { New(name: $0) }, \.name)
                == "abc cab")
        let rows = (abc.map { Row(id: $0, visits: 1) }, cab.map { Row(id: $0, visits: 2) })
        #expect(try await fanOut(rows.0, \.id, rows.1, \.id) == "abc cab")
        let texts = [#"\"#, #"",]"#, #"",}"#]
        let pairs = [[1, 2], [2, 1], [3, 3]]
        #expect(try await fanOut(texts, \.self, texts.reversed(), \.self).hasPrefix(texts.joined()))
        #expect(try await fanOut(pairs, { "\($0[0])" }, pairs.reversed(), { "\($0[0])" }) == "123 321")
    }

    @Test("A fan-out continues with changed items unless a started branch could get another item")
    func fanOutContinuesWithChangedItems() async throws {
        struct Row: Identifiable { var name: String, id: UUID = UUID() }
        func change<Item: Sendable>(
            to names: String, _ make: ([String]) -> [Item], _ name: @escaping @Sendable (Item) -> String
        ) async throws -> String {
            try await fanOut(make(["a", "b", "c"]), name, make(names.map { "\($0)" }), name)
        }
        let stamped: ([String]) -> [(String, UUID)] = { $0.map { ($0, UUID()) } }
        #expect(try await change(to: "abc", stamped) { $0.0 } == "a stalled")
        #expect(try await change(to: "cab", stamped) { $0.0 } == "a stalled")
        #expect(try await change(to: "bcd", { $0.map { ($0, true) } }, { $0.0 }) == "a stalled")
        #expect(try await change(to: "abc", { $0.map { Row(name: $0) } }, \.name) == "a stalled")
        #expect(try await change(to: "bcd", { Array($0.enumerated()) }, { $0.element }) == "a stalled")
        #expect(try await change(to: "cab", { Array(zip(1...3, $0)) }, { $0.1 }) == "a stalled")
        let routes: [[String]] = [["a", "b"], ["c", "d"]]
        let swapped: [[String]] = [["b", "a"], ["c", "d"]]
        #expect(try await fanOut(routes, { $0[0] }, swapped, { $0[0] }) == "a stalled")
        #expect(try await change(to: "xac", \.self, \.self) == "axc xac")
        #expect(
            try await fanOut(["a", "b"], \.self, ["a", "x"], \.self, isInterrupted: true) == "a stalled")
        let pairs = ["aaa", "baa"].map { names in names.map { ("\($0)", 0) } }
        #expect(try await fanOut(pairs[0], { $0.0 }, pairs[1], { $0.0 }) == "aba baa")
    }

    @Test("W161: a started branch never continues with another ID")
    func fanOutKeepsIDs() async throws {
        struct Payee<ID: Hashable & Sendable>: Identifiable { var id: ID, share: Int }
        func change<ID: Hashable & Sendable>(_ old: [ID], to new: [ID]) async throws -> String {
            try await fanOut(
                zip(old, 1...).map { Payee(id: $0, share: $1) }, { "\($0.share)" },
                zip(new, 1...).map { Payee(id: $0, share: $1) }, { "\($0.share)" })
        }
        #expect(try await change(["a", "b", "c"], to: ["x", "b", "c"]) == "1 stalled")
        #expect(try await change([1, 2, 3], to: [4, 5, 6]) == "1 stalled")
        #expect(try await change(["a", "b", "c"], to: ["a", "b", "x"]) == "123 123")
        let ids: [UUID] = [UUID(), UUID(), UUID()]
        #expect(try await change(ids, to: [UUID()] + ids.dropFirst()) == "1 stalled")
    }

    @Test(
        "W161: a finished fan-out stalls if another item replaces one of its own", arguments: [false, true])
    func finishedFanOutKeepsIDs(hasResults: Bool) async throws {
        struct Payee: Identifiable { var id: String }
        func body(_ id: String) -> ClosureActor.Body {
            { workflow in
                let _: [String?] = try await workflow.forEach("all", over: [Payee(id: id)]) { _, payee in
                    hasResults ? payee.id : nil
                }
                _ = try await workflow.next("wait", from: \.go)
            }
        }
        let node = try await Node.running(body("bob"))
        try await node.settle()
        try await node.changeWorkflow(to: body("dan"))
        try await node.job.send(true, to: \.go)
        #expect(try await node.settledSnapshot().run?.status == "stalled")
    }

    @Test("A fan-out over the state survives appended items")
    func fanOutSurvivesAppendedItems() async throws {
        let node = try await Node.running { workflow in
            try await workflow.turn("fill") { $0.state.notes = ["a", "b"] }
            let results: [String] = try await workflow.forEach(
                "all", over: workflow.latestState.notes, limit: 1
            ) {
                branch, item in
                try await branch.turn("add") { if item == "a" { $0.state.notes.append("c") } }
                try await branch.sleep("pause", for: .hours(1))
                return item
            }
            try await workflow.sleep("pause", for: .hours(1))
            try await workflow.turn("end") { $0.state.notes = results }
        }
        try await node.advance(by: .hours(4))
        #expect(try await node.settledSnapshot().state.notes == ["a", "b", "c"])
    }

    @Test("A fan-out without recorded items, as in earlier releases, replays by position")
    func unrecordedItemsReplayByPosition() async throws {
        let body: @Sendable (inout Workflow<ClosureActor>, String) async throws -> Int = { branch, item in
            try await branch.turn("note") { $0.state.notes.append(item) }
            if item == "a" { _ = try await branch.next("wait", from: \.go) }
            return 0
        }
        let node = try await Node.running { try await $0.fanOut("all", over: ["a", "b"], limit: 1, body) }
        try await node.settle()
        try await node.changeWorkflow { try await $0.forEach("all", over: ["a", "b"], limit: 1, body) }
        try await node.job.send(true, to: \.go)
        #expect(try await node.settledSnapshot().state.notes == ["a", "b"])
    }

    @Test("Without a deploy, a divergence is blamed on nondeterminism")
    func divergenceSuggestsNondeterminism() async throws {
        let node = try await Node.running { workflow in
            try await workflow.step("\(UUID())") {}
            try await workflow.sleep("pause", for: .days(1))
        }
        try await node.advance(by: .days(1))
        let reason = try #require(try await node.settledSnapshot().run?.reason)
        #expect(reason.contains("not deterministic") && !reason.contains("version"))
    }

    @Test(
        "Replaying after each operation does not change a deterministic workflow",
        .replayingAfterEachOperation)
    func replayKeepsDeterministicWorkflow() async throws {
        let node = try await Node.running { workflow in
            let ids = try await workflow.step("list") { Set(["a", "b", "c"]) }
            try await workflow.turn("secret") { _ in UUID() }
            try await workflow.forEach("all", over: Array(ids)) { branch, id in
                try await branch.sleep("pause", for: .seconds(1))
                try await branch.turn("note") { $0.state.notes.append(id) }
            }
            try await workflow.loop("twice", state: 0) { (loop, count) -> LoopStep<NoOutput> in
                try await loop.step("mail") { _ = attempts.continuation.yield("mail") }
                count += 1
                return count < 2 ? .again : .done
            }
        }
        try await node.advance(by: .seconds(1))
        let end = try await node.settledSnapshot()
        #expect(end.run?.status == "completed" && end.state.notes.sorted() == ["a", "b", "c"])
        attempts.continuation.finish()
        #expect(await attempts.stream.reduce("", +) == "mailmail")
    }

    @Test(
        "Replaying after each operation names the nondeterministic operation",
        arguments: ["turn", "name", "send", "input"])
    func replayNamesNondeterministicOperation(place: String) async throws {
        let test = try #require(Test.current)
        try await withKnownIssue {
            try await ReplayingTrait.replayingAfterEachOperation.provideScope(for: test, testCase: nil) {
                let node = try await Node.running { workflow in
                    guard workflow.key.parts == ["a"] else { return }
                    let code = UUID().uuidString
                    try await workflow.step(place == "name" ? "name-\(code)" : "first") {}
                    try await workflow.step("input", input: place == "input" ? code : "") { _ in }
                    try await workflow.turn("turn") { $0.state.notes = [place == "turn" ? code : ""] }
                    try await workflow.send("send", code, to: \.mail, of: \ClosureRegistry<Int>.job, "b")
                }
                try await node.settle()
            }
        } matching: {
            $0.comments.first?.rawValue.hasPrefix("job/a: \"\(place)") == true
        }
    }
}
#endif
