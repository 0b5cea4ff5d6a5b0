import Apus
import ApusBase
import ApusProtocol
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Generated sequences of commands")
struct GeneratedCommandTests {
    private static let consumerWithDeadline: Payer.Script = { workflow, service in
        try await workflow.withDeadline("shift", in: .hours(3)) { try await Billing.consumer(&$0, service) }
    }

    /// A loop whose failure also reverses its earlier orders.
    private static let loopWithoutCheckpoint: Payer.Script = { workflow, service in
        try await workflow.loop("orders", rollback: true) { (loop) -> Void in
            let order: String = try await loop.next("order", from: \.orders).body
            try await loop.buy(service, order)
        }
    }

    private static let parallelSaga: Payer.Script = { workflow, service in
        _ = try await workflow.forEach("all", over: ["lamp", "desk"]) { try await $0.buy(service, $1) }
    }

    /// Returns only if its execution is closed, so its run must never complete.
    private static let sagaThatCatchesAll: Payer.Script = { workflow, service in
        try await workflow.buy(service)
        try? await workflow.idle()
    }

    private static let consumers: [Payer.Script] = [
        Billing.consumer, consumerWithDeadline, Billing.plainLoop, loopWithoutCheckpoint,
    ]

    /// Their number is odd, so that each runs with an idle and with a busy actor.
    static let scripts: [Payer.Script] =
        consumers + [Billing.saga, Billing.attempt, Billing.deadline, parallelSaga, sagaThatCatchesAll]

    private func owedKeys(of billing: Billing) throws -> Set<String> {
        Set(try billing.owed.compactMap { $0["idempotencyKey"]?.string })
    }

    private func queuedOrders(of person: RandomOperator) throws -> [String] {
        try ["orders", "orders:failed"].flatMap(person.messages).compactMap { $0["body"]?.string }
    }

    private func checkNothingOwedIsRepeated(by person: RandomOperator) throws {
        let billing: Billing = person.billing
        let owed: Set<String> = try owedKeys(of: billing)
        let count: String? = try billing.node.json("run", "owedRollbacks", of: Billing.payer)
        try #require(count ?? "0" == "\(owed.count)", "\(person.steps)")
        guard !person.hasAbandoned else { return }
        for charges in Dictionary(grouping: billing.service.state.charges, by: \.order).values {
            try #require(owed.isDisjoint(with: charges.dropLast().map(\.key)), "\(person.steps)")
        }
    }

    /// Checks that no order is queued twice, and that no deleted order has returned.
    private func checkMessages(of person: RandomOperator) throws {
        let queued: [String] = try queuedOrders(of: person)
        try #require(Set(queued).count == queued.count, "\(queued) \(person.steps)")
        for (order, deliveries) in person.deleted {
            let hasReturned: Bool = queued.contains(order) || person.deliveries(of: order) != deliveries
            try #require(!hasReturned, "\(order) \(person.steps)")
        }
    }

    /// Checks that only a command that has become impossible stalls the run.
    private func checkStatus(of person: RandomOperator, mayComplete: Bool) throws {
        let status: String? = try person.billing.status
        try #require(mayComplete || status != "completed", "\(person.steps)")
        guard status == "stalled" else { return }
        let reason: String = try person.billing.node.json("run", "reason", of: Billing.payer) ?? ""
        let isExplained: Bool = reason.contains("rollback is owed") || reason.contains("were deleted")
        try #require(isExplained, "\(reason) \(person.steps)")
    }

    @Test(
        "W155: every charge and every message is accounted for, and each command does what its preview says",
        arguments: 0..<TestTier.choose(quick: 18, system: 252))
    func everyChargeIsAccountedFor(seed: Int) throws {
        let options = ActorOptions(
            retainedIterations: 2, failedRollbacks: seed.isMultiple(of: 5) ? .retry : .owe)
        let index: Int = seed % Self.scripts.count
        let isConsumer: Bool = index < Self.consumers.count
        let billing = try Billing(Self.scripts[index], options: options) { $0.shipping = .busy }
        if seed.isMultiple(of: 2) { billing.node.followCommandsWithSlowTurns() }
        var person = RandomOperator(of: billing, seed: seed)
        person.changeHealth()
        for _ in 0..<25 {
            try person.act()
            try checkNothingOwedIsRepeated(by: person)
            try checkStatus(of: person, mayComplete: index < Self.scripts.count - 1)
            if isConsumer { try checkMessages(of: person) }
        }
        billing.repair()
        try billing.send(.resume)
        try billing.node.run(for: .hours(4))
        try checkStatus(of: person, mayComplete: index < Self.scripts.count - 1)
        if try billing.status == "stalled" { try person.give(.cancel(rollback: false)) }
        let owed: Set<String> = try owedKeys(of: billing)
        for charge in billing.service.state.charges {
            let isSettled: Bool = charge.isDelivered || charge.isRefunded
            #expect(
                isSettled || owed.contains(charge.key) || person.named.contains(charge.key),
                "\(charge) \(person.steps)")
        }
        guard isConsumer else { return }
        try checkMessages(of: person)
        let unhandled: Set<String> = person.orders.filter { !person.deliveries(of: $0).contains(true) }
        let lost: Set<String> = unhandled.subtracting(try queuedOrders(of: person)).subtracting(
            person.deleted.keys)
        #expect(lost.isEmpty, "\(person.steps)")
    }
}
