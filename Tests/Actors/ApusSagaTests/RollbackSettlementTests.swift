import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Settling owed rollbacks and paused steps")
struct RollbackSettlementTests {
    private func owing(
        _ script: @escaping Payer.Script, options: ActorOptions = ActorOptions()
    ) throws -> Billing {
        let billing = try Billing(script, options: options) { state in
            state.shipping = .rejecting
            state.refunding = .rejecting
        }
        if options.failedRollbacks == .owe { try billing.failRejectedRefunds() }
        return billing
    }

    private func completeFirstOwed(of billing: Billing) throws {
        let operation: String = try #require(try billing.owed.first?["operation"]?.string)
        try billing.settle(.completeStep("\(operation)/#0", result: nil))
    }

    @Test("W158: completing an owed rollback applies its commit once, and no refund", arguments: 0..<3, 0..<5)
    func owedRollbackIsCompleted(script: Int, records: Int) throws {
        let billing: Billing = try owing([Billing.saga, Billing.attempt, Billing.consumer][script])
        let status: String = ["failed", "waiting", "waiting"][script]
        billing.repair()
        billing.node.restart(crashingAfter: records)
        try completeFirstOwed(of: billing)
        #expect(try billing.state("credit") == 0 && billing.owed.isEmpty)
        #expect(try billing.refunds == [false] && billing.status == status)
    }

    @Test("Resolving says that it skips the commit")
    func resolutionNamesSkippedCommit() throws {
        let billing: Billing = try owing(Billing.saga)
        #expect(try billing.settle(.resolveRollback(nil), .preview).contains("use `complete` instead"))
        #expect(try billing.settle(.resolveRollback(nil)).contains("skips any `rollbackCommit:`"))
        #expect(try billing.state("credit") == 100 && billing.owed.isEmpty)
    }

    @Test(
        "W165: a loop replays an old iteration with its state, and then continues", arguments: [false, true])
    func owingIterationIsKept(finishes: Bool) throws {
        let script: Payer.Script = { workflow, service in
            let last: Int = try await workflow.loop("all", state: 0) { (iteration, count) -> LoopStep<Int> in
                if count == 2 || count == 5 {
                    let order: String = "\(count)"
                    _ = try await iteration.attempt("try", rollback: true) {
                        try await $0.buy(service, order)
                    }
                }
                try await iteration.countDelivery()
                count += 1
                if count == 10, !finishes { try await iteration.idle() }
                return count < 10 ? .again : .done(count)
            }
            try await workflow.turn("end") { $0.state.deliveries += last }
        }
        let billing: Billing = try owing(script, options: ActorOptions(retainedIterations: 1))
        #expect(try billing.entry("all/#3/count") == nil)
        billing.repair()
        try billing.send(.recover)
        #expect(try billing.refunds == [true, true] && billing.owed.isEmpty)
        #expect(try billing.state("deliveries") == (finishes ? 20 : 10))
        #expect(try billing.status == (finishes ? "completed" : "waiting"))
    }

    @Test("W158: a paused step is completed without an attempt, and the run stays paused", arguments: 0..<6)
    func pausedStepIsCompleted(records: Int) throws {
        let billing = try Billing(Billing.saga) { $0.charging = .busy }
        try billing.send(.pause(reason: ""))
        let attempts: UInt64 = try #require(try billing.entry("charge")?["attempts"]?.integer)
        try billing.node.run(for: .hours(2))
        billing.repair()
        #expect(throws: ActorError.self) {
            try billing.settle(.completeStep("charge", result: Payload("{}")))
        }
        billing.node.restart(crashingAfter: records)
        try billing.settle(.completeStep("charge", result: Payload(#""by phone""#)))
        #expect(try billing.status == "paused" && billing.state("credit") == 100)
        try billing.send(.resume)
        #expect(try billing.status == "completed" && billing.state("credit") == 100)
        #expect(try billing.entry("charge")?["attempts"]?.integer == attempts)
    }

    @Test("A paused reversible step is failed, and is reversed after the run resumes")
    func pausedStepIsFailed() throws {
        let shop = try SagaShop(["card": .losesResponses]) { try await $0.use("card", of: $1) }
        try shop.send(.pause(reason: ""))
        #expect(try shop.send(.failStep(nil)).contains("it is rolled back"))
        #expect(try shop.status() == "paused" && shop.provider.balance == 100)
        try shop.send(.resume)
        #expect(try shop.status() == "failed" && shop.provider.balance == 0)
    }

    @Test("A paused rollback is completed, and commits when the run resumes")
    func pausedRollbackIsCompleted() throws {
        let billing: Billing = try owing(Billing.saga, options: ActorOptions(failedRollbacks: .retry))
        try billing.send(.pause(reason: ""))
        billing.repair()
        try completeFirstOwed(of: billing)
        #expect(try billing.status == "paused")
        let error: Payload = try #require(try billing.owed.first?["error"])
        #expect(error["type"]?.string == "ReversedByHand")
        #expect(error["message"]?.string?.hasSuffix("resume the run to finish the rollback") == true)
        #expect(try billing.entry("charge/#0")?["rollbackState"]?.string == "rollingBack")
        try billing.send(.resume)
        #expect(try billing.status == "failed" && billing.state("credit") == 0 && billing.refunds == [false])
    }

    @Test("Failing a step says that its outcome is unknown, and whether it is rolled back")
    func failureNamesUnknownOutcome() throws {
        let billing = try Billing(Billing.saga) { $0.shipping = .busy }
        for options in [Steering.Options.preview, []] {
            let detail: String = try billing.settle(.failStep("ship"), options)
            #expect(detail.contains("outcome is unknown") && detail.contains("is not rolled back"))
        }
    }
}
