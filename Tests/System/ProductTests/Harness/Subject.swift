import Apus
import Foundation

/// The program under test.
struct Program: Registry {
    let subject: Subject
    let ticket = Ticket()
    let till = Till()
    let books = Books()
    let parcels = ParcelDepot()
    let parcelLabel: ParcelLabel = ParcelLabel()
    let kiosk: Kiosk = Kiosk()
    let complaint: Complaint = Complaint()
    let notepad: Notepad = Notepad()
    let depot: Depot = Depot()
    let helpdesk = Helpdesk()
    let dossier: Dossier = Dossier()
    let memo: Dossier = Dossier()
    let purse: Purse<Euros> = Purse()
    let cashbook: Cashbook<CashbookSchedules> = Cashbook()
    let courier: Courier<NoDeclarations>
    let stepMiddleware: [any StepMiddleware] = [TenantMiddleware(), Causes.Transaction()]

    init() { self.init(services: MockServices().connect(), release: 1, addedMigrations: 0) }
    init(services: ServiceClient, release: Int, addedMigrations: Int) {
        courier = Courier(services: services)
        subject = Subject(services: services, release: release, addedMigrations: addedMigrations)
    }
}

/// The main actor kind of the test. It dispatches actions, jobs and runs to the features' code.
struct Subject: DurableActor {
    typealias Input = Call

    struct State: DurableState {
        /// The values that each feature has appended, by list name.
        var lists: [String: [Int]] = [:]
        var padding = ""
    }

    struct Actions: Declarations {
        let perform = Action<Call, NoOutput> { turn, call in try call.runTurn(&turn) }
        let performAsync = AsyncAction<Call, NoOutput> { context, call in
            try await context.turn { try call.runTurn(&$0) }
            try await call.waitIfHeld(in: context)
        }
        let performAndList = StreamAction<Call, Int> { context, call, stream in
            try await context.turn { try call.runTurn(&$0) }
            for value in try await context.state.lists[call.feature] ?? [] { try await stream.yield(value) }
        }
        let hasEntries = AsyncAction<String, Bool> { context, list in
            try await context.wait(within: .zero) { $0.lists[list] != nil }
        }
        let echoDate = QueryWithInput<Date, Date> { _, date in date }
        let countAbove = QueryWithInput<Int, Int> { view, limit in
            view.state.lists[StreamedReplies.name, default: []].count { $0 > limit }
        }
    }

    struct Queues: Declarations {
        let jobs = Queue<Call>()
        let signals = Queue<Bool>()
        let retried = Queue<Int>(deadLetter: "letters")
        let letters = Queue<Int>()
        let texts = Queue<String>()
        let approvals = Queue<Int>()
        let stops = Queue<Int>()
        let questions = CompletableQueue<Int, String>()
    }

    struct Events: Declarations {
        let page = Event<String>(retained: 1_000)
        let note = Event<Int>()
    }

    struct SearchAttributes: Declarations {
        let tags = SearchAttribute { $0.lists[Searches.name] ?? [] }
        let tagCount = SearchAttribute { $0.lists[Searches.name]?.count ?? 0 }
    }

    static let retainedIterations: Int = 200

    let services: ServiceClient
    /// The version of the workflow code. Release 2 adds a turn in the middle of the job loop.
    let release: Int
    let addedMigrations: Int
    /// The turn timeout is long, because a debug build needs many seconds to encode the largest values.
    let options = ActorOptions(
        retainedIterations: retainedIterations, turnTimeout: .minutes(10), uploadBytesMax: 8 << 20)
    var migrations: [SQL] {
        let initial: [SQL] = Features.all.flatMap { $0.migrations }
        return initial + [SQL](repeating: Migrations.addedMigration, count: addedMigrations)
    }

    var webhooks: [Webhook<Self>] { [.jobs] }

    func onWake(_ turn: inout Turn<Self>) throws {
        for feature in Features.all { try feature.onWake(&turn) }
    }

    func onRequest(
        _ context: ActionContext<Self>, _ request: ActorHTTPRequest
    ) async throws -> ActorHTTPResponse {
        let call = try request.decode(Call.self)
        try await context.turn { try call.runTurn(&$0) }
        return try .json(try await context.state.lists[call.feature])
    }

    func onCancel(_ turn: inout Turn<Self>, _ cancellation: RunCancellation) throws {
        turn.append(cancellation.isRolledBack ? 1 : 0, to: Effects.name)
    }

    func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        if let call = try workflow.input { return try await call.run(&workflow, services) }
        try await workflow.loop("jobs", rollback: true) { (loop: inout Workflow<Self>) async throws -> Void in
            let job = try await loop.next("take", from: \.jobs).body
            if release > 1 { try await loop.turn("audit") { $0.append(release, to: "audit") } }
            _ = try await job.run(&loop, services)
        }
    }
}

extension Turn where Definition == Subject {
    mutating func append(_ value: Int, to list: String) { state.lists[list, default: []].append(value) }
}

/// An operation of any feature, as the input of an action, a message or a run.
struct Call: Codable, Sendable {
    var feature: String
    /// The operation as JSON.
    var operation: String
    /// Makes the call larger without changing its meaning.
    var padding: String?
    /// Has no meaning, but every reader of a message must accept it as text.
    var amount: Decimal?

    init<F: Feature>(_ feature: F.Type, _ operation: F.Operation, padding: String? = nil) throws {
        self.feature = feature.name
        self.operation = try jsonText(operation)
        self.padding = padding
    }

    var json: String { get throws { try jsonText(self) } }

    func decoded<F: Feature>(for feature: F.Type) throws -> F.Operation {
        try JSONDecoder().decode(F.Operation.self, from: Data(operation.utf8))
    }

    func runTurn(_ turn: inout Turn<Subject>) throws { try self.runTurn(Features.named(feature), &turn) }

    func run(_ workflow: inout Workflow<Subject>, _ services: ServiceClient) async throws -> Int {
        try await run(Features.named(feature), &workflow, services)
    }

    private func runTurn<F: Feature>(_ feature: F.Type, _ turn: inout Turn<Subject>) throws {
        try F.runTurn(decoded(for: feature), &turn)
    }

    private func run<F: Feature>(
        _ feature: F.Type, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        try await F.run(decoded(for: feature), &workflow, services)
    }
}

func jsonText(_ value: some Encodable) throws -> String {
    let encoder = JSONEncoder()
    encoder.outputFormatting = .sortedKeys
    return String(decoding: try encoder.encode(value), as: UTF8.self)
}

/// Returns a string of `bytes` ASCII characters.
func filler(_ bytes: Int) -> String { String(repeating: "a", count: bytes) }
