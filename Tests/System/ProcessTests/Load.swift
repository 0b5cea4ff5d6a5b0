import ApusBase
import Foundation
import NIOHTTP1
import Synchronization
import TestSupport

/// Generates client traffic during crashes and restarts, and records the responses.
final class Load: Sendable {
    struct UnexpectedResponse: Error, CustomStringConvertible {
        var request: String
        var response: TestResponse
        var description: String { "\(request) was answered \(response.status) \(response.text)" }
    }

    /// A run that a client created, with its expected results.
    private struct CreatedRun {
        var path: String
        var expectedSteps: [String]
        /// The name of a state property and its expected final value, as text.
        var expectedState: (member: String, value: String)?
    }

    private struct Observations {
        var replies: [Evidence.CounterReply] = []
        var runs: [CreatedRun] = []
        var jobs: [Evidence.Jobs] = []
    }

    /// The number of operations on one counter before the next counter is used.
    static let changesPerCounter = 400
    /// A worker's history retains the steps of this many jobs.
    static let jobsPerWorker = 20
    private static let interruptionTypes: Set<String> = ["ProcessDied", "Interrupted"]

    let fixture: any LoadTarget
    private let seed: UInt64
    private let observations = Mutex(Observations())
    /// A logical clock that orders the starts and ends of all client requests.
    private let logicalClock = Atomic<Int>(0)
    private let idCounter = Atomic<Int>(0)
    private let shouldFinish = Atomic<Bool>(false)

    init(_ fixture: any LoadTarget, seed: UInt64) {
        self.fixture = fixture
        self.seed = seed
    }

    /// Stops the clients after their current operations.
    func finish() { shouldFinish.store(true, ordering: .relaxed) }

    /// Runs all clients until `finish` is called or one of them gets an unexpected response.
    func run() async throws {
        let clients: [@Sendable (HTTPClient, inout SplitMix64) async throws -> Void] =
            Array(repeating: { try await self.increment($0, &$1) }, count: 2)
            + Array(repeating: { try await self.request($0, &$1) }, count: 2)
            + Array(repeating: { try await self.readCounter($0, &$1) }, count: 1)
            + Array(repeating: { client, _ in try await self.runOnboarding(client) }, count: 2)
            + Array(repeating: { try await self.runOrder($0, &$1) }, count: 3)
            + Array(repeating: { client, _ in try await self.runOrderProcessor(client) }, count: 1)
            + Array(repeating: { client, _ in try await self.runEmailDrip(client) }, count: 3)
            + Array(repeating: { client, _ in try await self.runMigration(client) }, count: 1)
            + Array(repeating: { try await self.runAuction($0, &$1) }, count: 1)
            + Array(repeating: { client, _ in try await self.runWorkerJobs(client) }, count: 2)
            + [{ try await self.injectServiceFault($0, &$1) }]
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (index, client) in clients.enumerated() {
                group.addTask { [self] in
                    let connection = HTTPClient()
                    var random = SplitMix64(seed: seed &+ UInt64(index))
                    while !shouldFinish.load(ordering: .relaxed) { try await client(connection, &random) }
                }
            }
            try await group.waitForAll()
        }
    }

    private func nextNumber() -> Int { idCounter.add(1, ordering: .relaxed).oldValue }
    private func nextLogicalTime() -> Int { logicalClock.add(1, ordering: .sequentiallyConsistent).oldValue }

    private func expect(_ answer: TestResponse, _ statuses: Int..., to request: String) throws {
        guard statuses.contains(answer.status) else {
            throw UnexpectedResponse(request: request, response: answer)
        }
    }

    // MARK: Counters

    private func nextCounter() -> (number: Int, name: String) {
        let number = nextNumber()
        return (number, "counter/c\(number / Self.changesPerCounter)")
    }

    private func recordReply(
        _ counter: String, _ delta: Int?, _ total: Int?, began: Int, _ answer: TestResponse
    ) throws {
        guard let total else { throw UnexpectedResponse(request: counter, response: answer) }
        let reply = Evidence.CounterReply(
            counter: counter, delta: delta, total: total, startTime: began, endTime: nextLogicalTime())
        observations.withLock { $0.replies.append(reply) }
    }

    private func increment(_ client: HTTPClient, _ random: inout SplitMix64) async throws {
        let (number, counter) = nextCounter()
        let delta = Int.random(in: 1...9, using: &random)
        let path = "/actors/\(counter)/actions/increment"
        let began = nextLogicalTime()
        let answer = try await fixture.sendRetrying(
            client, .POST, path, "\(delta)", key: "increment-\(number)")
        try expect(answer, 200, to: path)
        try recordReply(counter, delta, answer.json["output"] as? Int, began: began, answer)
        try await Task.sleep(for: .milliseconds(5))
    }

    private func request(_ client: HTTPClient, _ random: inout SplitMix64) async throws {
        let (number, counter) = nextCounter()
        let delta = Int.random(in: 1...9, using: &random)
        let path = "/actors/\(counter)/queues/requests"
        let began = nextLogicalTime()
        let answer = try await fixture.sendRetrying(
            client, .POST, path, #"{"body": {"delta": \#(delta)}, "wait": true}"#, key: "request-\(number)")
        try expect(answer, 200, to: path)
        let response = answer.json["response"] as? [String: Any]
        try recordReply(counter, delta, response?["count"] as? Int, began: began, answer)
        try await Task.sleep(for: .milliseconds(5))
    }

    /// Reads a counter with either a `GET` of the actor or its `getState` query.
    private func readCounter(_ client: HTTPClient, _ random: inout SplitMix64) async throws {
        let (number, counter) = nextCounter()
        let began = nextLogicalTime()
        if number % 2 == 0 {
            let answer = try await fixture.sendRetrying(client, .GET, "/actors/\(counter)")
            guard answer.status != 404 else { return }
            try expect(answer, 200, to: "GET \(counter)")
            try recordReply(
                counter, nil, (answer.json["state"] as? [String: Any])?["count"] as? Int, began: began, answer
            )
        } else {
            let answer = try await fixture.sendRetrying(client, .POST, "/actors/\(counter)/actions/getState")
            try expect(answer, 200, to: "getState of \(counter)")
            try recordReply(
                counter, nil, (answer.json["output"] as? [String: Any])?["count"] as? Int, began: began,
                answer)
        }
        try await Task.sleep(for: .milliseconds(5))
    }

    // MARK: Runs

    private func create(
        _ client: HTTPClient, _ kind: String, steps: [String], state: (member: String, value: String)? = nil
    ) async throws -> String {
        let path = "/actors/\(kind)/r\(nextNumber())"
        try await create(client, at: path, steps: steps, state: state)
        return path
    }

    private func create(
        _ client: HTTPClient, at path: String, steps: [String], state: (member: String, value: String)?
    ) async throws {
        let answer = try await fixture.sendRetrying(client, .PUT, path)
        try expect(answer, 200, 201, to: "PUT \(path)")
        observations.withLock {
            $0.runs.append(CreatedRun(path: path, expectedSteps: steps, expectedState: state))
        }
    }

    /// Polls a run until it ends. For each completed step, writes a marker to the log of the mock services.
    /// The step must not call a service after its marker.
    private func pollRun(_ client: HTTPClient, _ path: String) async throws {
        let markerClient = HTTPClient()
        var seen: Set<String> = []
        let deadline = ContinuousClock.now + .seconds(90)
        while true {
            let run = try await fixture.sendRetrying(client, .GET, path)
            try expect(run, 200, to: "GET \(path)")
            let status = (run.json["run"] as? [String: Any])?["status"] as? String ?? ""
            for step in try await steps(client, path) where step.status == "completed" {
                guard seen.insert(step.key).inserted else { continue }
                _ = try await fixture.callServices(markerClient, .POST, "/seen/\(step.key)")
            }
            if status == "completed" || status == "failed" { return }
            guard ContinuousClock.now < deadline else {
                throw DeadlineExceeded(expectation: "the end of \(path): \(run.text)", limit: .seconds(90))
            }
            try await Task.sleep(for: .milliseconds(60))
        }
    }

    private func steps(_ client: HTTPClient, _ path: String) async throws -> [Evidence.Step] {
        let history = try await fixture.sendRetrying(client, .GET, path + "/history")
        try expect(history, 200, to: "GET \(path)/history")
        let entries = history.json["entries"] as? [[String: Any]] ?? []
        return entries.filter { $0["kind"] as? String == "step" }.map { entry in
            let failures = entry["failures"] as? [[String: Any]] ?? []
            let types: [String] = failures.compactMap { $0["type"] as? String }
            return Evidence.Step(
                path: entry["path"] as? String ?? "", key: entry["idempotencyKey"] as? String ?? "",
                status: entry["status"] as? String ?? "", attempts: entry["attempts"] as? Int ?? 0,
                interruptions: types.count(where: Self.interruptionTypes.contains))
        }
    }

    private func runOnboarding(_ client: HTTPClient) async throws {
        let path = try await create(
            client, "onboarding", steps: ["create-customer", "send-welcome-email", "track-signup"])
        try await pollRun(client, path)
    }

    private func runOrder(_ client: HTTPClient, _ random: inout SplitMix64) async throws {
        let isApproved = Int.random(in: 0..<3, using: &random) > 0
        let path = try await create(
            client, "order", steps: ["validate-order", isApproved ? "fulfill-order" : "cancel-order"],
            state: ("status", isApproved ? "fulfilled" : "cancelled"))
        let answer = try await fixture.sendRetrying(
            client, .POST, path + "/queues/approval", #"{"body": {"approved": \#(isApproved)}}"#,
            key: "approval")
        try expect(answer, 200, to: "the approval of \(path)")
        try await pollRun(client, path)
    }

    private func runOrderProcessor(_ client: HTTPClient) async throws {
        let path = try await create(
            client, "orderProcessor", steps: ["validate", "charge-payment", "fulfill"],
            state: ("status", "fulfilled"))
        try await pollRun(client, path)
    }

    private func runEmailDrip(_ client: HTTPClient) async throws {
        let path = try await create(
            client, "emailDrip", steps: ["send-welcome", "send-tips", "send-offer"],
            state: ("emailsSent", "3"))
        try await pollRun(client, path)
    }

    private func runMigration(_ client: HTTPClient) async throws {
        let branches = ["users", "orders", "products"].map { "update-all/\($0)/update-\($0)" }
        let path = try await create(
            client, "migration", steps: branches + ["mark-complete"], state: ("completed", "true"))
        try await pollRun(client, path)
    }

    /// Runs one auction, which either receives a winning bid before it starts or expires without bids.
    private func runAuction(_ client: HTTPClient, _ random: inout SplitMix64) async throws {
        let isSold = Int.random(in: 0..<2, using: &random) == 0
        // Use the long auction for bids, because on a busy machine the short one can expire before its
        // bidding branch starts.
        let path = "/actors/\(isSold ? "longAuction" : "auction")/r\(nextNumber())"
        if isSold {
            let answer = try await fixture.sendRetrying(
                client, .POST, path + "/queues/bids", #"{"body": {"amount": 42}}"#, key: "bid")
            try expect(answer, 200, to: "a bid for \(path)")
        }
        try await create(
            client, at: path, steps: ["list-item", "finalize"],
            state: ("outcome", isSold ? #"{"sold":{"amount":42}}"# : #"{"expired":{}}"#))
        try await pollRun(client, path)
    }

    private func runWorkerJobs(_ client: HTTPClient) async throws {
        let path = "/actors/worker/w\(nextNumber())"
        let jobs = (0..<Self.jobsPerWorker).map { "/jobs\(path)/\($0)" }
        for job in jobs {
            let answer = try await fixture.sendRetrying(
                client, .POST, path + "/queues/tasks", #"{"body": {"url": "\#(job)"}}"#, key: job)
            try expect(answer, 200, to: "a job of \(path)")
        }
        _ = try await fixture.poll(client, path, within: .seconds(90)) { answer in
            (answer.json["state"] as? [String: Any])?["processed"] as? Int ?? 0 >= jobs.count
                || (answer.json["run"] as? [String: Any])?["status"] as? String == "failed"
        }
        observations.withLock {
            $0.jobs.append(Evidence.Jobs(worker: path, sentPaths: jobs, processedCount: 0))
        }
    }

    /// Injects random faults into the mock services.
    private func injectServiceFault(_ client: HTTPClient, _ random: inout SplitMix64) async throws {
        let paths = ["/v1/", "/v3/", "/orders/", "/capture", "/jobs"]
        let path = paths.randomElement(using: &random) ?? "/v1/"
        let delay = Int.random(in: 0...60, using: &random)
        let status = Int.random(in: 0..<4, using: &random) == 0 ? 500 : 200
        let fault = #"{"path": "\#(path)", "times": 1, "status": \#(status), "delayMs": \#(delay)}"#
        // Clear old faults, which could accumulate while the node is down and exhaust a step's attempts.
        try expect(try await fixture.callServices(client, .DELETE, "/_fail"), 200, to: "DELETE /_fail")
        try expect(try await fixture.callServices(client, .POST, "/_fail", fault), 200, to: fault)
        try await Task.sleep(for: .milliseconds(Int.random(in: 50...250, using: &random)))
    }

    // MARK: Evidence

    /// Collects the final state. The node must be running.
    func evidence() async throws -> Evidence {
        let client = HTTPClient()
        let recorded = observations.withLock { $0 }
        var evidence = Evidence(replies: recorded.replies)
        for counter in Set(recorded.replies.map(\.counter)) {
            let answer = try await fixture.sendRetrying(client, .GET, "/actors/\(counter)")
            evidence.finalCounts[counter] = (answer.json["state"] as? [String: Any])?["count"] as? Int
        }
        for run in recorded.runs {
            let (status, state, left) = try await finalState(client, run.path)
            var final = Evidence.Run(
                name: run.path, status: status, steps: [], expectedSteps: run.expectedSteps)
            if status != "absent" {
                // Sort the steps into program order, because branches can finish in any order.
                let order = Dictionary(uniqueKeysWithValues: zip(run.expectedSteps, 0...))
                final.steps = try await steps(client, run.path).sorted {
                    order[$0.path] ?? .max < order[$1.path] ?? .max
                }
            }
            if let expected = run.expectedState {
                final.state = state[expected.member].map(Self.text) ?? ""
                final.expectedState = expected.value
            }
            final.queuedMessages = left
            evidence.runs.append(final)
        }
        for var jobs in recorded.jobs {
            let (status, state, left) = try await finalState(client, jobs.worker)
            jobs.processedCount = state["processed"] as? Int ?? 0
            jobs.queuedMessages = left
            if status != "absent" { jobs.steps = try await steps(client, jobs.worker) }
            if status == "failed" { jobs.failedStep = jobs.steps.last }
            evidence.jobs.append(jobs)
        }
        evidence.lines = try await serviceLog(client)
        return evidence
    }

    /// Returns a string unchanged, and any other value as JSON.
    private static func text(_ value: Any) -> String {
        if let text = value as? String { return text }
        let json = try? JSONSerialization.data(
            withJSONObject: value, options: [.fragmentsAllowed, .sortedKeys])
        return String(decoding: json ?? Data(), as: UTF8.self)
    }

    private func finalState(
        _ client: HTTPClient, _ path: String
    ) async throws -> (status: String, state: [String: Any], leftMessages: Int) {
        let answer = try await fixture.sendRetrying(client, .GET, path)
        guard answer.status == 200 else { return ("absent", [:], 0) }
        let json = answer.json
        let queues = json["queues"] as? [String: Int] ?? [:]
        return (
            (json["run"] as? [String: Any])?["status"] as? String ?? "",
            json["state"] as? [String: Any] ?? [:],
            queues.values.reduce(0, +)
        )
    }

    private func serviceLog(_ client: HTTPClient) async throws -> [Evidence.Line] {
        struct Call: Decodable {
            var path: String
            var idempotencyKey: String?
            var status: Int
        }
        let answer = try await fixture.callServices(client, .GET, "/_calls")
        return try JSONDecoder().decode([Call].self, from: Data(answer.body)).map { call in
            if call.path.hasPrefix("/seen/") {
                return .seen(key: String(call.path.dropFirst("/seen/".count)))
            }
            return .call(key: call.idempotencyKey ?? "", path: call.path, status: call.status)
        }
    }
}
