import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Destroying an actor whose rollbacks are due or owed")
struct DestructionTests {
    private static let outage: [String: SagaProvider.Health] = ["card": .rejecting, "refund": .rejecting]

    /// The part of the run that calls `destroy()`.
    enum Site: CaseIterable { case turn, commit, branch, rollbackTurn, rollbackCommit }

    private static func script(destroyingIn site: Site) -> Sale.Script {
        { workflow, provider in
            if site == .rollbackTurn {
                try await workflow.turn("open") { _ in
                } rollback: {
                    $0.destroy()
                }
            }
            if site == .rollbackCommit {
                try await workflow.reversible("open", input: NoInput()) { _, _ in
                } commit: { _ in
                } rollback: { _, _ in
                } rollbackCommit: {
                    $0.destroy()
                }
            }
            do {
                try await workflow.use("card", of: provider)
            } catch is StepFailure {}
            switch site {
            case .turn: try await workflow.turn("done") { $0.destroy() }
            case .commit:
                try await workflow.step("done") {
                    provider.change { $0.price += 1 }
                } commit: {
                    $0.destroy()
                }
            case .branch:
                try await workflow.withDeadline("end", in: .days(1)) { branch in
                    try await branch.turn("done") { $0.destroy() }
                }
            case .rollbackTurn, .rollbackCommit: throw Unretryable("the order has failed")
            }
        }
    }

    private func exists(_ path: String, on node: SteppedNode) throws -> Bool {
        let result = try node.submit(.describe, to: path)
        try node.run()
        guard case .failure(let error)? = result() else { return true }
        #expect(error.is(.actorNotFound))
        return false
    }

    @Test(
        "W287: the actor remains until its deferred rollback has succeeded or is resolved",
        arguments: Site.allCases, [false, true])
    func destructionWaits(site: Site, resolves: Bool) throws {
        for restarts in [false, true] {
            let shop = try SagaShop(Self.outage, Self.script(destroyingIn: site))
            try shop.node.run(for: .minutes(3))
            if restarts { shop.node.restart() }
            try #require(try exists(SagaShop.sale, on: shop.node))
            let owed: Payload = try #require(try shop.owed().first { $0["operation"]?.string == "card" })
            if resolves {
                try shop.send(.resolveRollback(owed["id"]?.integer))
            } else {
                shop.provider.set([:])
            }
            try shop.node.run(for: .minutes(3))
            #expect(try !exists(SagaShop.sale, on: shop.node))
            #expect(shop.provider.state.reversalCount == (resolves ? 0 : 1))
            #expect(shop.provider.state.price == (site == .commit ? 101 : 100))
        }
    }

    @Test("W287: a crash after any record leaves the actor destroyed and its charge refunded")
    func destructionSurvivesCrashes() throws {
        for site in Site.allCases {
            for records in 0..<12 {
                let shop = try SagaShop(Self.outage, Self.script(destroyingIn: site))
                try shop.node.run(for: .minutes(1))
                shop.provider.set([:])
                shop.node.restart(crashingAfter: records)
                try shop.node.run(for: .minutes(5))
                #expect(try !exists(SagaShop.sale, on: shop.node), "\(site) after \(records)")
                #expect(shop.provider.state.reversed.count == 1, "\(site) after \(records)")
            }
        }
    }

    @Test("W287: the actor remains for a deferred rollback that a failed handler has taken over")
    func destructionWaitsForHandler() throws {
        let shop = try SagaShop(["card": .rejecting, "refund": .busy]) { workflow, provider in
            let consumer = Branch<Sale, NoOutput>("consumer") { branch -> Void in
                try await branch.consume("orders", from: \.orders) { scope, _ in try await scope.pay(provider)
                }
            }
            let end = Branch<Sale, NoOutput>("end") { branch -> Void in
                try await branch.sleep("open", for: .minutes(1))
                try await branch.turn("done") { $0.destroy() }
            }
            _ = try await workflow.join("shop", consumer, end)
        }
        try shop.order("lamp")
        try shop.node.run(for: .minutes(5))
        shop.provider.set([:])
        try shop.node.run(for: .minutes(20))
        #expect(try !exists(SagaShop.sale, on: shop.node) && shop.provider.state.reversalCount == 1)
    }

    /// The state of the sale when other code destroys it. Its deposit is completed work.
    enum Moment: CaseIterable { case idle, charging, inAttempt, inDeadline, inHandler, rollingBack, deferred }

    /// The code that destroys the sale.
    enum Destroyer: CaseIterable { case action, asyncAction, otherActor }

    private static func sale(at moment: Moment) -> Sale.Script {
        { workflow, provider in
            try await workflow.use("deposit", of: provider, for: "deposit")
            switch moment {
            case .idle: break
            case .charging, .deferred: _ = try? await workflow.use("card", of: provider)
            case .inAttempt:
                _ = try await workflow.attempt("booking", rollback: true) { booking in
                    try await booking.pay(provider)
                    try await booking.sleep("wait", for: .days(1))
                }
            case .inDeadline:
                try await workflow.withDeadline("hold", in: .days(1)) { (hold) -> Void in
                    try await hold.pay(provider)
                    try await hold.idle()
                }
            case .inHandler:
                try await workflow.consume("orders", from: \.orders) { (scope, _) -> Void in
                    try await scope.pay(provider)
                    try await scope.idle()
                }
            case .rollingBack:
                try await workflow.pay(provider)
                throw Unretryable("sold out")
            }
            try await workflow.idle()
        }
    }

    private func shop(at moment: Moment, format: FormatVersion = .current) throws -> SagaShop {
        let health: [String: SagaProvider.Health] =
            switch moment {
            case .charging: ["card": .hangs]
            case .rollingBack: ["refund": .busy]
            case .deferred: ["card": .losesResponses, "refund": .busy]
            case .idle, .inAttempt, .inDeadline, .inHandler: [:]
            }
        let destroying: Sale.Script = { workflow, _ in
            try await workflow.turn("destroy") { $0.destroy(\Sales.sale, "a") }
        }
        let shop = try SagaShop(health, format: format, child: destroying, Self.sale(at: moment))
        if moment == .inHandler { try shop.order("lamp") }
        try shop.node.run(for: moment == .deferred ? .minutes(45) : .seconds(5))
        return shop
    }

    private func destroy(_ shop: SagaShop, by destroyer: Destroyer) throws {
        switch destroyer {
        case .action: try shop.node.submit(.action("withdraw", input: .null), to: SagaShop.sale)
        case .asyncAction: try shop.node.submit(.action("redeem", input: .null), to: SagaShop.sale)
        case .otherActor: try shop.node.submit(.getOrCreate(input: nil), to: "sale/other")
        }
    }

    private func paid(_ shop: SagaShop) -> [String] { shop.provider.open.map(\.request.order) }

    @Test(
        "W287: after a crash at any record, unfinished work is reversed and completed work stays",
        arguments: Moment.allCases, Destroyer.allCases)
    func unfinishedWorkIsReversed(moment: Moment, destroyer: Destroyer) throws {
        for records in 0..<14 {
            let shop: SagaShop = try shop(at: moment)
            shop.provider.change { $0.health["refund"] = nil }
            shop.node.restart(crashingAfter: records)
            try destroy(shop, by: destroyer)
            try shop.node.run(for: .minutes(45))
            #expect(try !exists(SagaShop.sale, on: shop.node), "after \(records)")
            #expect(paid(shop) == (moment == .rollingBack ? [] : ["deposit"]), "after \(records)")
        }
    }

    @Test("W287: the actor rejects requests and repeating commands until its refund has ended")
    func destroyedActorRejectsRequests() throws {
        let shop: SagaShop = try shop(at: .inAttempt)
        shop.provider.set(["refund": .rejecting])
        try destroy(shop, by: .action)
        try shop.node.run(for: .minutes(1))
        #expect(try shop.owed().map { $0["operation"]?.string } == ["booking/card"])
        #expect(try shop.paid() == 0)
        let restart = Steering(performing: .restart(input: nil), options: .abandon)
        let requests: [ActorRequest.Operation] = [
            .action("add", input: Payload("1")), .getOrCreate(input: nil), .steer(restart),
            .send(queue: "orders", body: Payload(#""lamp""#), options: MessageOptions()),
        ]
        for request in requests {
            let error = #expect(throws: ActorError.self) { try shop.node.perform(request, on: SagaShop.sale) }
            #expect(error?.is(.actorDestroyed) == true, "\(request)")
        }
        shop.provider.set([:])
        try shop.node.run(for: .minutes(3))
        #expect(try paid(shop) == ["deposit"] && !exists(SagaShop.sale, on: shop.node))
    }

    @Test("W287: an asynchronous action that destroys the actor returns its answer before the refund")
    func destroyingActionAnswers() throws {
        let shop: SagaShop = try shop(at: .inAttempt)
        shop.provider.set(["refund": .busy])
        let reply: ActorReply = try shop.node.perform(.action("redeem", input: .null), on: SagaShop.sale)
        #expect(reply == .output(Payload("100")) && paid(shop) == ["deposit", "lamp"])
        shop.provider.set([:])
        try shop.node.run(for: .minutes(21))
        #expect(try paid(shop) == ["deposit"] && !exists(SagaShop.sale, on: shop.node))
    }

    @Test("W287: a rollback that the code cannot replay is owed, and `recover` completes the deletion")
    func incompatibleCodeOwesRollback() throws {
        let shop = try SagaShop { workflow, provider in
            _ = try await workflow.attempt("booking", rollback: true) { booking in
                try await booking.use(provider.state.isDeployed ? "renamed" : "card", of: provider)
                try await booking.idle()
            }
        }
        shop.deploy()
        try destroy(shop, by: .action)
        try shop.node.run(for: .minutes(5))
        #expect(try shop.owed().count == 1 && paid(shop) == ["lamp"])
        shop.deploy { $0.isDeployed = false }
        try shop.send(.recover)
        try shop.node.run(for: .minutes(1))
        #expect(try paid(shop).isEmpty && !exists(SagaShop.sale, on: shop.node))
    }

    @Test("W287: a paused run keeps its due rollbacks until an operator resumes it")
    func pausedRunWaitsForOperator() throws {
        let shop: SagaShop = try shop(at: .inAttempt)
        try shop.send(.pause(reason: "deploy"))
        try destroy(shop, by: .action)
        try shop.node.run(for: .minutes(5))
        #expect(try shop.status() == "paused" && paid(shop) == ["deposit", "lamp"])
        try shop.send(.resume)
        try shop.node.run(for: .minutes(1))
        #expect(try paid(shop) == ["deposit"] && !exists(SagaShop.sale, on: shop.node))
    }

    @Test("W287: a scope that destroys its own actor keeps its work", arguments: [false, true])
    func destroyingScopeKeepsWork(isConsumer: Bool) throws {
        let shop = try SagaShop { workflow, provider in
            let close: Sale.Script = { scope, provider in
                try await scope.pay(provider)
                try await scope.turn("close") { $0.destroy() }
            }
            try await workflow.sleep("open", for: .seconds(1))
            if isConsumer {
                try await workflow.consume("orders", from: \.orders) { (scope, _) -> Void in
                    try await close(&scope, provider)
                }
            }
            _ = try await workflow.attempt("all", rollback: true) { try await close(&$0, provider) }
        }
        try shop.order("lamp")
        try shop.node.run(for: .minutes(1))
        #expect(try paid(shop) == ["lamp"] && !exists(SagaShop.sale, on: shop.node))
    }

    @Test(
        "W287: a destroying branch reverses its rival in a race, but not in a join", arguments: [false, true])
    func destructionReversesRival(isRace: Bool) throws {
        let shop = try SagaShop { workflow, provider in
            let order = Branch<Sale, NoOutput>("order") { branch -> Void in
                try await branch.pay(provider)
                try await branch.idle()
            }
            let end = Branch<Sale, NoOutput>("end") { branch -> Void in
                try await branch.sleep("open", for: .minutes(1))
                try await branch.use("fee", of: provider, for: "fee")
                try await branch.turn("done") { $0.destroy() }
            }
            if isRace {
                _ = try await workflow.race("shop", order, end)
            } else {
                try await workflow.join("shop", order, end)
            }
        }
        try shop.node.run(for: .minutes(5))
        #expect(
            try paid(shop) == (isRace ? ["fee"] : ["lamp", "fee"]) && !exists(SagaShop.sale, on: shop.node))
    }

    @Test("W287: a parent that awaits the actor continues after its refund, and can use its key again")
    func parentContinuesAfterRefund() throws {
        let child: Sale.Script = { workflow, provider in
            let order: String = try workflow.requiredInput
            _ = try await workflow.attempt("booking", rollback: true) { booking in
                try await booking.use("card", of: provider, for: order)
                if order == "first" { try await booking.idle() }
            }
        }
        for records in 0..<16 {
            let shop = try SagaShop([:], child: child) { workflow, provider in
                try await workflow.start("first", \Sales.sale, "child", input: "first")
                do {
                    try await workflow.awaitRun("result", \Sales.sale, "child")
                } catch is ActorError {
                    try await workflow.step("check") {
                        if !provider.open.isEmpty { throw Unretryable("the child is not refunded") }
                    }
                    try await workflow.start("second", \Sales.sale, "child", input: "second")
                    try await workflow.awaitRun("fallback", \Sales.sale, "child")
                }
            }
            try shop.node.run(for: .seconds(5))
            shop.provider.change { $0.refundsFailOnce = true }
            shop.node.restart(crashingAfter: records)
            try shop.node.submit(.action("withdraw", input: .null), to: "sale/child")
            try shop.node.run(for: .minutes(5))
            #expect(try shop.status() == "completed" && paid(shop) == ["second"], "after \(records)")
        }
    }

    @Test("W287: a parent stops waiting when the rollback of the destroyed actor is owed")
    func parentDoesNotAwaitOwedRollback() throws {
        let child: Sale.Script = { workflow, _ in
            _ = try await workflow.attempt("booking", rollback: true) { booking in
                try await booking.turn("book") { _ in
                } rollback: { _ in
                    throw Unretryable("closed")
                }
                try await booking.idle()
            }
        }
        let shop = try SagaShop([:], child: child) { workflow, _ in
            try await workflow.start("start", \Sales.sale, "child", input: "lamp")
            do {
                try await workflow.awaitRun("result", \Sales.sale, "child")
            } catch let error as ActorError where error.is(.actorDestroyed) {}
        }
        try shop.node.perform(.action("withdraw", input: .null), on: "sale/child")
        try shop.node.run(for: .minutes(5))
        #expect(try shop.status() == "completed" && shop.owed("sale/child").count == 1)
        try shop.send(.resolveRollback(nil), to: "sale/child")
        try shop.node.run(for: .seconds(5))
        #expect(try !exists("sale/child", on: shop.node))
    }

    @Test("W287: expiry reverses the unfinished work of a waiting run")
    func expiryReversesUnfinishedWork() throws {
        let provider = SagaProvider()
        let node = try SteppedNode(Orders(cart: Cart(provider: provider)))
        try node.perform(.create(input: nil), on: "cart/a")
        try node.run(for: .hours(3))
        #expect(try provider.state.reversalCount == 1 && !exists("cart/a", on: node))
    }

    @Test(
        "W287: before format version 11, the destruction waits for the upgrade", arguments: Destroyer.allCases
    )
    func destructionAwaitsUpgrade(destroyer: Destroyer) throws {
        let shop: SagaShop = try shop(at: .inAttempt, format: .v10)
        try destroy(shop, by: destroyer)
        try shop.node.run(for: .minutes(1))
        #expect(try shop.status() == "sleeping" && paid(shop) == ["deposit", "lamp"])
        shop.node.store.formatVersion = .current
        // A client repeats its rejected request.
        if destroyer != .otherActor { try destroy(shop, by: destroyer) }
        try shop.node.run(for: .minutes(1))
        #expect(try paid(shop) == ["deposit"] && !exists(SagaShop.sale, on: shop.node))
    }

    @Test(
        "W287: before format version 11, a destroying run stalls until the upgrade", arguments: Site.allCases)
    func destroyingRunAwaitsUpgrade(site: Site) throws {
        let shop = try SagaShop(Self.outage, format: .v10, Self.script(destroyingIn: site))
        try shop.node.run(for: .minutes(3))
        try #require(try shop.owed().count == 1)
        shop.provider.set([:])
        shop.node.store.formatVersion = .current
        try shop.node.run(for: .minutes(5))
        #expect(try shop.provider.state.reversed.count == 1 && !exists(SagaShop.sale, on: shop.node))
    }

    @Test("W287: without a due rollback, every format version destroys the actor at once")
    func idleActorIsDestroyedAtOnce() throws {
        let shop: SagaShop = try shop(at: .idle, format: .v10)
        try shop.node.perform(.action("withdraw", input: .null), on: SagaShop.sale)
        #expect(try paid(shop) == ["deposit"] && !exists(SagaShop.sale, on: shop.node))
    }

    private struct Cart: DurableActor {
        struct Queues: Declarations { let confirmations = Queue<Bool>() }

        let provider: SagaProvider
        let retention: RetentionPolicy = RetentionPolicy(idle: .hours(1))

        func run(_ workflow: inout Workflow<Self>) async throws {
            _ = try await workflow.attempt("checkout", rollback: true) { checkout in
                try await checkout.reversible("card", input: SagaProvider.Request(order: "lamp")) {
                    try await provider.perform("card", $0, key: $1.idempotencyKey)
                } rollback: {
                    try await provider.reverse($0, key: $1.idempotencyKey)
                }
                _ = try await checkout.next("confirm", from: \.confirmations)
            }
        }
    }

    private struct Order: DurableActor {
        struct State: DurableState { var notes: [String] = [] }
        struct Actions: Declarations {
            let remind = Action<NoInput, NoOutput> { turn in turn.state.notes.append("reminded") }
        }

        let provider: SagaProvider

        func onWake(_ turn: inout Turn<Self>) {
            turn.schedule(every: .minutes(1), named: "reminder") { $0.remind() }
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            let request = SagaProvider.Request(order: "lamp")
            _ = try await workflow.reversible("card", input: request) {
                try await provider.perform("card", $0, key: $1.idempotencyKey)
            } rollback: {
                try await provider.reverse($0, key: $1.idempotencyKey)
            }
        }

        func onFailure(_ turn: inout Turn<Self>, _ failure: RunFailure) {
            guard failure.subject == .run else { return }
            turn.state.notes.append("failed")
            turn.destroy()
        }

        func onDestroy(_ turn: inout Turn<Self>) { turn.state.notes.append("destroyed") }
    }

    /// Destroys itself after any failure. The key `caught` catches the failure of its last step.
    private struct Parcel: DurableActor {
        let provider: SagaProvider

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.reversible("card", input: SagaProvider.Request(order: "lamp")) {
                try await provider.perform("card", $0, key: $1.idempotencyKey)
            } rollback: {
                try await provider.reverse($0, key: $1.idempotencyKey)
            }
            do {
                try await workflow.step("mail") { () -> Void in throw Unretryable("rejected") }
            } catch is StepFailure where workflow.key.description == "caught" {}
        }

        func onFailure(_ turn: inout Turn<Self>, _ failure: RunFailure) { turn.destroy() }
    }

    @Test(
        "W287: `onFailure` of a step neither loses a refund nor causes one", arguments: ["caught", "thrown"])
    func hookOfStepKeepsRollbacks(key: String) throws {
        let provider = SagaProvider()
        let node = try SteppedNode(Orders(parcel: Parcel(provider: provider)))
        try node.submit(.create(input: nil), to: "parcel/\(key)")
        try node.run(for: .minutes(3))
        #expect(provider.state.effects.count == 1 && provider.balance == (key == "caught" ? 100 : 0))
        #expect(try exists("parcel/\(key)", on: node) == (key == "caught"))
    }

    private struct Orders: Registry {
        var parcel = Parcel(provider: SagaProvider())
        var order = Order(provider: SagaProvider())
        var cart = Cart(provider: SagaProvider())
    }

    @Test("W287: a hook destroys the actor once, and stops its schedules")
    func hookDestroysActor() throws {
        let provider = SagaProvider()
        provider.set(Self.outage)
        let node = try SteppedNode(Orders(order: Order(provider: provider)))
        try node.perform(.create(input: nil), on: "order/a")
        try node.run(for: .minutes(3))
        node.restart()
        try node.run(for: .minutes(3))
        #expect(try node.json("state", "notes", of: "order/a") == #"["failed","destroyed"]"#)
        provider.set([:])
        try node.run(for: .minutes(3))
        #expect(try provider.state.reversalCount == 1 && !exists("order/a", on: node))
    }
}
