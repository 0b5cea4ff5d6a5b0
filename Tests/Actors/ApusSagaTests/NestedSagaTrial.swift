import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusTesting
import Synchronization

@testable import WorkflowTrials

/// Performs a `NestedSaga` with one disturbance, and compares the effects with the run's result.
struct NestedSagaTrial {
    enum Disturbance {
        case replayAfterEachOperation
        case crash(afterRecords: Int)
        /// A crash after which the node starts with the release that replaces an item.
        case deploy(afterRecords: Int)
    }

    struct Outcome {
        /// The operations that the shipment names, or nil if nothing is shipped.
        var shipped: String?
        var recordCount: Int
        var violations: [String]
    }

    private final class Findings: Sendable { let lines = Mutex<[String]>([]) }

    private static let outageTicks: Int = 4
    private static let ticksMax: Int = 30
    private static let destroyed: String = "destroyed"

    private let saga: NestedSaga
    private let program: NestedSagaProgram
    private let shop: SagaShop
    private let findings: Findings = Findings()

    init(_ saga: NestedSaga, _ disturbance: Disturbance?) throws {
        self.saga = saga
        program = NestedSagaProgram(saga)
        let provider = SagaProvider()
        provider.set(Self.health(of: saga, at: 0))
        provider.change { $0.refundsFailOnce = saga.refundsFailOnce }
        let sale = Sale(
            options: ActorOptions(idle: saga.idle), provider: provider, parent: program.script,
            child: SagaCase.childScript)
        let node = try SteppedNode(Sales(sale: sale)) { [findings] settings in
            if saga.isNodeSmall { settings.runningStepsMax = settings.shards }
            guard case .replayAfterEachOperation? = disturbance else { return }
            settings.replayAudit = { finding in findings.lines.withLock { $0.append(finding) } }
        }
        switch disturbance {
        case .crash(let records): node.restart(crashingAfter: records)
        case .deploy(let records):
            node.restart(crashingAfter: records)
            node.store.onCrash { provider.change { $0.isDeployed = true } }
        case .replayAfterEachOperation, nil: break
        }
        shop = try SagaShop(node: node, provider: provider)
    }

    private static func health(of saga: NestedSaga, at tick: Int) -> [String: SagaProvider.Health] {
        var health: [String: SagaProvider.Health] = [
            "ship": saga.shipmentFails ? .rejecting : .up,
            "refund": saga.hasRefundOutage && tick < outageTicks ? .busy : .up,
        ]
        for operation in saga.operations {
            let silence: SagaProvider.Health = operation.hangs ? .hangs : .losesResponses
            let response: SagaProvider.Health = operation.fails ? .rejecting : .up
            health[operation.name] = tick < operation.ticks ? silence : response
        }
        return health
    }

    func run() throws -> Outcome {
        let sent: [String] = try sendMessages()
        for tick in 1...Self.ticksMax {
            let status: String? = try status()
            let isDeployed: Bool = shop.provider.state.isDeployed
            // A replaced item may stall the run, which the earlier release then continues.
            if status == "stalled", isDeployed {
                shop.deploy { $0.isDeployed = false }
            } else if Self.isFinal(status), tick > Self.outageTicks + 1 || !saga.hasRefundOutage {
                if try owed().isEmpty { break }
                if isDeployed { try retryWithEarlierRelease() }
            }
            try advance(to: tick)
        }
        let shipments: [String] = shop.provider.open.filter { $0.service == "ship" }.map(\.request.order)
        let model = NestedSagaModel(
            saga: saga, observed: program.observations.withLock { $0 }, isShipped: !shipments.isEmpty)
        let effects: [String: Int] = try countEffects()
        let violations: [String] =
            try runViolations(shipments) + model.violations(ofEffects: effects) + refundViolations()
            + orderViolations() + messageViolations(of: sent, model, effects)
        return Outcome(
            shipped: shipments.first, recordCount: shop.node.store.recordCount, violations: violations)
    }

    /// Destroys the actor in an action after `ticks`, and crashes the node some records later.
    /// - Returns: nil if the run has ended before that.
    func destroy(afterTicks ticks: Int, crashAfterRecords records: Int?) throws -> Outcome? {
        _ = try sendMessages()
        for tick in (0...ticks).dropFirst() { try advance(to: tick) }
        // A restart repeats the running attempts, which must end before the model reads their outcomes.
        shop.node.restart()
        try shop.node.run()
        try work()
        // A run that has shipped can remain for its rollbacks after destroying its own actor.
        let hasShipped: Bool = program.observations.withLock { $0.hasShipmentReturned }
        if try hasShipped || Self.isFinal(status()) { return nil }
        let model = NestedSagaModel(
            saga: saga, observed: program.observations.withLock { $0 }, isShipped: false, isDestroyed: true)
        shop.node.restart(crashingAfter: records)
        try shop.node.perform(.action("withdraw", input: .null), on: SagaShop.sale)
        for tick in (ticks + 1)...Self.ticksMax {
            if try status() == Self.destroyed, tick > Self.outageTicks + 1 { break }
            try advance(to: tick, sendsStops: false)
        }
        var violations: [String] = try model.violations(ofEffects: countEffects()) + refundViolations()
        if try status() != Self.destroyed { violations.append("the actor remains, and owes \(try owed())") }
        return Outcome(shipped: nil, recordCount: shop.node.store.recordCount, violations: violations)
    }

    /// Returns the messages that the model follows.
    private func sendMessages() throws -> [String] {
        var sent: [String] = []
        for operation in saga.operations where operation.kind == .message {
            if try send("order \(operation.index)", to: "orders") { sent.append("order \(operation.index)") }
        }
        let partCount: Int = saga.operations.count { $0.kind == .job }
        for (index, job) in NestedSagaProgram.jobs.enumerated() where partCount > 0 {
            // A job without a part only ends the consumer.
            if try send(job, to: "jobs"), index < partCount { sent.append(job) }
        }
        try work()
        return sent
    }

    private func advance(to tick: Int, sendsStops: Bool = true) throws {
        for name in saga.stopTicks.keys.sorted() where sendsStops && saga.stopTicks[name] == tick {
            try send(name, to: "stops")
        }
        shop.provider.set(Self.health(of: saga, at: tick))
        try shop.node.run(for: SagaCase.tick)
        try work()
    }

    /// Returns false if the run has ended already.
    @discardableResult
    private func send(_ body: String, to queue: String) throws -> Bool {
        // Another message would create the actor again.
        if saga.destroysActor, try status() == Self.destroyed { return false }
        return (try? shop.node.send("\"\(body)\"", to: queue, of: SagaShop.sale)) != nil
    }

    /// Follows the advice for a rollback that is owed because the deployed code does not have it.
    private func retryWithEarlierRelease() throws {
        try shop.node.run(for: SagaCase.tick)
        let blamesCode: Bool = try owed().compactMap { $0["error"] }.contains { error in
            error["type"]?.string != "RetryAfter" || error.text.contains("replay")
        }
        guard blamesCode else { return }
        shop.deploy { $0.isDeployed = false }
        if try status() == "completed" { try shop.send(.recover) }
    }

    private func work() throws {
        // One job can make the run queue the next.
        for _ in saga.operations.filter({ $0.kind == .remoteStep }) { try shop.work() }
    }

    private static func isFinal(_ status: String?) -> Bool {
        ["completed", "failed", "stalled", destroyed].contains(status)
    }

    /// Returns nil for an actor that the saga has not created, or has destroyed.
    private func ifActorExists<Value>(_ read: () throws -> Value) throws -> Value? {
        do {
            return try read()
        } catch let error as ActorError where error.is(.actorNotFound) {
            return nil
        }
    }

    private func status() throws -> String? { try ifActorExists { try shop.status() } ?? Self.destroyed }

    private func owed() throws -> [Payload] {
        let children: [String] = saga.operations.filter { $0.kind == .child }.map { "sale/child-\($0.name)" }
        return try ([SagaShop.sale] + children).flatMap { actor in
            try ifActorExists { try shop.owed(actor) } ?? []
        }
    }

    // MARK: The invariant

    /// The run ends without an operator, ships exactly if it succeeds, and owes nothing.
    private func runViolations(_ shipments: [String]) throws -> [String] {
        var violations: [String] = findings.lines.withLock { $0 }
        let status: String? = try status()
        let success: String = saga.destroysActor ? Self.destroyed : "completed"
        if status != success, status != "failed" {
            violations.append("the run is \(try shop.node.describe(SagaShop.sale)["run"]?.text ?? "")")
        }
        if shipments.count != (status == success ? 1 : 0) {
            violations.append("the shipments are \(shipments)")
        }
        let owed: [String] = try owed().compactMap { $0["operation"]?.string }
        if !owed.isEmpty { violations.append("\(owed) stay owed") }
        return violations
    }

    /// Counts the effects of each operation in the provider's ledger and in the balances.
    private func countEffects() throws -> [String: Int] {
        var balance: Int = 0
        for actor in [SagaShop.sale, SagaCase.ledger] {
            balance += try ifActorExists { try shop.paid(actor) ?? 0 } ?? 0
        }
        var counts: [String: Int] = [:]
        for operation in saga.operations + [NestedSaga.replacement] {
            let charges: Int = shop.provider.open.count { $0.service == operation.name }
            counts[operation.name] = charges + balance / operation.amount % 4
        }
        return counts
    }

    private func refundViolations() -> [String] {
        let state: SagaProvider.State = shop.provider.state
        return state.effects.compactMap { effect in
            guard let refund = state.reversed[effect.key], refund != effect.request.cents else { return nil }
            return "\(effect.service) is refunded with the amount of another operation"
        }
    }

    private func messageViolations(
        of sent: [String], _ model: NestedSagaModel, _ effects: [String: Int]
    ) throws -> [String] {
        if sent.isEmpty { return [] }
        if try status() == Self.destroyed { return [] }
        var places: [String: [NestedSagaModel.Place]] = [:]
        for queue in ["orders", "jobs"] {
            let list: Payload = try shop.document(.read(ListMessages(queue: queue)), of: SagaShop.sale)
            for message in list["messages"]?.elements ?? [] {
                let attempt: UInt64 = message["delivery"]?.integer ?? 1
                places[message["body"]?.string ?? "", default: []].append(.queued(attempt: attempt))
            }
            for body in try shop.messages(in: "\(queue):failed") {
                places[body, default: []].append(.deadLetter)
            }
        }
        return sent.flatMap { model.violations(ofMessage: $0, in: places[$0] ?? [], effects: effects) }
    }

    /// Of two steps that are in effect together, the later one is refunded first, unless it is deferred.
    private func orderViolations() -> [String] {
        if saga.hasRefundOutage || saga.operations.contains(where: { $0.kind == .limitedStep }) { return [] }
        let requests: [NestedSagaProgram.Request] = program.observations.withLock { $0.requests }
        return saga.orderedPairs.compactMap { earlier, later in
            guard let charge = requests.firstIndex(of: .charge(later.name)),
                let earlierRefund = requests.firstIndex(of: .refund(earlier.name)),
                let laterRefund = requests.firstIndex(of: .refund(later.name)),
                charge < earlierRefund, earlierRefund < laterRefund
            else { return nil }
            return "\(earlier.name) is refunded before \(later.name)"
        }
    }
}
