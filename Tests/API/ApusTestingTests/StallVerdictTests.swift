import Apus
import ApusClient
import ApusTesting
import Testing

private typealias Body = @Sendable (inout Workflow<Teller>) async throws -> Void

private struct Teller: DurableActor {
    struct Queues: Declarations {
        let asks = CompletableQueue<Int, Int>()
        let go = Queue<Bool>()
    }
    struct Actions: Declarations { let add = Action<Int, NoOutput> { _, _ in } }

    var body: Body = { _ in }

    func run(_ workflow: inout Workflow<Self>) async throws {
        if workflow.key.description == "a" { try await body(&workflow) }
    }
}

private struct Bank: Registry {
    var teller = Teller()
}

extension Workflow where Definition == Teller {
    fileprivate mutating func charge() async throws {
        try await turn("charge") { _ in
        } rollback: { _ in
        }
    }

    /// Fails until an operator settles the step.
    fileprivate mutating func lookUp() async throws {
        try await step("look-up") { () -> Void in throw RetryAfter(.hours(1)) }
    }
}

@Suite("A deploy check of runs that reply, fail or stall", .timeLimit(.minutes(1)))
struct StallVerdictTests {
    private func start(_ body: @escaping Body) async throws -> TestNode<Bank> {
        let node = try await TestNode(Bank(teller: Teller(body: body)))
        try await node.client.teller("a").create()
        try await node.settle()
        return node
    }

    private func problems(of node: TestNode<Bank>, with body: @escaping Body) async throws -> [String] {
        let findings: [DeployFinding] = try await node.check(
            "teller/a", with: Bank(teller: Teller(body: body)))
        return findings.filter { ![.warning, .compatible()].contains($0.severity) }.map(\.reason)
    }

    /// The work that follows the last record, and would have to be committed.
    enum NextWork: CaseIterable { case reply, replyAndError, replyInConsumer, release, failure }

    private static func workflow(before work: NextWork) -> Body {
        { workflow in
            switch work {
            case .reply, .replyAndError:
                let ask = try await workflow.next("ask", from: \.asks)
                try await workflow.lookUp()
                try await ask.complete(1)
                if work == .replyAndError { throw Unretryable("closed") }
            case .replyInConsumer:
                try await workflow.consume("asks", from: \.asks) { (scope, ask) -> Void in
                    try await scope.lookUp()
                    try await ask.complete(1)
                }
            case .release:
                _ = try await workflow.attempt("try") { scope in
                    _ = try await scope.next("ask", from: \.asks)
                    try await scope.lookUp()
                }
                try await workflow.sleep("wait", for: .hours(1))
            case .failure: try await workflow.lookUp()
            }
        }
    }

    @Test(
        "W108: unchanged code is compatible with a run that is between two records",
        arguments: NextWork.allCases)
    func unchangedCodeIsCompatible(work: NextWork) async throws {
        let body: Body = Self.workflow(before: work)
        let node = try await start(body)
        let teller: ActorReference<Teller> = node.client.teller("a")
        try await teller.send(5, to: \.asks)
        try await node.settle()
        try await teller.steer(.pause(reason: "hold"))
        let fails: Bool = work == .release || work == .failure
        try await teller.steer(fails ? .failStep() : .completeStep(), reason: "checked")
        #expect(try await problems(of: node, with: body) == [])
    }

    private static func subscription(rollback: Bool?, hasCheckpoint: Bool = false) -> Body {
        { workflow in
            try await workflow.loop("months", rollback: rollback) { (month) -> Void in
                _ = try await month.next("renew", from: \.go)
                if hasCheckpoint { try await month.rollbackCheckpoint("delivered") }
                try await month.charge()
            }
        }
    }

    @Test("W51: a deploy check names a run that its loop will stall", arguments: [false, true])
    func loopWithoutRuleIsNamed(hasCheckpoint: Bool) async throws {
        let node = try await start(Self.subscription(rollback: true, hasCheckpoint: hasCheckpoint))
        for _ in 0..<2 { try await node.client.teller("a").send(true, to: \.go) }
        try await node.settle()
        let found: [String] = try await problems(
            of: node, with: Self.subscription(rollback: nil, hasCheckpoint: hasCheckpoint))
        #expect(found.map { $0.contains("`rollback: false`") } == (hasCheckpoint ? [] : [true]))
        let corrected: Body = Self.subscription(rollback: false, hasCheckpoint: hasCheckpoint)
        #expect(try await problems(of: node, with: corrected) == [])
    }

    private static func transfer(_ cents: Int, to key: String, isFinal: Bool) -> Body {
        { workflow in
            try await workflow.call("add", \Bank.teller, key) {
                $0.add(cents)
            } rollback: { turn, _ in
                turn.call(\Bank.teller, key) { $0.add(-cents) }
            }
            if isFinal { try await workflow.rollbackCheckpoint("final") }
            _ = try await workflow.next("end", from: \.go)
        }
    }

    @Test("W160: a deploy check names a changed call whose rollback is pending")
    func changedCallIsNamed() async throws {
        let node = try await start(Self.transfer(5, to: "b", isFinal: false))
        let argument: [String] = try await problems(of: node, with: Self.transfer(6, to: "b", isFinal: false))
        #expect(argument.contains { $0.contains("differs from its recorded argument") })
        let target: [String] = try await problems(of: node, with: Self.transfer(5, to: "c", isFinal: false))
        #expect(target.contains { $0.contains("has a rollback, and addresses another actor") })
        let final = try await start(Self.transfer(5, to: "b", isFinal: true))
        #expect(try await problems(of: final, with: Self.transfer(6, to: "b", isFinal: true)) == [])
    }
}
