import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Foundation
import Testing

@testable import WorkflowTrials

@Suite("A failed child whose parent may have used a fallback")
struct ReplacedChildTests {
    private static let warning: String = "its parent may have replaced"
    private static let failing: Sale.Script = { workflow, provider in
        _ = try await workflow.step("card") {
            try await provider.perform("card", SagaProvider.Request(order: "lamp"), key: "card")
        }
    }

    /// Returns the purposes of the remedies that repeat work.
    private func advice(for actor: String, in shop: SagaShop) throws -> [String] {
        let document: Payload = try shop.document(.read(ReadAdvice()), of: actor)
        var example = ProblemExample(try #require(ActorAddress(path: actor)), status: .failed)
        example.advice = try JSONDecoder().decode(ReadAdvice.Output.self, from: Data(document.bytes))
        let repetitions: [Remedy] = example.remedies(for: .failed).filter { remedy in
            remedy.arguments.contains(where: ["recover", "rewind", "restart"].contains)
        }
        return repetitions.map(\.purpose)
    }

    @Test("The advice, the preview and the output of `recover` warn", arguments: [false, true])
    func recoveryWarns(rollback: Bool) throws {
        let shop = try SagaShop(["card": .rejecting], child: Self.failing) {
            workflow, provider in
            try await workflow.start("pay", \Sales.sale, "child", input: "lamp", rollback: rollback)
            do {
                try await workflow.awaitRun("paid", \Sales.sale, "child")
            } catch is ActorError { try await workflow.pay(provider, by: "wallet") }
        }
        try shop.node.run(for: .minutes(5))
        #expect(try shop.status() == "completed")
        let purposes: [String] = try advice(for: "sale/child", in: shop)
        #expect(purposes.map { $0.contains(Self.warning) } == [true, true])
        #expect(try shop.send(.recover, .preview, to: "sale/child").contains(Self.warning))
        #expect(try shop.send(.recover, to: "sale/child").contains(Self.warning))
    }

    @Test("A run without a parent causes no warning")
    func independentRunNeedsNoWarning() throws {
        let shop = try SagaShop(["card": .rejecting], Self.failing)
        try shop.node.run(for: .minutes(5))
        let purposes: [String] = try advice(for: SagaShop.sale, in: shop)
        #expect(purposes.map { $0.contains(Self.warning) } == [false, false])
        #expect(try !shop.send(.recover).contains(Self.warning))
    }
}
