import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusTesting
import Testing

@testable import WorkflowTrials

@Suite("Branches whose results are not used")
struct UnusedBranchTests {
    /// Pays by card and then waits, while the other branch pays from the wallet after a minute.
    private static let race: Sale.Script = { workflow, provider in
        let card = Branch<Sale, NoOutput>("card") { branch in
            try await branch.pay(provider)
            try await branch.idle()
            return NoOutput()
        }
        let wallet = Branch<Sale, NoOutput>("wallet") { branch in
            try await branch.sleep("later", for: .minutes(1))
            try await branch.pay(provider, by: "wallet")
            return NoOutput()
        }
        _ = try await workflow.race("either", card, wallet)
    }

    @Test("W280: a losing branch is compensated as a whole, and the run can still be recovered")
    func loserIsCompensated() throws {
        let shop = try SagaShop { workflow, provider in
            let card = Branch<Sale, NoOutput>("card") { branch in
                try await branch.pay(provider)
                try await branch.idle()
                return NoOutput()
            }
            let timer = Branch<Sale, NoOutput>("timer") { branch in
                try await branch.sleep("later", for: .minutes(1))
                return NoOutput()
            }
            _ = try await workflow.race("either", card, timer)
            try await workflow.step("confirm") { if provider.state.price == 0 { throw Unretryable("no") } }
        }
        shop.provider.change { $0.price = 0 }
        try shop.node.run(for: .minutes(2))
        #expect(try shop.status() == "failed" && shop.paid() == 0)
        shop.provider.change { $0.price = 100 }
        try shop.send(.recover)
        #expect(try shop.status() == "completed" && shop.provider.balance == 0)
    }

    @Test("A crash at any record leaves only the winner's payment", arguments: 1...8)
    func crashKeepsDecision(records: Int) throws {
        let shop = try SagaShop([:], Self.race)
        shop.node.restart(crashingAfter: records)
        try shop.node.run(for: .minutes(2))
        #expect(try shop.status() == "completed" && shop.paid() == 100)
        #expect(shop.provider.open.map(\.service) == ["wallet"])
    }

    @Test("A checkpoint and `run(until:)` keep finished work")
    func finishedWorkStays() throws {
        let shop = try SagaShop { workflow, provider in
            _ = try await workflow.run("work", until: \.orders) { (work) -> NoOutput in
                try await work.pay(provider)
                try await work.idle()
                return NoOutput()
            }
            try await workflow.rollbackCheckpoint("stopped")
            try await workflow.withDeadline("limit", in: .minutes(1)) { body in
                try await body.pay(provider, by: "wallet")
                try await body.rollbackCheckpoint("paid")
                try await body.use("voucher", of: provider)
                try await body.idle()
            }
        }
        try shop.order("stop")
        try shop.node.run(for: .minutes(2))
        #expect(try shop.status() == "failed" && shop.provider.open.map(\.service) == ["card", "wallet"])
    }
}
