import Apus
import ApusBase
import ApusProtocol
import ApusTesting
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

/// An actor whose stored state cannot be decoded once its text is "unreadable".
private struct Note: DurableActor {
    struct Text: Codable, Sendable {
        var value: String = ""

        init() {}

        init(from decoder: any Decoder) throws {
            value = try decoder.container(keyedBy: CodingKeys.self).decode(String.self, forKey: .value)
            if value == "unreadable" { throw Unretryable("the text is unreadable") }
        }
    }

    struct State: DurableState { var text: Text = Text() }
    struct Actions: Declarations {
        let write = Action<String, NoOutput> { turn, text in turn.state.text.value = text }
    }
}

private struct Notes: Registry { let note = Note() }

@Suite("Advice, previews and wake times that derive from a plan")
struct AdviceTests {
    private func advises(_ member: String, _ billing: Billing) throws -> Bool? {
        try billing.read(ReadAdvice())[member]?.boolean
    }

    @Test("A run that has skipped a message can still be recovered", arguments: [false, true])
    func skipDoesNotPreventRecovery(restartsNode: Bool) throws {
        let script: Payer.Script = { workflow, service in
            try await workflow.consume("orders", from: \.orders) { (scope, order) -> LoopStep<NoOutput> in
                if order.body == "last" { return .done }
                try await scope.buy(service, order.body)
                return .again
            }
            try await workflow.step("report") { try PaymentService.require(service.state.charging) }
        }
        let billing = try Billing(script) { $0.shipping = .busy }
        #expect(try billing.read(ReadAdvice())["heldMessages"]?.elements?.count == 1)
        try billing.settle(.skipMessage(nil, queue: nil))
        billing.service.change { $0.charging = .rejecting }
        try billing.node.send(#""last""#, to: "orders", of: Billing.payer)
        if restartsNode { billing.node.restart() }
        #expect(try advises("canContinue", billing) == true)
        #expect(try billing.send(.recover, .preview) == #"the run would retry "report""#)
        #expect(try billing.status == "failed")
        billing.repair()
        #expect(try billing.send(.recover) == #"the run will retry "report""#)
        #expect(try billing.status == "completed")
    }

    @Test("A rewind is advised if a restart would repeat work before a checkpoint")
    func rewindKeepsEarlierWork() throws {
        let saga = try Billing(Billing.saga) { $0.shipping = .rejecting }
        #expect(try saga.status == "failed" && saga.read(ReadAdvice())["rewindTarget"] == nil)
        let subscription = try Billing { workflow, service in
            _ = try await workflow.attempt("first") { try await $0.buy(service) }
            try await workflow.rollbackCheckpoint("paid")
            try await workflow.charge(service, for: "desk")
            try await workflow.step("confirm") { throw Unretryable("rejected") }
        }
        #expect(try subscription.read(ReadAdvice())["rewindTarget"]?.string == "charge")
        try subscription.send(.rewind(to: "charge"), .rollback)
        #expect(subscription.service.state.charges.map(\.order) == ["lamp", "desk", "desk"])
    }

    @Test("An advised rewind repeats the failed branch of a join", arguments: ["card", "wallet"])
    func rewindRepeatsFailedBranch(failing: String) throws {
        let shop = try SagaShop([failing: .rejecting]) { workflow, provider in
            try await workflow.step("quote") {}
            _ = try await workflow.join(
                "both", Branch("a") { try await $0.use("card", of: provider) },
                Branch("b") { try await $0.use("wallet", of: provider) })
        }
        let rewind: [String] = try #require(try shop.remedies(forFailed: SagaShop.sale).first)
        #expect(rewind.suffix(2) == ["--to", "both"])
        shop.provider.set([:])
        try shop.follow(rewind)
        #expect(try shop.status() == "completed" && shop.provider.balance == 200)
    }

    @Test("A rewind is advised first after a deadline has failed the run", arguments: [false, true])
    func rewindRepeatsDeadline(passes: Bool) throws {
        let shop = try SagaShop(["ship": passes ? .hangs : .rejecting]) { workflow, provider in
            try await workflow.use("card", of: provider)
            try await workflow.rollbackCheckpoint("paid")
            try await workflow.withDeadline("booking", in: .seconds(5)) { (body) -> Void in
                if passes { try await body.use("wallet", of: provider) }
                _ = try await body.step("ship") {
                    try await provider.perform("ship", SagaProvider.Request(order: "lamp"), key: "ship")
                }
            }
        }
        try shop.node.run(for: .minutes(5))
        let remedies: [[String]] = try shop.remedies(forFailed: SagaShop.sale)
        let rewind: [String] = try #require(remedies.first)
        #expect(rewind.suffix(2) == ["--to", "booking"])
        // Changed code could handle the timeout.
        #expect(remedies.contains { $0[1] == "recover" } == passes)
        shop.provider.set([:])
        try shop.follow(rewind)
        #expect(try shop.status() == "completed" && shop.provider.balance == (passes ? 200 : 100))
    }

    @Test("A deadline that has not ended the run is no target of a rewind", arguments: [false, true])
    func earlierDeadlineIsKept(passes: Bool) throws {
        let shop = try SagaShop { workflow, _ in
            _ = try await workflow.attempt("try") { scope in
                try await scope.withDeadline("booking", in: .seconds(5)) { (body) -> Void in
                    if passes { try await body.idle() }
                }
            }
            if passes { try await workflow.step("fallback") {} }
            throw Unretryable("a bug")
        }
        try shop.node.run(for: .minutes(5))
        #expect(
            try shop.remedies(forFailed: SagaShop.sale).map { $0[1] } == ["recover", "restart", "cancel"])
    }

    @Test("A child that has missed its deadline is started again, and not recovered")
    func lateChildIsNotRecovered() throws {
        let late: Sale.Script = { workflow, _ in
            try await workflow.withDeadline("booking", in: .seconds(5)) { try await $0.idle() }
        }
        let shop = try SagaShop(child: late) { workflow, _ in
            try await workflow.start("pay", \Sales.sale, "child", input: "lamp", endOfParent: .cancels)
            try await workflow.awaitRun("paid", \Sales.sale, "child")
        }
        try shop.node.run(for: .minutes(5))
        #expect(try shop.remedies(forFailed: SagaShop.sale).first?.suffix(2) == ["--to", "pay"])
    }

    @Test("The plan of a deletion names unfinished work, and advice reports it")
    func deletionNamesUnfinishedWork() throws {
        let billing = try Billing(Billing.plainLoop) { $0.shipping = .busy }
        func consequences() throws -> [String] {
            try billing.read(ReadDeletionPlan())["consequences"]?.elements?.compactMap(\.string) ?? []
        }
        for order in ["desk", "sofa"] {
            try billing.node.send("\"\(order)\"", to: "orders", of: Billing.payer)
        }
        #expect(try consequences().contains { $0.hasPrefix("these messages are lost while the run handles") })
        try billing.settle(.failStep(nil))
        #expect(
            try consequences() == [
                #"these waiting messages are lost: 2 in "orders""#,
                #"these dead letters are lost: 1 in "orders:failed""#,
            ])
        #expect(try advises("canContinue", billing) == false)
        for queue in ["orders", "orders:failed"] {
            #expect(try advises("hasUnfinishedWork", billing) == true)
            try billing.send(.purge(queue: queue))
        }
        #expect(try advises("hasUnfinishedWork", billing) == false)
    }

    @Test("The preview of a redelivery respects the queue's capacity")
    func redeliveryRespectsCapacity() throws {
        let script: Payer.Script = { workflow, service in
            try await workflow.consume("asks", from: \.asks) { try await $0.buy(service, $1.body) }
        }
        let billing = try Billing(script, queue: "asks") { $0.shipping = .rejecting }
        for order in ["desk", "sofa"] { try billing.node.send("\"\(order)\"", to: "asks", of: Billing.payer) }
        try billing.send(.pause(reason: ""))
        let command = Steering.Command.redeliver(queue: "asks:failed")
        let outcome: String =
            #"moved from queue "asks:failed" to queue "asks"; repeat the command for the other 1"#
        #expect(try billing.send(command, .preview) == "2 messages would be \(outcome)")
        #expect(try billing.send(command) == "2 messages were \(outcome)")
        let error = #expect(throws: ActorError.self) { try billing.send(command, .preview) }
        #expect(error?.is(.queueFull) == true)
    }

    @Test("A preview reports that a parked actor rejects the command")
    func previewNamesObstacle() throws {
        let billing = try Billing(Billing.consumer)
        try billing.send(.park(reason: "audit"))
        for command in [Steering.Command.cancel(rollback: false), .restart(), .rewind(to: "open")] {
            #expect(try billing.send(command, .preview).contains("; the command is rejected for now: "))
            #expect(throws: ActorError.self) { try billing.send(command) }
        }
    }

    @Test("A release is advised only if the actor accepts it", arguments: [false, true])
    func releaseIsAdvisedIfAccepted(isUnreadable: Bool) throws {
        let node = try SteppedNode(Notes())
        try node.call("write", isUnreadable ? #""unreadable""# : #""readable""#, on: "note/a")
        node.restart()
        if isUnreadable {
            #expect(throws: ActorError.self) { try node.call("write", #""again""#, on: "note/a") }
            #expect(throws: ActorError.self) { try node.command(.release, on: "note/a") }
        } else {
            try node.command(.park(reason: "audit"), on: "note/a")
        }
        #expect(try node.status(of: "note/a") == "parked")
        #expect(
            try node.commands(for: .parked, of: "note/a") == [isUnreadable ? "actors show" : "actors release"]
        )
    }

    @Test(
        "A quarantined actor is not advised to run its code",
        arguments: [ProblemReason.owedRollback, .failedSchedule])
    func quarantineEndsFirst(reason: ProblemReason) throws {
        let subject: ProblemExample.Subject =
            reason == .owedRollback ? .rollback(7, operation: "charge", canRetry: true) : .schedule("daily")
        let address: ActorAddress = try #require(ActorAddress(path: "note/a"))
        var example = ProblemExample(address, status: .quarantined, subject: subject)
        example.advice = ReadAdvice.Output()
        #expect(example.remedies(for: reason).map(\.command) == ["apus runs recover note/a"])
    }

    @Test("A cancelled consumer is advised to restart before it redelivers")
    func restartPrecedesRedelivery() throws {
        let shop = try SagaShop { workflow, _ in try await workflow.idle() }
        let letter: ProblemExample.Subject = .deadLetter(1, queue: "orders:failed")
        #expect(try shop.node.commands(for: .deadLetters, letter, of: SagaShop.sale)[1] == "queues redeliver")
        try shop.send(.cancel(rollback: true))
        let commands: [String] = try shop.node.commands(for: .deadLetters, letter, of: SagaShop.sale)
        #expect(commands.prefix(3) == ["queues show", "runs restart", "queues redeliver"])
    }

    @Test("The advice to settle a rollback says who corrects the actor's state", arguments: [false, true])
    func settlementNamesStateChange(canRetry: Bool) throws {
        let address: ActorAddress = try #require(ActorAddress(path: "note/a"))
        let remedy: Remedy = ProblemExample.settlement(
            ofRollback: 7, of: "charge", canRetry: canRetry, at: address)
        #expect(remedy.purpose.contains("correct the actor's state"))
        #expect(remedy.purpose.contains("do not correct") == remedy.arguments.contains("complete"))
    }

    @Test("A preview does not postpone expiry", arguments: [false, true])
    func previewDoesNotRenewRetention(staysAwake: Bool) throws {
        let node = try SteppedNode.lockers(staysAwake: staysAwake)
        try node.send("1", to: "jobs", of: "locker/a")
        try node.run(for: .days(2))
        let recordCount: Int = node.store.recordCount
        for command in [
            Steering.Command.cancel(rollback: false), .restart(), .recover, .purge(queue: "jobs"),
        ] {
            try node.perform(.steer(Steering(command, options: .preview)), on: "locker/a")
        }
        #expect(node.store.recordCount == recordCount)
        try node.run(for: .days(2))
        #expect(try !node.exists("locker/a"))
    }

    @Test("An actor expires after a command has removed its timer", arguments: [false, true], [false, true])
    func commandDerivesWakeTime(staysAwake: Bool, purges: Bool) throws {
        let node = try SteppedNode.lockers(staysAwake: staysAwake)
        if purges {
            let options = MessageOptions(delayMillis: 100 * 86_400_000)
            try node.perform(.send(queue: "jobs", body: Payload("1"), options: options), on: "locker/a")
        } else {
            try node.call("remind", "2400", on: "locker/a")
        }
        try node.run(for: .hours(1))
        try node.command(purges ? .purge(queue: "jobs") : .unschedule(name: "reminder"), on: "locker/a")
        try node.run(for: Locker.period + .hours(2))
        #expect(try !node.exists("locker/a"))
    }

    @Test("A command on a hibernated actor keeps the run's own timers", arguments: [false, true])
    func commandKeepsOtherTimers(sleeps: Bool) throws {
        let billing = try Billing { workflow, _ in
            _ = try await workflow.next("first", from: \.orders)
            if sleeps {
                try await workflow.sleep("rest", for: .hours(5))
            } else {
                _ = try await workflow.next("second", from: \.orders)
            }
            try await workflow.countDelivery()
        }
        for hours: UInt64 in sleeps ? [] : [2, 5] {
            let options = MessageOptions(delayMillis: hours * 3_600_000)
            let reply = try billing.node.perform(
                .send(queue: "orders", body: Payload(#""desk""#), options: options), on: Billing.payer)
            guard case .accepted(let id) = reply, hours == 2 else { continue }
            try billing.node.run(for: .minutes(10))
            try billing.send(.cancelMessage(id, queue: "orders"))
        }
        try billing.node.run(for: .hours(1))
        try #require(try billing.node.describe(Billing.payer)["awake"]?.boolean == false)
        try billing.send(.keep)
        try billing.node.run(for: .hours(3))
        #expect(try billing.state("deliveries") == 0)
        try billing.node.run(for: .hours(1))
        #expect(try billing.state("deliveries") == 1)
    }
}
