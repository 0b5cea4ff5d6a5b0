import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("The rollbacks of a loop's finished iterations")
struct LoopRollbackTests {
    /// Charges for three months, and is declined in the fourth.
    private static func subscription(_ rule: @escaping @Sendable (SagaProvider) -> Bool?) -> Sale.Script {
        { workflow, provider in
            try await workflow.use("deposit", of: provider, for: "deposit")
            try await workflow.loop("months", state: 1, rollback: rule(provider)) {
                (month, number) -> LoopStep<NoOutput> in
                try await month.use("card", of: provider, for: "m\(number)")
                if number == 4 { throw Unretryable("declined") }
                try await month.sleep("month", for: .minutes(1))
                number += 1
                return .again
            }
        }
    }

    private func paid(_ shop: SagaShop) -> [String] { shop.provider.open.map(\.request.order) }

    @Test("W51: a failure reverses finished iterations only with `rollback: true`", arguments: [false, true])
    func ruleDecidesAfterEveryCrash(rollback: Bool) throws {
        for records in 0..<16 {
            let shop = try SagaShop([:], Self.subscription { _ in rollback })
            shop.node.restart(crashingAfter: records)
            try shop.node.run(for: .minutes(10))
            #expect(try shop.status() == "failed" && shop.owed().isEmpty, "after \(records)")
            #expect(paid(shop) == (rollback ? [] : ["m1", "m2", "m3"]), "after \(records)")
        }
    }

    @Test("W51: without `rollback:`, the run stalls before its second charge, and continues after a deploy")
    func missingRuleStalls() throws {
        let shop = try SagaShop([:], Self.subscription { $0.state.isDeployed ? false : nil })
        try shop.node.run(for: .minutes(10))
        let reason: String = try #require(try shop.node.describe(SagaShop.sale)["run"]?["reason"]?.string)
        #expect(reason.contains("`rollback: false`") && reason.contains("`rollback: true`"))
        #expect(try shop.status() == "stalled" && paid(shop) == ["deposit", "m1"])
        shop.deploy()
        try shop.node.run(for: .minutes(10))
        #expect(paid(shop) == ["m1", "m2", "m3"])
    }

    @Test(
        "W51: without `rollback:`, an error before the second charge stalls the run",
        arguments: [false, true])
    func earlyErrorStalls(rollback: Bool) throws {
        let shop = try SagaShop { workflow, provider in
            let rule: Bool? = provider.state.isDeployed ? rollback : nil
            try await workflow.loop("orders", rollback: rule) { (iteration) -> Void in
                let order: String = try await iteration.next("order", from: \.orders).body
                if order == "invalid" { throw Unretryable("no such item") }
                try await iteration.use("card", of: provider, for: order)
            }
        }
        try shop.order("lamp")
        try shop.order("invalid")
        try shop.node.run(for: .minutes(1))
        #expect(try shop.status() == "stalled" && paid(shop) == ["lamp"])
        shop.deploy()
        try shop.node.run(for: .minutes(1))
        #expect(try shop.status() == "failed" && paid(shop) == (rollback ? [] : ["lamp"]))
    }

    @Test("W51: a deploy of `rollback: false` makes the pruned iterations final too")
    func deployMakesPrunedIterationsFinal() throws {
        let options = ActorOptions(retainedIterations: 1)
        let shop = try SagaShop([:], options: options, Self.subscription { !$0.state.isDeployed })
        try shop.node.run(for: .seconds(150))
        shop.deploy()
        try shop.node.run(for: .minutes(10))
        #expect(try paid(shop) == ["m1", "m2", "m3"] && shop.owed().isEmpty)
    }

    @Test("W51: a deploy of `rollback: false` applies to a cancellation that precedes any replay")
    func deployAppliesToCancellation() throws {
        let shop = try SagaShop([:], Self.subscription { !$0.state.isDeployed })
        try shop.node.run(for: .seconds(150))
        try shop.send(.pause(reason: "deploy"))
        shop.deploy()
        try shop.send(.cancel(rollback: true))
        try shop.node.run(for: .minutes(1))
        #expect(try shop.status() == "cancelled" && paid(shop) == ["m1", "m2"])
    }

    @Test("W51: a deploy of `rollback: false` keeps the rollbacks that are already due")
    func deployKeepsDueRollbacks() throws {
        let shop = try SagaShop(["refund": .busy], Self.subscription { !$0.state.isDeployed })
        try shop.node.run(for: .minutes(10))
        try #require(try shop.status() == "rollingBack")
        shop.provider.set([:])
        shop.deploy()
        try shop.node.run(for: .minutes(30))
        #expect(paid(shop).isEmpty)
    }

    @Test("W51: an iteration that leaves nothing to reverse needs no rule")
    func reversedIterationsNeedNoRule() throws {
        let shop = try SagaShop(["card": .rejecting]) { workflow, provider in
            try await workflow.loop("tries", state: 0) { (iteration, count) -> LoopStep<NoOutput> in
                _ = try? await iteration.use("card", of: provider)
                _ = try? await iteration.call("add", \Sales.sale, "a") {
                    $0.add(0)
                } rollback: { _, _ in
                }
                count += 1
                return count < 3 ? .again : .done
            }
        }
        try shop.node.run(for: .minutes(1))
        #expect(try shop.status() == "completed")
    }
}
