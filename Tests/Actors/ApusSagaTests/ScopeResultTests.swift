import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusWorkflowCore
import Testing

@testable import WorkflowTrials

@Suite("The work of scopes that give no result, and the extent of checkpoints")
struct ScopeResultTests {
    private typealias Body = @Sendable (inout Workflow<Sale>) async throws -> Void

    enum Form: CaseIterable {
        case deadline, stoppable, join, forEach, race, attempt

        static let sequential: [Form] = [.deadline, .stoppable, .attempt]
    }

    private static func run(
        _ form: Form, in workflow: inout Workflow<Sale>, _ body: @escaping Body
    ) async throws {
        let branch = Branch<Sale, NoOutput>("only") { scope in
            try await body(&scope)
            return NoOutput()
        }
        switch form {
        case .deadline: try await workflow.withDeadline("scope", in: .days(1), body)
        case .stoppable: try await workflow.run("scope", until: \.jobs, body)
        case .join: _ = try await workflow.join("scope", branch)
        case .forEach: try await workflow.forEach("scope", over: [1]) { scope, _ in try await body(&scope) }
        case .race: _ = try await workflow.race("scope", branch)
        case .attempt: try await workflow.attempt("scope", rollback: true, body).get()
        }
    }

    private func services(_ shop: SagaShop) -> [String] { shop.provider.open.map(\.service) }

    private func stop(_ shop: SagaShop) throws {
        try shop.node.send(#""stop""#, to: "stops", of: SagaShop.sale)
    }

    private func shopWithFallback(after form: Form, format: FormatVersion = .current) throws -> SagaShop {
        try SagaShop(["ship": .rejecting], format: format) { workflow, provider in
            do {
                try await Self.run(form, in: &workflow) { scope in
                    try await scope.pay(provider)
                    try await scope.use("ship", of: provider)
                }
            } catch  where !(error is RunClosed) {
                let balance: Int = try await workflow.step("balance") { provider.balance }
                try await workflow.pay(provider, by: balance == 0 ? "wallet" : "too early")
            }
        }
    }

    @Test("W280: a scope that throws is refunded before the fallback", arguments: Form.allCases)
    func failedScopeIsRefundedFirst(form: Form) throws {
        let shop: SagaShop = try shopWithFallback(after: form)
        #expect(try shop.status() == "completed" && shop.paid() == 100)
        #expect(services(shop) == ["wallet"])
    }

    @Test("W280: a refund that release 0.11 would not make waits for the upgrade", arguments: Form.allCases)
    func refundAwaitsUpgrade(form: Form) throws {
        let shop: SagaShop = try shopWithFallback(after: form, format: .v10)
        let stalls: Bool = form != .race && form != .attempt
        #expect(try shop.status() == (stalls ? "stalled" : "completed"))
        #expect(services(shop) == [stalls ? "card" : "wallet"])
        shop.node.store.formatVersion = .current
        try shop.node.run(for: .minutes(5))
        #expect(try shop.status() == "completed" && shop.paid() == 100 && services(shop) == ["wallet"])
    }

    /// Pays in a scope, unless `pays` is false, and ends that scope without a result at format 10.
    private func shopWithLoser(
        _ form: Form, pays: Bool = true, hasEarlierRules: Bool
    ) throws -> SagaShop {
        let shop = try SagaShop(format: .v10) { workflow, provider in
            _ = try await workflow.next("order", from: \.orders)
            let body: Body = { scope in
                if pays { try await scope.use("card", of: provider) }
                try await scope.idle()
            }
            let slow = Branch<Sale, Int>("slow") { scope in
                try await body(&scope)
                return 1
            }
            let fast = Branch<Sale, Int>("fast") { scope in
                _ = try await scope.next("stop", from: \.stops)
                if form == .join { throw Unretryable("sold out") }
                return 2
            }
            switch form {
            case .race: _ = try await workflow.race("scope", slow, fast)
            case .join: _ = try? await workflow.join("scope", failFast: true, slow, fast)
            case .deadline: try? await workflow.withDeadline("scope", in: .minutes(1), body)
            default:
                try await workflow.run("work", until: \.stops) { try await Self.run(form, in: &$0, body) }
            }
        }
        try shop.node.store.rewriteRuns { $0.hasEarlierRules = hasEarlierRules }
        shop.node.store.crash()
        shop.node.restart()
        try shop.order("lamp")
        try stop(shop)
        try shop.node.run(for: .minutes(2))
        return shop
    }

    @Test(
        "W280: a loser's refund waits for the upgrade only if release 0.11 would not make it",
        arguments: [Form.race, .join, .deadline, .attempt], [false, true])
    func loserAwaitsUpgrade(form: Form, hasEarlierRules: Bool) throws {
        let shop: SagaShop = try shopWithLoser(form, hasEarlierRules: hasEarlierRules)
        let stalls: Bool = hasEarlierRules || form == .attempt
        #expect(try shop.status() == (stalls ? "stalled" : "completed"))
        #expect(services(shop) == (stalls ? ["card"] : []))
        shop.node.store.formatVersion = .current
        try shop.node.run(for: .minutes(5))
        #expect(try shop.status() == "completed" && services(shop).isEmpty)
    }

    @Test("W280: a loser without work never waits for the upgrade", arguments: [Form.race, .deadline])
    func idleLoserDoesNotStall(form: Form) throws {
        #expect(try shopWithLoser(form, pays: false, hasEarlierRules: true).status() == "completed")
    }

    @Test("A deadline's stored failure has no member that release 0.11 would report as unread")
    func storedFailureSuitsFormat() throws {
        for format in [FormatVersion.v10, .current] {
            let shop = try SagaShop(format: format) { workflow, _ in
                try? await Self.run(.deadline, in: &workflow) { _ in throw Unretryable("declined") }
                try await workflow.idle()
            }
            let history: String = try shop.entries().map(\.text).joined()
            #expect(history.contains("timedOut"))
            #expect(history.contains("isOutcomeUnknown") == (format == .current))
        }
    }

    @Test("W280: a stored failure without a mark is recognized until the run continues")
    func uncompensatedFailureIsRecognized() {
        func isRecognized(followedBy later: [([PathComponent], HistoryOperation)]) -> Bool {
            let failed = BranchRecord(name: "work", outcome: .completed(value: []), role: .failedBody)
            let stored: [([PathComponent], HistoryOperation)] = [
                ([.name("scope"), .name("work"), .name("card"), .iteration(0)], .unstartedRollback),
                ([.name("scope")], .race([failed])),
            ]
            var history = WorkflowCore(startedAt: 0)
            for (path, operation) in stored + later {
                history.restore(
                    HistoryEntry(
                        sequence: history.nextSequence, path: HistoryPath(path), recordedAt: 0,
                        operation: operation))
            }
            return ScopeOutcomes(in: history).endsWithUncompensatedFailure(.root)
        }
        let mark: [PathComponent] = [.name("scope"), .name("work"), .name("(no result)")]
        #expect(isRecognized(followedBy: []))
        #expect(!isRecognized(followedBy: [([.name("refund")], .version(2))]))
        #expect(!isRecognized(followedBy: [(mark, .mark(.noResult(reason: "unused")))]))
    }

    /// Pays for two items. The second then fails, and the first waits for an order.
    private static func payForBoth(_ provider: SagaProvider, in workflow: inout Workflow<Sale>) async throws {
        try await workflow.forEach("items", over: ["good", "bad"]) { branch, item in
            try await branch.use(item, of: provider)
            if item == "bad" { throw Unretryable("out of stock") }
            _ = try await branch.next("order", from: \.orders)
        }
    }

    @Test("W280: a join keeps its completed branches after a caught error")
    func completedBranchStays() throws {
        let shop = try SagaShop { workflow, provider in
            do { try await Self.payForBoth(provider, in: &workflow) } catch is BranchesFailed {}
        }
        try shop.order("lamp")
        #expect(try shop.status() == "completed" && services(shop) == ["good"])
    }

    @Test("W280: a cancellation owes the work of a failed branch whose join continues")
    func cancellationOwesFailedBranch() throws {
        let shop = try SagaShop { try await Self.payForBoth($1, in: &$0) }
        try shop.node.run(for: .hours(1))
        try shop.send(.cancel(rollback: false))
        #expect(try shop.owed().compactMap { $0["operation"]?.string } == ["items/1/bad"])
    }

    @Test(
        "W280: a stop keeps finished work, and reverses the unfinished scopes", arguments: Form.allCases,
        [false, true])
    func stopReversesUnfinishedScope(form: Form, isHibernated: Bool) throws {
        let shop = try SagaShop(options: ActorOptions(idle: .minutes(1))) { workflow, provider in
            try await workflow.run("work", until: \.stops) { work in
                try await work.use("card", of: provider)
                try await Self.run(form, in: &work) { scope in
                    try await scope.use("wallet", of: provider)
                    try await scope.idle()
                }
            }
        }
        if isHibernated { try shop.node.run(for: .hours(1)) }
        try stop(shop)
        #expect(try shop.status() == "completed")
        #expect(services(shop) == (form == .stoppable ? ["card", "wallet"] : ["card"]))
    }

    @Test("W280: a stop keeps the completed branches of an unfinished join")
    func stopKeepsCompletedBranch() throws {
        let shop = try SagaShop(options: ActorOptions(idle: .minutes(1))) { workflow, provider in
            try await workflow.run("work", until: \.stops) { work in
                try await work.forEach("items", over: ["card", "wallet"]) { branch, item in
                    try await branch.use(item, of: provider)
                    if item == "wallet" { try await branch.idle() }
                }
            }
        }
        try shop.node.run(for: .hours(1))
        try stop(shop)
        #expect(try shop.status() == "completed" && services(shop) == ["card"])
    }

    /// Pays in an `attempt` that waits for an order and then fails. The first release asks for `rollback`,
    /// and the second for the opposite.
    private func attempt(rollback: Bool) throws -> SagaShop {
        try SagaShop { workflow, provider in
            _ = try await workflow.attempt("first", rollback: rollback != provider.state.isDeployed) {
                scope in
                try await scope.use("card", of: provider)
                try await scope.use("wallet", of: provider)
                try await scope.next("order", from: \.orders, commit: { _, _ in })
                try await scope.step("check") { throw Unretryable("rejected") }
            }
            try await workflow.step("ship") {}
            try await workflow.idle()
        }
    }

    @Test("W44: a cancellation owes an unfinished attempt only if it rolls back", arguments: [false, true])
    func cancellationOwesAttempt(rollback: Bool) throws {
        let shop: SagaShop = try attempt(rollback: rollback)
        try shop.send(.cancel(rollback: false))
        #expect(try shop.owed().count == (rollback ? 2 : 0))
    }

    @Test("W44: a restart reverses an unfinished attempt before it repeats it")
    func restartReversesAttempt() throws {
        let shop: SagaShop = try attempt(rollback: true)
        try shop.send(.restart(input: nil))
        #expect(shop.provider.state.effects.count == 4 && services(shop) == ["card", "wallet"])
    }

    @Test("W44: a deploy that adds `rollback: true` refunds no attempt that has ended")
    func deployRefundsNoEndedAttempt() throws {
        let shop: SagaShop = try attempt(rollback: false)
        try shop.order("lamp")
        shop.deploy()
        try shop.node.send(#""end""#, to: "never", of: SagaShop.sale)
        #expect(try shop.status() == "completed" && services(shop) == ["card", "wallet"])
    }

    @Test("W44: a deploy that removes `rollback: true` finishes the refunds that have begun")
    func deployFinishesRefunds() throws {
        let shop: SagaShop = try attempt(rollback: true)
        shop.provider.change { $0.refundsFailOnce = true }
        try shop.order("lamp")
        shop.deploy()
        try shop.node.run(for: .minutes(1))
        #expect(try shop.status() == "waiting" && services(shop).isEmpty)
    }

    @Test("W50: only a concurrent branch confines a checkpoint", arguments: Form.allCases)
    func checkpointCoversEarlierWork(form: Form) throws {
        let shop = try SagaShop { workflow, provider in
            try await workflow.use("card", of: provider)
            try await Self.run(form, in: &workflow) { scope in
                try await scope.withDeadline("inner", in: .days(1)) { body in
                    try await body.use("wallet", of: provider)
                    try await body.rollbackCheckpoint("shipped")
                    try await body.use("voucher", of: provider)
                }
            }
            throw Unretryable("the mail has failed")
        }
        #expect(try shop.status() == "failed")
        #expect(services(shop) == (Form.sequential.contains(form) ? ["card", "wallet"] : ["wallet"]))
    }
}
