import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Child runs in their parent's saga")
struct ChildSagaTests {
    private static let child: String = "sale/child"
    private static let parent: Sale.Script = { workflow, _ in
        try await workflow.payInChild()
        try await workflow.idle()
    }

    private static let owingChild: Sale.Script = { workflow, provider in
        let request = SagaProvider.Request(order: "lamp")
        try await workflow.reversible(provider.state.isDeployed ? "renamed" : "card", input: NoInput()) {
            _, attempt in
            try await provider.perform("card", request, key: attempt.idempotencyKey)
        } rollback: { _, step in
            try await provider.reverse(request, key: step.idempotencyKey)
        }
    }

    @Test(
        "W166: a parent's rollback cancels and reverses its child, completed or not",
        arguments: [SagaProvider.Health.up, .losesResponses], 0..<12)
    func childIsRolledBack(health: SagaProvider.Health, records: Int) throws {
        let shop = try SagaShop(["card": health], Self.parent)
        shop.node.restart(crashingAfter: records)
        try shop.send(.cancel(rollback: true))
        try shop.node.run(for: .minutes(1))
        #expect(try [shop.status(), shop.status(Self.child)] == ["cancelled", "cancelled"])
        #expect(try shop.provider.balance == 0 && shop.paid(Self.child) == 0 && shop.owed().isEmpty)
    }

    @Test("A restart waits for the child's refund, and then runs the child again")
    func restartWaitsForChild() throws {
        let shop = try SagaShop(["refund": .busy], Self.parent)
        try shop.send(.restart(input: nil), .rollback)
        #expect(try shop.status() == "rollingBack" && shop.provider.state.effects.count == 1)
        shop.provider.set([:])
        try shop.node.run(for: .minutes(21))
        #expect(try shop.status(Self.child) == "completed")
        #expect(shop.provider.state.effects.count == 2 && shop.provider.balance == 100)
    }

    @Test(
        "W166: the parent owes what its child owes, and repeats it only with --abandon",
        arguments: [false, true])
    func owedWorkIsNotRepeated(abandons: Bool) throws {
        let shop = try SagaShop(["refund": .rejecting], child: Self.owingChild, Self.parent)
        try shop.send(.cancel(rollback: true))
        try shop.send(.failStep("card/#0"), to: Self.child)
        #expect(try shop.owed().map { $0["to"]?.string } == [Self.child])
        #expect(throws: ActorError.self) { try shop.send(.restart(input: nil)) }
        guard abandons else {
            shop.provider.set([:])
            try shop.send(.recover)
            #expect(try shop.provider.balance == 0 && shop.owed().isEmpty && shop.owed(Self.child).isEmpty)
            return
        }
        try shop.send(.restart(input: nil), .abandon)
        #expect(try shop.provider.balance == 200 && shop.owed(Self.child).count == 1)
    }

    @Test(
        "W166: the parent owes a child that is deleted, or cannot replay", arguments: ["deleted", "stalled"])
    func lostChildIsOwed(cause: String) throws {
        let shop = try SagaShop([:], child: Self.owingChild, Self.parent)
        if cause == "deleted" {
            try shop.node.perform(.destroy, on: Self.child)
        } else {
            shop.deploy()
        }
        try shop.send(.cancel(rollback: true))
        #expect(try shop.status() == "cancelled")
        #expect(try shop.owed().map { $0["input"]?.string } == ["lamp"])
        #expect(shop.provider.balance == 100)
    }

    @Test("A deadline and a plain restart roll back a child that is still awaited", arguments: [false, true])
    func awaitedChildIsInterrupted(restarts: Bool) throws {
        let shop = try SagaShop(["card": .losesResponses, "refund": .rejecting]) { workflow, provider in
            let key: String = workflow.uuid()
            do {
                try await workflow.withDeadline("limit", in: .minutes(5)) { try await $0.payInChild(key) }
            } catch is StepFailure {
                try await workflow.pay(provider, by: "wallet")
            }
        }
        if restarts { try shop.send(.restart(input: nil)) }
        try shop.node.run(for: .minutes(6))
        #expect(shop.provider.state.effects.count == 1)
        shop.provider.set([:])
        try shop.node.run(for: .minutes(2))
        #expect(try shop.status() == "completed" && shop.provider.balance == 100)
    }

    @Test("A waiting parent names its child, and its recovery retries the child's refund at once")
    func recoveryReachesChild() throws {
        let shop = try SagaShop(["refund": .busy], Self.parent)
        #expect(try shop.deletionPlan(of: Self.child).contains("can no longer reverse"))
        try shop.send(.cancel(rollback: true))
        #expect(try shop.node.describe(SagaShop.sale).text.contains("It is waiting for \(Self.child)"))
        shop.provider.set([:])
        #expect(try shop.send(.recover).contains(Self.child))
        #expect(try shop.status() == "cancelled" && shop.provider.balance == 0)
    }

    @Test("The plan of a restart names a child that repeats its work before a checkpoint")
    func planNamesRestartedChild() throws {
        let child: Sale.Script = { workflow, provider in
            try await workflow.pay(provider)
            try await workflow.rollbackCheckpoint("final")
        }
        let shop = try SagaShop([:], child: child, Self.parent)
        let warning: String = #"repeat any work before a checkpoint, which is not rolled back: "pay""#
        #expect(try shop.send(.restart(input: nil), [.rollback, .preview]).contains(warning))
        #expect(try !shop.send(.cancel(rollback: true)).contains(warning))
        #expect(try shop.send(.restart(input: nil), .rollback).contains(warning))
        #expect(shop.provider.balance == 200)
    }

    @Test("An actor that existed before the start is not rolled back")
    func unrelatedActorIsKept() throws {
        let shop = try SagaShop { workflow, _ in
            try await workflow.start("first", \Sales.sale, "child", input: "lamp")
            try await workflow.payInChild()
            try await workflow.idle()
        }
        let preview: String = try shop.send(.cancel(rollback: true), .preview)
        #expect(preview.contains(#"the work of a completed child stays: "first""#))
        try shop.send(.cancel(rollback: true))
        #expect(try shop.status(Self.child) == "completed" && shop.owed().isEmpty)
    }

    @Test("A parent reports a child as kept only if it has received a result", arguments: [false, true])
    func unawaitedChildIsUnknown(awaits: Bool) throws {
        let shop = try SagaShop(["card": awaits ? .up : .losesResponses]) { workflow, _ in
            try await workflow.start("pay", \Sales.sale, "child", endOfParent: .cancels, rollback: true)
            if awaits { try await workflow.awaitRun("paid", \Sales.sale, "child") }
        }
        try shop.node.run(for: .minutes(1))
        #expect(try shop.status() == "completed" && shop.provider.balance == (awaits ? 100 : 0))
        let states: [String] = try shop.entries().compactMap { $0["rollbackState"]?.string }
        #expect(states == [awaits ? "kept" : "unknown"])
    }
}
