import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("A failed child whose parent may have used a fallback")
struct ReplacedChildTests {
    private static let warning: String = "may have replaced"
    private static let failing: Sale.Script = { workflow, provider in
        _ = try await workflow.step("card") {
            try await provider.perform("card", SagaProvider.Request(order: "lamp"), key: "card")
        }
    }

    @Test("W300: the child continues only if the request names its work", arguments: [false, true])
    func recoveryIsRefused(rollback: Bool) throws {
        let shop = try SagaShop(["card": .rejecting], child: Self.failing) {
            workflow, provider in
            try await workflow.start("pay", \Sales.sale, "child", input: "lamp", rollback: rollback)
            do {
                try await workflow.awaitRun("paid", \Sales.sale, "child")
            } catch is ActorError { try await workflow.pay(provider, by: "wallet") }
        }
        try shop.node.run(for: .minutes(5))
        #expect(try shop.status() == "completed")
        #expect(try shop.send(.recover, .preview, to: "sale/child").contains(Self.warning))
        #expect(try shop.isRefused(.recover, by: "sale/child"))
        #expect(try shop.isRefused(.restart(input: nil), .rollback, by: "sale/child"))
        #expect(try shop.send(.recover, to: "sale/child") == #"the run will retry "card""#)
    }

    @Test("A run without a parent needs no acceptance")
    func independentRunNeedsNoAcceptance() throws {
        let shop = try SagaShop(["card": .rejecting], Self.failing)
        try shop.node.run(for: .minutes(5))
        #expect(try !shop.isRefused(.recover))
    }
}
