import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("The rollback state that a parent reports for its child")
struct ChildStateTests {
    private static let parent: Sale.Script = { workflow, _ in
        try await workflow.payInChild()
        try await workflow.idle()
    }

    private static let finalPayment: Sale.Script = { workflow, provider in
        try await workflow.pay(provider)
        try await workflow.rollbackCheckpoint("final")
    }

    private func state(in shop: SagaShop) throws -> String? {
        try shop.entries().first { $0["path"]?.string == "pay/#0" }?["rollbackState"]?.string
    }

    /// Cancels the parent of a child with a rollback, and expects the same state after a restart of the node.
    private func expectRollback(of child: @escaping Sale.Script, is expected: String, balance: Int) throws {
        let shop = try SagaShop([:], child: child, Self.parent)
        #expect(try state(in: shop) == "kept")
        try shop.send(.cancel(rollback: true))
        #expect(try shop.status() == "cancelled" && shop.provider.balance == balance)
        #expect(try state(in: shop) == expected)
        shop.node.restart()
        #expect(try state(in: shop) == expected)
    }

    @Test("A refunded child is rolled back")
    func refundedChildIsRolledBack() throws {
        try expectRollback(of: SagaShop.payment, is: "rolledBack", balance: 0)
    }

    @Test("A restart needs --repeat only if the rolled-back child keeps an effect", arguments: 0..<3)
    func restartAsksOnlyForRemainingEffects(variant: Int) throws {
        let child: Sale.Script = { workflow, provider in
            if variant == 1 { try await workflow.step("mail") {} }
            try await workflow.pay(provider)
            if variant == 2 { try await workflow.rollbackCheckpoint("final") }
        }
        let shop = try SagaShop([:], child: child, Self.parent)
        try shop.send(.cancel(rollback: true))
        #expect(try shop.isRefused(.restart(input: nil), .rollback) == (variant > 0))
        #expect(shop.provider.balance == (variant == 1 ? 0 : 100))
    }

    @Test("A child whose checkpoint keeps its charge is not rolled back")
    func checkpointKeepsCharge() throws {
        try expectRollback(of: Self.finalPayment, is: "notRolledBack", balance: 100)
    }

    @Test("A child that has reversed only the work after its checkpoint is unknown")
    func partlyReversedChildIsUnknown() throws {
        let child: Sale.Script = { workflow, provider in
            try await Self.finalPayment(&workflow, provider)
            try await workflow.use("wallet", of: provider)
        }
        try expectRollback(of: child, is: "unknown", balance: 100)
    }

    @Test("The checkpoint of a grandchild also counts")
    func checkpointOfGrandchildKeepsCharge() throws {
        let child: Sale.Script = { workflow, provider in
            if workflow.key.description == "child" {
                try await workflow.payInChild("grandchild")
            } else {
                try await Self.finalPayment(&workflow, provider)
            }
        }
        try expectRollback(of: child, is: "notRolledBack", balance: 100)
    }

    @Test("A dropped iteration can hide a checkpoint", arguments: [3, 300])
    func droppedIterationIsUnknown(iterations: Int) throws {
        let child: Sale.Script = { workflow, provider in
            _ = try await workflow.loop("poll", state: 0, rollback: true) {
                (iteration, number) -> LoopStep<Int> in
                if number == 0, iterations > 3 { try await Self.finalPayment(&iteration, provider) }
                try await iteration.turn("check") { _ in }
                number += 1
                return number < iterations ? .again : .done(number)
            }
        }
        let isDropped: Bool = iterations > 3
        try expectRollback(of: child, is: isDropped ? "unknown" : "rolledBack", balance: isDropped ? 100 : 0)
    }

    @Test("A child is rolled back if an operator has completed its rollback")
    func completedRollbackIsRolledBack() throws {
        let shop = try SagaShop([:], Self.parent)
        try shop.node.perform(.destroy, on: "sale/child")
        try shop.send(.cancel(rollback: true))
        #expect(try state(in: shop) == "owed")
        try shop.send(.completeStep("pay/#0", result: nil))
        #expect(try state(in: shop) == "rolledBack")
    }

    @Test("A child has no state until its parent receives its result")
    func awaitedChildHasNoState() throws {
        let shop = try SagaShop(["card": .busy], Self.parent)
        #expect(try shop.provider.balance == 0 && state(in: shop) == "notApplicable")
        shop.provider.set([:])
        try shop.node.run(for: .minutes(21))
        #expect(try shop.provider.balance == 100 && state(in: shop) == "kept")
        try shop.send(.cancel(rollback: false))
        #expect(try state(in: shop) == "notRolledBack")
    }

    @Test("A child that ends with its parent is unknown, even after an action", arguments: [false, true])
    func unfinishedChildIsUnknown(isCancelled: Bool) throws {
        let shop = try SagaShop(["card": .losesResponses]) { workflow, _ in
            try await workflow.start("pay", \Sales.sale, "child", endOfParent: .cancels, rollback: true)
            _ = try await workflow.call("tip", \Sales.sale, "child") { $0.add(1) }
            if isCancelled { try await workflow.awaitRun("paid", \Sales.sale, "child") }
        }
        if isCancelled { try shop.send(.cancel(rollback: false)) }
        try shop.node.run(for: .minutes(1))
        #expect(try shop.provider.balance == 0 && state(in: shop) == "unknown")
    }
}
