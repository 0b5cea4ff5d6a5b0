import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusTesting
import Testing

@testable import WorkflowTrials

@Suite("Messages that the finished scopes of a compensated scope have taken")
struct CompensatedMessageTests {
    /// The scope that takes the order, and has finished when the deadline passes.
    enum Scope: CaseIterable { case race, join, deadline, attempt, iteration }

    private static let take: Branch<Sale, NoOutput> = Branch("take") { branch in
        _ = try await branch.next("order", from: \.orders)
        return NoOutput()
    }

    private static func take(in scope: Scope, _ workflow: inout Workflow<Sale>) async throws {
        let idle = Branch<Sale, NoOutput>("idle") { branch in try await branch.idle() }
        switch scope {
        case .race: _ = try await workflow.race("inner", take, idle)
        case .join: _ = try await workflow.join("inner", take)
        case .deadline:
            try await workflow.withDeadline("inner", in: .days(1)) { branch in
                _ = try await branch.next("order", from: \.orders)
            }
        case .attempt:
            _ = try await workflow.attempt("inner") { try await $0.next("order", from: \.orders).body }
        case .iteration:
            _ = try await workflow.loop("inner", state: 0) { iteration, _ in
                .done(try await iteration.next("order", from: \.orders).body)
            }
        }
    }

    /// Runs `body` under a deadline that passes, and returns the shop with the number of its dead letters.
    private func miss(
        crashingAfter records: Int? = nil, _ body: @escaping Sale.Script
    ) throws -> (shop: SagaShop, letterCount: UInt64) {
        let shop = try SagaShop { workflow, provider in
            do {
                try await workflow.withDeadline("checkout", in: .minutes(1)) { branch in
                    try await body(&branch, provider)
                    try await branch.sleep("confirmation", for: .days(1))
                }
            } catch is StepFailure {}
            try await workflow.sleep("end", for: .days(1))
        }
        try shop.order("lamp")
        shop.node.restart(crashingAfter: records)
        try shop.node.run(for: .minutes(2))
        shop.node.restart()
        #expect(try shop.status() == "sleeping")
        let problem: Payload? = try shop.node.describe(SagaShop.sale)["problems"]?.elements?.first
        let count: Substring? = problem?["message"]?.string?.split(separator: " ").first
        return (shop, count.flatMap { UInt64($0) } ?? 0)
    }

    @Test("W288: a refunded order becomes one dead letter, after any crash", arguments: Scope.allCases)
    func refundedOrderBecomesDeadLetter(scope: Scope) throws {
        for records in 0..<10 {
            let (shop, letterCount) = try miss(crashingAfter: records) { branch, provider in
                try await Self.take(in: scope, &branch)
                try await branch.pay(provider)
            }
            #expect(letterCount == 1 && shop.provider.balance == 0, "after \(records) records")
        }
    }

    @Test("W288: an order whose work stays in effect is no dead letter", arguments: Scope.allCases)
    func keptOrderIsNoDeadLetter(scope: Scope) throws {
        let (shop, letterCount) = try miss { branch, provider in
            try await Self.take(in: scope, &branch)
            try await branch.pay(provider)
            try await branch.rollbackCheckpoint("paid")
            try await branch.use("ship", of: provider)
        }
        #expect(letterCount == 0 && shop.provider.balance == 100)
    }

    @Test("W288: a message that `consume` has handled is no dead letter")
    func handledOrderIsNoDeadLetter() throws {
        let (shop, letterCount) = try miss { branch, provider in
            try await branch.use("ship", of: provider)
            try await branch.consume("orders", from: \.orders) { scope, _ in try await scope.pay(provider) }
        }
        #expect(letterCount == 0 && shop.provider.balance == 100)
    }

    /// The scope that is compensated after its inner scope has taken the order.
    enum Reversal: CaseIterable {
        case deadline, failedBranch, attempt, failedHandler, stoppedHandler

        static let ofBranches: [Reversal] = [.deadline, .failedBranch]
    }

    private static func reverse(
        by reversal: Reversal, in workflow: inout Workflow<Sale>,
        _ body: @escaping @Sendable (inout Workflow<Sale>) async throws -> Void
    ) async throws {
        let failing: @Sendable (inout Workflow<Sale>) async throws -> NoOutput = { scope in
            try await body(&scope)
            throw Unretryable("rejected")
        }
        let waiting: @Sendable (inout Workflow<Sale>) async throws -> Void = { scope in
            try await body(&scope)
            try await scope.sleep("confirmation", for: .days(1))
        }
        switch reversal {
        case .deadline: try await workflow.withDeadline("outer", in: .minutes(1), waiting)
        case .failedBranch:
            let timer = Branch<Sale, NoOutput>("timer") { branch in
                try await branch.sleep("pause", for: .minutes(1))
                return NoOutput()
            }
            _ = try await workflow.race("outer", Branch("work", failing), timer)
        case .attempt: _ = try await workflow.attempt("outer", rollback: true, failing)
        case .failedHandler, .stoppedHandler:
            try await workflow.turn("begin") { $0.send("job", to: \.jobs) }
            try await workflow.turn("limit") { $0.send("stop", to: \.stops, delay: .minutes(1)) }
            try await workflow.run("outer", until: \.stops) { branch in
                try await branch.consume("jobs", from: \.jobs) { handler, _ in
                    if reversal == .failedHandler { _ = try await failing(&handler) }
                    try await waiting(&handler)
                }
            }
        }
    }

    private func shop(
        reversing reversal: Reversal, _ body: @escaping Sale.Script
    ) throws -> SagaShop {
        try SagaShop { workflow, provider in
            do {
                try await Self.reverse(by: reversal, in: &workflow) { try await body(&$0, provider) }
            } catch  where !(error is RunClosed) {}
            try await workflow.sleep("end", for: .days(1))
        }
    }

    @Test(
        "W288: an unused branch keeps the order, with or without a refund, after any crash",
        arguments: Reversal.ofBranches, Scope.allCases)
    func unusedBranchKeepsOrder(reversal: Reversal, scope: Scope) throws {
        for pays in [false, true] {
            for records in 0... {
                let shop: SagaShop = try shop(reversing: reversal) { branch, provider in
                    try await Self.take(in: scope, &branch)
                    if pays { try await branch.pay(provider) }
                }
                shop.node.restart(crashingAfter: records)
                let store: MemoryStore = shop.node.store
                try shop.order("lamp")
                try shop.node.run(for: .minutes(2))
                let hasCrashed: Bool = store.isCrashed
                shop.node.restart()
                #expect(try shop.status() == "sleeping" && shop.provider.balance == 0)
                #expect(try shop.messages(in: "orders:failed") == ["lamp"], "after \(records) records")
                #expect(try shop.messages(in: "orders").isEmpty)
                if !hasCrashed { break }
            }
        }
    }

    @Test(
        "W288: an attempt and a handler refund the order, and warn instead of creating a dead letter",
        arguments: [Reversal.attempt, .failedHandler, .stoppedHandler], Scope.allCases)
    func otherScopesOnlyWarn(reversal: Reversal, scope: Scope) throws {
        let shop: SagaShop = try shop(reversing: reversal) { branch, provider in
            try await Self.take(in: scope, &branch)
            try await branch.pay(provider)
        }
        try shop.order("lamp")
        try shop.node.run(for: .minutes(2))
        #expect(try shop.status() == "sleeping" && shop.provider.balance == 0)
        #expect(try shop.messages(in: "orders:failed") + shop.messages(in: "orders") == [])
        #expect(shop.node.logLines(with: "stays consumed").count == 1)
    }

    @Test(
        "W288: a stop message and the orders of earlier iterations are used", arguments: Reversal.ofBranches)
    func usedMessagesAreNoDeadLetters(reversal: Reversal) throws {
        let shop: SagaShop = try shop(reversing: reversal) { branch, _ in
            try await branch.run("until", until: \.orders) { try await $0.idle() }
            _ = try await branch.loop("two", state: 0) { (iteration, count) -> LoopStep<Int> in
                try await Self.take(in: .race, &iteration)
                count += 1
                return count == 2 ? .done(count) : .again
            }
        }
        for order in ["stop", "first", "last"] { try shop.order(order) }
        try shop.node.run(for: .minutes(2))
        #expect(try shop.messages(in: "orders:failed") == ["last"])
    }

    @Test("W288: an attempt without a rollback keeps its work, so its order is used")
    func plainAttemptUsesOrder() throws {
        let shop = try SagaShop { workflow, _ in
            _ = try await workflow.attempt("outer") { scope in
                try await Self.take(in: .race, &scope)
                try await scope.step("check") { throw Unretryable("rejected") }
            }
        }
        try shop.order("lamp")
        #expect(try shop.status() == "completed" && shop.messages(in: "orders:failed").isEmpty)
        #expect(shop.node.logLines(with: "stays consumed").isEmpty)
    }

    @Test(
        "W288: a run that continues with the order takes its dead letter back", arguments: Scope.allCases,
        [Steering.Command.recover, .rewind(to: "check"), .rewind(to: "outer")])
    func continuedRunTakesOrderBack(scope: Scope, command: Steering.Command) throws {
        let shop = try SagaShop { workflow, provider in
            let work = Branch<Sale, NoOutput>("work") { branch in
                try await Self.take(in: scope, &branch)
                try await branch.step("check") {
                    if !provider.state.isDeployed { throw Unretryable("rejected") }
                }
                return NoOutput()
            }
            let rival = Branch<Sale, NoOutput>("rival") { branch in
                try await branch.step("decline") { () -> Void in throw Unretryable("declined") }
                return NoOutput()
            }
            _ = try await workflow.race("outer", work, rival)
        }
        try shop.order("lamp")
        #expect(try shop.status() == "failed" && shop.messages(in: "orders:failed") == ["lamp"])
        shop.deploy()
        try shop.node.command(command, on: SagaShop.sale)
        #expect(try shop.status() == "completed")
        #expect(try shop.messages(in: "orders:failed") + shop.messages(in: "orders") == [])
    }

    @Test("W288: skipping a message warns of the order that its handler has taken", arguments: Scope.allCases)
    func skipOnlyWarns(scope: Scope) throws {
        let shop = try SagaShop(["ship": .hangs]) { workflow, provider in
            try await workflow.consume("jobs", from: \.jobs) { handler, _ in
                try await Self.take(in: scope, &handler)
                try await handler.use("ship", of: provider)
            }
        }
        try shop.order("lamp")
        try shop.node.send(#""job""#, to: "jobs", of: SagaShop.sale)
        try shop.node.run(for: .seconds(30))
        try shop.send(.skipMessage(nil, queue: "jobs"))
        #expect(try shop.messages(in: "jobs:failed") == ["job"])
        #expect(try shop.messages(in: "orders:failed").isEmpty)
        #expect(shop.node.logLines(with: "stays consumed").count == 1)
    }

    @Test("A compensation stalls while its dead letter has no room", arguments: Reversal.ofBranches)
    func fullQueueStallsCompensation(reversal: Reversal) throws {
        let sale = Sale(parent: { workflow, _ in
            _ = try await workflow.attempt("fill") { scope in
                _ = try await scope.next("first", from: \.orders)
                try await scope.step("check") { throw Unretryable("rejected") }
            }
            _ = try await workflow.attempt("fill again") { scope in
                _ = try await scope.next("second", from: \.orders)
                try await scope.step("check") { throw Unretryable("rejected") }
            }
            do {
                try await Self.reverse(by: reversal, in: &workflow) { try await Self.take(in: .race, &$0) }
            } catch  where !(error is RunClosed) {}
        })
        let node = try SteppedNode(Sales(sale: sale)) { $0.queueBacklogBytesMax = 1 }
        let shop = try SagaShop(node: node, provider: sale.provider)
        try shop.order("old")
        try node.run(for: .seconds(610))
        try shop.order("lamp")
        try node.run(for: .minutes(2))
        #expect(try shop.status() == "stalled" && shop.messages(in: "orders:failed") == ["old"])
        try shop.send(.purge(queue: "orders:failed"))
        try shop.send(.recover)
        try node.run(for: .minutes(2))
        #expect(try shop.status() == "completed" && shop.messages(in: "orders:failed") == ["lamp"])
    }
}
