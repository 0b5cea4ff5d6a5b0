import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusTesting
import Foundation
import Testing

@testable import WorkflowTrials

/// An operator who gives random commands during random outages, and compares each with its preview.
struct RandomOperator {
    let billing: Billing
    var random: SplitMix64
    /// The keys of the charges that a preview has named as remaining in effect or as repeated.
    private(set) var named: Set<String> = []
    private(set) var hasAbandoned: Bool = false
    /// The orders that the actor has acknowledged.
    private(set) var orders: Set<String> = ["lamp"]
    /// The orders that were deleted from a queue, each with its charges and deliveries at that time.
    private(set) var deleted: [String: [Bool]] = [:]
    private(set) var steps: [String] = []

    init(of billing: Billing, seed: Int) {
        self.billing = billing
        random = SplitMix64(seed: UInt64(seed))
    }

    private mutating func pick<Value>(_ values: [Value]) -> Value {
        values[Int.random(in: values.indices, using: &random)]
    }

    mutating func act() throws {
        let options: Steering.Options = pick([
            [], [], [], .rollback, .rollback, .rollback, .abandon, [.rollback, .abandon],
        ])
        let choice: Int = pick(Array(0..<26))
        steps.append("\(choice)")
        switch choice {
        case 0, 1: changeHealth()
        case 2, 3: try billing.node.run(for: pick([.minutes(6), .minutes(70)]))
        case 4: billing.node.restart(crashingAfter: pick(Array(1...6)))
        case 5, 6: try sendOrder()
        case 7: try give(.cancel(rollback: pick([false, true])))
        case 8, 9, 10: try give(.restart(input: nil), options)
        case 11, 12: try give(.rewind(to: pick(["open", "charge", "ship"]), isPreview: false), options)
        case 13:
            try give(
                .redeliver(queue: "orders:failed", message: nil, to: nil, body: nil),
                options.subtracting(.rollback))
        case 14, 15: try give(.recover)
        case 16: try billing.send(pick([.pause(reason: ""), .resume, .retryNow, .keep, .unkeep]))
        case 17, 18: try give(.skipMessage(nil, queue: nil), options.subtracting(.rollback))
        case 19: try give(.failStep(pick([nil, billing.service.state.charges.last.map { $0.path + "/#0" }])))
        case 20: try shipByHand()
        case 21: try resolveOne()
        case 22:
            try billing.send(.park(reason: ""))
            try billing.send(.release)
        default:
            try delete(from: pick(["orders", "orders:failed", "orders:failed"]), all: pick([false, true]))
        }
        try billing.node.run()
    }

    mutating func changeHealth() {
        billing.service.change { state in
            state.charging = pick([.up, .up, .busy, .rejecting])
            state.shipping = pick(PaymentService.Health.allCases)
            state.refunding = pick(PaymentService.Health.allCases)
        }
    }

    // MARK: Commands

    /// Previews a command and then gives it. Returns its detail, or nil if it has changed nothing.
    @discardableResult
    mutating func give(_ command: ActorCommand, _ options: Steering.Options = []) throws -> String? {
        var steering = Steering(performing: command, options: options).with(options: [], reason: "by hand")
        let recordCount: Int = billing.node.store.recordCount
        var preview: Result<SteeringOutcome, ActorError> = try outcome(of: steering.asPreview)
        if let needs = try? preview.get().plan?.needs {
            steering = steering.accepting(needs, messages: .redeliverMessages)
            preview = try outcome(of: steering.asPreview)
            try #require((try? preview.get().plan?.needs) == nil, "\(preview) \(steps)")
        }
        // These two previews wake the actor, because only its code knows the step.
        if !["fail-step", "complete-step"].contains(steering.name) {
            try #require(billing.node.store.recordCount == recordCount, "\(preview) \(steps)")
        }
        steps.append("\(steering.name) \(options.rawValue): \(preview)")
        if let plan = try? preview.get(), plan.plan != nil {
            noteNamedCharges(in: plan.detail)
            if options.contains(.abandon) { hasAbandoned = true }
        }
        let result: Result<SteeringOutcome, ActorError> = try outcome(of: steering)
        guard case .success(let plan) = preview, plan.plan != nil else {
            try #require(result == preview, "\(steps)")
            return nil
        }
        let outcome: SteeringOutcome = try result.get()
        try #require(outcome.changed, "\(outcome) \(steps)")
        try #require(Self.facts(in: outcome.detail) == Self.facts(in: plan.detail), "\(outcome) \(steps)")
        return outcome.detail
    }

    private func outcome(of steering: Steering) throws -> Result<SteeringOutcome, ActorError> {
        let operation = try ActorRequest.Operation(calling: steering.action, input: steering.document)
        do {
            guard case .output(let json) = try billing.node.perform(operation, on: Billing.payer) else {
                return .failure(.internalError)
            }
            return .success(try JSONDecoder().decode(SteeringOutcome.self, from: Data(json.bytes)))
        } catch let error as ActorError
            where error.is(.rollbackOwed) || error.is(.notRecoverable) || error.is(.runEnded)
            || error.code == "validation_error"
        {
            return .failure(error)
        }
    }

    /// Returns the names and numbers of a command's outcome, followed by its consequences.
    private static func facts(in detail: String) -> [String] {
        let clauses: [String] = detail.replacing("would ", with: "will ").components(separatedBy: "; ")
            .filter { !$0.hasPrefix("the dead letters have new IDs") && !$0.hasPrefix("to apply them, use") }
        let words: [Substring] = clauses.first?.split(separator: " ") ?? []
        return words.filter { $0.contains { $0.isNumber || $0 == "\"" } }.map(String.init)
            + clauses.dropFirst()
    }

    private mutating func noteNamedCharges(in preview: String) {
        let clauses = preview.split(separator: "; ").filter {
            $0.hasPrefix("these operations are not rolled back") || $0.hasPrefix("these external effects")
        }
        // A path names only the latest charge that has had it.
        let latest = Dictionary(billing.service.state.charges.map { ($0.path, $0.key) }) { $1 }
        for (path, key) in latest where clauses.contains(where: { $0.contains("\"\(path)\"") }) {
            named.insert(key)
        }
    }

    private mutating func shipByHand() throws {
        let charges: [PaymentService.Charge] = billing.service.state.charges
        guard let outcome = try give(.completeStep("ship", result: nil)) else { return }
        let charge = charges.last { outcome.hasPrefix("step \"\($0.path.dropLast(6))ship\" was completed") }
        billing.service.mark(charge?.key, \.isDelivered)
    }

    private mutating func resolveOne() throws {
        guard let owed = try billing.owed.first else { return }
        billing.service.mark(owed["idempotencyKey"]?.string, \.isRefunded)
        try give(.resolveRollback(owed["id"]?.integer))
    }

    // MARK: Messages

    private mutating func sendOrder() throws {
        let order: String = "order-\(steps.count)"
        let result = try billing.node.submit(
            .send(queue: "orders", body: Payload("\"\(order)\""), options: MessageOptions()),
            to: Billing.payer)
        try billing.node.run()
        if case .success? = result() { orders.insert(order) }
    }

    private mutating func delete(from queue: String, all: Bool) throws {
        let messages: [Payload] = Array(try messages(in: queue).prefix(all ? .max : 1))
        guard let id = messages.first?["id"]?.integer else { return }
        try #require(try give(all ? .purge(queue: queue) : .cancelMessage(id, queue: queue)) != nil)
        for order in messages.compactMap({ $0["body"]?.string }) { deleted[order] = deliveries(of: order) }
    }

    func messages(in queue: String) throws -> [Payload] {
        try billing.read(ListMessages(queue: queue))["messages"]?.elements ?? []
    }

    /// Returns whether each charge of an order has led to a delivery.
    func deliveries(of order: String) -> [Bool] {
        billing.service.state.charges.filter { $0.order == order }.map(\.isDelivered)
    }
}
