import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusTesting
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Messages of the scopes that give no result")
struct CompensatedMessageTests {
    /// The scope that takes the order. All but `same` have finished when the enclosing scope ends.
    enum Scope: CaseIterable { case same, race, raceWithStopNames, join, deadline, attempt, iteration }

    private static let take: Branch<Sale, NoOutput> = Branch("take") { branch in
        _ = try await branch.next("order", from: \.orders)
        return NoOutput()
    }

    private static func take(in scope: Scope, _ workflow: inout Workflow<Sale>) async throws {
        let idle = Branch<Sale, NoOutput>("idle") { branch in try await branch.idle() }
        switch scope {
        case .race: _ = try await workflow.race("inner", take, idle)
        case .same: _ = try await workflow.next("order", from: \.orders)
        case .raceWithStopNames:
            let stop = Branch<Sale, String>("stop") { try await $0.next("wait", from: \.orders).body }
            let work = Branch<Sale, String>("work") { try await $0.next("idle", from: \.never).body }
            _ = try await workflow.race("inner", stop, work)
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

    /// The way in which a scope ends without a result. All of them reverse its work.
    enum Reversal: CaseIterable {
        case deadline, stoppedAttempt, stoppedDeadline, stoppedHandler
        case failedRaceBranch, failedJoinBranch, failedBody, attempt, failedIteration, failedHandler

        var isFailure: Bool {
            ![.deadline, .stoppedAttempt, .stoppedDeadline, .stoppedHandler].contains(self)
        }
    }

    /// The work that follows the order.
    enum Work: CaseIterable {
        case nothing, refunded, withoutRollback, final, finalIteration, finalPage, finalInChild, owed
    }

    /// Where the order is afterward. It has two attempts.
    enum Fate { case returned, retried, deadLetter, consumed }

    private static func perform(
        _ work: Work, _ provider: SagaProvider, in workflow: inout Workflow<Sale>
    ) async throws {
        switch work {
        case .nothing: break
        case .refunded: try await workflow.pay(provider)
        case .withoutRollback: try await workflow.step("lookup") {}
        case .final:
            try await workflow.pay(provider)
            try await workflow.rollbackCheckpoint("paid")
        case .finalIteration:
            _ = try await workflow.loop("once", state: 0, rollback: false) {
                (iteration, _) -> LoopStep<Int> in
                try await iteration.pay(provider)
                return .done(0)
            }
        case .finalPage:
            try await workflow.forEach("pages", startingAt: 0) { _, _ in
                ItemPage<Int, Int>([1], next: nil)
            } each: { branch, _ in
                try await Self.perform(.final, provider, in: &branch)
            }
        case .finalInChild: try await workflow.payInChild()
        case .owed:
            try await workflow.turn("book") { _ in
            } rollback: { _ in
                throw Unretryable("locked")
            }
        }
    }

    private func fate(in shop: SagaShop) throws -> Fate {
        let list: Payload = try shop.document(.read(ListMessages(queue: "orders")), of: SagaShop.sale)
        let queued: [Payload] = list["messages"]?.elements ?? []
        let letters: [String] = try shop.messages(in: "orders:failed")
        try #require(queued.count + letters.count <= 1)
        guard let message = queued.first else { return letters.isEmpty ? .consumed : .deadLetter }
        return message["delivery"]?.integer ?? 1 == 1 ? .returned : .retried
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
        case .failedJoinBranch: _ = try await workflow.join("outer", Branch("work", failing))
        case .failedBody: _ = try await workflow.withDeadline("outer", in: .days(1), failing)
        case .failedIteration:
            _ = try await workflow.attempt("outer", rollback: true) { scope in
                try await scope.loop("once", state: 0) { (iteration, _) -> LoopStep<NoOutput> in
                    .done(try await failing(&iteration))
                }
            }
        case .stoppedAttempt, .stoppedDeadline:
            try await workflow.turn("limit") { $0.send("stop", to: \.stops, delay: .minutes(1)) }
            try await workflow.run("outer", until: \.stops) { branch in
                if reversal == .stoppedDeadline {
                    try await branch.withDeadline("scope", in: .days(2), waiting)
                }
                _ = try await branch.attempt("scope", rollback: true, waiting)
            }
        case .failedRaceBranch:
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
        let child: Sale.Script = { try await Self.perform(.final, $1, in: &$0) }
        return try SagaShop(child: child) { workflow, provider in
            do {
                try await Self.reverse(by: reversal, in: &workflow) { try await body(&$0, provider) }
            } catch  where !(error is RunClosed) {}
            try await workflow.sleep("end", for: .days(1))
        }
    }

    private func expectedFate(after work: Work, _ reversal: Reversal) -> Fate {
        switch work {
        case .nothing, .refunded: reversal.isFailure ? .retried : .returned
        case .withoutRollback: .retried
        case .final, .finalIteration, .finalPage, .finalInChild, .owed: .deadLetter
        }
    }

    /// Returns the shop after the scope has ended, and whether the node has crashed on the way.
    private func run(
        _ reversal: Reversal, _ scope: Scope, _ work: Work, crashingAfter records: Int? = nil
    ) throws -> (shop: SagaShop, hasCrashed: Bool) {
        let shop: SagaShop = try shop(reversing: reversal) { branch, provider in
            try await Self.take(in: scope, &branch)
            try await Self.perform(work, provider, in: &branch)
        }
        shop.node.restart(crashingAfter: records)
        let store: MemoryStore = shop.node.store
        try shop.order("lamp")
        try shop.node.run(for: .minutes(2))
        let hasCrashed: Bool = store.isCrashed
        shop.node.restart()
        #expect(try shop.status() == "sleeping")
        return (shop, hasCrashed)
    }

    @Test("W288: the work that remains decides the fate of a message", arguments: Reversal.allCases)
    func workDecidesFate(reversal: Reversal) throws {
        let offset: Int = Reversal.allCases.firstIndex(of: reversal) ?? 0
        for (index, work) in Work.allCases.enumerated() {
            let rotated: Scope = Scope.allCases[(offset + index) % Scope.allCases.count]
            for scope in TestTier.choose(quick: [rotated], system: Scope.allCases) {
                let shop: SagaShop = try run(reversal, scope, work).shop
                #expect(try fate(in: shop) == expectedFate(after: work, reversal), "\(scope), \(work)")
                let isFinal: Bool = [.final, .finalIteration, .finalPage, .finalInChild].contains(work)
                #expect(shop.provider.balance == (isFinal ? 100 : 0), "\(scope), \(work)")
            }
        }
    }

    @Test("W288: a crash at any record changes no message's fate", arguments: Reversal.allCases)
    func crashKeepsFate(reversal: Reversal) throws {
        for work in TestTier.choose(quick: [Work.refunded], system: Work.allCases) {
            for records in 0... {
                let (shop, hasCrashed) = try run(reversal, .race, work, crashingAfter: records)
                #expect(
                    try fate(in: shop) == expectedFate(after: work, reversal), "\(work), \(records) records")
                if !hasCrashed { break }
            }
        }
    }

    @Test("W288: the names of a race's branches decide nothing", arguments: [FormatVersion.v10, .current])
    func namesDecideNothing(format: FormatVersion) throws {
        for scope in [Scope.raceWithStopNames, nil] {
            let shop = try SagaShop(format: format) { workflow, _ in
                try? await Self.reverse(by: .deadline, in: &workflow) { branch in
                    if let scope { return try await Self.take(in: scope, &branch) }
                    try await branch.run("until", until: \.orders) { try await $0.idle() }
                }
                try await workflow.idle()
            }
            try shop.order("lamp")
            shop.node.restart()
            try shop.node.run(for: .minutes(2))
            #expect(try fate(in: shop) == (scope == nil ? .consumed : .returned))
        }
    }

    @Test("W288: a step that is interrupted in its first attempt uses one of the message's attempts")
    func interruptedStepUsesAttempt() throws {
        let shop: SagaShop = try shop(reversing: .deadline) { branch, _ in
            try await Self.take(in: .same, &branch)
            try await branch.step("mail", timeout: .days(1)) { try await Task.sleep(for: .days(1)) }
        }
        try shop.order("lamp")
        try shop.node.run(for: .minutes(2))
        #expect(try fate(in: shop) == .retried)
    }

    /// A scope that gives no result, but keeps its work.
    enum Keeper: CaseIterable { case stop, plainAttempt, caughtIteration }

    @Test(
        "W288: a message whose payment stays is a dead letter", arguments: Keeper.allCases,
        [Scope.same, .race])
    func keptPaymentIsNotRepeated(keeper: Keeper, scope: Scope) throws {
        let shop = try SagaShop { workflow, provider in
            let body: @Sendable (inout Workflow<Sale>) async throws -> Void = { inner in
                try await Self.take(in: scope, &inner)
                try await inner.pay(provider)
                if keeper == .stop { try await inner.idle() }
                try await inner.step("check") { throw Unretryable("rejected") }
            }
            switch keeper {
            case .stop: try await workflow.run("outer", until: \.stops, body)
            case .plainAttempt: _ = try await workflow.attempt("outer", rollback: false, body)
            case .caughtIteration:
                do { try await workflow.loop("outer") { try await body(&$0) } } catch is StepFailure {}
            }
            try await workflow.idle()
        }
        try shop.order("lamp")
        try shop.node.send(#""stop""#, to: "stops", of: SagaShop.sale)
        #expect(try fate(in: shop) == .deadLetter && shop.provider.balance == 100)
    }

    @Test("W288: a cancellation keeps a message that waits for a refund as a dead letter")
    func cancellationKeepsWaitingMessage() throws {
        let shop: SagaShop = try shop(reversing: .deadline) { branch, provider in
            try await Self.take(in: .race, &branch)
            try await branch.pay(provider)
        }
        shop.provider.set(["refund": .hangs])
        try shop.order("lamp")
        try shop.node.run(for: .seconds(70))
        #expect(try fate(in: shop) == .consumed)
        try shop.send(.cancel(rollback: false))
        #expect(try fate(in: shop) == .deadLetter && shop.owed().count == 1)
    }

    @Test("W288: a dead letter whose rollback is owed is not redelivered", arguments: Scope.allCases)
    func owingLetterStays(scope: Scope) throws {
        let shop: SagaShop = try run(.attempt, scope, .owed).shop
        let error = #expect(throws: ActorError.self) {
            try shop.send(.redeliver(queue: "orders:failed", message: nil, to: nil, body: nil))
        }
        #expect(error?.is(.rollbackOwed) == true)
    }

    @Test("W288: a message that `consume` has handled stays consumed")
    func handledOrderStaysConsumed() throws {
        let shop: SagaShop = try shop(reversing: .deadline) { branch, provider in
            try await branch.use("ship", of: provider)
            try await branch.consume("orders", from: \.orders) { scope, _ in try await scope.pay(provider) }
        }
        try shop.order("lamp")
        try shop.node.run(for: .minutes(2))
        #expect(try fate(in: shop) == .consumed && shop.provider.balance == 100)
    }

    @Test("W288: of a loop's orders, only the refunded one returns")
    func refundedIterationReturnsItsOrder() throws {
        let shop: SagaShop = try shop(reversing: .deadline) { branch, provider in
            try await branch.loop("orders") { (iteration) -> Void in
                let order: String = try await iteration.next("order", from: \.orders).body
                try await iteration.rollbackCheckpoint("earlier")
                try await iteration.pay(provider, for: order)
            }
        }
        for order in ["lamp", "desk"] { try shop.order(order) }
        try shop.node.run(for: .minutes(2))
        #expect(shop.provider.open.map(\.request.order) == ["lamp"])
        #expect(try shop.messages(in: "orders") == ["desk"] && shop.messages(in: "orders:failed").isEmpty)
    }

    @Test(
        "W288: a stop message and the orders of earlier iterations are used",
        arguments: [Reversal.deadline, .failedBody])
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
        #expect(try shop.messages(in: "orders") == ["last"] && shop.messages(in: "orders:failed").isEmpty)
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

    @Test("W288: skipping a message keeps the order that its handler has taken", arguments: Scope.allCases)
    func skipKeepsInnerOrder(scope: Scope) throws {
        let shop = try SagaShop(["ship": .busy]) { workflow, provider in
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
        #expect(try shop.messages(in: "orders:failed") == ["lamp"])
    }

    @Test(
        "A compensation stalls while its dead letter has no room",
        arguments: [Reversal.deadline, .failedRaceBranch, .attempt])
    func fullQueueStallsCompensation(reversal: Reversal) throws {
        let sale = Sale(parent: { workflow, provider in
            _ = try await workflow.attempt("fill") { scope in
                _ = try await scope.next("first", from: \.orders)
                try await scope.step("check") { throw Unretryable("rejected") }
            }
            _ = try await workflow.attempt("fill again") { scope in
                _ = try await scope.next("second", from: \.orders)
                try await scope.step("check") { throw Unretryable("rejected") }
            }
            do {
                try await Self.reverse(by: reversal, in: &workflow) { scope in
                    try await Self.take(in: .race, &scope)
                    try await Self.perform(.final, provider, in: &scope)
                }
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
