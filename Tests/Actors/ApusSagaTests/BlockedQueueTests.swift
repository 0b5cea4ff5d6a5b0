import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Advice for a queue that waits for a rollback")
struct BlockedQueueTests {
    private static let warning: String = "the queue's other messages wait"
    private static let refund: String = "orders/#0/(handler)/card/#0"

    enum Remedy: CaseIterable { case abandon, fail, complete }

    private func advice(of shop: SagaShop) throws -> String {
        try #require(try shop.owed().first?["error"]?["message"]?.string)
    }

    @Test(
        "A rejected refund names the commands that unblock the queue", arguments: [false, true],
        Remedy.allCases)
    func adviceUnblocksQueue(skips: Bool, remedy: Remedy) throws {
        let shop = try SagaShop(["card": .rejecting, "refund": .rejecting]) { run, provider in
            try await run.consume("orders", from: \.orders) { scope, order in
                if order.body == "lamp" { try await scope.pay(provider, by: "card") }
            }
        }
        for order in ["lamp", "desk"] { try shop.order(order) }
        try shop.node.run(for: .minutes(2))
        if skips {
            let detail: String = try shop.send(.skipMessage(nil, queue: nil))
            #expect(
                [Self.warning, "--abandon", "`runs fail`", "`runs complete`"].allSatisfy(detail.contains))
            try shop.node.run(for: .minutes(2))
        }
        let advice: String = try advice(of: shop)
        #expect([Self.warning, "`runs fail`", "`runs complete`"].allSatisfy(advice.contains))
        #expect(try shop.messages(in: "orders").contains("desk"))
        switch remedy {
        case .abandon:
            #expect(try !shop.send(.skipMessage(nil, queue: nil), .abandon).contains(Self.warning))
        case .fail: try shop.send(.failStep(Self.refund))
        case .complete: try shop.send(.completeStep(Self.refund, result: nil))
        }
        try shop.node.run(for: .minutes(2))
        #expect(try !shop.messages(in: "orders").contains("desk"))
        #expect(try !shop.owed().contains { $0.text.contains(Self.warning) })
    }

    @Test("A rollback outside a consumer has no advice about a queue")
    func otherRollbackHasNoQueueAdvice() throws {
        let shop = try SagaShop(["card": .rejecting, "refund": .rejecting], SagaShop.payment)
        try shop.node.run(for: .minutes(2))
        #expect(try !advice(of: shop).contains(Self.warning))
    }
}
