import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import WorkflowTrials

@Suite("Advice for commands that repeat finished work")
struct RepeatedWorkAdviceTests {
    /// The scope around the finished work and the failure.
    enum Scope: CaseIterable { case none, deadline, until, join }
    /// The reason why the failure does not reverse a charge.
    enum Work: CaseIterable { case checkpoint, noRollback, loop, prunedLoop, handledMessage }

    private static func charge(
        _ work: Work, in workflow: inout Workflow<Sale>, _ provider: SagaProvider
    ) async throws {
        switch work {
        case .checkpoint:
            try await workflow.use("card", of: provider)
            try await workflow.rollbackCheckpoint("paid")
        case .noRollback:
            _ = try await workflow.step("card", input: SagaProvider.Request(order: "lamp")) {
                try await provider.perform("card", $0, key: $1.idempotencyKey)
            }
        case .loop, .prunedLoop:
            let last: Int = work == .loop ? 1 : 4
            _ = try await workflow.loop("months", state: 0) { (month, number) -> LoopStep<Int> in
                if number == 0 { try await month.use("card", of: provider) }
                try await month.rollbackCheckpoint("paid")
                number += 1
                return number == last ? .done(number) : .again
            }
        case .handledMessage:
            try await workflow.consume("orders", from: \.orders) { (handler, _) -> LoopStep<NoOutput> in
                try await handler.use("card", of: provider)
                return .done
            }
        }
    }

    private func makeFailedShop(_ scope: Scope, _ work: Work) throws -> SagaShop {
        let body: Sale.Script = { workflow, provider in
            try await Self.charge(work, in: &workflow, provider)
            try await workflow.use("ship", of: provider)
        }
        let options = ActorOptions(retainedIterations: 2)
        let shop = try SagaShop(["ship": .rejecting], options: options) { workflow, provider in
            try await workflow.step("quote") {}
            switch scope {
            case .none: try await body(&workflow, provider)
            case .deadline:
                try await workflow.withDeadline("limit", in: .hours(1)) { try await body(&$0, provider) }
            case .until: try await workflow.run("season", until: \.stops) { try await body(&$0, provider) }
            case .join:
                _ = try await workflow.join(
                    "both", Branch("a") { try await body(&$0, provider) },
                    Branch("b") { try await $0.step("mail") {} })
            }
        }
        if work == .handledMessage { try shop.order("lamp") }
        return shop
    }

    private func example(in shop: SagaShop) throws -> ProblemExample {
        var example = ProblemExample(try #require(ActorAddress(path: SagaShop.sale)), status: .failed)
        try shop.addAdvice(to: &example)
        return example
    }

    @Test(
        "W300: an advised command is refused, or charges once", arguments: Scope.allCases, Work.allCases)
    func adviceChargesOnce(scope: Scope, work: Work) throws {
        let shop: SagaShop = try makeFailedShop(scope, work)
        try #require(try shop.status() == "failed")
        let remedies: [Remedy] = try example(in: shop).remedies(for: .failed)
        for remedy in remedies where remedy.arguments[1] != "show" {
            let copy: SagaShop = try makeFailedShop(scope, work)
            copy.provider.set([:])
            copy.node.confirmsPlans = false
            do {
                try copy.follow(remedy.arguments)
            } catch let error as ActorError where error.is(.acceptanceRequired) {
                #expect(try copy.status() == "failed")
            }
            #expect(copy.provider.open.count { $0.service == "card" } == 1, "\(remedy)")
        }
    }

    @Test("A rewind is advised if a restart would start a finished child again")
    func rewindKeepsChild() throws {
        let shop = try SagaShop(["ship": .rejecting]) { workflow, provider in
            try await workflow.payInChild()
            try await workflow.rollbackCheckpoint("final")
            try await workflow.use("ship", of: provider)
        }
        #expect(try shop.remedies().first?.suffix(2) == ["--to", "ship"])
    }

    @Test("The wait for a child is no external effect")
    func awaitedChildIsNoEffect() throws {
        let shop = try SagaShop { workflow, _ in try await workflow.payInChild() }
        let preview: String = try shop.send(.restart(input: nil), [.rollback, .preview])
        #expect(preview.contains(#""pay""#) && !preview.contains(#""paid""#))
    }
}
