import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Warnings about deadlines and checkpoints")
struct CompensationWarningTests {
    /// Runs a script in two actors of one kind, and returns the logged lines that contain `text`.
    private func warnings(with text: String, _ script: @escaping Sale.Script) throws -> [String] {
        let shop = try SagaShop(["ship": .rejecting], child: script, script)
        try shop.node.perform(.create(input: nil), on: "sale/b")
        for actor in [SagaShop.sale, "sale/b"] where try shop.status(actor) == "waiting" {
            try shop.node.send(#""lamp""#, to: "orders", of: actor)
        }
        shop.node.restart()
        try shop.node.run(for: .minutes(5))
        return shop.node.logLines(with: text)
    }

    private static let failingDeadline: Sale.Script = { workflow, provider in
        try await workflow.withDeadline("quick", in: .minutes(1)) { branch in
            try await branch.pay(provider)
            try await branch.use("ship", of: provider)
        }
    }

    enum Reaction: CaseIterable { case fallBack, complete, fail, compensate, keep }

    @Test("A run that continues after the error of a deadline's body warns", arguments: Reaction.allCases)
    func caughtErrorWarns(reaction: Reaction) throws {
        let lines: [String] = try warnings(with: "attempt(") { workflow, provider in
            do {
                if reaction == .compensate {
                    _ = try await workflow.attempt("first", rollback: true) {
                        try await Self.failingDeadline(&$0, provider)
                    }
                } else {
                    try await Self.failingDeadline(&workflow, provider)
                }
            } catch is StepFailure where reaction != .fail {}
            if reaction == .keep { try await workflow.rollbackCheckpoint("kept") }
            if reaction != .complete { try await workflow.pay(provider, by: "wallet") }
        }
        #expect(lines.count == (reaction == .fallBack || reaction == .complete ? 1 : 0))
        #expect(lines.allSatisfy { $0.contains(#""quick""#) })
    }

    enum Charge: CaseIterable { case beforeDeadline, afterDeadline, beforeOuterCheckpoint }

    @Test("A compensation of work before a checkpoint in a deadline warns", arguments: Charge.allCases)
    func reversalBeforeCheckpointWarns(charge: Charge) throws {
        let lines: [String] = try warnings(with: "shipping/work/packed") { workflow, provider in
            if charge != .afterDeadline { try await workflow.pay(provider) }
            try await workflow.withDeadline("shipping", in: .minutes(1)) { branch in
                try await branch.rollbackCheckpoint("packed")
            }
            if charge == .beforeOuterCheckpoint { try await workflow.rollbackCheckpoint("final") }
            if charge == .afterDeadline { try await workflow.pay(provider) }
            _ = try await workflow.next("order", from: \.orders)
            try await workflow.sleep("pause", for: .minutes(1))
            throw Unretryable("the mail has failed")
        }
        #expect(lines.count == (charge == .beforeDeadline ? 1 : 0))
    }

    @Test(
        "A compensation of work before a checkpoint in `run(until:)` warns", arguments: [false, true])
    func reversalBeforeStoppableWorkWarns(isChargeFinal: Bool) throws {
        let lines: [String] = try warnings(with: "season/work/week") { workflow, provider in
            try await workflow.pay(provider)
            if isChargeFinal { try await workflow.rollbackCheckpoint("installed") }
            try await workflow.run("season", until: \.stops) { work in
                try await work.rollbackCheckpoint("week")
                try await work.use("ship", of: provider)
            }
        }
        #expect(lines.count == (isChargeFinal ? 0 : 1))
    }

    @Test(
        "A cancelled branch that returns a message from before a checkpoint warns", arguments: [false, true])
    func returnedMessageWarns(isTakenFirst: Bool) throws {
        let lines: [String] = try warnings(with: "checkout/work/paid") { workflow, provider in
            try await workflow.withDeadline("checkout", in: .minutes(1)) { branch in
                if !isTakenFirst { try await branch.rollbackCheckpoint("paid") }
                _ = try await branch.next("order", from: \.orders)
                try await branch.pay(provider)
                if isTakenFirst { try await branch.rollbackCheckpoint("paid") }
                try await branch.idle()
            }
        }
        #expect(lines.count == (isTakenFirst ? 1 : 0))
    }
}
