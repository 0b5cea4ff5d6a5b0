import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Skipping messages, and dead letters")
struct MessageSkipTests {
    private static let skip: ActorCommand = .skipMessage(nil, queue: nil)

    /// A random body of a consumer, which charges in nested scopes and then blocks.
    private indirect enum Work: Sendable {
        case charge
        case pause
        case sequence([Work])
        case join([Work])
        case loop(Work)
        /// Stands for code that traps. No replay may reach it after the skip.
        case blocked

        static func random(depth: Int, blocks: Bool, _ random: inout SplitMix64) -> Work {
            let choice: Int = .random(in: 0..<5, using: &random)
            if depth == 0 { return blocks ? .blocked : [.charge, .pause][choice % 2] }
            let last: Work = .random(depth: depth - 1, blocks: blocks, &random)
            switch choice {
            case 0: return last
            case 1: return .loop(last)
            case 2: return .join([last, .random(depth: depth - 1, blocks: false, &random)])
            default: return .sequence([.random(depth: depth - 1, blocks: false, &random), last])
            }
        }

        func run(_ name: String, in workflow: inout Workflow<Payer>, _ service: PaymentService) async throws {
            switch self {
            case .charge: _ = try await workflow.attempt(name) { try await $0.charge(service) }
            case .pause: try await workflow.sleep(name, for: .seconds(1))
            case .sequence(let parts):
                for (index, part) in parts.enumerated() {
                    try await part.run("\(name).\(index)", in: &workflow, service)
                }
            case .join(let parts):
                _ = try await workflow.forEach(name, over: Array(parts.indices)) {
                    try await parts[$1].run("branch", in: &$0, service)
                }
            case .loop(let body):
                _ = try await workflow.loop(name, state: 0, rollback: true) {
                    (iteration, count) -> LoopStep<Int> in
                    try await body.run("body", in: &iteration, service)
                    count += 1
                    return count < 2 ? .again : .done(count)
                }
            case .blocked:
                service.change { $0.price += 1 }
                try await workflow.sleep(name, for: .days(1))
            }
        }
    }

    @Test(
        "W157: a skip reverses all work of the message, and never runs the code that has blocked it",
        arguments: 0..<TestTier.choose(quick: 16, system: 200))
    func skipReversesWork(seed: Int) throws {
        var random = SplitMix64(seed: UInt64(seed))
        let work: Work = .random(depth: 4, blocks: true, &random)
        let billing = try Billing { workflow, service in
            try await workflow.consume("orders", from: \.orders) { scope, order in
                if order.body == "lamp" { try await work.run("work", in: &scope, service) }
                try await scope.countDelivery()
            }
        }
        try billing.node.send(#""desk""#, to: "orders", of: Billing.payer)
        try billing.node.run(for: seed.isMultiple(of: 2) ? .seconds(20) : .minutes(20))
        if seed % 5 == 0 { try billing.send(.pause(reason: "")) }
        // Only a hibernated run does not replay between this restart and the skip.
        if seed % 4 == 1 { billing.node.restart(crashingAfter: .random(in: 1...5, using: &random)) }
        let visits: Int = billing.service.state.price
        try billing.settle(.skipMessage(billing.messageID(at: "orders/#0/next"), queue: nil))
        try billing.send(.resume)
        try billing.node.run(for: .days(2))
        #expect(billing.service.state.price == visits, "\(work)")
        #expect(!billing.refunds.contains(false), "\(work)")
        #expect(try [billing.state("credit"), billing.state("deliveries")] == [0, 1], "\(work)")
        #expect(try [billing.owed.count, billing.deadLetters().count] == [0, 1], "\(work)")
    }

    @Test("A skipped message keeps its error, and returns with a corrected body of its type")
    func deadLetterIsCorrected() throws {
        let billing = try Billing(Billing.consumer) { $0.shipping = .busy }
        #expect(try billing.settle(Self.skip, .preview).contains("rolled back first"))
        #expect(try billing.settle(.skipMessage(1, queue: nil)).hasPrefix("the run holds only"))
        let held = try #require(
            try billing.entry("orders/#0/next")?["messages"]?.elements?.first?["id"]?.integer)
        #expect(try billing.send(.cancelMessage(held, queue: "orders")).contains("apus queues skip"))
        try billing.settle(Self.skip)
        #expect(try billing.entry("orders/#0/(handler)/ship")?["status"]?.string == "cancelled")
        #expect(try billing.send(.retryNow) == "no step is waiting for a retry")
        billing.node.restart()
        let letter: Payload = try #require(try billing.deadLetters().first)
        let expected: String = """
            {"error":{"type":"RetryAfter","message":"busy"},"step":"orders/#0/(handler)/ship","attempts":1,\
            "deliveries":1,"decision":"skipped by ada: ticket 7"}
            """
        #expect(letter["failure"]?.text == expected)
        billing.repair()
        let id = try #require(letter["id"]?.integer)
        #expect(throws: ActorError.self) {
            try billing.send(request: .redeliver(queue: "orders:failed", message: id, json: Payload("[]")))
        }
        try billing.send(request: .redeliver(queue: "orders:failed", message: id, json: Payload(#""desk""#)))
        #expect(billing.service.state.charges.filter(\.isDelivered).map(\.order) == ["desk"])
    }

    @Test("The rollback of a skipped message stays owed until a retry succeeds", arguments: [false, true])
    func rollbackStaysOwed(isRetrying: Bool) throws {
        let billing = try Billing(Billing.consumer) {
            $0.shipping = .busy
            $0.refunding = isRetrying ? .busy : .rejecting
        }
        try billing.settle(Self.skip)
        #expect(try billing.sendIfAllowed(.redeliver(queue: "orders:failed")) == nil)
        try billing.settle(Self.skip, .abandon)
        try billing.node.send(#""desk""#, to: "orders", of: Billing.payer)
        try billing.settle(Self.skip, .abandon)
        #expect(try billing.owed.map { $0["canRetry"]?.boolean } == [true, true])
        billing.repair()
        try billing.send(.recover)
        #expect(billing.refunds == [true, true])
        #expect(try billing.status == "waiting")
    }

    @Test("An owed rollback cannot be retried after its history is discarded")
    func discardedRollbackCannotBeRetried() throws {
        let billing = try Billing(Billing.consumer) { $0.shipping = .busy }
        try billing.settle(Self.skip, .abandon)
        try billing.send(.restart())
        #expect(try billing.owed.map { $0["canRetry"]?.boolean } == [false])
    }

    @Test("A plain loop continues with the state that it had before the skipped iteration")
    func loopKeepsItsState() throws {
        let billing = try Billing { workflow, service in
            let total: Int = try await workflow.loop("orders", state: 0, rollback: true) { iteration, count in
                count += 1
                let order: String = try await iteration.next("order", from: \.orders).body
                try await iteration.charge(service, for: order)
                if order == "bad" { try await iteration.idle() }
                return order == "last" ? .done(count) : .again
            }
            try await workflow.turn("total") { $0.state.deliveries = total }
        }
        try billing.node.send(#""bad""#, to: "orders", of: Billing.payer)
        try billing.settle(.skipMessage(billing.messageID(at: "orders/#1/order"), queue: nil))
        billing.node.restart()
        try billing.node.send(#""last""#, to: "orders", of: Billing.payer)
        #expect(try billing.state("deliveries") == 2)
        #expect(billing.refunds == [false, true, false])
    }

    @Test("Skipping one message of a batch returns the others")
    func otherMessagesReturn() throws {
        let billing = try Billing { workflow, _ in
            try await workflow.consume("orders", from: \.orders, upTo: 2, window: .seconds(5)) {
                scope, batch in
                if batch[0].body == "lamp" { try await scope.idle() }
                try await scope.countDelivery()
            }
        }
        try billing.node.send(#""desk""#, to: "orders", of: Billing.payer)
        let first = try billing.entry("orders/#0/next")?["messages"]?.elements?.first?["id"]?.integer
        try billing.settle(.skipMessage(first, queue: nil))
        try billing.node.run(for: .minutes(1))
        #expect(try billing.deadLetters().map { $0["body"]?.string } == ["lamp"])
        #expect(try billing.state("deliveries") == 1)
    }

    @Test("A repeated skip spares a healthy message, and the responses name the IDs to use")
    func healthyMessageIsSpared() throws {
        let script: Payer.Script = { workflow, service in
            try await workflow.consume("orders", from: \.orders) { scope, order in
                if order.body == "lamp" { try await scope.buy(service) }
                _ = try await scope.attempt("caught") {
                    try await $0.step("optional") { () -> Int in throw Unretryable("rejected") }
                }
                try await scope.step("slow", timeout: nil) { try await Task.sleep(for: .days(1)) }
            }
        }
        let billing = try Billing(script) { $0.shipping = .busy }
        try billing.node.send(#""desk""#, to: "orders", of: Billing.payer)
        let first: String = try billing.settle(Self.skip)
        let letter: UInt64 = try #require(try billing.deadLetters().first?["id"]?.integer)
        #expect(first.contains("new IDs: \(letter) in \"orders:failed\""))
        let healthy: UInt64 = try billing.messageID(at: "orders/#1/next")
        #expect(try billing.settle(Self.skip).contains("\(healthy) in \"orders\" anyway, pass --message"))
        #expect(try billing.deadLetters().count == 1)
    }

    @Test("A skip in a stalled run warns that its rollback can stay owed")
    func stalledRunIsSkipped() throws {
        let billing = try Billing { workflow, service in
            try await workflow.consume("orders", from: \.orders) { scope, _ in
                try await scope.turn("price \(service.state.price)") { _ in }
                try await scope.charge(service)
                try await scope.sleep("wait", for: .hours(1))
            }
        }
        billing.service.change { $0.price = 200 }
        try billing.node.run(for: .hours(2))
        #expect(try billing.status == "stalled")
        #expect(try billing.settle(Self.skip).contains("cannot replay stays owed"))
        #expect(try billing.status == "waiting")
        #expect(try billing.owed.count == 1)
        billing.service.change { $0.price = 100 }
        #expect(try billing.send(.recover).contains("if the code can replay it"))
        #expect(billing.refunds == [true])
    }

    @Test("W165: a skipped message's refund stays retryable behind a backlog", arguments: [false, true])
    func backlogKeepsRetries(waits: Bool) throws {
        let options = ActorOptions(retainedIterations: 2)
        let billing = try Billing(Billing.consumer, options: options) {
            $0.shipping = .busy
            $0.refunding = .rejecting
        }
        for _ in 0..<5 { try billing.node.send(#""desk""#, to: "orders", of: Billing.payer) }
        billing.service.change { $0.shipping = .up }
        #expect(try billing.settle(Self.skip).contains("`recover` can retry"))
        if !waits { try billing.failRejectedRefunds() }
        let error: String = try #require(try billing.owed.first?["error"]?["message"]?.string)
        #expect(error.contains("rejected"))
        #expect(error.contains("is being retried") == waits)
        #expect(try billing.node.json("run", "failure", of: Billing.payer) == nil)
        billing.repair()
        #expect(try !billing.send(.recover).contains("`resolve`"))
        #expect(try billing.refunds.first == true && billing.owed.isEmpty)
    }

    @Test("A user's scope with the name of the mark is neither a skip nor overwritten")
    func ownScopeIsNotMark() throws {
        let script: Payer.Script = { workflow, service in
            _ = try await workflow.loop("orders", state: 0, rollback: true) {
                (iteration, _) -> LoopStep<Int> in
                _ = try await iteration.next("order", from: \.orders)
                _ = try await iteration.attempt("(skipped)") {
                    try await $0.step("optional") { () -> Int in throw Unretryable("rejected") }
                }
                try await iteration.buy(service)
                return .done(0)
            }
        }
        let billing = try Billing(script) { $0.shipping = .busy }
        #expect(throws: ActorError.self) { try billing.settle(Self.skip) }
        billing.repair()
        try billing.node.run(for: .hours(2))
        #expect(try billing.status == "completed")
    }

    @Test("The history and the dead letter name the sender")
    func senderIsShown() throws {
        let billing = try Billing(Billing.consumer, queue: "never") { $0.shipping = .busy }
        var request = ActorRequest(
            target: try #require(ActorAddress(path: Billing.payer)),
            operation: .send(queue: "orders", body: Payload(#""desk""#), options: MessageOptions()))
        request.context = RequestContext(name: "shop")
        billing.node.host.submit(request) { _ in }
        try billing.node.run()
        let taken: Payload? = try billing.entry("orders/#0/next")?["messages"]?.elements?.first
        #expect(taken?["sender"]?.string == "shop")
        try billing.settle(Self.skip)
        #expect(try billing.deadLetters().first?["sender"]?.string == "shop")
    }

    @Test("A message outside a loop cannot be skipped")
    func messageOutsideLoopIsRejected() throws {
        let billing = try Billing { workflow, _ in
            _ = try await workflow.next("order", from: \.orders)
            try await workflow.idle()
        }
        let error = #expect(throws: ActorError.self) { try billing.settle(Self.skip) }
        #expect(error?.code == "not_recoverable")
    }

    @Test("A failed message keeps its error")
    func failureIsKept() throws {
        let billing = try Billing(Billing.consumer) { $0.shipping = .rejecting }
        let errors: [String?] = try billing.deadLetters().map { $0["failure"]?["error"]?["message"]?.string }
        #expect(errors == ["rejected"])
        #expect(throws: Never.self) { try billing.settle(Self.skip) }
    }
}
