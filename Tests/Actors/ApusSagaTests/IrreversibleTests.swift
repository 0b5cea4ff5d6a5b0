import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("W320: irreversible steps")
struct IrreversibleTests {
    private static let cents: Int = 300

    /// Starts a run that pays, and then waits.
    private func payout(
        _ behaviors: [Bank.Behavior], retry: RetryPolicy = .default, looksUp: Bool = true
    ) throws -> (Billing, Bank) {
        let bank = Bank([Self.cents: behaviors])
        let billing = try Billing { workflow, _ in
            try await workflow.payOut(Self.cents, at: bank, retry: retry, looksUp: looksUp)
            try await workflow.idle()
        }
        return (billing, bank)
    }

    @Test("The result makes the earlier work final")
    func resultIsFinal() throws {
        let (billing, bank) = try payout([.accepts])
        #expect(try billing.entry("pay")?["irreversible"] == Payload("true"))
        try billing.send(.cancel(rollback: true))
        #expect(try billing.status == "cancelled" && billing.debited == Self.cents)
        #expect(bank.state.payments == [Self.cents] && bank.state.requestCount == 1)
    }

    @Test("A run that has lost the record of its payment finds the payment")
    func firstAttemptLooksUp() throws {
        let bank = Bank()
        for _ in 1...2 {
            let billing = try Billing { workflow, _ in try await workflow.payOut(Self.cents, at: bank) }
            #expect(try billing.status == "completed" && billing.debited == Self.cents)
            bank.forgetKeys()
        }
        #expect(bank.state.payments == [Self.cents])
    }

    @Test("A failed lookup uses no retry, and leaves the outcome known", arguments: [false, true])
    func failedLookUpIsNoAttempt(timesOut: Bool) throws {
        let bank = Bank([1: [timesOut ? .isSlow : .losesRequest, .accepts], Self.cents: [.rejects]])
        let billing = try Billing { workflow, _ in
            try await workflow.debit(Self.cents)
            try await workflow.irreversible("pay", input: Self.cents, retry: .never) {
                cents, attempt -> Int in
                try await bank.pay(cents, key: attempt.idempotencyKey)
            } lookUp: { _, _ in
                // The amount 1 stands for the search.
                _ = try await bank.pay(1, key: "search")
                return nil
            }
        }
        try billing.node.run(for: .minutes(1))
        #expect(try billing.status == "failed" && billing.debited == 0 && bank.state.requestCount == 3)
    }

    @Test("Attempts that were rejected or never sent let the earlier work be reversed")
    func rejectionReverses() throws {
        let (billing, bank) = try payout([.isUnreachable, .rejects])
        try billing.node.run(for: .seconds(5))
        #expect(try billing.status == "failed" && billing.debited == 0)
        #expect(bank.state.lookUpCount == 2)
    }

    @Test(
        "A step looks up its outcome before it gives up", arguments: [RetryPolicy.never, .upTo(1), .default])
    func lookUpCompletesStep(retry: RetryPolicy) throws {
        let (billing, bank) = try payout([.isSlow, .rejects], retry: retry)
        bank.change { $0.failingLookUps = 5 }
        try billing.node.run(for: .minutes(5))
        #expect(try billing.state("deliveries") == Self.cents && billing.debited == Self.cents)
        #expect(bank.state.payments == [Self.cents] && bank.state.lookUpCount == 7)
    }

    @Test("A step that finds nothing is in doubt", arguments: [false, true], ["complete", "fail", "repeat"])
    func operatorSettlesDoubt(looksUp: Bool, command: String) throws {
        let (billing, bank) = try payout([.losesRequest, .accepts], retry: .never, looksUp: looksUp)
        try billing.node.run(for: .hours(1))
        #expect(try billing.doubtfulTransfers.map(\.path) == ["pay"] && billing.debited == Self.cents)
        try billing.send(.cancel(rollback: true))
        try billing.node.run(for: .hours(1))
        #expect(try billing.status == "waiting" && billing.debited == Self.cents)
        switch command {
        case "complete": try billing.settle(.completeStep(nil, result: Payload("300")))
        case "fail": try billing.settle(.failStep(nil))
        default:
            var steering = Steering(.recover)
            steering.repeats = ["pay"]
            try billing.send(request: steering)
        }
        try billing.node.run(for: .seconds(1))
        #expect(try billing.status == (command == "fail" ? "failed" : "cancelled"))
        #expect(try billing.debited == (command == "fail" ? 0 : Self.cents))
        #expect(bank.state.payments == (command == "repeat" ? [Self.cents] : []))
    }

    @Test(
        "An operator's `fail` ends the attempts, and fails a step with an unknown outcome only from a doubt",
        arguments: [Bank.Behavior.isSlow, .losesResponse, .losesRequest, .isUnreachable], [false, true])
    func failingFindsOutFirst(behavior: Bank.Behavior, isPaused: Bool) throws {
        let (billing, bank) = try payout([behavior])
        if isPaused { try billing.send(.pause(reason: "")) }
        try billing.settle(.failStep("pay"))
        try billing.send(.resume)
        try billing.node.run(for: .minutes(1))
        #expect(bank.state.requestCount == 1)
        #expect(try billing.debited == (behavior == .isUnreachable ? 0 : Self.cents))
        let isInDoubt: Bool = behavior == .losesRequest || (isPaused && behavior != .isUnreachable)
        try #require(try billing.doubtfulTransfers.isEmpty != isInDoubt)
        guard behavior == .losesRequest else { return }
        #expect(try billing.settle(.failStep("pay")).contains("the work before the step can be reversed"))
        #expect(try billing.status == "failed" && billing.debited == 0)
    }

    @Test("An operator's `fail` puts a step in doubt whose lookup keeps failing")
    func failingEndsLookUps() throws {
        let (billing, bank) = try payout([.losesResponse], retry: .upTo(1))
        bank.change { $0.failingLookUps = .max }
        try billing.node.run(for: .minutes(1))
        let detail = try billing.settle(.failStep("pay"))
        #expect(try billing.doubtfulTransfers.map(\.path) == ["pay"], "\(detail)")
        #expect(try billing.debited == Self.cents)
    }

    @Test("A paused step that an operator completes makes the earlier work final")
    func pausedStepIsCompleted() throws {
        let (billing, _) = try payout([.losesResponse])
        try billing.send(.pause(reason: ""))
        try billing.settle(.completeStep(nil, result: Payload("300")))
        try billing.send(.cancel(rollback: true))
        #expect(try billing.status == "cancelled" && billing.debited == Self.cents)
    }

    @Test("A cancellation waits for the running attempt, after which a finished workflow completes")
    func cancellationAwaitsAttempt() throws {
        let bank = Bank([Self.cents: [.isSlow]])
        let billing = try Billing { workflow, _ in try await workflow.payOut(Self.cents, at: bank) }
        #expect(try billing.send(.cancel(rollback: true)).contains("when the outcome of \"pay\" is known"))
        #expect(try billing.status == "running")
        bank.respond()
        try billing.node.run(for: .seconds(1))
        #expect(try billing.status == "completed" && billing.debited == Self.cents)
        #expect(bank.state.requestCount == 1 && bank.state.lookUpCount == 1)
    }

    @Test(
        "A waiting cancellation or stop runs the turns that record the payment, and no later work",
        arguments: [false, true], ["end", "debit", "step"])
    func interruptionAwaitsRecord(isStop: Bool, sequel: String) throws {
        let bank = Bank([Self.cents: [.isSlow]])
        let body: @Sendable (inout Workflow<Payer>) async throws -> Void = { workflow in
            try await workflow.payOut(Self.cents, at: bank)
            try await workflow.turn("paid") { $0.state.deliveries += 1 }
            try await workflow.turn("booked") { $0.state.deliveries += 1 }
            if sequel == "end" { return }
            if sequel == "step" { try await workflow.step("mail") {} }
            if sequel == "debit" {
                try await workflow.turn("next") {
                    $0.state.credit -= 1
                } rollback: {
                    $0.state.credit += 1
                }
            }
            try await workflow.turn("late") { $0.state.deliveries = 0 }
        }
        let billing = try Billing { workflow, _ in
            guard isStop else { return try await body(&workflow) }
            try await workflow.run("work", until: \.never) { try await body(&$0) }
        }
        if isStop {
            try billing.node.send(#""stop""#, to: "never", of: Billing.payer)
        } else {
            try billing.send(.cancel(rollback: false))
        }
        bank.respond()
        try billing.node.run(for: .seconds(1))
        #expect(try billing.status == (isStop || sequel == "end" ? "completed" : "cancelled"))
        #expect(try billing.state("deliveries") == Self.cents + 2 && billing.debited == Self.cents)
    }

    @Test(
        "A stop or `failFast` waits for the turns after a payment in a nested branch",
        arguments: [false, true])
    func nestedBranchRecordsPayment(isStop: Bool) throws {
        let bank = Bank([Self.cents: [.isSlow]])
        let body: @Sendable (inout Workflow<Payer>) async throws -> Void = { workflow in
            _ = try await workflow.forEach("payees", over: [Self.cents]) { branch, cents in
                try await branch.payOut(cents, at: bank)
                try await branch.turn("paid") { $0.state.deliveries += 1 }
                try await branch.turn("booked") { $0.state.deliveries += 1 }
                try await branch.sleep("rest", for: .days(1))
            }
        }
        let billing = try Billing { workflow, _ in
            if isStop {
                try await workflow.run("work", until: \.never) { try await body(&$0) }
                return
            }
            _ = try await workflow.forEach("both", over: ["pay", "fail"], failFast: true) { branch, item in
                if item == "pay" { return try await body(&branch) }
                try await branch.idle()
                throw Unretryable("the order was withdrawn")
            }
        }
        try billing.node.send(#""stop""#, to: "never", of: Billing.payer)
        bank.respond()
        try billing.node.run(for: .seconds(1))
        #expect(try billing.status == (isStop ? "completed" : "failed"))
        #expect(try billing.state("deliveries") == Self.cents + 2 && billing.debited == Self.cents)
    }

    @Test(
        "A cancellation looks up an unknown outcome, and starts no attempt",
        arguments: [Bank.Behavior.losesResponse, .receivesLate, .isUnreachable], [false, true])
    func cancellationLooksUp(behavior: Bank.Behavior, isPaused: Bool) throws {
        let (billing, bank) = try payout([behavior, .accepts])
        if isPaused { try billing.send(.pause(reason: "")) }
        try billing.send(.cancel(rollback: true))
        try billing.node.run(for: .minutes(1))
        #expect(bank.state.requestCount == 1)
        #expect(try billing.status == (behavior == .receivesLate ? "waiting" : "cancelled"))
        #expect(try billing.debited == (behavior == .isUnreachable ? 0 : Self.cents))
    }

    @Test(
        "An expired key is used again only after a lookup has found nothing",
        arguments: [Bank.Behavior.losesResponse, .losesRequest], [false, true])
    func expiredKeyNeedsLookUp(behavior: Bank.Behavior, looksUp: Bool) throws {
        let (billing, bank) = try payout([behavior, .accepts], retry: .upTo(1), looksUp: looksUp)
        bank.change { $0.failingLookUps = 3 }
        try billing.outlastKeys(of: bank)
        try billing.node.run(for: .minutes(1))
        #expect(try billing.doubtfulTransfers.isEmpty == looksUp)
        #expect(bank.state.payments == (looksUp || behavior == .losesResponse ? [Self.cents] : []))
    }

    @Test("No command repeats an unsettled step, and no code destroys its actor")
    func unsettledStepBlocksRepetition() throws {
        let bank = Bank([Self.cents: [.losesRequest]])
        let billing = try Billing { workflow, _ in
            _ = try await workflow.forEach("all", over: ["pay", "destroy"]) { scope, item in
                if item == "pay" { return try await scope.payOut(Self.cents, at: bank) }
                try await scope.sleep("later", for: .seconds(1))
                try await scope.turn("destroy") { $0.destroy() }
            }
        }
        for options in [[], .rollback, .abandon] as [Steering.Options] {
            for command in [ActorCommand.restart(input: nil), .rewind(to: "all", isPreview: false)] {
                let error = #expect(throws: ActorError.self) { try billing.settle(command, options) }
                #expect(error?.message.contains("may have taken effect") == true)
            }
        }
        billing.node.confirmsPlans = false
        let refusal = #expect(throws: ActorError.self) {
            try billing.node.perform(.destroy, on: Billing.payer)
        }
        #expect(refusal?.message.contains("may have taken effect") == true)
        try billing.node.run(for: .seconds(2))
        #expect(try billing.entry("all/1/destroy")?["status"]?.string == "failed")
    }

    @Test("A restart needs no acceptance for a step that was rejected")
    func rejectedStepRestartsFreely() throws {
        let (billing, bank) = try payout([.rejects, .accepts])
        billing.node.confirmsPlans = false
        try #require(try billing.status == "failed")
        try billing.settle(.restart(input: nil), .rollback)
        try billing.node.run(for: .seconds(5))
        #expect(try billing.debited == Self.cents && bank.state.payments == [Self.cents])
    }

    @Test("A recovery and a redelivery need no acceptance for a rejected step", arguments: [false, true])
    func rejectedStepRepeatsFreely(consumes: Bool) throws {
        let bank = Bank([1: [.rejects, .accepts]])
        let billing = try Billing { workflow, _ in
            guard consumes else { return try await workflow.transfer(1, at: bank, retry: .never) }
            try await workflow.consume("orders", from: \.orders) { scope, _ in
                try await scope.transfer(1, at: bank, retry: .never)
            }
        }
        billing.node.confirmsPlans = false
        try #require(bank.state.payments.isEmpty)
        try billing.settle(
            consumes ? .redeliver(queue: "orders:failed", message: nil, to: nil, body: nil) : .recover)
        try billing.node.run(for: .seconds(5))
        #expect(bank.state.payments == [1])
    }

    @Test("A commit that throws stalls the run, and the earlier work stays")
    func failedCommitStalls() throws {
        let billing = try Billing { workflow, _ in
            try await workflow.debit(Self.cents)
            try await workflow.irreversible("pay", input: Self.cents) { _, _ in
            } commit: { _ in
                throw Unretryable("no room")
            }
        }
        #expect(try billing.status == "stalled")
        try billing.send(.cancel(rollback: true))
        #expect(try billing.status == "cancelled" && billing.debited == Self.cents)
    }

    @Test("A message whose handler has paid becomes a dead letter, although its queue has attempts")
    func paidMessageDoesNotReturn() throws {
        let bank = Bank()
        let script: Payer.Script = { workflow, _ in
            try await workflow.consume("orders", from: \.retried) { scope, _ in
                try await scope.payOut(Self.cents, at: bank)
                throw Unretryable("the receipt cannot be sent")
            }
        }
        let billing = try Billing(script, queue: "retried")
        try billing.node.run(for: .hours(3))
        #expect(try billing.deadLetters(of: "retried").count == 1 && billing.debited == Self.cents)
        #expect(bank.state.payments == [Self.cents])
    }

    @Test(
        "The run stalls where the result could not make the earlier work final",
        arguments: ["race", "deadline", "concurrent branch"])
    func misplacedStepStalls(place: String) throws {
        let bank = Bank()
        let billing = try Billing { workflow, _ in
            switch place {
            case "race":
                let branches: [Branch<Payer, Int>] = [1, 2].map { cents in
                    Branch("pay \(cents)") { branch in
                        try await branch.payOut(cents, at: bank)
                        return cents
                    }
                }
                _ = try await workflow.race("first", branches[0], branches[1])
            case "deadline":
                try await workflow.withDeadline("limit", in: .hours(1)) {
                    try await $0.payOut(Self.cents, at: bank)
                }
            default:
                try await workflow.debit(Self.cents)
                _ = try await workflow.forEach("all", over: [1, 2]) { try await $0.transfer($1, at: bank) }
            }
        }
        #expect(try billing.status == "stalled" && bank.state.requestCount == 0)
        #expect(billing.node.logLines(with: "is stalled").first?.contains(place) == true)
    }

    @Test(
        "A branch without its own debit stalls if any operation may have waited for a sibling's debit",
        arguments: ["wait", "sleep", "message", "turn", "step", "nothing"])
    func dependentBranchStalls(operation: String) throws {
        let bank = Bank()
        let billing = try Billing { workflow, _ in
            let buyer = Branch<Payer, Int>("buyer") { branch in
                try await branch.debit(1)
                return 1
            }
            let seller = Branch<Payer, Int>("seller") { branch in
                switch operation {
                case "wait": try await branch.wait("funded") { $0.credit < 0 }
                case "sleep": try await branch.sleep("funded", for: .seconds(1))
                case "message": _ = try await branch.next("funded", from: \.orders)
                case "turn": try await branch.turn("funded") { _ in }
                case "step": try await branch.step("funded") {}
                default: break
                }
                try await branch.transfer(1, at: bank)
                return 1
            }
            _ = try await workflow.join("both", buyer, seller)
        }
        try billing.node.run(for: .seconds(2))
        guard operation != "nothing" else {
            #expect(try billing.status == "completed" && bank.state.payments == [1])
            return
        }
        #expect(try billing.status == "stalled" && bank.state.requestCount == 0)
        #expect(billing.node.logLines(with: "is stalled").first?.contains("another branch") == true)
    }

    @Test("Branches that wait after their own debits pay independently")
    func independentBranchesPay() throws {
        let bank = Bank()
        let billing = try Billing { workflow, _ in
            let branches: [Branch<Payer, Int>] = [1, 2].map { cents in
                Branch("pay \(cents)") { branch in
                    try await branch.debit(cents)
                    try await branch.wait("debited") { $0.credit == -3 }
                    try await branch.transfer(cents, at: bank)
                    return cents
                }
            }
            _ = try await workflow.join("both", branches[0], branches[1])
        }
        #expect(try billing.status == "completed" && bank.state.payments.sorted() == [1, 2])
    }

    @Test(
        "A child stalls if its parent can reverse earlier work, until the step moves to the parent",
        arguments: ["plain", "checkpoint", "rollback", "debit", "deadline"])
    func reversibleChildStalls(form: String) throws {
        struct Payout: DurableActor {
            var bank: Bank?

            func run(_ workflow: inout Workflow<Self>) async throws {
                guard let bank else { return }
                try await workflow.irreversible("pay", input: 1) { cents, attempt -> Int in
                    try await bank.pay(cents, key: attempt.idempotencyKey)
                }
            }
        }
        struct Family: Registry {
            var payer = Payer()
            var payout = Payout()
        }
        let bank = Bank()
        func family(paysInParent: Bool) -> Family {
            let payer = Payer { workflow, _ in
                if form == "debit" || form == "checkpoint" { try await workflow.debit(1) }
                if form == "checkpoint" { try await workflow.rollbackCheckpoint("final") }
                if form == "deadline" {
                    try await workflow.withDeadline("soon", in: .days(1)) { body in
                        _ = try await body.start("child", \Family.payout, "p")
                    }
                } else {
                    try await workflow.start("child", \Family.payout, "p", rollback: form == "rollback")
                }
                try await workflow.awaitRun("end", \Family.payout, "p")
                if paysInParent { try await workflow.transfer(1, at: bank) }
            }
            return Family(payer: payer, payout: Payout(bank: paysInParent ? nil : bank))
        }
        let node = try SteppedNode(family(paysInParent: false))
        try node.send(#""lamp""#, to: "orders", of: Billing.payer)
        if form != "plain", form != "checkpoint" {
            #expect(try node.status(of: "payout/p") == "stalled" && bank.state.requestCount == 0)
            try node.deploy(family(paysInParent: true))
        }
        try node.run(for: .minutes(1))
        #expect(try node.status(of: Billing.payer) == "completed" && bank.state.payments == [1])
    }

    @Test("The step waits for format version 11")
    func stepAwaitsUpgrade() throws {
        let bank = Bank()
        let billing = try Billing({ workflow, _ in try await workflow.payOut(1, at: bank) }, format: .v10)
        #expect(try billing.status == "stalled" && bank.state.requestCount == 0)
    }

    @Test("A completed step that a deploy makes irreversible makes only the earlier work final")
    func deployAdoptsCompletedStep() throws {
        let shop = try SagaShop { workflow, provider in
            try await workflow.use("debit", of: provider)
            if provider.state.isDeployed {
                try await workflow.irreversible("pay", input: 1) { cents, _ in cents }
            } else {
                try await workflow.step("pay", input: 1) { cents, _ in cents }
            }
            try await workflow.use("fee", of: provider)
            try await workflow.idle()
        }
        try shop.node.run(for: .seconds(5))
        try shop.send(.pause(reason: "deploy"))
        shop.deploy()
        try shop.send(.cancel(rollback: true))
        try shop.node.run(for: .minutes(1))
        #expect(try shop.status() == "cancelled" && shop.provider.open.map(\.service) == ["debit"])
    }

    @Test("A plain step that a deploy makes irreversible keeps its key, and its errors count as unknown")
    func deployAdoptsStep() throws {
        let bank = Bank([Self.cents: [.losesResponse, .rejects]])
        let billing = try Billing { workflow, _ in
            try await workflow.debit(Self.cents)
            try await workflow.step("pay", input: Self.cents) {
                try await bank.pay($0, key: $1.idempotencyKey)
            }
        }
        let key: Payload? = try billing.entry("pay")?["idempotencyKey"]
        let payer = Payer { workflow, _ in try await workflow.payOut(Self.cents, at: bank) }
        try billing.node.deploy(Payers(payer: payer))
        try billing.node.run(for: .seconds(5))
        #expect(try billing.status == "completed" && billing.debited == Self.cents)
        #expect(try billing.entry("pay")?["idempotencyKey"] == key)
    }
}
