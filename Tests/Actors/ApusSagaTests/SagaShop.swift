import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusTesting
import Synchronization
import Testing

@testable import WorkflowTrials

/// A provider that keeps the two rules of a reversible step, and has its own ledger.
final class SagaProvider: Sendable {
    enum Health: CaseIterable { case up, losesResponses, hangs, busy, rejecting }

    struct Request: Codable, Hashable {
        var order: String
        var cents: Int = 100
    }

    struct Effect {
        let service: String
        let request: Request
        let key: String
    }

    struct State {
        var effects: [Effect] = []
        /// The reversed amount of each key. A request with such a key is rejected.
        var reversed: [String: Int] = [:]
        var reversalCount: Int = 0
        /// By service, or "refund".
        var health: [String: Health] = [:]
        var price: Int = 100
        /// Whether the first attempt of each refund fails, so that the history shows the refund as begun.
        var refundsFailOnce: Bool = false
        /// Whether the deployed code is that of a later release.
        var isDeployed: Bool = false
    }

    private let storage: Mutex<State> = Mutex(State())

    var state: State { storage.withLock { $0 } }
    /// The effects that are not reversed.
    var open: [Effect] { storage.withLock { all in all.effects.filter { all.reversed[$0.key] == nil } } }
    /// The money that the customers have paid.
    var balance: Int {
        let state: State = state
        let charges: [Effect] = state.effects.filter { $0.service != "ship" }
        return charges.map { $0.request.cents - (state.reversed[$0.key] ?? 0) }.reduce(0, +)
    }

    func change(_ edit: (inout State) -> Void) { storage.withLock { edit(&$0) } }
    func set(_ health: [String: Health]) { change { $0.health = health } }

    /// Applies a request, and returns the response that the caller gets.
    func apply(_ service: String, _ request: Request, key: String, as forced: Health? = nil) -> Health {
        storage.withLock { state in
            let health: Health =
                state.reversed[key] == nil ? forced ?? state.health[service] ?? .up : .rejecting
            let takesEffect: Bool = health != .busy && health != .rejecting
            if takesEffect, !state.effects.contains(where: { $0.key == key }) {
                state.effects.append(Effect(service: service, request: request, key: key))
            }
            return health
        }
    }

    func perform(_ service: String, _ request: Request, key: String) async throws -> Int {
        try await Self.respond(apply(service, request, key: key))
        return request.cents
    }

    func reverse(_ request: Request, key: String) async throws {
        if state.refundsFailOnce, StepAttempt.current?.number == 1 { throw RetryAfter(.seconds(1), "busy") }
        let health: Health = state.health["refund"] ?? .up
        if health != .busy, health != .rejecting { reverseByHand(key, cents: request.cents) }
        try await Self.respond(health)
    }

    func reverseByHand(_ key: String, cents: Int = 100) {
        change { state in
            state.reversalCount += 1
            state.reversed[key] = state.reversed[key] ?? cents
        }
    }

    private static func respond(_ health: Health) async throws {
        switch health {
        case .up: return
        case .busy, .losesResponses: throw RetryAfter(.minutes(20), "no response")
        case .hangs: try await Task.sleep(for: .days(1))
        case .rejecting: throw Unretryable("rejected")
        }
    }
}

/// An actor whose workflow a test supplies. The key `a` runs `parent`, and every other key runs `child`.
struct Sale: DurableActor {
    typealias Input = String
    typealias Script = @Sendable (inout Workflow<Sale>, SagaProvider) async throws -> Void

    struct State: DurableState { var paid: Int = 0 }
    struct Queues: Declarations {
        let orders = Queue<String>(attempts: 2, visibility: .minutes(10))
        let never = Queue<String>()
        let jobs = Queue<String>()
        let stops = Queue<String>()
    }
    struct Events: Declarations { let shipped = Event<String>() }
    struct Actions: Declarations {
        let reserve = Action<NoInput, NoOutput> { _ in throw ActorError("sold_out", "nothing is left") }
        let add = Action<Int, NoOutput> { turn, amount in
            guard amount != 0 else { throw ActorError("empty", "the amount is zero") }
            turn.state.paid += amount
        }
        let withdraw = Action<NoInput, NoOutput> { turn in turn.destroy() }
        let redeem = AsyncAction<NoInput, Int> { context, _ in
            try await context.turn { $0.destroy() }
            return 100
        }
    }

    static let task: RemoteTask<SagaProvider.Request, Int> = RemoteTask("card")

    var options: ActorOptions = ActorOptions()
    var provider: SagaProvider = SagaProvider()
    var parent: Script = { _, _ in }
    var child: Script = { _, _ in }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let script: Script = workflow.key.description == "a" ? parent : child
        try await script(&workflow, provider)
    }
}

struct Sales: Registry {
    var sale = Sale()
}

extension Workflow<Sale> {
    @discardableResult
    mutating func use(
        _ service: String, of provider: SagaProvider, for order: String = "lamp",
        retry: RetryPolicy = .upTo(2)
    ) async throws -> Int {
        try await reversible(service, input: SagaProvider.Request(order: order), retry: retry) {
            try await provider.perform(service, $0, key: $1.idempotencyKey)
        } rollback: {
            try await provider.reverse($0, key: $1.idempotencyKey)
        }
    }

    mutating func chargeRemotely(_ provider: SagaProvider) async throws -> Int {
        let request = SagaProvider.Request(order: "lamp", cents: provider.state.price)
        return try await reversible("card", on: Sale.task, input: request, retry: .upTo(2)) {
            try await provider.reverse($0, key: $1.idempotencyKey)
        }
    }

    mutating func book(_ cents: Int) async throws {
        try await turn("book") {
            $0.state.paid += cents
        } rollback: {
            $0.state.paid -= cents
        }
    }

    mutating func pay(
        _ provider: SagaProvider, by service: String = "card", for order: String = "lamp"
    )
        async throws
    {
        let cents: Int = try await use(service, of: provider, for: order)
        try await book(cents)
    }

    mutating func payInChild(_ key: String = "child", for order: String = "lamp") async throws {
        try await start("pay", \Sales.sale, key, input: order, rollback: true)
        try await awaitRun("paid", \Sales.sale, key)
    }

    mutating func idle() async throws { _ = try await next("idle", from: \.never) }
}

/// A node with one running `Sale`, and a worker for its remote charges.
final class SagaShop {
    static let sale: String = "sale/a"
    static let payment: Sale.Script = { try await $0.pay($1, for: $0.input ?? "lamp") }

    private final class Offers: Sendable { let leases = Mutex<[Lease]>([]) }

    let node: SteppedNode
    let provider: SagaProvider
    private var workerCount: Int = 0

    /// Starts the sale on a node whose `Sale` uses `provider`.
    init(node: SteppedNode, provider: SagaProvider) throws {
        self.node = node
        self.provider = provider
        try node.perform(.create(input: nil), on: Self.sale)
    }

    convenience init(
        _ health: [String: SagaProvider.Health] = [:], options: ActorOptions = ActorOptions(),
        format: FormatVersion = .current, child: @escaping Sale.Script = payment,
        _ parent: @escaping Sale.Script
    ) throws {
        let provider = SagaProvider()
        provider.set(health)
        let sale = Sale(options: options, provider: provider, parent: parent, child: child)
        let node = try SteppedNode(Sales(sale: sale))
        node.store.formatVersion = format
        try self.init(node: node, provider: provider)
    }

    func status(_ actor: String = sale) throws -> String? { try node.status(of: actor) }

    func paid(_ actor: String = sale) throws -> Int? {
        try node.json("state", "paid", of: actor).flatMap { Int($0) }
    }

    func owed(_ actor: String = sale) throws -> [Payload] {
        try document(.read(ListOwedRollbacks()), of: actor)["rollbacks"]?.elements ?? []
    }

    func entries(of actor: String = sale) throws -> [Payload] {
        try document(.history, of: actor)["entries"]?.elements ?? []
    }

    /// Returns the bodies of the messages in a queue of the sale.
    func messages(in queue: String) throws -> [String] {
        let list: Payload = try document(.read(ListMessages(queue: queue)), of: Self.sale)
        return (list["messages"]?.elements ?? []).compactMap { $0["body"]?.string }
    }

    func deletionPlan(of actor: String) throws -> String {
        try document(.read(ReadDeletionPlan()), of: actor).text
    }

    func document(_ operation: ActorRequest.Operation, of actor: String) throws -> Payload {
        switch try node.perform(operation, on: actor) {
        case .document(let document), .output(let document): document
        default: .null
        }
    }

    func order(_ name: String) throws { try node.send("\"\(name)\"", to: "orders", of: Self.sale) }

    /// Sends a command, and returns its detail.
    @discardableResult
    func send(
        _ command: ActorCommand, _ options: Steering.Options = [], to actor: String = sale
    ) throws -> String {
        var steering = Steering(performing: command, options: options)
        steering.by = "ada"
        steering.givenReason = "ticket 7"
        return try document(.init(calling: steering.action, input: steering.document), of: actor)["detail"]?
            .string
            ?? ""
    }

    /// Replaces the code with its later release.
    func deploy(_ edit: (inout SagaProvider.State) -> Void = { $0.isDeployed = true }) {
        provider.change(edit)
        node.restart()
    }

    /// Connects a worker, and performs the jobs that it is offered. It abandons a job whose request hangs.
    func work() throws {
        var store: MemoryStore
        // Reconnect after an injected crash.
        repeat {
            try node.run()
            store = node.store
            try workOnOneStream()
        } while store.hasReachedCrashPoint
    }

    private func workOnOneStream() throws {
        let offers = Offers()
        let channel = ReplyChannel(StreamStart(credit: 1 << 30)) { part in
            guard case .value(let event, _) = part, event["type"]?.string == "offer",
                let lease = Lease(event["lease"]?.string ?? "")
            else { return }
            offers.leases.withLock { $0.append(lease) }
        }
        workerCount += 1
        var request = ActorRequest(
            target: try #require(ActorAddress(task: Sale.task.name)),
            operation: .job(.work(worker: "w-\(workerCount)", slots: 4)))
        request.stream = channel
        node.host.submit(request) { _ in }
        try node.run()
        while let lease = offers.leases.withLock({ $0.popLast() }) { try performJob(lease) }
        channel.close()
        try node.run()
    }

    private func performJob(_ lease: Lease) throws {
        // A command or a crash may have withdrawn the offer.
        guard let job = try? document(.job(.start(lease)), of: Self.sale), let input = job["input"],
            let key = job["idempotencyKey"]?.string
        else { return }
        let request = try PayloadCoding.decode(SagaProvider.Request.self, from: input.bytes)
        // An order with a health of its own names its service.
        let service: String = provider.state.health[request.order] == nil ? "card" : request.order
        let health: SagaProvider.Health = provider.apply(service, request, key: key)
        if health == .hangs { return }
        let error = JobRequest.Outcome.error(
            type: "Failed", message: "", isRetryable: health != .rejecting, retryAfterMillis: 1_200_000)
        let outcome: JobRequest.Outcome = health == .up ? .output(Payload("\(request.cents)")) : error
        _ = try? node.perform(.job(.finish(lease, outcome)), on: Self.sale)
    }
}
