import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@Suite("Messages that the finished scopes of a compensated branch have taken")
struct CompensatedMessageTests {
    /// The scope that takes the order, and has finished when the deadline passes.
    enum Scope: CaseIterable { case race, join, deadline, attempt, iteration }

    private static let take: Branch<Sale, NoOutput> = Branch("take") { branch in
        _ = try await branch.next("order", from: \.orders)
        return NoOutput()
    }

    private static func take(in scope: Scope, _ workflow: inout Workflow<Sale>) async throws {
        let idle = Branch<Sale, NoOutput>("idle") { branch in try await branch.idle() }
        switch scope {
        case .race: _ = try await workflow.race("inner", take, idle)
        case .join: _ = try await workflow.join("inner", take)
        case .deadline:
            try await workflow.withDeadline("inner", in: .days(1)) { branch in
                _ = try await branch.next("order", from: \.orders)
            }
        case .attempt:
            _ = try await workflow.attempt("inner") { try await $0.next("order", from: \.orders).body }
        case .iteration:
            _ = try await workflow.loop("inner", state: 0) { iteration, _ in
                .done(try await iteration.next("order", from: \.orders).body)
            }
        }
    }

    /// Runs `body` under a deadline that passes, and returns the shop with the number of its dead letters.
    private func miss(
        edition: Edition? = .v1, crashingAfter records: Int? = nil, _ body: @escaping Sale.Script
    ) throws -> (shop: SagaShop, letterCount: UInt64) {
        let shop = try SagaShop(edition: edition) { workflow, provider in
            do {
                try await workflow.withDeadline("checkout", in: .minutes(1)) { branch in
                    try await body(&branch, provider)
                    try await branch.sleep("confirmation", for: .days(1))
                }
            } catch is StepFailure {}
            try await workflow.sleep("end", for: .days(1))
        }
        try shop.order("lamp")
        shop.node.restart(crashingAfter: records)
        try shop.node.run(for: .minutes(2))
        shop.node.restart()
        #expect(try shop.status() == "sleeping")
        let problem: Payload? = try shop.node.describe(SagaShop.sale)["problems"]?.elements?.first
        let count: Substring? = problem?["message"]?.string?.split(separator: " ").first
        return (shop, count.flatMap { UInt64($0) } ?? 0)
    }

    @Test("W288: a refunded order becomes one dead letter, after any crash", arguments: Scope.allCases)
    func refundedOrderBecomesDeadLetter(scope: Scope) throws {
        for records in 0..<10 {
            let (shop, letterCount) = try miss(crashingAfter: records) { branch, provider in
                try await Self.take(in: scope, &branch)
                try await branch.pay(provider)
            }
            #expect(letterCount == 1 && shop.provider.balance == 0, "after \(records) records")
        }
    }

    @Test("W288: an order whose work stays in effect is no dead letter", arguments: Scope.allCases)
    func keptOrderIsNoDeadLetter(scope: Scope) throws {
        for hasEdition in [false, true] {
            let (shop, letterCount) = try miss(edition: hasEdition ? .v1 : nil) { branch, provider in
                try await Self.take(in: scope, &branch)
                try await branch.pay(provider)
                if hasEdition { try await branch.rollbackCheckpoint("paid") }
                try await branch.use("ship", of: provider)
            }
            #expect(letterCount == 0 && shop.provider.balance == 100)
        }
    }

    @Test("W288: a message that `consume` has handled is no dead letter")
    func handledOrderIsNoDeadLetter() throws {
        let (shop, letterCount) = try miss { branch, provider in
            try await branch.use("ship", of: provider)
            try await branch.consume("orders", from: \.orders) { scope, _ in try await scope.pay(provider) }
        }
        #expect(letterCount == 0 && shop.provider.balance == 100)
    }
}
