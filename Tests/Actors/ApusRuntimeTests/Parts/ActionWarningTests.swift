import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Synchronization
import Testing

@testable import WorkflowTrials

/// Its actions stop at `hold`, until the meter is opened.
private struct Meter: DurableActor {
    struct State: DurableState {
        var debits: [String] = []
        var hasVoucher = false
        var isOpen = false
    }
    struct Actions: Declarations {
        let open = Action<NoInput, NoOutput> { $0.state.isOpen = true }
        let addVoucher = Action<NoInput, NoOutput> { $0.state.hasVoucher = true }
        let debit = AsyncAction<String?, NoOutput> { context, name in
            try await context.turn(name) { $0.state.debits.append("full") }
            try await context.hold()
        }
        let debitInGroup = AsyncAction<String?, NoOutput> { context, name in
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await context.turn(name) { $0.state.debits.append("full") } }
                try await group.waitForAll()
            }
        }
        let debitOrRedeem = AsyncAction<Bool, NoOutput> { context, sharesName in
            let hasVoucher: Bool = try await context.wait("voucher", within: .zero) { $0.hasVoucher }
            let price: String = hasVoucher ? "discounted" : "full"
            try await context.turn(sharesName ? "debit" : price) { $0.state.debits.append(price) }
            guard try await context.state.isOpen else { throw ActorError("closed", "the carrier is down") }
        }
        let redeemOrDebit = AsyncAction<NoInput, String> { context in
            _ = try await context.wait("voucher", within: .zero) { $0.hasVoucher }
            let price: String = try await context.turn("debit") { turn in
                let price: String = turn.state.hasVoucher ? "discounted" : "full"
                turn.state.debits.append(price)
                return price
            }
            if try await !context.wait("open", within: .seconds(5), until: { $0.isOpen }) {
                throw ActorError("closed", "the carrier is down")
            }
            return price
        }
        let debitInFallback = AsyncAction<Bool, NoOutput> { context, waits in
            if waits {
                _ = try await context.wait("debit", within: .zero, until: { $0.hasVoucher }, commit: { _ in })
            } else {
                try? await context.turn("debit") { _ in throw ActorError("no_voucher", "no voucher") }
            }
            try await context.turn("debit") { $0.state.debits.append("full") }
        }
        /// The input lists what the action uses.
        let print = StreamAction<Set<String>, String> { context, uses, stream in
            if uses.contains("turn") { try await context.turn("debit") { $0.state.debits.append("full") } }
            let label: String = uses.contains("key") ? context.idempotencyKey : "label"
            try await stream.yield(label, position: uses.contains("position") ? "1" : nil)
        }
        let interruptedQuery = Query<Int> { _ in throw ActorError.moved }
        let interruptedAction = Action<NoInput, NoOutput> { _ in throw ActorError.moved }
        let forward: AsyncAction<Bool, NoOutput> = AsyncAction { context, isQuery in
            if isQuery {
                _ = try? await context.call(\Post.meter, "b") { $0.interruptedQuery() }
            } else {
                _ = try? await context.call(\Post.meter, "b") { $0.interruptedAction() }
            }
        }
    }
}

extension ActionContext<Meter> {
    fileprivate func hold() async throws { _ = try await wait("hold", within: .seconds(30)) { $0.isOpen } }
}

private struct Post: Registry {
    let meter = Meter()
}

@Suite("Warnings about asynchronous actions whose retries can repeat work")
struct ActionWarningTests {
    private static let path = "meter/a"
    private static let advice: String = "use one turn that chooses the change and returns its choice"

    private func request(_ action: String, _ input: String) throws -> ActorRequest {
        ActorRequest(
            target: try #require(ActorAddress(path: Self.path)),
            operation: .action(action, input: Payload(input)), identity: .key("\(action) \(input)"))
    }

    @Test(
        "A retry after a deploy warns if it matches a turn by its order", arguments: [false, true],
        [false, true])
    func deployWarns(isNamed: Bool, isDeploy: Bool) throws {
        let node = try SteppedNode(Post()) { $0.isFirstProgram = !isDeploy }
        try node.submit(.action("debit", input: Payload(isNamed ? #""debit""# : "null")), to: Self.path)
        try node.run()
        #expect(node.logLines(with: "by its order").isEmpty)
        node.restart()
        try node.perform(.action("open", input: .null), on: Self.path)
        #expect(node.logLines(with: "by its order").count == (isDeploy && !isNamed ? 1 : 0))
    }

    @Test("An unnamed turn in a child task warns once", arguments: [false, true])
    func childTaskWarns(isNamed: Bool) throws {
        let node = try SteppedNode(Post())
        try node.perform(.action("open", input: .null), on: Self.path)
        try node.perform(.action("debit", input: .null), on: Self.path)
        #expect(node.logLines(with: "child task").isEmpty)
        for _ in 1...2 {
            try node.perform(
                .action("debitInGroup", input: Payload(isNamed ? #""a""# : "null")), on: Self.path)
        }
        #expect(node.logLines(with: "child task").count == (isNamed ? 0 : 1))
    }

    @Test("A retry that bypasses a committed turn names it", arguments: [false, true])
    func bypassedTurnWarns(sharesName: Bool) throws {
        let node = try SteppedNode(Post())
        let payment: ActorRequest = try request("debitOrRedeem", "\(sharesName)")
        node.host.submit(payment) { _ in }
        try node.run(for: .seconds(1))
        try node.perform(.action("addVoucher", input: .null), on: Self.path)
        try node.perform(.action("open", input: .null), on: Self.path)
        node.host.submit(payment) { _ in }
        try node.run(for: .seconds(1))
        let debits: String = sharesName ? #"["full"]"# : #"["full","discounted"]"#
        #expect(try node.json("state", "debits", of: Self.path) == debits)
        let lines: [String] = node.logLines(with: "did not reach")
        #expect(lines.map { $0.contains(#""full""#) && $0.contains(Self.path) } == (sharesName ? [] : [true]))
        #expect(lines.allSatisfy { $0.hasSuffix(Self.advice) })
    }

    @Test("A fallback that reuses the name of an uncommitted turn gets advice", arguments: [false, true])
    func reusedNameGetsAdvice(waits: Bool) throws {
        let node = try SteppedNode(Post())
        try node.submit(.action("debitInFallback", input: Payload("\(waits)")), to: Self.path)
        try node.run(for: .seconds(1))
        #expect(node.logLines(with: "already has a turn").map { $0.hasSuffix(Self.advice) } == [true])
    }

    @Test("After the advice, a retry keeps the first choice and returns it", arguments: [false, true])
    func advisedTurnKeepsItsChoice(crashes: Bool) throws {
        let node = try SteppedNode(Post())
        let payment: ActorRequest = try request("redeemOrDebit", "null")
        node.host.submit(payment) { _ in }
        try node.run(for: .seconds(crashes ? 1 : 10))
        if crashes { node.restart() }
        try node.perform(.action("addVoucher", input: .null), on: Self.path)
        try node.perform(.action("open", input: .null), on: Self.path)
        let reply = Mutex<ActorReply?>(nil)
        node.host.submit(payment) { result in reply.withLock { $0 = try? result.get() } }
        try node.run(for: .seconds(1))
        #expect(reply.withLock { $0 } == .output(Payload(#""full""#)))
        #expect(try node.json("state", "debits", of: Self.path) == #"["full"]"#)
        #expect(node.logLines(with: "did not reach").isEmpty)
    }

    @Test(
        "A resumable stream warns if it has used a turn or its idempotency key",
        arguments: [[], ["turn"], ["key"]], [false, true])
    func resumableStreamWarns(uses: [String], hasPosition: Bool) throws {
        let node = try SteppedNode(Post())
        var stream: ActorRequest = try request("print", "\(uses + (hasPosition ? ["position"] : []))")
        stream.stream = ReplyChannel { _ in }
        node.host.submit(stream) { _ in }
        try node.run()
        #expect(node.logLines(with: "resumes").count == (hasPosition && !uses.isEmpty ? 1 : 0))
    }

    @Test("An interrupted call warns, unless it is a query", arguments: [false, true])
    func interruptedCallWarns(isQuery: Bool) throws {
        let node = try SteppedNode(Post())
        try node.perform(.action("forward", input: Payload("\(isQuery)")), on: Self.path)
        let lines: [String] = node.logLines(with: "may have taken effect")
        #expect(lines.map { $0.contains("interruptedAction of meter/b") } == (isQuery ? [] : [true]))
    }
}
