import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusTesting
import Testing

@testable import WorkflowTrials

@Suite("Rollbacks that a crash or a replay interrupts")
struct DisturbedRollbackTests {
    enum Wait: CaseIterable { case limit, capacity }
    enum InnerScope: CaseIterable { case join, race, deadline, attempt, failedAttempt, failedStep }

    private struct Rejected: Error {}

    struct Quote: DurableActor {
        struct Queues: Declarations { let requests = CompletableQueue<Int, Int>() }

        func run(_ workflow: inout Workflow<Self>) async throws {
            let request = try await workflow.next("request", from: \.requests)
            let price: Int = try await workflow.withDeadline("limit", in: .hours(1)) { body in
                let cost: Int = try await body.step("cost") { request.body }
                return try await body.step("price") { cost + 2 }
            }
            try await request.complete(price)
        }
    }

    struct Quotes: Registry { let quote = Quote() }

    private static func node(
        _ provider: SagaProvider, configure: (inout HostSettings) -> Void = { _ in },
        _ script: @escaping Sale.Script
    ) throws -> SteppedNode {
        let sale = Sale(options: ActorOptions(idle: .days(1)), provider: provider, parent: script)
        return try SteppedNode(Sales(sale: sale), configure: configure)
    }

    /// Runs a workflow for an hour, once with a crash after each of its records.
    private func crashAfterEachRecord(
        _ health: [String: SagaProvider.Health], configure: (inout HostSettings) -> Void = { _ in },
        _ script: @escaping Sale.Script, check: (SagaShop, Comment) throws -> Void
    ) throws {
        for records in 0... {
            let provider = SagaProvider()
            provider.set(health)
            provider.change { $0.refundsFailOnce = true }
            let node: SteppedNode = try Self.node(provider, configure: configure, script)
            node.restart(crashingAfter: records)
            let store = node.store
            let shop = try SagaShop(node: node, provider: provider)
            try node.run(for: .hours(1))
            try check(shop, "a crash after \(records) records")
            if !store.hasReachedCrashPoint { return }
        }
    }

    /// Pays by card in a scope that ends before the workflow continues.
    private static func pay(
        in scope: InnerScope, _ provider: SagaProvider, _ workflow: inout Workflow<Sale>
    ) async throws {
        let card = Branch<Sale, Int>("card") { try await $0.use("card", of: provider) }
        switch scope {
        case .join:
            _ = try await workflow.forEach("inner", over: ["card"]) { try await $0.use($1, of: provider) }
        case .race: _ = try await workflow.race("inner", card)
        case .deadline:
            try await workflow.withDeadline("inner", in: .days(1)) { try await $0.use("card", of: provider) }
        case .attempt: _ = try await workflow.attempt("inner") { try await $0.use("card", of: provider) }
        case .failedAttempt:
            _ = try await workflow.attempt("inner", rollback: true) { scope in
                try await scope.use("card", of: provider)
                try await scope.use("declined", of: provider)
            }
        case .failedStep:
            _ = try await workflow.attempt("inner") { try await $0.use("declined", of: provider) }
        }
    }

    @Test("W164: a step that was waiting at a crash is reversed if it loses a race", arguments: Wait.allCases)
    func waitingStepKeepsItsRollback(wait: Wait) throws {
        let limit: StepLimit? = wait == .limit ? .concurrency("provider", 1) : nil
        let script: Sale.Script = { workflow, provider in
            let branches: [Branch<Sale, Int>] = ["card", "wallet"].map { service in
                Branch(service) { branch in
                    try await branch.reversible("pay", input: service, limit: limit, timeout: .seconds(20)) {
                        try await provider.perform($0, .init(order: "lamp"), key: $1.idempotencyKey)
                    } rollback: {
                        try await provider.reverse(.init(order: $0), key: $1.idempotencyKey)
                    }
                }
            }
            try? await workflow.withDeadline("limit", in: .seconds(30)) {
                _ = try await $0.race("either", branches[0], branches[1])
            }
        }
        let configure: (inout HostSettings) -> Void = { settings in
            if wait == .capacity { settings.runningStepsMax = settings.shards }
        }
        try crashAfterEachRecord(["card": .hangs, "wallet": .hangs], configure: configure, script) {
            shop, moment in
            let status: String? = try shop.status()
            #expect(status == "completed", moment)
            #expect(!shop.provider.state.effects.isEmpty, moment)
            #expect(shop.provider.open.isEmpty, moment)
        }
    }

    @Test("W164: a step that was running at a crash is reversed if a call wins the race during the replay")
    func runningStepKeepsItsRollback() throws {
        let script: Sale.Script = { workflow, provider in
            let card = Branch<Sale, Int>("card") { try await $0.use("card", of: provider, retry: .default) }
            let voucher = Branch<Sale, Int>("voucher") { branch in
                try await branch.call("redeem", \Sales.sale, "ledger") { $0.add(100) }
                return 100
            }
            _ = try await workflow.race("either", card, voucher)
        }
        try crashAfterEachRecord(["card": .hangs], script) { shop, moment in
            let status: String? = try shop.status()
            #expect(status == "completed", moment)
            #expect(shop.provider.open.isEmpty, moment)
        }
    }

    @Test("W280: the refund of a lost branch with an inner scope continues", arguments: InnerScope.allCases)
    func lostBranchIsRefunded(scope: InnerScope) throws {
        let script: Sale.Script = { workflow, provider in
            try await workflow.withDeadline("booking", in: .minutes(5)) { body in
                try await Self.pay(in: scope, provider, &body)
                try await body.step("mail") {}
                try await body.idle()
            }
        }
        try crashAfterEachRecord(["declined": .rejecting], script) { shop, moment in
            let status: String? = try shop.status()
            #expect(status == "failed", moment)
            #expect(shop.provider.open.isEmpty, moment)
        }
    }

    @Test("W51: a failed attempt with an inner scope is reversed in order", arguments: InnerScope.allCases)
    func failedAttemptKeepsItsOrder(scope: InnerScope) throws {
        let script: Sale.Script = { workflow, provider in
            _ = try? await workflow.attempt("booking", rollback: true) { body in
                try await Self.pay(in: scope, provider, &body)
                _ = try await body.reversible("later", input: NoInput()) { _, _ in
                    provider.open.count
                } rollback: { _, step in
                    #expect(provider.open.count == step.result, "the card is refunded before the later step")
                }
                throw Rejected()
            }
            try await workflow.sleep("pause", for: .minutes(5))
            try await workflow.step("mail") {}
        }
        try crashAfterEachRecord(["declined": .rejecting], script) { shop, moment in
            let status: String? = try shop.status()
            #expect(status == "completed", moment)
            #expect(shop.provider.open.isEmpty, moment)
        }
    }

    @Test("A replay that a branch has requested runs the workflow outside that branch")
    func replayLeavesTheBranch() throws {
        let node = try SteppedNode(Quotes()) { $0.replayAudit = { Issue.record("\($0)") } }
        try node.perform(.create(input: nil), on: "quote/a")
        try node.send("40", to: "requests", of: "quote/a")
        #expect(try node.status(of: "quote/a") == "completed")
    }
}
