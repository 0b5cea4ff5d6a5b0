import Apus
import ApusAgents
import ApusHTTP
import Foundation

/// The requests and expectations that store one actor's work, and those that finish it.
struct Scenario: Sendable {
    let kind: String
    var key: String
    /// The moves with which the release stored the work. They run only in the program's original form.
    let fill: [Move]
    let check: [Move]
    var isTimed: Bool = false

    init(_ kind: String, _ name: String, isTimed: Bool = false, fill: [Move], check: [Move]) {
        self.kind = kind
        self.key = "\(kind).\(name)"
        self.fill = fill
        self.check = check
        self.isTimed = isTimed
    }

    var lastExpectation: [Move] { Array(check.suffix(1)) }

    func named(in generation: Generation) -> Scenario {
        var scenario = self
        scenario.key = "\(generation.rawValue).\(key)"
        return scenario
    }
}

/// A request to the scenario's actor, or to the actor of another kind that has the same key.
enum Move: Sendable {
    case request(_ method: String, _ path: String, body: String, kind: String? = nil)
    /// Waits until the actor has this summary: `STATUS | LEDGER | DIARY`, and then any unfinished work.
    case expect(String, kind: String? = nil)
    case custom(@Sendable (_ driver: Driver, _ key: String) async throws -> Void)

    static let create: Move = .request("PUT", "", body: "null")
    static let go: Move = .send("true", to: "go")
    static let cancelWithRollback: Move = .command("cancel", #"{"rollback":true}"#)

    static func send(_ body: String, to queue: String) -> Move {
        .request("POST", "/queues/\(queue)", body: #"{"body":\#(body)}"#)
    }

    static func command(_ name: String, _ body: String = "{}") -> Move {
        .request("POST", "/\(name)", body: body)
    }

    static func action(_ name: String, _ input: String, kind: String? = nil) -> Move {
        .request("POST", "/actions/\(name)", body: "\"\(input)\"", kind: kind)
    }
}

struct Mismatch: Error, CustomStringConvertible {
    let description: String
}

/// Performs scenarios over HTTP.
struct Driver: Sendable {
    let url: String

    /// Returns the node's deploy.
    @discardableResult
    func connect() async throws -> Int {
        try Bank.connect(to: url)
        return try await Bank.connected().marks("m").connect(url)
    }

    /// Returns the problems of the scenarios that have failed.
    func perform(_ phase: KeyPath<Scenario, [Move]> & Sendable, of scenarios: [Scenario]) async -> [String] {
        await withTaskGroup(of: String?.self) { group in
            var problems: [String?] = []
            for (index, scenario) in scenarios.enumerated() {
                if index >= 12, let problem = await group.next() { problems.append(problem) }
                group.addTask {
                    do {
                        for move in scenario[keyPath: phase] { try await perform(move, in: scenario) }
                        return nil
                    } catch {
                        return "\(scenario.key): \(error)"
                    }
                }
            }
            for await problem in group { problems.append(problem) }
            return problems.compactMap { $0 }.sorted()
        }
    }

    private func perform(_ move: Move, in scenario: Scenario) async throws {
        switch move {
        case .request(let method, let path, let body, let kind):
            try await request(method, "\(kind ?? scenario.kind)/\(scenario.key)\(path)", body)
        case .expect(let expected, let kind):
            try await wait(for: expected) { try await summary(kind ?? scenario.kind, scenario.key) }
        case .custom(let body):
            try await body(self, scenario.key)
        }
    }

    func wait(for expected: String, _ read: () async throws -> String) async throws {
        let deadline = ContinuousClock.now + .seconds(90)
        var delay: Duration = .milliseconds(20)
        while true {
            try await Task.sleep(for: delay)
            let found = try await read()
            if found == expected { return }
            guard ContinuousClock.now < deadline else {
                throw Mismatch(description: "found \"\(found)\" instead of \"\(expected)\"")
            }
            delay = min(delay * 2, .milliseconds(300))
        }
    }

    private func summary(_ kind: String, _ key: String) async throws -> String {
        let actor = try await request("GET", "\(kind)/\(key)")
        let ledger = try await lines(of: "bank/\(key)").joined(separator: " ")
        guard actor != .null else { return "absent | \(ledger)" }
        var status = actor["run"]?["status"]?.string ?? ""
        // With several branches, these three depend on the branch that the description reports.
        if ["waiting", "sleeping", "retrying"].contains(status) { status = "running" }
        var parts = [status, ledger, Self.lines(in: actor).joined(separator: " ")]
        let owed = try await request("GET", "\(kind)/\(key)/owed-rollbacks")["rollbacks"]?.elements ?? []
        parts += owed.map { "owes \($0["operation"]?.string ?? "")" }
        if actor["run"]?["activity"]?["type"]?.string == "retry" { parts.append("retries") }
        if actor["failedSchedules"]?.elements?.isEmpty == false { parts.append("failed schedule") }
        if let count = actor["undelivered"]?["count"]?.integer { parts.append("\(count) undelivered") }
        if kind == "consumer" { parts += try await messages(of: "\(kind)/\(key)") }
        return parts.joined(separator: " | ")
    }

    private func messages(of actor: String) async throws -> [String] {
        var parts: [String] = []
        for queue in ["jobs", "dead"] {
            let messages = try await request("GET", "\(actor)/queues/\(queue)")["messages"]?.elements ?? []
            parts += messages.map { "\(queue): \($0["body"]?.string ?? "")" }
        }
        return parts
    }

    func lines(of actor: String) async throws -> [String] { Self.lines(in: try await request("GET", actor)) }

    private static func lines(in actor: RawJSON) -> [String] {
        actor["state"]?["lines"]?.elements?.compactMap(\.string) ?? []
    }

    /// Returns the response's body, or null if a `GET` request finds nothing.
    @discardableResult
    func request(_ method: String, _ path: String, _ body: String = "") async throws -> RawJSON {
        var headers = ["Authorization": "Bearer \(operatorToken)"]
        if method != "GET" { headers["Idempotency-Key"] = UUID().uuidString }
        let call = HTTPCall(method, "\(url)/v2/actors/\(path)", headers: headers, body: Array(body.utf8))
        var response = try await HTTP.send(call)
        // A cluster may be moving the partition.
        for _ in 0..<60 where response.status == 503 {
            try await Task.sleep(for: .seconds(1))
            response = try await HTTP.send(call)
        }
        if response.status == 404, method == "GET" { return .null }
        guard response.status < 300 else {
            throw Mismatch(description: "\(method) \(path): \(response.text)")
        }
        return RawJSON(bytes: response.body) ?? .null
    }
}
