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
        var sent: [String] = []
        for operation in saga.operations where operation.kind == .message {
            // Another message would create the actor again.
            if saga.destroysActor, try status() == Self.destroyed { break }
            let body: String = "\(operation.index % 10)"
            // The run may have ended already.
            if (try? shop.order(body)) != nil { sent.append(body) }
        }
        try work()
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
            shop.provider.set(Self.health(of: saga, at: tick))
            try shop.node.run(for: SagaCase.tick)
            try work()
        }
        let shipments: [String] = shop.provider.open.filter { $0.service == "ship" }.map(\.request.order)
        let violations: [String] =
            try runViolations(shipments) + ledgerViolations(used: shipments.joined()) + orderViolations()
            + messageViolations(of: sent, used: shipments.joined())
        return Outcome(
            shipped: shipments.first, recordCount: shop.node.store.recordCount, violations: violations)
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
        let messages: [Character] = shipments.joined().filter(\.isNumber)
        if Set(messages).count < messages.count { violations.append("\(shipments) uses a message twice") }
        let owed: [String] = try owed().compactMap { $0["operation"]?.string }
        if !owed.isEmpty { violations.append("\(owed) stay owed") }
        return violations
    }

    /// An operation is in effect once if the result uses it or a checkpoint follows it. Every other effect is
    /// reversed with its own amount.
    private func ledgerViolations(used: String) throws -> [String] {
        let observed: NestedSagaProgram.Observations = program.observations.withLock { $0 }
        var balance: Int = 0
        for actor in [SagaShop.sale, SagaCase.ledger] {
            balance += try ifActorExists { try shop.paid(actor) ?? 0 } ?? 0
        }
        var violations: [String] = []
        for operation in saga.operations + [NestedSaga.replacement] {
            let name: String = operation.name
            let count: Int = shop.provider.open.count { $0.service == name } + balance / operation.amount % 4
            let least: Int = (used + observed.certainlyFinal).contains(name) ? 1 : 0
            let most: Int = (used + observed.possiblyFinal).contains(name) ? 1 : 0
            if count < least || count > most {
                violations.append("\(name) has \(count) effects, and the result uses \"\(used)\"")
            }
        }
        let state: SagaProvider.State = shop.provider.state
        for effect in state.effects {
            guard let refund = state.reversed[effect.key], refund != effect.request.cents else { continue }
            violations.append("\(effect.service) is refunded with the amount of another operation")
        }
        return violations
    }

    /// A message is used, queued or a dead letter, and only one of these. It may instead be consumed by a
    /// checkpoint, by an earlier iteration of a loop, by an inner scope of a failed `attempt`, or by the
    /// failure of the run (W288).
    private func messageViolations(of sent: [String], used: String) throws -> [String] {
        let status: String? = try status()
        if status == Self.destroyed { return [] }
        let observed: NestedSagaProgram.Observations = program.observations.withLock { $0 }
        let kept: [String] = try shop.messages(in: "orders") + shop.messages(in: "orders:failed")
        let consumed: String = observed.possiblyFinal + observed.possiblyProcessed + observed.possiblyConsumed
        return sent.compactMap { body in
            let count: Int = kept.count { $0 == body } + (used.contains(body) ? 1 : 0)
            let mayBeConsumed: Bool = status == "failed" || consumed.contains(body)
            if count == 1 || count == 0 && mayBeConsumed { return nil }
            return "message \(body) is in \(count) places, and the result uses \"\(used)\""
        }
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
