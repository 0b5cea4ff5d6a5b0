import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Rollbacks that fail while the run could continue")
struct DeferredRollbackTests {
    private static let outage: [String: SagaProvider.Health] = ["card": .rejecting, "refund": .rejecting]

    private static let fallback: Sale.Script = { workflow, provider in
        do {
            try await workflow.pay(provider)
        } catch is StepFailure {
            try await workflow.pay(provider, by: "wallet")
        }
    }

    private static let fallbackAndWait: Sale.Script = { workflow, provider in
        try await fallback(&workflow, provider)
        try await workflow.rollbackCheckpoint("paid")
        try await workflow.idle()
    }

    private func expectSettlement(_ shop: SagaShop, as status: String) throws {
        shop.provider.set([:])
        try shop.node.run(for: .minutes(21))
        #expect(try shop.owed().isEmpty && shop.status() == status)
        #expect(shop.provider.state.reversalCount > 0)
    }

    @Test(
        "W281: the fallback runs, and the retries outlive the run and a crash",
        arguments: [SagaProvider.Health.rejecting, .busy], [false, true])
    func fallbackRuns(refund: SagaProvider.Health, waits: Bool) throws {
        let script: Sale.Script = waits ? Self.fallbackAndWait : Self.fallback
        let status: String = waits ? "waiting" : "completed"
        let shop = try SagaShop(["card": .rejecting, "refund": refund], script)
        try shop.node.run(for: .minutes(3))
        #expect(try shop.status() == status && shop.owed().count == 1 && shop.paid() == 100)
        shop.node.restart()
        try expectSettlement(shop, as: status)
    }

    @Test("The run waits if its kind retries every error")
    func runWaits() throws {
        var options = ActorOptions()
        options.failedRollbacks = .retry
        let shop = try SagaShop(Self.outage, options: options, Self.fallback)
        try shop.node.run(for: .seconds(10))
        #expect(try shop.status() == "retrying" && shop.paid() == 0)
    }

    @Test(
        "A parent waits for its child's failing rollback only if it compensates the child",
        arguments: [false, true])
    func parentWaitsOnlyToCompensate(compensates: Bool) throws {
        let shop = try SagaShop(Self.outage) { workflow, provider in
            do {
                _ = try await workflow.attempt("first", rollback: compensates) { try await $0.payInChild() }
            } catch is ActorError {
                try await workflow.pay(provider, by: "wallet")
            }
        }
        try shop.node.run(for: .minutes(3))
        #expect(try shop.paid() == (compensates ? 0 : 100) && shop.owed("sale/child").count == 1)
        try expectSettlement(shop, as: "completed")
        #expect(try shop.paid() == 100 && shop.owed("sale/child").isEmpty)
    }

    @Test("A retry and `recover` interrupt no step")
    func retryInterruptsNothing() throws {
        let health = Self.outage.merging(["wallet": .hangs]) { $1 }
        let shop = try SagaShop(health, Self.fallback)
        try shop.node.run(for: .seconds(5))
        shop.provider.set([:])
        #expect(try shop.send(.recover).contains("in the background"))
        #expect(try shop.owed().isEmpty && shop.status() == "running")
        #expect(try shop.entries().first { $0["path"]?.string == "wallet" }?["failures"] == nil)
    }

    @Test("A hanging retry delays neither the workflow nor the end of the run, and an operator can settle it")
    func hangingRetry() throws {
        for resolves in [false, true] {
            let shop = try SagaShop(Self.outage, Self.fallbackAndWait)
            try shop.node.run(for: .seconds(2))
            shop.provider.set(["refund": .hangs])
            try shop.node.run(for: .seconds(10))
            #expect(try shop.status() == "waiting")
            if resolves { try shop.send(.resolveRollback(nil)) }
            try shop.node.send(#""go""#, to: "never", of: SagaShop.sale)
            #expect(try shop.status() == "completed" && shop.owed().count == (resolves ? 0 : 1))
            try expectSettlement(shop, as: "completed")
        }
    }

    @Test("A completed run warns of its retries, and names the command that stops them")
    func completedRunWarnsOfRetries() throws {
        let shop = try SagaShop(Self.outage, Self.fallback)
        try shop.node.run(for: .minutes(3))
        shop.node.restart()
        let owed: Payload = try #require(try shop.owed().first)
        let id: UInt64 = try #require(owed["id"]?.integer)
        #expect(try shop.status() == "completed" && owed["isDeferred"]?.text == "true")
        #expect(owed["error"]?["message"]?.string?.contains("`runs resolve --id \(id)`") == true)
        try shop.send(.resolveRollback(id))
        shop.provider.set([:])
        try shop.node.run(for: .hours(1))
        #expect(try shop.owed().isEmpty && shop.provider.state.reversalCount == 0)
    }

    @Test("A command waits for a deferred rollback", arguments: [false, true])
    func commandsWait(cancels: Bool) throws {
        let shop = try SagaShop(Self.outage, Self.fallbackAndWait)
        try shop.node.run(for: .seconds(5))
        try shop.send(cancels ? .cancel(rollback: true) : .restart(input: nil))
        try shop.node.run(for: .minutes(2))
        #expect(try shop.status() == "rollingBack")
        try expectSettlement(shop, as: cancels ? "cancelled" : "waiting")
    }

    @Test("A consumer continues past its deferred rollbacks, and settles them after its loop has moved on")
    func consumerContinues() throws {
        let options = ActorOptions(retainedIterations: 1)
        let shop = try SagaShop(["card": .rejecting, "refund": .busy], options: options) {
            workflow, provider in
            try await workflow.consume("orders", from: \.orders) { scope, _ in
                try await Self.fallback(&scope, provider)
            }
        }
        for order in ["lamp", "desk"] { try shop.order(order) }
        shop.provider.set(["refund": .busy])
        for order in ["sofa", "bed", "rug"] { try shop.order(order) }
        #expect(try shop.owed().count == 2)
        shop.node.restart()
        try expectSettlement(shop, as: "waiting")
        #expect(try shop.paid() == 500 && shop.provider.balance == 500)
    }

    @Test("A redelivery waits for the deferred rollback of its failed handler")
    func redeliveryWaits() throws {
        let shop = try SagaShop(["card": .rejecting, "refund": .busy]) { workflow, provider in
            try await workflow.consume("orders", from: \.orders) { scope, _ in try await scope.pay(provider) }
        }
        try shop.order("lamp")
        try shop.node.run(for: .minutes(30))
        #expect(try shop.status() == "retrying")
        try expectSettlement(shop, as: "waiting")
        try shop.node.run(for: .minutes(11))
        #expect(try shop.paid() == 100 && shop.provider.balance == 100)
    }
}
