import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import WorkflowTrials

extension Workflow<Sale> {
    /// Charges in a step that has no rollback.
    fileprivate mutating func charge(_ provider: SagaProvider, retry: RetryPolicy = .upTo(1)) async throws {
        _ = try await step(
            "card", input: SagaProvider.Request(order: "lamp"), retry: retry, timeout: .seconds(5)
        ) {
            try await provider.perform("card", $0, key: $1.idempotencyKey)
        }
    }
}

@Suite("A command repeats or forgets only what its request names")
struct AcceptanceTests {
    enum Work: CaseIterable { case reversible, plain, child, consumer, loop }

    private static let saga: Sale.Script = { workflow, provider in
        try await workflow.use("card", of: provider)
        try await workflow.idle()
    }

    /// Reads a price, waits for an approval, and pays.
    private static let claim: Sale.Script = { workflow, provider in
        try await workflow.use("read", of: provider)
        _ = try await workflow.next("approval", from: \.jobs)
        try await workflow.use("card", of: provider)
        try await workflow.idle()
    }

    private func makeBusyShop(_ work: Work) throws -> SagaShop {
        let shop = try SagaShop(["ship": .hangs]) { workflow, provider in
            switch work {
            case .reversible: try await workflow.use("card", of: provider)
            case .plain: try await workflow.charge(provider)
            case .child: try await workflow.payInChild()
            case .consumer:
                try await workflow.consume("jobs", from: \.jobs) { (handler, _) -> Void in
                    try await handler.use("card", of: provider)
                    try await handler.use("ship", of: provider)
                }
            case .loop:
                try await workflow.loop("jobs", rollback: true) { (loop) -> Void in
                    _ = try await loop.next("job", from: \.jobs)
                    try await loop.use("card", of: provider)
                    try await loop.use("ship", of: provider)
                }
            }
            try await workflow.use("ship", of: provider)
        }
        try shop.node.send(#""lamp""#, to: "jobs", of: SagaShop.sale)
        shop.node.followCommandsWithSlowTurns()
        return shop
    }

    private func refusal(of operation: ActorRequest.Operation, in shop: SagaShop) throws -> ActorError? {
        shop.node.confirmsPlans = false
        do {
            try shop.node.perform(operation, on: SagaShop.sale)
            return nil
        } catch let error as ActorError where error.is(.acceptanceRequired) {
            return error
        }
    }

    private func needs(_ steering: Steering, in shop: SagaShop) throws -> Acceptance? {
        try refusal(of: .steer(steering), in: shop).flatMap(Acceptance.init(neededAfter:))
    }

    private func charges(in shop: SagaShop) -> Int { shop.provider.open.count { $0.service == "card" } }

    @Test("W300: a command on a busy actor is refused, or the ledger balances", arguments: Work.allCases)
    func commandIsRefusedOrBalances(work: Work) throws {
        let first: String = work == .child ? "pay" : "card"
        let commands: [Steering] = [
            Steering(performing: .cancel(rollback: nil)), Steering(.cancel(rollback: true)),
            Steering(.restart()),
            Steering(.restart(), options: .rollback), Steering(.rewind(to: first)),
            Steering(.rewind(to: first), options: .rollback), Steering(.recover),
        ]
        for operation in commands.map(ActorRequest.Operation.steer) + [.destroy] {
            let shop: SagaShop = try makeBusyShop(work)
            let effectCount: Int = shop.provider.state.effects.count
            if try refusal(of: operation, in: shop) != nil {
                #expect(try shop.status() == "running" && shop.provider.open.count == effectCount)
                continue
            }
            try #require(
                operation.definition.name != "destroy",
                "the deletion has forgotten the rollback of the shipment")
            let hasEnded: Bool = try shop.status() == "cancelled"
            let isListed: Bool = try !shop.owed().isEmpty
            let expected: Int = hasEnded && !isListed && work != .plain ? 0 : 1
            #expect(charges(in: shop) == expected, "\(operation)")
        }
    }

    @Test("A name accepts only its own operation, and the error lists complete commands")
    func namesAreChecked() throws {
        let shop = try SagaShop([:], Self.saga)
        let other: Steering = Steering(.restart()).with(options: [], repeating: ["ship"])
        #expect(try needs(other, in: shop) == Acceptance(repeats: ["card"]))
        let lines: [Substring] =
            try refusal(of: .steer(Steering(.restart())), in: shop)?.message
            .split(separator: "\n") ?? []
        #expect(
            lines.filter { $0.hasPrefix("  apus") } == [
                "  apus runs restart sale/a --rollback", "  apus runs restart sale/a --repeat card",
            ])
        #expect(try shop.send(.restart(input: nil), .preview).hasSuffix("; needs --repeat card"))
        #expect(try needs(other.with(options: [], repeating: ["card"]), in: shop) == nil)
        #expect(charges(in: shop) == 2)
    }

    @Test("A deletion discards a pending or an owed rollback only with its own option")
    func deletionNeedsOption() throws {
        let shop = try SagaShop(["refund": .rejecting], Self.saga)
        func needs(_ options: Steering.Options) throws -> Acceptance? {
            let error: ActorError? = try refusal(of: .delete(CommandCondition(options: options)), in: shop)
            return error.flatMap(Acceptance.init(neededAfter:))
        }
        #expect(try needs(.abandon) == Acceptance(noRollback: true))
        try shop.send(.cancel(rollback: true))
        #expect(try needs(.noRollback) == Acceptance(abandon: true))
        #expect(try needs(.abandon) == nil)
    }

    @Test("Only a step with a single attempt needs its name for `recover`", arguments: [false, true])
    func recoveryOfSingleAttempt(isSingle: Bool) throws {
        let shop = try SagaShop(["card": .hangs]) {
            try await $0.charge($1, retry: isSingle ? .never : .upTo(2))
        }
        try shop.node.run(for: .minutes(5))
        shop.node.restart()
        #expect(try needs(Steering(.recover), in: shop) == (isSingle ? Acceptance(repeats: ["card"]) : nil))
    }

    @Test(
        "A dead letter needs the names of its unreversed work",
        arguments: [SagaProvider.Health.up, .hangs, .rejecting], [FormatVersion.v10, .current])
    func redeliveryNamesWork(health: SagaProvider.Health, format: FormatVersion) throws {
        let shop = try SagaShop(["card": health, "ship": .rejecting], format: format) { workflow, provider in
            try await workflow.consume("jobs", from: \.jobs) { (handler, _) -> Void in
                try await handler.charge(provider, retry: .upTo(2))
                try await handler.use("ship", of: provider)
            }
        }
        try shop.node.send(#""lamp""#, to: "jobs", of: SagaShop.sale)
        try shop.node.run(for: .minutes(5))
        let recorded: [String]? = health == .rejecting ? nil : ["card"]
        let names: [String]? = try needs(Steering(.redeliver(queue: "jobs:failed")), in: shop)?.repeats
        #expect(names == (format == .v10 ? ["*"] : recorded))
    }

    @Test("A child that its parent starts again stays paused")
    func restartedChildStaysPaused() throws {
        let child: Sale.Script = { workflow, _ in try await workflow.idle() }
        let shop = try SagaShop(child: child) { workflow, _ in
            try await workflow.start("pay", \Sales.sale, "child", input: "lamp")
            try await workflow.idle()
        }
        try shop.send(.pause(reason: "audit"), to: "sale/child")
        let firstRun: String? = try shop.node.json("run", "id", of: "sale/child")
        try shop.send(.rewind(to: "pay", isPreview: false))
        #expect(try shop.node.json("run", "id", of: "sale/child") != firstRun)
        #expect(try shop.status("sale/child") == "paused")
        try shop.send(.resume, to: "sale/child")
        #expect(try shop.status("sale/child") == "waiting")
    }

    @Test(
        "A used message returns only by choice, and a paused run stays paused",
        arguments: [Steering.Command.restart(), .rewind(to: "read")], [false, true])
    func usedMessageNeedsChoice(command: Steering.Command, rollsBack: Bool) throws {
        for choice: Steering.Options in [.discardMessages, .redeliverMessages] {
            let shop = try SagaShop([:], Self.claim)
            try shop.node.send(#""yes""#, to: "jobs", of: SagaShop.sale)
            try shop.send(.pause(reason: "audit"))
            let plain: Steering = Steering(command).with(
                options: rollsBack ? .rollback : [], repeating: ["*"])
            #expect(try needs(plain, in: shop) == Acceptance(messages: true))
            #expect(try needs(plain.with(options: choice), in: shop) == nil)
            shop.node.restart()
            try shop.node.run(for: .minutes(5))
            #expect(try shop.status() == "paused" && shop.provider.state.effects.count == 2)
            try shop.send(.resume)
            #expect(try shop.status() == "waiting")
            #expect(charges(in: shop) == (rollsBack ? 0 : 1) + (choice == .redeliverMessages ? 1 : 0))
        }
    }
}
