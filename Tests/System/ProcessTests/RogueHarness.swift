import Foundation
import NIOCore
import NIOHTTP1
import RogueActors
import Synchronization
import Testing

/// Runs actors with bugs on real nodes, beside healthy actors that must be unaffected.
final class RogueHarness: Sendable {
    /// The maximum response time of healthy actors while the bugs are active.
    static let responseTimeMax = Duration.seconds(5)
    private static let healthyActorCount = 6

    /// The folder of marker files, which tell the nodes to behave as if the code were fixed.
    let markerFolder: String
    /// The number of acknowledged `act` calls before each actor's bug occurred, by actor key.
    private let changeCounts: Mutex<[String: Int]>
    /// The keys of the actors that rejected their start message because they were already parked. `recover`
    /// resends it.
    private let awaitingMessage: Mutex<Set<String>>
    private let port: @Sendable (Int) -> Int

    /// Creates a harness. `port` returns the port of the node at an index, wrapping around if the index is
    /// out of range.
    init(
        marks: String, changes: [String: Int] = [:], awaitingMessage: Set<String> = [],
        port: @escaping @Sendable (Int) -> Int
    ) {
        (self.markerFolder, self.port) = (marks, port)
        self.changeCounts = Mutex(changes)
        self.awaitingMessage = Mutex(awaitingMessage)
    }

    /// Returns a copy of this harness that uses different ports, for use after a node restart.
    func moved(to port: @escaping @Sendable (Int) -> Int) -> RogueHarness {
        RogueHarness(
            marks: markerFolder, changes: changeCounts.withLock { $0 },
            awaitingMessage: awaitingMessage.withLock { $0 },
            port: port)
    }

    func writeMarker(_ name: String) throws {
        try Data().write(to: URL(fileURLWithPath: markerFolder + "/" + name))
    }

    private func sendRequest(
        _ client: HTTPClient, _ method: HTTPMethod, _ path: String, _ body: String = "", at number: Int = 0
    ) async throws -> TestResponse {
        try await client.send(method, path, body, port: port(number), within: .seconds(30))
    }

    // MARK: Bugs

    /// Triggers the bugs concurrently, and waits until each actor has its expected status.
    func triggerBugs(_ cells: [RogueCell]) async throws {
        try await forEach(cells, atOnce: 16) { [self] cell, client in
            try await triggerBugs(cell, client)
            guard cell.bug.place != .onCreate else { return }
            let reported = try await pollForStatus(cell, client, [cell.expectedStatus])
            let run = reported["run"] as? [String: Any] ?? [:]
            #expect(run["status"] as? String == cell.expectedStatus, "\(cell): \(run)")
            guard cell.expectedStatus == "quarantined" else { return }
            let reason = run["reason"] as? String ?? ""
            #expect(
                reason.contains(cell.expectedLocation) && reason.contains("rogue/\(cell.key)"),
                "\(cell): \(reason)")
        }
    }

    /// Triggers the bugs without waiting for the requests that they block.
    func startBugs(_ cells: [RogueCell]) async throws {
        try await forEach(cells, atOnce: cells.count) { [self] cell, client in
            let input = String(decoding: try JSONEncoder().encode(cell.bug), as: UTF8.self)
            let made = try await sendRequest(client, .PUT, cell.path, input)
            #expect(made.status == 201, "\(cell): \(made.text)")
            guard let (method, path, body) = cell.triggerRequest else {
                return try await sendStartMessage(cell, client)
            }
            _ = try? await client.send(method, path, body, port: port(0), within: .seconds(1))
        }
        // Some bugs trigger only after the actor has been idle.
        try await Task.sleep(for: .milliseconds(300))
    }

    /// Returns the run's status, or `nil` if it cannot be read.
    func status(of cell: RogueCell) async -> String? {
        let reported = try? await HTTPClient().send(.GET, cell.path, port: port(0), within: .seconds(2))
        return (reported?.json["run"] as? [String: Any])?["status"] as? String
    }

    private func triggerBugs(_ cell: RogueCell, _ client: HTTPClient) async throws {
        let input = String(decoding: try JSONEncoder().encode(cell.bug), as: UTF8.self)
        let made = try await sendRequest(client, .PUT, cell.path, input)
        if cell.bug.place == .onCreate {
            var last = made
            for _ in 0..<3 { last = try await sendRequest(client, .PUT, cell.path, input) }
            #expect(made.status == 500 && last.status == 503, "\(cell): \(made.text), then \(last.text)")
            return
        }
        #expect(made.status == 201, "\(cell): \(made.text)")
        if let (method, path, body) = cell.triggerRequest {
            var failuresLeft = cell.bug.deed.isHold ? 1 : 3
            for _ in 0..<20 where failuresLeft > 0 {
                // On a busy machine, a recursion can exceed `turnTimeout` before it overflows the stack.
                // That quarantines the actor at once, so another `DELETE` would skip the hook and succeed.
                if cell.bug.place == .onDestroy, try await runStatus(cell, client) == "quarantined" { break }
                let answer = try await sendRequest(client, method, path, body)
                #expect(answer.status >= 500, "\(cell): \(answer.text)")
                // On a busy machine, an action can time out before it reaches its bug or overflows its stack.
                // Count a timeout only if it is the bug's expected result.
                let isTimeout: Bool =
                    (answer.json["error"] as? [String: Any])?["code"] as? String == "action_timed_out"
                if !isTimeout || cell.expectedStatus != "quarantined" { failuresLeft -= 1 }
            }
        } else if cell.bug.place == .onWake {
            // Call the actor until a request fails. The bug occurs only once the actor has hibernated.
            while try await sendRequest(client, .POST, cell.path + "/actions/act", "1").status == 200 {
                changeCounts.withLock { $0[cell.key, default: 0] += 1 }
                try await Task.sleep(for: .milliseconds(150))
            }
        } else {
            try await sendStartMessage(cell, client)
        }
    }

    private func sendStartMessage(_ cell: RogueCell, _ client: HTTPClient) async throws {
        let answer = try await sendRequest(client, .POST, cell.path + "/queues/goes", #"{"body":1}"#)
        if cell.bug.place == .onSleep, answer.status == 503 {
            awaitingMessage.withLock { _ = $0.insert(cell.key) }
        } else {
            #expect(answer.status == 200, "\(cell): \(answer.text)")
        }
    }

    private func runStatus(_ cell: RogueCell, _ client: HTTPClient) async throws -> String? {
        let run = try await sendRequest(client, .GET, cell.path).json["run"] as? [String: Any]
        return run?["status"] as? String
    }

    /// Polls the actor until its run has a status in `wanted`, or until 40 seconds have passed. Returns the
    /// last actor description in either case.
    private func pollForStatus(
        _ cell: RogueCell, _ client: HTTPClient, _ wanted: Set<String>
    ) async throws -> [String: Any] {
        let deadline = ContinuousClock.now + .seconds(40)
        while true {
            let reported = try await sendRequest(client, .GET, cell.path).json
            let run = reported["run"] as? [String: Any]
            if wanted.contains(run?["status"] as? String ?? "") || ContinuousClock.now > deadline {
                return reported
            }
            try await Task.sleep(for: .milliseconds(30))
        }
    }

    // MARK: Recovery

    /// Resumes all actors with fixed code, and checks that nothing was lost or duplicated.
    func recover(_ cells: [RogueCell]) async throws {
        try await forEach(cells, atOnce: 8) { [self] cell, client in
            if cell.bug.place == .onCreate {
                let input = String(decoding: try JSONEncoder().encode(cell.bug), as: UTF8.self)
                let made = try await sendRequest(client, .PUT, cell.path, input)
                #expect(made.status == 201, "\(cell): \(made.text)")
            }
            try await release(cell, client)
            let wasAsked = cell.triggerRequest != nil || [.onCreate, .onWake].contains(cell.bug.place)
            if wasAsked {
                let answer = try await sendRequest(client, .POST, cell.path + "/actions/act", "10")
                #expect(answer.status == 200, "\(cell): \(answer.text)")
                try await sendStartMessage(cell, client)
            }
            if awaitingMessage.withLock({ $0.remove(cell.key) }) != nil {
                try await sendStartMessage(cell, client)
            }
            let reported = try await pollForStatus(cell, client, ["completed", "failed"])
            let status = (reported["run"] as? [String: Any])?["status"] as? String
            #expect(status == (cell.bug.place == .rollback ? "failed" : "completed"), "\(cell): \(reported)")
            // The run increments the count five times: three times in branches, once in its own turn, and
            // once in a step's commit.
            let count = 5 + (wasAsked ? 10 : 0) + (changeCounts.withLock { $0[cell.key] } ?? 0)
            #expect((reported["state"] as? [String: Any])?["count"] as? Int == count, "\(cell): \(reported)")
        }
    }

    /// Recovers a run that is quarantined or has exhausted its attempts.
    private func release(_ cell: RogueCell, _ client: HTTPClient) async throws {
        let status = try await runStatus(cell, client)
        guard status == "quarantined" || status == "failed" && cell.bug.place != .rollback else { return }
        let answer = try await sendRequest(client, .POST, cell.path + "/recover", #"{"by":"ada"}"#)
        #expect(answer.status == 200 && answer.json["changed"] as? Bool == true, "\(cell): \(answer.text)")
    }

    private func forEach(
        _ cells: [RogueCell], atOnce: Int,
        _ body: @escaping @Sendable (RogueCell, HTTPClient) async throws -> Void
    ) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (index, cell) in cells.enumerated() {
                if index >= atOnce { try await group.next() }
                group.addTask { try await body(cell, HTTPClient()) }
            }
            try await group.waitForAll()
        }
    }

    // MARK: Healthy actors

    /// Sends requests to the healthy actors and the node while `body` runs.
    func withHealthyTraffic(_ body: () async throws -> Void) async throws {
        let watch = TrafficState()
        let clock = ContinuousClock()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<Self.healthyActorCount {
                let path = "/actors/bystander/\(number)"
                group.addTask { [self] in
                    let client = HTTPClient()
                    var count = 0
                    while !watch.shouldFinish.load(ordering: .relaxed) {
                        let began = clock.now
                        let answer = try await sendRequest(
                            client, .POST, path + "/actions/add", "1", at: number)
                        count += 1
                        #expect(answer.json["output"] as? Int == count, "\(answer.text)")
                        let health = try await sendRequest(client, .GET, "/healthz", at: number)
                        #expect(health.status == 200, "\(health.text)")
                        watch.slowestResponse.withLock { $0 = max($0, clock.now - began) }
                        try await Task.sleep(for: .milliseconds(20))
                    }
                }
            }
            defer { watch.shouldFinish.store(true, ordering: .relaxed) }
            try await body()
            watch.shouldFinish.store(true, ordering: .relaxed)
            try await group.waitForAll()
        }
        let time = watch.slowestResponse.withLock { $0 }
        print("the slowest answer beside the bugs took \(time)")
        #expect(time < Self.responseTimeMax)
        try await checkSteps()
    }

    /// Unblocks the healthy actors' steps, which ran throughout the test, and checks that each needed only
    /// one attempt.
    private func checkSteps() async throws {
        try writeMarker("open")
        let client = HTTPClient()
        for number in 0..<Self.healthyActorCount {
            let path = "/actors/bystander/\(number)"
            var reported: [String: Any] = [:]
            let deadline = ContinuousClock.now + .seconds(20)
            repeat {
                try await Task.sleep(for: .milliseconds(20))
                reported = try await sendRequest(client, .GET, path).json
            } while (reported["run"] as? [String: Any])?["status"] as? String == "running"
                && ContinuousClock.now < deadline
            #expect((reported["run"] as? [String: Any])?["status"] as? String == "completed", "\(reported)")
            #expect((reported["state"] as? [String: Any])?["steps"] as? Int == 2, "\(reported)")
            let history = try await sendRequest(client, .GET, path + "/history").json
            let entries = history["entries"] as? [[String: Any]] ?? []
            #expect(entries.compactMap { $0["attempts"] as? Int } == [1, 1], "\(entries)")
        }
    }
}

/// The shared state of the tasks that call healthy actors.
private final class TrafficState: Sendable {
    let shouldFinish = Atomic<Bool>(false)
    let slowestResponse = Mutex(Duration.zero)
}
