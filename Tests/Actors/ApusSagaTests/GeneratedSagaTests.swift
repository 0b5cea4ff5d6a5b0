import Apus
import ApusBase
import ApusProtocol
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Generated faults and commands in sagas of reversible steps")
struct GeneratedSagaTests {
    private struct Shape {
        var children: [String] = []
        var isConsumer: Bool = false
        var isRemote: Bool = false
        /// Pays for one order.
        let pay: @Sendable (inout Workflow<Sale>, SagaProvider, _ order: String) async throws -> Void

        var actors: [String] { [SagaShop.sale] + children.map { "sale/\($0)" } }
        var orders: [String] { isConsumer ? ["lamp", "desk"] : ["lamp"] }

        var script: Sale.Script {
            { [pay, isConsumer] workflow, provider in
                try await workflow.turn("open") { _ in }
                guard isConsumer else {
                    try await pay(&workflow, provider, "lamp")
                    try await workflow.use("ship", of: provider)
                    return
                }
                try await workflow.consume("orders", from: \.orders) { scope, order in
                    try await pay(&scope, provider, order.body)
                    try await scope.use("ship", of: provider, for: order.body)
                }
            }
        }
    }

    private static let fallback: Shape = Shape { workflow, provider, order in
        do {
            try await workflow.pay(provider, for: order)
        } catch is StepFailure {
            try await workflow.pay(provider, by: "wallet", for: order)
        }
    }

    private static let deadline: Shape = Shape { workflow, provider, _ in
        let cents: Int
        do {
            cents = try await workflow.withDeadline("limit", in: .minutes(25)) {
                try await $0.use("card", of: provider, retry: .default)
            }
        } catch is StepFailure {
            cents = try await workflow.use("wallet", of: provider)
        }
        try await workflow.book(cents)
    }

    private static let race: Shape = Shape { workflow, provider, _ in
        let card = Branch<Sale, Int>("card") { try await $0.use("card", of: provider) }
        let wallet = Branch<Sale, Int>("wallet") { try await $0.use("wallet", of: provider) }
        let cents: Int = try await workflow.race("either", card, wallet)
        try await workflow.book(cents)
    }

    private static let rejectedCall: Shape = Shape { workflow, provider, _ in
        do {
            _ = try await workflow.attempt("first", rollback: true) { scope in
                try await scope.pay(provider)
                try await scope.call("reserve", \Sales.sale, "a") { $0.reserve() }
            }.get()
        } catch  where !(error is RunClosed) {
            try await workflow.pay(provider, by: "wallet")
        }
    }

    private static let remote: Shape = Shape(isRemote: true) { workflow, provider, _ in
        let cents: Int
        do {
            cents = try await workflow.chargeRemotely(provider)
        } catch is StepFailure {
            cents = try await workflow.use("wallet", of: provider)
        }
        try await workflow.book(cents)
    }

    private static let child: Shape = Shape(children: ["lamp"]) { workflow, _, order in
        try await workflow.payInChild(order, for: order)
    }

    private static let childWithFallback: Shape = Shape(children: ["lamp"]) { workflow, provider, order in
        do {
            _ = try await workflow.attempt("first", rollback: true) { scope in
                try await scope.withDeadline("limit", in: .minutes(25)) {
                    try await $0.payInChild(order, for: order)
                }
            }.get()
        } catch  where !(error is RunClosed) {
            try await workflow.pay(provider, by: "wallet")
        }
    }

    private static let shapes: [Shape] = [
        fallback, deadline, race, rejectedCall, remote, child, childWithFallback,
        Shape(isConsumer: true, pay: fallback.pay),
        Shape(children: ["lamp", "desk"], isConsumer: true, pay: child.pay),
    ]

    /// An operator who gives random commands during random outages, and follows the node's advice.
    private struct Operator {
        let shop: SagaShop
        let shape: Shape
        var random: SplitMix64
        var steps: [String] = []
        /// The effects that a command without `--rollback` may have left in place.
        var kept: Set<String> = []
        /// False after a command that leaves the actor's state as it is.
        var isStateExact: Bool = true

        mutating func pick<Value>(_ values: [Value]) -> Value {
            values[Int.random(in: values.indices, using: &random)]
        }

        mutating func act() throws {
            let actor: String = pick(shape.actors)
            let choice: Int = pick(Array(0..<20))
            steps.append("\(choice)")
            switch choice {
            case 0...2: changeHealth()
            case 3...5: try shop.node.run(for: pick([.seconds(40), .minutes(26)]))
            case 6: shop.node.restart(crashingAfter: pick(Array(1...8)))
            case 7: try give(.cancel(rollback: true))
            case 8 where shape.children.isEmpty || !shape.isConsumer: try give(.cancel(rollback: false))
            case 9, 10: try give(.restart(input: nil), .rollback)
            case 11 where !shape.isConsumer:
                try give(.rewind(to: pick(["open", "card", "ship"]), isPreview: false), .rollback)
            case 11: try give(.skipMessage(nil, queue: nil))
            case 12 where shape.children.isEmpty: try repeatWithoutRollback()
            case 13: try give(pick([.pause(reason: ""), .resume, .resume, .retry]), to: actor)
            case 14: try give(.recover, to: actor)
            case 15: try give(.failStep(nil), to: actor)
            case 16: try settleStep(of: actor)
            case 17: try redeliver()
            case 18: try settleOwed(of: actor)
            case 19: try followAdvice()
            default: break
            }
            try settle()
        }

        func settle() throws { try shape.isRemote ? shop.work() : shop.node.run() }

        mutating func changeHealth() {
            let values: [SagaProvider.Health] = [.up] + SagaProvider.Health.allCases
            let health = ["card", "wallet", "ship", "refund"].map { ($0, pick(values)) }
            steps.append("\(health)")
            shop.provider.set(Dictionary(uniqueKeysWithValues: health))
        }

        /// Returns the outcome, or nil if the run's state forbids the command.
        @discardableResult
        mutating func give(
            _ command: ActorCommand, _ options: Steering.Options = [], to actor: String = SagaShop.sale
        ) throws -> String? {
            do {
                steps.append("\(actor): \(try shop.send(command, options, to: actor))")
                return steps.last
            } catch let error as ActorError
                where [.rollbackOwed, .notRecoverable, .runEnded, .actorNotFound].contains(where: error.is)
                || error.code == "validation_error"
            {
                steps.append("\(actor): \(error.message)")
                return nil
            }
        }

        /// Gives each failed run any command that the node advises. The run must accept it.
        mutating func followAdvice() throws {
            for actor in shape.actors.reversed() where (try? shop.status(actor)) == "failed" {
                let remedies: [[String]] = try shop.remedies(forFailed: actor)
                if remedies.isEmpty { continue }
                steps.append("\(actor), as advised: \(try shop.follow(pick(remedies), for: actor))")
                try settle()
            }
        }

        mutating func redeliver() throws {
            if shape.isConsumer {
                try give(.redeliver(queue: "orders:failed", message: nil, to: nil, body: nil))
            }
        }

        /// Only the steps that have returned a result may stay in effect.
        mutating func repeatWithoutRollback() throws {
            let completed: [Payload] = try shop.entries().filter { $0["status"]?.string == "completed" }
            kept.formUnion(completed.compactMap { $0["idempotencyKey"]?.string })
            isStateExact = false
            try give(.restart(input: nil), pick([[], .abandon]))
        }

        /// Completes an unfinished step by hand, or fails an unfinished rollback.
        mutating func settleStep(of actor: String) throws {
            let entries: [Payload] = (try? shop.entries(of: actor)) ?? []
            guard let entry = entries.last(where: { $0["status"]?.string == "retrying" }),
                let path = entry["path"]?.string
            else { return }
            guard let input = entry["input"], let key = entry["idempotencyKey"]?.string else {
                // A child whose parent has lost its history is settled on its own, which the model omits.
                if shape.children.isEmpty || !shape.isConsumer { try give(.failStep(path), to: actor) }
                return
            }
            let request = try PayloadCoding.decode(SagaProvider.Request.self, from: input.bytes)
            let service = String(path.split(separator: "/").last ?? "")
            guard shop.provider.apply(service, request, key: key, as: .up) == .up else { return }
            try give(.completeStep(path, result: Payload("100")), to: actor)
        }

        mutating func settleOwed(of actor: String) throws {
            for owed in (try? shop.owed(actor)) ?? [] {
                if let key = owed["idempotencyKey"]?.string { shop.provider.reverseByHand(key) }
                if owed["canRetry"] == Payload("true") {
                    // The rollback of a child is retried instead.
                    guard owed["to"] == nil else { continue }
                    try give(.completeStep("\(owed["operation"]?.string ?? "")/#0", result: nil), to: actor)
                } else {
                    isStateExact = false
                    try give(.resolveRollback(owed["id"]?.integer), to: actor)
                }
            }
        }

        /// Ends all outages, and brings every order to its end.
        mutating func finish() throws {
            shop.provider.set([:])
            for _ in 0..<3 {
                try followAdvice()
                for actor in shape.actors.reversed() {
                    try give(.resume, to: actor)
                    try give(.recover, to: actor)
                    try settleOwed(of: actor)
                }
                try wait()
                if try ["cancelled", "failed"].contains(shop.status()) {
                    try give(.restart(input: nil), .rollback)
                }
                try redeliver()
                try wait()
            }
        }

        private func wait() throws {
            for _ in 0..<3 {
                try settle()
                try shop.node.run(for: .minutes(21))
            }
        }
    }

    @Test(
        "W164 W166: each order is paid and shipped once, and every other effect is reversed",
        arguments: 0..<TestTier.choose(quick: 18, system: 360))
    func ledgerBalances(seed: Int) throws {
        let shape: Shape = Self.shapes[seed % Self.shapes.count]
        let health: [String: SagaProvider.Health] = ["card": .losesResponses, "ship": .busy]
        let shop = try SagaShop(health, options: ActorOptions(retainedIterations: 1), shape.script)
        if shape.isConsumer { try shape.orders.forEach(shop.order) }
        var person = Operator(shop: shop, shape: shape, random: SplitMix64(seed: UInt64(seed)))
        try person.settle()
        for _ in 0..<20 { try person.act() }
        try person.finish()

        let trace: Comment = "\(person.steps.joined(separator: "\n"))"
        #expect(try shop.status() == (shape.isConsumer ? "waiting" : "completed"), trace)
        let actors: [String] = shape.actors.filter { (try? shop.status($0)) != nil }
        #expect(try actors.flatMap(shop.owed).isEmpty, trace)
        for order in shape.orders {
            let open: [SagaProvider.Effect] = shop.provider.open.filter { $0.request.order == order }
            for effects in [open.filter { $0.service == "ship" }, open.filter { $0.service != "ship" }] {
                let repeated: Int = effects.count { !person.kept.contains($0.key) }
                #expect(!effects.isEmpty && repeated <= 1, "\(effects)\n\(trace)")
            }
        }
        guard person.isStateExact else { return }
        #expect(try actors.compactMap(shop.paid).reduce(0, +) == shop.provider.balance, trace)
    }
}
