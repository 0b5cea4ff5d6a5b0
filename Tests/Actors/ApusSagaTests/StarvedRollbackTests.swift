import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Waits that must not starve a refund")
struct StarvedRollbackTests {
    /// Takes orders whose charges fail. The refund of an order named "slow" always asks for a long delay.
    private static let consumer: Sale.Script = { workflow, provider in
        try await workflow.consume("orders", from: \.orders) { scope, order in
            do {
                _ = try await scope.reversible("card", input: SagaProvider.Request(order: order.body)) {
                    try await provider.perform("card", $0, key: $1.idempotencyKey)
                } rollback: { request, step in
                    if request.order == "slow" { throw RetryAfter(.minutes(20), "processing") }
                    try await provider.reverse(request, key: step.idempotencyKey)
                }
            } catch is StepFailure {}
        }
    }

    @Test("W281: the delay that one rollback asks for postpones no other", arguments: [false, true])
    func adviceOfOneRollbackDelaysNoOther(isSlowFirst: Bool) throws {
        let shop = try SagaShop(["card": .rejecting, "refund": .rejecting], Self.consumer)
        for order in isSlowFirst ? ["slow", "lamp"] : ["lamp", "slow"] {
            try shop.order(order)
            try shop.node.run(for: .minutes(2))
        }
        shop.provider.set(["card": .rejecting])
        for _ in 0..<4 {
            try shop.order("slow")
            try shop.node.run(for: .seconds(30))
        }
        #expect(shop.provider.state.reversalCount == 1)
    }

    @Test("A single deferred rollback keeps the delay that it asks for")
    func singleRollbackKeepsItsDelay() throws {
        let shop = try SagaShop(["card": .rejecting, "refund": .busy], Self.consumer)
        try shop.order("lamp")
        shop.provider.set([:])
        try shop.node.run(for: .minutes(19))
        #expect(shop.provider.state.reversalCount == 0)
        try shop.node.run(for: .minutes(2))
        #expect(shop.provider.state.reversalCount == 1)
    }

    // MARK: Limits

    /// Charges a card under `limit`, and pays by wallet after five seconds.
    private static func limitedFallback(_ limit: StepLimit) -> Sale.Script {
        { workflow, provider in
            do {
                try await workflow.withDeadline("quick", in: .seconds(5)) { branch in
                    let request = SagaProvider.Request(order: "lamp")
                    _ = try await branch.reversible("card", input: request, limit: limit) {
                        try await provider.perform("card", $0, key: $1.idempotencyKey)
                    } rollback: {
                        try await provider.reverse($0, key: $1.idempotencyKey)
                    }
                    try await branch.idle()
                }
            } catch is StepFailure {
                try await workflow.pay(provider, by: "wallet")
            }
        }
    }

    @Test(
        "W281: a rollback that waits for a paused limit is deferred", arguments: [false, true])
    func pausedLimitDefers(restarts: Bool) throws {
        let script: Sale.Script = Self.limitedFallback(.concurrency("stripe", 3))
        let shop = try SagaShop(["card": .losesResponses], script)
        try shop.node.run(for: .seconds(5))
        if restarts { shop.node.restart() }
        try shop.node.run(for: .minutes(10))
        #expect(try shop.paid() == 100 && shop.owed().count == 1)
        #expect(shop.provider.state.reversalCount == 0)
        #expect(shop.node.roundCount < 5_000, "the checks of the limit must not keep the node busy")
        try shop.node.run(for: .minutes(12))
        #expect(try shop.owed().isEmpty && shop.status() == "completed" && shop.provider.balance == 100)
    }

    @Test("A rollback that waits for a busy limit is not deferred")
    func busyLimitDoesNotDefer() throws {
        let shop = try SagaShop([:], Self.limitedFallback(.rate("stripe", 1, per: .minutes(5))))
        try shop.node.run(for: .minutes(2))
        #expect(try shop.paid() == 0 && shop.owed().isEmpty)
        try shop.node.run(for: .minutes(5))
        #expect(try shop.status() == "completed" && shop.provider.balance == 100)
    }

    // MARK: Requests

    private struct Approver: DurableActor {
        struct Queues: Declarations { let approvals = CompletableQueue<String, Bool>() }

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.sleep("away", for: .days(9))
        }
    }

    private struct Bookings: Registry {
        var sale = Sale()
        let approver = Approver()
    }

    @Test("A compensation that waits for a request names it and the way out", arguments: [false, true])
    func unansweredRequestIsProblem(hasDeadline: Bool) throws {
        let provider = SagaProvider()
        let script: Sale.Script = { workflow, provider in
            try await workflow.withDeadline("booking", in: hasDeadline ? .seconds(5) : .days(1)) { branch in
                try await branch.pay(provider)
                _ = try await branch.request(
                    "approval", "lamp", to: \.approvals, of: \Bookings.approver, "ada", rollback: { _, _ in })
            }
        }
        let node = try SteppedNode(Bookings(sale: Sale(provider: provider, parent: script)))
        func problem() throws -> String? {
            try node.describe(SagaShop.sale)["problems"]?.elements?.first?["message"]?.string
        }
        try node.perform(.create(input: nil), on: "approver/ada")
        try node.perform(.create(input: nil), on: SagaShop.sale)
        #expect(try problem() == nil)
        if !hasDeadline { try node.command(.cancel(rollback: true), on: SagaShop.sale) }
        try node.run(for: .minutes(5))
        node.restart()
        let message: String = try #require(try problem())
        #expect(message.contains("booking/work/approval"))
        #expect(message.contains("apus queues cancel approver/ada --queue approvals"))
        guard
            case .document(let list) = try node.perform(
                .read(ListMessages(queue: "approvals")), on: "approver/ada")
        else { throw ActorError.internalError }
        let id: UInt64 = try #require(list["messages"]?.elements?.first?["id"]?.integer)
        try node.command(.cancelMessage(id, queue: "approvals"), on: "approver/ada")
        try node.run(for: .seconds(5))
        #expect(try provider.balance == 0 && problem()?.contains("approval") != true)
    }
}
