import ApusProtocol
import Foundation
import Testing

@testable import ApusRuntime

@Suite("Every operation behaves the same on every path", .timeLimit(.minutes(5)))
struct OperationTests {
    /// The error code that each of these operations is expected to return. Their examples fail because the
    /// test provides no connection, parked actor, blob, task, job or missed time.
    private static let rejections: [String: String] = [
        "connect": "unsupported", "disconnect": "unsupported", "signal": "unsupported",
        "read-image": "not_restorable", "restore": "not_restorable", "blob-get": "not_found",
        "blob-read": "not_found", "work": "malformed", "job-start": "lost", "job-beat": "lost",
        "job-finish": "lost", "job-blob": "lost", "run-missed-time": "validation_error",
    ]

    @Test("HTTP and WebSocket agree on results, errors, scopes and duplicates, with and without forwarding")
    func httpAndWebSocketAgree() async throws {
        let deployment = try Deployment(nodes: 3, idleTimeout: .seconds(600))
        deployment.registry = Workshop()
        do {
            try await deployment.bootstrap()
            try await deployment.settle()
            let world = World(deployment, isReference: false)
            var tokens: [AccessScopes: (allowed: String, denied: String)] = [:]
            for scope in Set(OperationDefinition.all.map(\.scope)) {
                let others = AccessScopes.allNames.filter { AccessScopes(name: $0)?.allow(scope) == false }
                func token(_ names: [String]) async throws -> String {
                    let tasks = names.contains("work") ? #","tasks":["*"]"# : ""
                    return try await world.createToken(#"{"may":\#(names)\#(tasks)}"#).secret
                }
                tokens[scope] = (try await token(scope.names), try await token(others))
            }
            for (index, definition) in OperationDefinition.all.enumerated() {
                var paths: [OperationPath] = []
                for number in 0..<(definition == .request ? 2 : 4) {
                    let key = "actor-\(index)-\(definition.idempotency == .readOnly ? 0 : number)"
                    paths.append(
                        try await OperationPath(
                            definition, key, isForwarded: number % 2 == 1, isHTTP: number < 2, deployment))
                }
                try await deployment.settle()
                var outcomes: [[String]] = []
                for path in paths {
                    outcomes.append(try await check(path, #require(tokens[definition.scope])))
                }
                #expect(Set(outcomes).count == 1, "\(definition.name): \(Set(outcomes))")
            }
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    private func check(
        _ path: OperationPath, _ tokens: (allowed: String, denied: String)
    ) async throws -> [String] {
        let definition = path.definition
        var example = Payload(path.definition.example ?? "null")
        if ["rewind", "restart"].contains(definition.name), let names = example.members?.keys {
            example = .object(example.members(names.sorted()) + ["repeat": ["charge"]])
        }
        let name = Comment(rawValue: definition.name)
        var outcomes = [try await path.send(example, tokens.denied)]
        #expect(outcomes[0].hasPrefix("error forbidden"), name)
        for input in Self.invalidInputs(like: example, isInURL: definition.route?.hasInputInURL == true) {
            let outcome = try await path.send(input, Deployment.operatorToken)
            #expect(
                outcome.hasPrefix("error validation_error") || Self.rejections[definition.name] != nil,
                "\(name) \(input.text)")
            outcomes.append(outcome)
        }
        let result = try await path.send(example, tokens.allowed, isIdentified: true)
        #expect(result.hasPrefix(Self.rejections[definition.name].map { "error " + $0 } ?? "ok"), name)
        #expect(try await path.send(example, tokens.allowed, isIdentified: true) == result, name)
        if path.isHTTP {
            // A read-only operation ignores its idempotency key. An operation that changes the actor reserves
            // the key.
            let isReserved = try await path.isKeyReserved()
            if definition.idempotency == .readOnly { #expect(!isReserved, name) }
            if result.contains(#""changed":true"#) { #expect(isReserved, name) }
        }
        // Remove the digits from the result of a send, because the message ID differs between actors.
        return outcomes + [definition == .send ? result.filter { !$0.isNumber } : result]
    }

    /// Returns variants of the example, each with one member set to a value of the wrong type.
    private static func invalidInputs(like example: Payload, isInURL: Bool) -> [Payload] {
        guard let members = example.members else { return example == .null ? [] : [Payload("[]")] }
        // Only a retrying step gives `result` a type, and only an action its `input`.
        let typed: [String] = members.keys.sorted().filter {
            $0 != "result" && !($0 == "input" && members["action"] != nil)
        }
        return typed.filter { !isInURL || members[$0]?.string == nil }.map { name in
            .object(example.members(members.keys.filter { $0 != name }) + [name: [[0]]])
        }
    }
}

/// Sends an operation over one of four paths: HTTP or WebSocket, and directly to the actor's owner or through
/// another node.
private struct OperationPath {
    let definition: OperationDefinition
    let isHTTP: Bool
    private let address: ActorAddress
    private var port: Int = 0
    private let session: SessionID = SessionID(high: 1, low: .random(in: 1...UInt64.max))

    init(
        _ definition: OperationDefinition, _ key: String, isForwarded: Bool, isHTTP: Bool,
        _ deployment: Deployment
    ) async throws {
        self.definition = definition
        self.isHTTP = isHTTP
        address = try #require(ActorAddress(path: "piece/" + key))
        for (host, port) in zip(deployment.hosts, deployment.ports) {
            let isOwner = await host.servedPartitions().contains(host.ring.partition(of: address))
            if isOwner != isForwarded { self.port = port }
        }
        guard definition.activation != .creates else { return }
        _ = try await WireExchange(port: port).send(
            "PUT \(address)", definition.activation == .watches ? "0" : "1")
    }

    func isKeyReserved() async throws -> Bool {
        let line = "POST \(address)/unschedule"
        let headers = ["Idempotency-Key: \(session)"]
        return try await WireExchange(port: port).send(line, #"{"schedule":"none"}"#, headers: headers).status
            == 422
    }

    /// Sends the operation, and returns its result or error as text. The actor's key is masked, so that paths
    /// can be compared.
    func send(_ input: Payload, _ token: String, isIdentified: Bool = false) async throws -> String {
        let wire = WireExchange(port: port, token: token)
        let json =
            isHTTP
            ? try await sendOverHTTP(input, wire, isIdentified)
            : try await sendOverSocket(input, wire, isIdentified)
        let text = json["error"].map { "error \($0["code"]?.string ?? "") \($0.text)" } ?? "ok \(json.text)"
        return text.replacing(address.key.description, with: "KEY")
    }

    private func sendOverHTTP(
        _ input: Payload, _ wire: WireExchange, _ isIdentified: Bool
    ) async throws -> Payload {
        let (target, body) =
            definition.route?.request(with: input) ?? ("/actions/" + definition.action, input.bytes)
        let method = definition.route?.method.replacing("ANY", with: "POST") ?? "POST"
        let line =
            "\(method) \(address)" + target.replacing("{name}", with: definition == .send ? "orders" : "add")
        let response = try await wire.send(
            line, bytes: body, headers: isIdentified ? ["Idempotency-Key: \(session)"] : [])
        let event = response.text.split(separator: "\n").first { $0.hasPrefix("data: ") }
        let json = Payload(event.map { String($0.dropFirst(6)) } ?? response.text)
        return json["output"] ?? json
    }

    private func sendOverSocket(
        _ input: Payload, _ wire: WireExchange, _ isIdentified: Bool
    ) async throws -> Payload {
        let frames: [OperationDefinition: RequestFrame.Operation] = [
            .getOrCreate: .create(input: nil, ifAbsent: true), .describe: .get, .history: .history,
            .destroy: .destroy,
            .action: .call(action: "add", input: input),
            .send: .send(queue: "orders", body: input["body"] ?? .null),
        ]
        let operation = frames[definition] ?? .call(action: definition.action, input: input)
        var request = RequestFrame(target: address, operation: operation, sequence: isIdentified ? 1 : nil)
        if definition.reply == .streamed { request.credit = 1 }
        switch try await wire.send(request, session: session) {
        case .error(_, let error):
            var bytes: [UInt8] = []
            JSONWriter.append(error: error, to: &bytes)
            return .object(["error": Payload(bytes).verbatim])
        case .reply(_, .output(let json)), .reply(_, .document(let json)), .reply(_, .created(_, let json)),
            .value(_, let json, _):
            return json
        case .reply(_, .accepted(let id)): return .object(["id": id])
        case .reply(_, .destroyed): return .object(["destroyed": true])
        case let other: throw Violation("every request gets a response", "\(String(describing: other))")
        }
    }
}
