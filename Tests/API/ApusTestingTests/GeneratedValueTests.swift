import Apus
import ApusClient
import ApusTesting
import Testing

private typealias Body = @Sendable (inout Workflow<Lottery>) async throws -> Void

private struct Lottery: DurableActor {
    struct State: DurableState { var tickets: [String] = [] }
    struct Queues: Declarations { let go = Queue<Bool>() }

    var body: Body = { _ in }

    func run(_ workflow: inout Workflow<Self>) async throws { try await body(&workflow) }
}

private struct Lotteries: Registry {
    var lottery = Lottery()
}

extension Workflow where Definition == Lottery {
    fileprivate mutating func issue(_ name: String, _ ticket: String) async throws {
        try await turn(name) { $0.state.tickets.append(ticket) }
    }

    fileprivate mutating func pause() async throws { _ = try await next("go", from: \.go) }

    fileprivate mutating func draw(_ count: Int) -> String { (0..<count).map { _ in uuid() }.last ?? "" }
}

@Suite("Generated values after a deploy", .timeLimit(.minutes(2)))
struct GeneratedValueTests {
    enum Change: CaseIterable {
        case added, deleted, first, omitted, firstInScope, reordered, beforeOpenJoin, atEndOfAttempt
        case partlyRemoved, movedBeforeRemoved, movedLater, movedIntoScope, movedOutOfScope
    }

    private static func workflow(_ change: Change, isChanged: Bool) -> Body {
        { workflow in
            switch change {
            case .added: try await workflow.issue("a", workflow.draw(isChanged ? 2 : 1))
            case .deleted: try await workflow.issue("a", workflow.draw(isChanged ? 1 : 2))
            case .first: try await workflow.issue("a", workflow.draw(isChanged ? 1 : 0))
            case .omitted: try await workflow.issue("a", workflow.draw(isChanged ? 0 : 1))
            case .firstInScope:
                let ticket: String = try await workflow.attempt("scope") { $0.draw(isChanged ? 1 : 0) }.get()
                try await workflow.issue("a", ticket)
            case .movedLater:
                let early: String = workflow.draw(isChanged ? 0 : 1)
                try await workflow.issue("first", "fixed")
                try await workflow.issue("a", early + workflow.draw(isChanged ? 1 : 0))
            case .movedIntoScope, .movedOutOfScope:
                let isInside: Bool = isChanged == (change == .movedIntoScope)
                let outer: String = workflow.draw(isInside ? 0 : 1)
                try await workflow.attempt("scope") { scope in
                    try await scope.issue("a", outer + scope.draw(isInside ? 1 : 0))
                }.get()
            case .reordered:
                if isChanged { _ = workflow.random() }
                let ticket: String = workflow.uuid()
                if !isChanged { _ = workflow.random() }
                try await workflow.issue("a", ticket)
            case .beforeOpenJoin:
                let ticket: String = workflow.draw(isChanged ? 2 : 1)
                try await workflow.forEach("all", over: [1]) { branch, _ in
                    try await branch.issue("a", ticket)
                    try await branch.pause()
                }
                return
            case .atEndOfAttempt:
                let ticket: String = try await workflow.attempt("scope") { $0.draw(isChanged ? 2 : 1) }.get()
                try await workflow.issue("a", ticket)
            case .partlyRemoved where isChanged:
                _ = workflow.uuid()
                try await workflow.removed("a", was: .turn)
            case .partlyRemoved: try await workflow.issue("a", workflow.draw(2))
            case .movedBeforeRemoved where isChanged:
                try await workflow.issue("first", workflow.draw(1))
                try await workflow.removed("a", was: .turn)
            case .movedBeforeRemoved:
                try await workflow.issue("first", "fixed")
                try await workflow.issue("a", workflow.draw(1))
            }
            try await workflow.pause()
        }
    }

    private func start(_ body: @escaping Body) async throws -> TestNode<Lotteries> {
        let node = try await TestNode(Lotteries(lottery: Lottery(body: body)))
        try await node.client.lottery("a").create()
        try await node.settle()
        return node
    }

    private func deploy(
        _ body: @escaping Body, on node: TestNode<Lotteries>
    ) async throws -> ActorSnapshot<Lottery.State> {
        try node.deploy(Lotteries(lottery: Lottery(body: body)))
        try await node.client.lottery("a").send(true, to: \.go)
        try await node.settle()
        return try await node.client.lottery("a").snapshot()
    }

    @Test("W8: a run stalls if a deploy would move a value that it has seen", arguments: Change.allCases)
    func movedValueStalls(change: Change) async throws {
        let node = try await start(Self.workflow(change, isChanged: false))
        let stalled = try await deploy(Self.workflow(change, isChanged: true), on: node).run
        #expect(stalled?.status == "stalled")
        #expect(stalled?.reason?.contains("generate") == true)
        try node.deploy(Lotteries(lottery: Lottery(body: Self.workflow(change, isChanged: false))))
        try await node.settle()
        #expect(try await node.client.lottery("a").snapshot().run?.status == "completed")
    }

    @Test("W8: a run stalls if `removed` is below the call of the next operation", arguments: 1...2)
    func misplacedRemovalStalls(removedCount: Int) async throws {
        let names: [String] = (0..<removedCount).map { "old \($0)" }
        let node = try await start { workflow in
            for name in names { try await workflow.issue(name, workflow.draw(1)) }
            try await workflow.issue("kept", workflow.draw(1))
            try await workflow.pause()
        }
        let changed: Body = { workflow in
            let ticket: String = workflow.draw(1)
            for name in names { try await workflow.removed(name, was: .turn) }
            try await workflow.issue("kept", ticket)
            try await workflow.pause()
        }
        let findings = try await node.check("lottery/a", with: Lotteries(lottery: Lottery(body: changed)))
        #expect(findings.contains { $0.severity == .problem })
        let run = try await deploy(changed, on: node).run
        #expect(run?.status == "stalled" && run?.reason?.contains("put `removed` above") == true)
    }

    enum RemovedCall: CaseIterable { case kept, movedBelow, deletedBesideOwnCall }

    @Test(
        "W8: a run stalls if the call of a removed operation has moved below it",
        arguments: RemovedCall.allCases)
    func callBelowRemovalStalls(call: RemovedCall) async throws {
        let ownCount: Int = call == .deletedBesideOwnCall ? 1 : 0
        @Sendable func charge(_ workflow: inout Workflow<Lottery>) async throws {
            try await workflow.step("charge") { () -> Void in throw RetryAfter(.hours(1)) }
        }
        let original: Body = { workflow in
            try await workflow.issue("log", workflow.draw(1))
            _ = workflow.draw(ownCount)
            try await charge(&workflow)
        }
        let changed: Body = { workflow in
            _ = workflow.draw(call == .kept ? 1 : 0)
            try await workflow.removed("log", was: .turn)
            _ = workflow.draw(call == .kept ? 0 : 1)
            try await charge(&workflow)
        }
        let node = try await start(original)
        let findings = try await node.check("lottery/a", with: Lotteries(lottery: Lottery(body: changed)))
        #expect(findings.contains { $0.severity == .problem } == (call == .movedBelow))
    }

    @Test("W8: the values after a removed operation stay the same", arguments: [false, true])
    func removedOperationKeepsLaterValues(keepsCall: Bool) async throws {
        let finish: Body = { workflow in
            try await workflow.pause()
            try await workflow.issue("second", workflow.draw(1))
        }
        let original: Body = { workflow in
            try await workflow.issue("first", workflow.draw(1))
            try await finish(&workflow)
        }
        let changed: Body = { workflow in
            _ = workflow.draw(keepsCall ? 1 : 0)
            try await workflow.removed("first", was: .turn)
            try await finish(&workflow)
        }
        let expected: [String] = try await deploy(original, on: start(original)).state
            .tickets
        #expect(Set(expected).count == 2)
        #expect(try await deploy(changed, on: start(original)).state.tickets == expected)
    }

    @Test("W8: accepted inputs continue a run whose calls have changed", arguments: Change.allCases)
    func acceptedValuesContinue(change: Change) async throws {
        func body(isChanged: Bool) -> Body {
            { workflow in
                try await Self.workflow(change, isChanged: isChanged)(&workflow)
                try await workflow.issue("later", workflow.draw(1))
                _ = try await workflow.next("end", from: \.go)
            }
        }
        let node = try await start(body(isChanged: false))
        try #require(try await deploy(body(isChanged: true), on: node).run?.status == "stalled")
        try await node.client.lottery("a").steer(.recover, options: .acceptInputs)
        try await node.settle()
        let end: ActorSnapshot<Lottery.State> = try await deploy(body(isChanged: true), on: node)
        #expect(end.run?.status == "completed")
        #expect(Set(end.state.tickets).count == end.state.tickets.count)
    }

    @Test("A version marker lets a deploy add a value")
    func guardedValueIsCompatible() async throws {
        let node = try await start(Self.workflow(.added, isChanged: false))
        let guarded: Body = { workflow in
            if try await workflow.version("jitter", latest: 2) > 1 { _ = workflow.random() }
            try await Self.workflow(.added, isChanged: false)(&workflow)
        }
        #expect(try await deploy(guarded, on: node).run?.status == "completed")
    }

    @Test("W8: a value is recorded before the first step that can use it starts")
    func valueIsRecordedBeforeItsEffect() async throws {
        let attempts = AsyncStream<String>.makeStream()
        func charge(after count: Int) -> Body {
            { workflow in
                let key: String = workflow.draw(count)
                try await workflow.step("charge", timeout: nil) {
                    attempts.continuation.yield(key)
                    if count == 1 { try await Task.sleep(for: .hours(1)) }
                }
            }
        }
        let node = try await TestNode(Lotteries(lottery: Lottery(body: charge(after: 1))))
        try await node.client.lottery("a").create()
        _ = await attempts.stream.first { _ in true }
        #expect(try await deploy(charge(after: 2), on: node).run?.status == "stalled")
    }
}
