import ApusBase
import ApusGateway
import Logging
import Synchronization
import TestSupport
import TestTiers
import Testing

@testable import ApusProtocol

/// Counts every request, and reports success.
private final class AcceptingNode: ActorService, ActorSearching, ClusterAdministration {
    let requestCount: Atomic<Int> = Atomic(0)
    let kinds: [String] = ["box"]
    private let fake: FakeActorService = FakeActorService()

    func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        requestCount.add(1, ordering: .relaxed)
        reply(.success(request.target.isLimit ? .document(Payload("{}")) : .output(Payload("{}"))))
        return fake.submit(ActorRequest(target: request.target, operation: .describe)) { _ in }
    }

    func perform(_ operation: ClusterOperation, _ body: Payload) -> Payload {
        requestCount.add(1, ordering: .relaxed)
        return Payload("{}")
    }

    var attributeSchemas: [String: AttributeSchema] { [:] }

    func search(_ search: ActorSearch) -> SearchResult {
        requestCount.add(1, ordering: .relaxed)
        return fake.search(search)
    }

    func list(kind: String?, after: ActorAddress?, limit: Int) -> Payload {
        requestCount.add(1, ordering: .relaxed)
        return ActorPage().document
    }

    func abandon(_ token: RequestToken) {}
    func events(of kind: ActorKind) -> [String] { [] }
    func status() -> Payload { .null }
}

/// A valid request that changes data.
private struct Change {
    let method: String
    let path: String
    var body: String = "{}"
    var readNames: Set<String> = []

    var isBulk: Bool { path.contains("?") }
    /// Whether the test's gateway has the service that completes the request.
    var canSucceed: Bool { !["/access", "/backup", "/hold"].contains { path.hasPrefix($0) } }

    func body(adding names: [String]) -> String {
        names.reduce(Payload(body)) { $0.adding(["x"], as: $1) }.text
    }

    /// Returns every management operation in each of its forms, and every administrative change.
    static func all() throws -> [Change] {
        var all: [Change] = []
        for definition in OperationDefinition.all where definition.isManagement {
            let body: String = definition.example ?? "{}"
            let arguments = OperationArguments(Payload(body))
            _ = try definition.parse(arguments)
            func add(_ method: String, _ path: String) {
                all.append(
                    Change(method: method, path: path, body: body, readNames: arguments.readNames ?? []))
            }
            if let route = definition.route {
                add(route.method, "/v2/actors/box/a" + route.request(with: Payload(body)).target)
            }
            if definition != .destroy { add("POST", "/v2/actors/box/a/actions/\(definition.action)") }
            if Steering.names.contains(definition.name), definition.name != "cancel-message" {
                add("POST", "/actors?kind=box&command=\(definition.name)")
            }
        }
        for definition in AdminDefinition.all where definition.audit != nil {
            let route: AdminRoute = definition.route
            let arguments = Dictionary(uniqueKeysWithValues: route.placeholders.map { ($0, "00") })
            var change = Change(method: route.method, path: route.target(with: arguments))
            change.readNames = Set(definition.memberNames() ?? [])
            if route == LimitAPI.override.definition.route { change.body = #"{"concurrency":1}"# }
            all.append(change)
        }
        return all
    }
}

@Suite("Unread input of management operations", .timeLimit(.minutes(5)))
struct UnreadInputTests {
    private static let restrictions: [String] =
        ActorFilter.parameterNames + [
            "ifRun", "ifMatch", "ifStatus", "if_status", "IfVersion", "onlyFailed", "preview", "dryRun",
            "dry_run", "DRY-RUN", "filter", "keys", "attr.plan", "olderThan",
        ]

    private func withGateway(_ body: (RawConnection, AcceptingNode) async throws -> Void) async throws {
        let node = AcceptingNode()
        let gateway = try await ClientGateway.start(
            service: node, cluster: node, host: "127.0.0.1", port: 0,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        do { try await body(RawConnection(port: gateway.port), node) } catch { Issue.record(error) }
        await gateway.stop(within: .zero)
    }

    @Test("A81: every management request rejects a filter, condition or preview that it does not read")
    func restrictionsAreRejected() async throws {
        var random = SplitMix64(seed: 81)
        try await withGateway { http, node in
            for change in try Change.all() {
                let chosen = Self.restrictions.shuffled(using: &random).prefix(
                    TestTier.choose(quick: 2, system: 99))
                for name in chosen {
                    let padding: Int = random.next().isMultiple(of: 16) ? 25 : 0
                    let names: [String] = (0..<padding).map { "A\($0)" } + [name]
                    var requests: [(path: String, body: String)] = []
                    if !change.readNames.contains(name) {
                        requests.append((change.path, change.body(adding: names)))
                    }
                    if !change.isBulk {
                        requests.append((change.path + "?" + names.joined(separator: "&"), change.body))
                    }
                    for request in requests {
                        let response = try await http.request(change.method, request.path, request.body)
                        #expect(response.status == 400 && response.body.contains(name), "\(request)")
                    }
                }
            }
            let count: Int = node.requestCount.load(ordering: .relaxed)
            #expect(count == 0)
        }
    }

    @Test("A81: every management request lists the other names that it does not read")
    func otherNamesAreListed() async throws {
        try await withGateway { http, _ in
            for change in try Change.all() where change.canSucceed {
                let plain = try await http.request(change.method, change.path, change.body)
                #expect(
                    plain.status == 200 && Payload(plain.body)["ignored"] == nil, "\(change) \(plain.body)")
                // An override rejects every unknown member, and a bulk command every unknown parameter.
                let members: [String] = change.body.contains("concurrency") ? [] : ["ticket"]
                let response = try await http.request(
                    change.method, change.path + (change.isBulk ? "" : "?utm=1"), change.body(adding: members)
                )
                let expected: [String] = members + (change.isBulk ? [] : ["utm"])
                #expect(Payload(response.body)["ignored"]?.strings == expected, "\(change) \(response.body)")
            }
        }
    }

    @Test("A81: every command lists a condition that has no value")
    func emptyConditionsAreListed() throws {
        for definition in Steering.definitions + [.delete] {
            let example = Payload(try #require(definition.example))
            for name in ["ifRun", "ifMatch", "ifStatus", "dryRun", "message"] where example[name] == nil {
                let body = Payload(example.text.dropLast() + #","\#(name)":null,"ticket":null}"#)
                #expect(try definition.ignoredNames(body: body) == [name], "\(definition.name)")
            }
        }
        #expect(try Steering.cancel.ignoredNames(body: Payload(#"{"ifStatus":[]}"#)) == ["ifStatus"])
    }

    @Test(
        "A rejection suggests only options that can replace the member",
        arguments: [
            ("discard-undelivered", "message", "all undelivered"),
            ("resend-undelivered", "to", "all undelivered"),
            ("discard-undelivered", "status", "use ifRun"), ("pause", "delayMs", "remove it"),
            ("cancel", "message", "remove it"),
        ])
    func adviceFitsTheMember(command: String, name: String, advice: String) {
        let body: Payload = name == "to" ? .object([name: "a"]) : .object([name: 1])
        let error = #expect(throws: ActorError.self) { try Steering(name: command, document: body) }
        #expect(error?.message.contains(advice) == true)
    }

    @Test("A81: a command over WebSocket rejects and lists the same names")
    func webSocketCommandIsChecked() async throws {
        try await RunningGateway.with { running in
            _ = try await running.connect().request("PUT", "/v2/actors/counter/a", "1")
            let address = try #require(ActorAddress(path: "counter/a"))
            let socket = try await RawWebSocket(running)
            for (name, expected) in [("ticket", #""ignored":["ticket"]"#), ("status", "does not support")] {
                let frame = RequestFrame(
                    target: address, operation: .call(action: "apus:pause", input: .object([name: 1])))
                try await socket.send(.request(id: 1, frame))
                #expect(try await socket.takeText().contains(expected))
            }
        }
    }

    @Test("The members that released clients send with any command stay accepted")
    func releasedMembersAreAccepted() throws {
        let body = Payload(
            #"{"by":"ada","reason":"","rollback":false,"preview":false,"ifStatus":[],"ifRun":null}"#)
        for name in ["pause", "resume", "cancel", "recover", "restart", "retry", "park", "release"] {
            #expect(try Steering(name: name, document: body) != nil)
        }
        #expect(ClusterAPI.move.definition.memberNames() == ["partition", "nodes"])
    }

    @Test(
        "A81: a request for some messages never changes all of them",
        arguments: ["id", "message_ids", "target", "count"])
    func messageSelectorsAreRejected(name: String) throws {
        let selection: Payload = .object([name: 1])
        for command in ["resend-undelivered", "discard-undelivered"] {
            #expect(throws: ActorError.self) { try Steering(name: command, document: selection) }
        }
        let deadLetters: Payload = .object(["queue": "failed", name: 1])
        #expect(throws: ActorError.self) { try Steering(name: "redeliver", document: deadLetters) }
        #expect(try Steering(name: "pause", document: selection) != nil)
    }

    @Test(
        "A81: a filter, condition or preview with one typing error is rejected",
        arguments: ["status", "prefix", "filter", "olderThan", "ifRun", "unless", "dryRun"])
    func misspellingsAreRejected(name: String) {
        let input: UnreadInput = UnreadInput(of: "cancel", reading: ["by"])
        let letters: [Character] = Array(name)
        for index in letters.indices {
            var variants: [[Character]] = Array(repeating: letters, count: 4)
            variants[0].remove(at: index)
            variants[1].insert(letters[index], at: index)
            variants[2][index] = "z"
            variants[3].swapAt(index, max(0, index - 1))
            for typo in variants.map({ String($0) }) {
                #expect(throws: ActorError.self, "\(typo)") {
                    try input.ignoredNames(body: .object([typo: 1]))
                }
            }
        }
    }

    @Test("A81: an annotation is not mistaken for a misspelled filter")
    func annotationsAreListed() throws {
        let input: UnreadInput = UnreadInput(of: "cancel", reading: ["by"])
        for name in ["note", "comment", "user", "owner", "order", "requestId", "source", "file", "reason"] {
            #expect(try input.ignoredNames(body: .object([name: 1])) == [name])
        }
    }

    @Test("A bulk command keeps its own condition in addition to the filter")
    func bulkCommandKeepsCondition() throws {
        let command = try #require(
            try Steering(name: "restart", document: Payload(#"{"ifStatus":["failed"]}"#)))
        let limited: Steering = command.limited(to: ActorFilter(), run: nil)
        #expect(
            limited.ifStatus == ["failed"] && limited.condition.filter?.statuses == Set(command.usualStatuses)
        )
    }
}
