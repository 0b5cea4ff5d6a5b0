import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusTesting
import Synchronization
import Testing

@testable import WorkflowTrials

/// A payment service with its own ledger. It identifies a charge by its idempotency key.
final class PaymentService: Sendable {
    enum Health: CaseIterable { case up, busy, rejecting }

    struct Charge {
        let key: String
        let path: String
        let order: String
        var isRefunded: Bool = false
        var isDelivered: Bool = false
    }

    struct State {
        var charges: [Charge] = []
        /// A charge takes effect even if its response is an error.
        var charging: Health = .up
        var refunding: Health = .up
        var shipping: Health = .up
        /// Whether the deployed code cannot replay any history.
        var isIncompatible: Bool = false
        var price: Int = 100
    }

    private let storage: Mutex<State> = Mutex(State())

    var state: State { storage.withLock { $0 } }

    func change(_ edit: (inout State) -> Void) { storage.withLock { edit(&$0) } }

    func charge(_ order: String, _ attempt: StepAttempt) throws -> String {
        let charge = Charge(key: attempt.idempotencyKey, path: attempt.step, order: order)
        change { if !$0.charges.contains(where: { $0.key == charge.key }) { $0.charges.append(charge) } }
        try Self.require(state.charging)
        return charge.key
    }

    func refund(_ key: String?) throws {
        try Self.require(state.refunding)
        mark(key, \.isRefunded)
    }

    func ship(_ key: String) throws {
        try Self.require(state.shipping)
        mark(key, \.isDelivered)
    }

    func mark(_ key: String?, _ flag: WritableKeyPath<Charge, Bool>) {
        change { state in
            guard let index = state.charges.firstIndex(where: { $0.key == key }) else { return }
            state.charges[index][keyPath: flag] = true
        }
    }

    static func require(_ health: Health) throws {
        switch health {
        case .up: return
        case .busy: throw RetryAfter(.hours(1), "busy")
        case .rejecting: throw Unretryable("rejected")
        }
    }
}

/// An actor whose workflow a test supplies. Only the key `a` runs it.
struct Payer: DurableActor {
    typealias Script = @Sendable (inout Workflow<Payer>, PaymentService) async throws -> Void

    struct State: DurableState {
        var credit: Int = 0
        var deliveries: Int = 0
    }
    struct Queues: Declarations {
        let orders = Queue<String>()
        let retried = Queue<String>(attempts: 2, visibility: .hours(1))
        let never = Queue<String>()
        let asks = CompletableQueue<String, String>(capacity: 2)
    }
    struct Actions: Declarations {
        let add = Action<Int, NoOutput> { turn, cents in
            guard turn.state.credit + cents >= 0 else { throw ActorError("overdrawn", "too little credit") }
            turn.state.credit += cents
        }
    }

    var options: ActorOptions = ActorOptions()
    var service: PaymentService = PaymentService()
    var script: Script = { _, _ in }

    func run(_ workflow: inout Workflow<Self>) async throws {
        guard workflow.key.description == "a" else { return }
        try await workflow.turn(service.state.isIncompatible ? "other" : "open") { _ in }
        try await script(&workflow, service)
    }
}

struct Payers: Registry { var payer = Payer() }

extension Workflow<Payer> {
    @discardableResult
    mutating func charge(_ service: PaymentService, for order: String = "lamp") async throws -> String {
        try await reversible("charge", input: order) { order, attempt in
            try service.charge(order, attempt)
        } commit: { turn, _ in
            turn.state.credit += 100
        } rollback: { _, step in
            try service.refund(step.idempotencyKey)
        } rollbackCommit: { turn, _ in
            turn.state.credit -= 100
        }
    }

    mutating func buy(_ service: PaymentService, _ order: String = "lamp") async throws {
        let key: String = try await charge(service, for: order)
        try await step("ship") { try service.ship(key) }
    }

    mutating func idle() async throws { _ = try await next("idle", from: \.never) }

    mutating func countDelivery() async throws { try await turn("count") { $0.state.deliveries += 1 } }
}

/// A node with one running `Payer`.
struct Billing {
    static let payer: String = "payer/a"

    static let saga: Payer.Script = { try await $0.buy($1) }
    static let attempt: Payer.Script = { workflow, service in
        _ = try await workflow.attempt("try", rollback: true) { try await $0.buy(service) }
        try await workflow.idle()
    }
    static let deadline: Payer.Script = { workflow, service in
        try await workflow.withDeadline("limit", in: .minutes(5)) { try await $0.buy(service) }
    }
    static let consumer: Payer.Script = { workflow, service in
        try await workflow.consume("orders", from: \.orders) { scope, order in
            try await scope.countDelivery()
            try await scope.buy(service, order.body)
        }
    }
    static let plainLoop: Payer.Script = { workflow, service in
        try await workflow.loop("orders", rollback: true) { (loop) -> Void in
            try await loop.rollbackCheckpoint("earlier")
            let order: String = try await loop.next("order", from: \.orders).body
            try await loop.buy(service, order)
        }
    }

    let node: SteppedNode
    let service: PaymentService = PaymentService()

    /// Starts the run with one order in `queue`.
    init(
        _ script: @escaping Payer.Script, options: ActorOptions = ActorOptions(), queue: String = "orders",
        format: FormatVersion = .current, prepare: (inout PaymentService.State) -> Void = { _ in }
    ) throws {
        service.change(prepare)
        node = try SteppedNode(Payers(payer: Payer(options: options, service: service, script: script)))
        node.store.formatVersion = format
        try node.send(#""lamp""#, to: queue, of: Self.payer)
    }

    var status: String? { get throws { try node.status(of: Self.payer) } }
    var owed: [Payload] { get throws { try read(ListOwedRollbacks())["rollbacks"]?.elements ?? [] } }
    var refunds: [Bool] { service.state.charges.map(\.isRefunded) }

    func state(_ member: String, of actor: String = payer) throws -> Int? {
        try node.json("state", member, of: actor).flatMap { Int($0) }
    }

    func read(_ operation: some ReadOperation) throws -> Payload {
        switch try node.perform(.read(operation), on: Self.payer) {
        case .document(let document), .output(let document): document
        default: .null
        }
    }

    func repair() {
        service.change { state in
            state.charging = .up
            state.refunding = .up
            state.shipping = .up
            state.isIncompatible = false
        }
    }

    /// Sends a command in the form in which another node would forward it, and returns its detail.
    @discardableResult
    func send(
        _ command: Steering.Command, _ options: Steering.Options = [], reason: String = ""
    ) throws -> String {
        try send(request: Steering(command, options: options, reason: reason, by: "ada"))
    }

    @discardableResult
    func settle(_ settlement: ActorCommand, _ options: Steering.Options = []) throws -> String {
        var steering = Steering(performing: settlement, options: options)
        steering.by = "ada"
        steering.givenReason = "ticket 7"
        return try send(request: steering)
    }

    /// Ends the attempts of each rejected refund, so that the run continues and the refund stays owed.
    func failRejectedRefunds() throws {
        var failed: Set<String> = []
        while true {
            let operations: [String] = try owed.compactMap { $0["operation"]?.string }
            guard let operation = operations.first(where: { !failed.contains($0) }) else { return }
            failed.insert(operation)
            try settle(.failStep("\(operation)/#0"))
        }
    }

    func deadLetters(of queue: String = "orders") throws -> [Payload] {
        try read(ListMessages(queue: "\(queue):failed"))["messages"]?.elements ?? []
    }

    func messageID(at path: String) throws -> UInt64 {
        try #require(try entry(path)?["messages"]?.elements?.first?["id"]?.integer)
    }

    func entry(_ path: String) throws -> Payload? {
        guard case .document(let history) = try node.perform(.history, on: Self.payer) else { return nil }
        return history["entries"]?.elements?.first { $0["path"]?.string == path }
    }

    @discardableResult
    func send(request steering: Steering) throws -> String {
        let reply = try node.perform(
            .init(calling: steering.action, input: steering.document), on: Self.payer)
        guard case .output(let outcome) = reply else { return "" }
        return outcome["detail"]?.string ?? ""
    }

    /// Like `send`, but returns nil if the run's state forbids the command.
    func sendIfAllowed(_ command: Steering.Command, _ options: Steering.Options = []) throws -> String? {
        do {
            return try send(command, options)
        } catch let error as ActorError
            where error.is(.rollbackOwed) || error.is(.notRecoverable) || error.is(.runEnded)
        {
            return nil
        }
    }
}
