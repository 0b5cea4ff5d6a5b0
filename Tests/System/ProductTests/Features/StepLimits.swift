import Apus
import ApusCLI
import NIOHTTP1

/// Steps with concurrency limits, and overrides by an operator.
///
/// Each actor has its own limit key, because an operation may change only the actor that it targets. The
/// branches of the actor's jobs compete for the slots.
struct StepLimits: Feature {
    enum Operation: Codable {
        /// Enqueues a job with the given ID. Its three branches share a concurrency limit of 2.
        case job(Int)
        /// Enqueues a job with the given ID. The job fans out over two pages of items, and each step must
        /// acquire a slot from each of two concurrency limits.
        case pagedJob(Int)
        case service(MockServices.Mode)
        case override(concurrency: Int)
        case reset
        case remote(RemoteWork.Operation)
    }

    private var isUsed = false
    private var remote = RemoteWork()

    static var targets: [String] { ActorKeys.workers }
    static var closingOperations: [Operation] {
        [.service(.normal), .reset, .remote(.start), .remote(.finish)]
    }

    static func openingOperations(_ dice: inout Dice) -> [Operation] {
        [dice.pick([.service(.hanging), .override(concurrency: 0)])]
    }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        return dice.pick([
            .job(id), .job(dice.nextID()), .pagedJob(dice.nextID()),
            .service(dice.pick([.normal, .hanging])),
            .override(concurrency: dice.pick([0, 1, 3])), .reset,
            .remote(.job(id)), .remote(.job(id)), .remote(.start), .remote(.freeze), .remote(.release),
            .remote(.finish),
        ])
    }

    private static func limitKey(of actor: String) -> String { "service/\(actor)" }

    private static func runningAttempts(of actor: TestActor) -> Int {
        actor.effects.count { $0.element.step == limitKey(of: actor.key) && $0.element.outcome == .inFlight }
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        isUsed = true
        let key = Self.limitKey(of: actor.key)
        let response: Response
        switch operation {
        case .job, .pagedJob:
            try await actor.enqueue("jobs", Call(Self.self, operation).json)
            return
        case .remote(let operation): return try await remote.perform(operation, on: actor)
        case .service(let mode): return actor.deployment.services.set(mode, for: key)
        case .override(var count):
            // Do not lower the limit to 0 while a step is running, because the step must reacquire its slot
            // after a crash.
            if Self.runningAttempts(of: actor) > 0 { count = max(1, count) }
            response = try await actor.world.send(.POST, "/limits/\(key)", #"{"concurrency":\#(count)}"#)
        case .reset: response = try await actor.world.send(.DELETE, "/limits/\(key)")
        }
        try verify(response.isSuccess, "an operator can change a limit", "\(response)")
    }

    func check(_ actor: TestActor) async throws {
        guard isUsed else { return }
        try await remote.check(actor)
        let key = Self.limitKey(of: actor.key)
        let limits = try await actor.world.get("/limits").body["limits"]?.array ?? []
        let limit = limits.first { $0["key"]?.string == key }
        let outerSlots = limits.first { $0["key"]?.string == "\(key)/outer" }?["used"]?.integer ?? 0
        let running = Self.runningAttempts(of: actor)
        let used = limit?["used"]?.integer ?? 0
        let waiting = limit?["waiting"]?.integer ?? 0
        let detail = "\(running) attempts run; \(limit ?? .null); \(actor.runSummary)"
        try verify(used == running, "used slots equal running holders", detail)
        try verify(
            waiting == 0 || used >= limit?["concurrency"]?.integer ?? .max, "no step waits for a free slot",
            detail)
        try verify(outerSlots <= used + waiting, "a step releases all of its limits", detail)
        let isQueued =
            actor.description?["limits"]?.array?.contains { $0["key"]?.string?.hasPrefix(key) == true }
            == true
        try verify(isQueued == (waiting > 0), "a limit and its runs agree on who waits", detail)
        // `RemoteWork` checks the steps that wait for a task.
        let awaitsSlot =
            actor.runSummary.contains("a slot of limit") && !actor.runSummary.contains("apus:task")
        if actor.status == "waiting", awaitsSlot {
            try verify(isQueued, "a run that waits for a slot is in the queue", detail)
        }
        if !actor.exists || actor.hasEnded || actor.isParked || actor.status == "paused" {
            try verify(used + waiting == 0, "a stopped run has no slot and no place", detail)
        }
    }

    /// Does nothing, because a limit outlives the actors that use it.
    func handle(_ event: ActorEvent, _ actor: TestActor) {}
    func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {}

    private static func runPaged(
        _ id: Int, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        let key = limitKey(of: workflow.key.parts[0])
        try await workflow.forEach("paged", startingAt: 0) { _, start in
            ItemPage(Array(start..<start + 3), next: start == 0 ? 3 : nil)
        } each: { branch, index in
            let limit = StepLimit.concurrency(key, 2).and(.concurrency("\(key)/outer", 3))
                .priority(-index).fairness(key: "\(index % 2)")
            _ = try await branch.step("call", limit: limit, timeout: nil) {
                try await services.call(key, 10 * id + index)
            }
        }
        try await workflow.turn("note") { $0.append(id, to: name) }
        return id
    }

    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        if case .remote(.job(let id)) = operation { return try await RemoteWork.run(id, &workflow) }
        if case .pagedJob(let id) = operation { return try await runPaged(id, &workflow, services) }
        guard case .job(let id) = operation else { return 0 }
        let key = limitKey(of: workflow.key.parts[0])
        _ = try await workflow.forEach("limited", over: [0, 1, 2]) { branch, index in
            // These rate limits are too high to delay a step. They only exercise the storage of rate-limit
            // state.
            let limit = StepLimit.concurrency(key, 2).rate(1_000, per: .seconds(1)).rate(
                9_000, per: .hours(1))
            return try await branch.step("call", limit: limit, timeout: nil) {
                try await services.call(key, 10 * id + index)
            }
        }
        try await workflow.turn("note") { $0.append(id, to: name) }
        return id
    }
}
