import Apus
import Testing

@testable import WorkflowTrials

@Suite("A workflow's turn with an oversized event")
struct OversizedTurnTests {
    @Test("The run stalls without a refund, and continues after a deploy")
    func oversizedEventStalls() throws {
        let shop = try SagaShop { workflow, provider in
            try await workflow.pay(provider)
            try await workflow.turn("announce") { turn in
                if provider.state.isDeployed { return }
                turn.broadcast(\.shipped, String(repeating: "x", count: 600_000))
            }
        }
        try shop.node.run(for: .minutes(1))
        #expect(try shop.status() == "stalled" && shop.provider.balance == 100)
        shop.deploy()
        try shop.node.run(for: .minutes(1))
        #expect(try shop.status() == "completed" && shop.provider.balance == 100)
    }
}
