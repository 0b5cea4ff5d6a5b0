import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusTesting
import Synchronization
import TestTiers
import Testing

@testable import WorkflowTrials

private enum Work: String, CaseIterable, Codable, Sendable {
    case turn, call, nestedAction, concurrentChanges, committingWait, wait, query

    /// The ledger entries that this work makes at a position of the plan.
    func entries(at index: Int) -> [String] {
        switch self {
        case .turn, .call, .committingWait: ["\(index)"]
        case .nestedAction, .concurrentChanges: ["\(index)a", "\(index)b"]
        case .wait, .query: []
        }
    }
}

private enum Route: String, CaseIterable, Sendable { case client, request, run, turnCall, firing }

/// Makes the first execution that reaches a position wait until it times out.
private final class Stall: Sendable {
    private let position: Mutex<Int?>

    init(at position: Int? = nil) { self.position = Mutex(position) }

    func begins(at index: Int) -> Bool { position.withLock { $0 == index && $0.take() != nil } }
}

private struct Entries: DurableState { var entries: [String] = [] }

private struct Ledger: DurableActor {
    typealias State = Entries
    struct Actions: Declarations {
        let add = Action<String, NoOutput> { turn, entry in turn.state.entries.append(entry) }
        let addTwo = AsyncAction<String, NoOutput> { context, entry in
            try await context.turn { $0.state.entries.append(entry + "a") }
            try await context.turn { $0.state.entries.append(entry + "b") }
        }
        let count = Query<Int> { $0.state.entries.count }
    }
}

private struct Cashier: DurableActor {
    typealias State = Entries
    struct Actions: Declarations {
        let perform = AsyncAction<NoInput, NoOutput> { context in try await Cashier.performPlan(context) }
        let turnCall = Action<NoInput, NoOutput> { turn in turn.call(\Office.cashier, "a") { $0.perform() } }
        let firing = Action<NoInput, NoOutput> { turn in turn.schedule(after: .zero) { $0.perform() } }
    }

    var plan: [Work] = []
    var stall: Stall = Stall()

    func onRequest(
        _ context: ActionContext<Self>, _ request: ActorHTTPRequest
    ) async throws -> ActorHTTPResponse {
        try await Self.performPlan(context)
        return .text("done")
    }

    static func performPlan(_ context: ActionContext<Self>) async throws {
        let plan: [Work] = context.definition.plan
        for index in 0...plan.count {
            if context.definition.stall.begins(at: index) {
                _ = try await context.wait(within: .hours(1)) { _ in false }
            }
            if index < plan.count { try await perform(plan[index], as: "\(index)", context) }
        }
    }

    private static func perform(_ work: Work, as entry: String, _ context: ActionContext<Self>) async throws {
        switch work {
        case .turn: try await context.turn { $0.state.entries.append(entry) }
        case .call: try await context.call(\Office.ledger, "a") { $0.add(entry) }
        // Even an action that ignores errors must not hide an interruption.
        case .nestedAction: _ = try? await context.call(\Office.ledger, "a") { $0.addTwo(entry) }
        case .concurrentChanges:
            async let call: NoOutput = context.call(\Office.ledger, "a") { $0.add(entry + "a") }
            try await context.turn { $0.state.entries.append(entry + "b") }
            _ = try await call
        case .committingWait:
            _ = try await context.wait(
                within: .seconds(1), until: { _ in true }, commit: { $0.state.entries.append(entry) })
        case .wait: _ = try await context.wait(within: .seconds(1)) { _ in false }
        case .query: try await context.call(\Office.ledger, "a") { $0.count() }
        }
    }
}

private struct Customer: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.call("perform", \Office.cashier, "a") { $0.perform() }
    }
}

private struct Office: Registry {
    var cashier: Cashier = Cashier()
    let ledger: Ledger = Ledger()
    let customer: Customer = Customer()
}

/// One execution of a plan, by one route.
private final class Trial {
    private final class Replies: Sendable { let all = Mutex<[Result<ActorReply, ActorError>]>([]) }

    let node: SteppedNode
    private let plan: [Work]
    private let route: Route
    private let replies: Replies = Replies()

    init(_ plan: [Work], by route: Route, stallingAt position: Int? = nil) throws {
        self.plan = plan
        self.route = route
        node = try SteppedNode(Office(cashier: Cashier(plan: plan, stall: Stall(at: position))))
    }

    /// Sends the client's request, always with the same idempotency key.
    func send() throws {
        let operation: ActorRequest.Operation =
            switch route {
            case .client: .action("perform", input: .null)
            case .request: .http(RawRequest(method: "POST", target: "/"))
            case .run: .getOrCreate(input: nil)
            case .turnCall, .firing: .action(route.rawValue, input: .null)
            }
        let target: ActorAddress = try #require(
            ActorAddress(path: route == .run ? "customer/a" : "cashier/a"))
        var request = ActorRequest(target: target, operation: operation, identity: .key("once"))
        if route == .request { request.stream = ReplyChannel { _ in } }
        node.host.submit(request) { [replies, store = node.store] result in
            if !store.isCrashed { replies.all.withLock { $0.append(result) } }
        }
    }

    /// Sends the request three times, as a client that retries would.
    func run() throws {
        for _ in 0..<3 {
            try send()
            try node.run(for: .seconds(70))
        }
    }

    /// The outcome that the caller knows: `done`, `interrupted` or `timedOut`.
    private func outcome(_ place: Comment) throws -> String {
        let report: String
        switch route {
        case .client, .request:
            let codes: [String] = replies.all.withLock { $0 }.map { result in
                if case .failure(let error) = result { error.code } else { "done" }
            }
            let final: Set<String> = Set(codes).subtracting(["action_timed_out"])
            #expect(final.count == 1, "\(codes); \(place)")
            report = final.first ?? ""
        case .run:
            guard try node.status(of: "customer/a") != "completed" else { return "done" }
            report = try node.json("run", "error", of: "customer/a") ?? ""
        case .turnCall, .firing:
            let actor: Payload = try node.describe("cashier/a")
            let problem: Payload? = actor[route == .firing ? "failedSchedules" : "undelivered"]
            report = problem.flatMap { $0.text == "[]" ? nil : $0.text } ?? "done"
        }
        if report.contains("interrupted") { return "interrupted" }
        return report.contains("timed out") ? "timedOut" : report
    }

    private func entries(of path: String) throws -> [String] {
        guard let json = try? node.json("state", "entries", of: path) else { return [] }
        return try PayloadCoding.decode([String].self, from: Array(json.utf8))
    }

    /// Checks the ledger against the outcome, which it returns.
    @discardableResult
    func check(_ disturbance: String) throws -> String {
        let place: Comment = "\(plan) by \(route), \(disturbance)"
        let made: [String] = try (entries(of: "cashier/a") + entries(of: "ledger/a")).sorted()
        let planned: [String] = plan.enumerated().flatMap { $1.entries(at: $0) }
        #expect(Set(made).count == made.count && Set(made).isSubset(of: planned), "\(made); \(place)")
        let outcome: String = try outcome(place)
        switch outcome {
        case "done": #expect(made == planned, place)
        case "timedOut": #expect(made.isEmpty, place)
        default: #expect(outcome == "interrupted", place)
        }
        return outcome
    }
}

@Suite("Generated actions")
struct GeneratedActionTests {
    /// Each work comes first in one plan, and is followed by two random ones.
    fileprivate static let plans: [[Work]] = {
        var generator = SplitMix64(seed: 1)
        return Work.allCases.map { [$0] + Work.allCases.shuffled(using: &generator).prefix(2) }
    }()

    /// The quick tier takes each plan by one route.
    private static func routes(ofPlan number: Int) -> [Route] {
        TestTier.choose(quick: [Route.allCases[number % Route.allCases.count]], system: Route.allCases)
    }

    @Test(
        "A11: with a crash after any record, a change happens at most once, or the caller is told",
        arguments: plans.indices)
    func crashAtEveryRecord(number: Int) throws {
        for route in Self.routes(ofPlan: number) {
            var outcomes: Set<String> = []
            for records in 1... {
                let trial = try Trial(Self.plans[number], by: route)
                trial.node.restart(crashingAfter: records)
                let firstStore: MemoryStore = trial.node.store
                try trial.run()
                let hasCrashed: Bool = trial.node.store !== firstStore
                if !hasCrashed { trial.node.restart() }
                outcomes.insert(try trial.check("crash after \(records) records"))
                if !hasCrashed { break }
            }
            #expect(outcomes == ["done", "interrupted"], "\(route)")
        }
    }

    @Test("A11: a timeout is an interruption exactly if it follows a change", arguments: plans.indices)
    func timeoutAtEveryPoint(number: Int) throws {
        let plan: [Work] = Self.plans[number]
        for route in Self.routes(ofPlan: number) {
            for position in 0...plan.count {
                let trial = try Trial(plan, by: route, stallingAt: position)
                try trial.run()
                let hasChanged: Bool = plan[..<position].contains { !$0.entries(at: 0).isEmpty }
                let unchangedOutcome: String = route == .client || route == .request ? "done" : "timedOut"
                let outcome: String = try trial.check("timeout at \(position)")
                #expect(outcome == (hasChanged ? "interrupted" : unchangedOutcome), "\(route) at \(position)")
            }
        }
    }

    @Test("A13: a duplicate in any round receives the action's answer", arguments: plans.indices)
    func duplicateInEveryRound(number: Int) throws {
        for route in [Route.client, .request] {
            let trial = try Trial(Self.plans[number], by: route)
            var remainingCount: Int = 200
            trial.node.beforeRound = { [unowned trial] _ in
                guard remainingCount > 0 else { return }
                remainingCount -= 1
                try trial.send()
            }
            try trial.run()
            #expect(try trial.check("duplicates") == "done")
        }
    }
}
