import ApusBase
import ApusCLI
import ApusProtocol
import ApusRuntime
import ApusTransport
import ArgumentParser
import Foundation
import NIOHTTP1
import TestSupport

/// An HTTP response.
struct Response: CustomStringConvertible {
    let status: Int
    let body: JSONValue

    var isSuccess: Bool { 200..<300 ~= status }
    var errorCode: String? { body["error"]?["code"]?.string }
    /// Whether the management command changed anything.
    var didChange: Bool { body["changed"]?.boolean == true }
    var description: String { "\(status) \(body)" }
    /// The options that a refused command lacks.
    var needs: JSONValue? {
        body["error"]?["metadata"]?["needs"]?.string.flatMap { try? JSONValue(Array($0.utf8)) }
    }

    /// Adds the members that accept `needs` to the JSON object of a command.
    static func accepting(_ needs: JSONValue, in object: String) -> String {
        var members: [String] = []
        if let names = needs["repeat"], names.array?.isEmpty == false {
            members.append(#""repeat":\#(names)"#)
        }
        if needs["messages"]?.boolean == true { members.append(#""messages":"redeliver""#) }
        if needs["noRollback"]?.boolean == true { members.append(#""rollback":false"#) }
        if needs["abandon"]?.boolean == true { members.append(#""abandon":true"#) }
        members.append(String(object.dropFirst().dropLast()))
        return "{" + members.filter { !$0.isEmpty }.joined(separator: ",") + "}"
    }
}

/// The expected state of one actor.
struct ActorModel {
    var isParked = false
    /// The model of each feature in `Features.all`.
    var features: [any Feature] = Features.all.map { $0.init() }
}

/// One execution of a script: the deployment, the client that calls it, and the model.
final class World {
    let deployment: Deployment
    /// Whether this is the reference run: one node, no hibernation and no avoidable crashes.
    let isReference: Bool
    var models: [String: ActorModel] = [:]
    /// The response to `GET /actors/subject/KEY` at the last check, for each actor that exists.
    private(set) var descriptions: [String: JSONValue] = [:]
    /// The calls to mock services before the current line of the script began.
    private(set) var effectsBeforeLine: [MockServices.Effect] = []
    /// The outcomes of the current line's requests, for the comparison with the reference run.
    private(set) var outcomes: [String] = []
    /// If set, all nodes crash this long after the next request is sent.
    var crashDelay: Duration?
    /// The idempotency keys of the requests that such a crash may have interrupted.
    private var crashedKeys: Set<String> = []
    /// The `traceparent` header that `send` adds to requests, if any.
    var traceparent: String?
    /// Whether requests go to the TLS ports.
    var usesTLS = false
    /// Whether two of three management commands find their actor in slow turns.
    var keepsActorsBusy = false
    private var commandCount = 0
    private var requestCount = 0

    init(_ deployment: Deployment, isReference: Bool) {
        self.deployment = deployment
        self.isReference = isReference
        for key in ActorKeys.all + [ActorKeys.deployment] { models[key] = ActorModel() }
    }

    func actor(_ key: String) -> TestActor { TestActor(key: key, world: self) }

    func beginLine() {
        effectsBeforeLine = deployment.services.effects
        outcomes = []
    }

    /// Reads the descriptions of the given actors without waking them.
    func refreshDescriptions(of keys: [String]) async throws {
        for key in keys {
            let response = try await inspect(key, .describe, route: "")
            try verify(response.isSuccess || response.status == 404, "an actor is readable", "\(response)")
            descriptions[key] = response.isSuccess ? response.body : nil
        }
    }

    /// Returns the history of an actor's current or previous execution as text. It reads small pages, so
    /// that every feature's entries cross page boundaries.
    func history(of key: String, previous: Bool) async throws -> String {
        let limit: Int = 25
        let route = "/history?paged=true&limit=\(limit)" + (previous ? "&run=previous" : "")
        var text = ""
        var cursor: String?
        var restarts = 0
        while true {
            let operation = ReadHistoryPage(previous ? .previous : .current, after: cursor, limit: limit)
            let after = cursor.map { "&after=\($0)" } ?? ""
            let page = try await inspect(key, .read(operation), route: route + after)
            if cursor != nil, !page.isSuccess {
                // A cursor expires when its partition moves.
                restarts += 1
                try verify(restarts <= 3, "a history is readable in pages", "\(page)")
                text = ""
                cursor = nil
                continue
            }
            text += page.description
            cursor = page.body["next"]?.string
            if cursor == nil { return text }
        }
    }

    /// Sends a read-only request to an actor. On a single node it calls the host directly instead of using
    /// HTTP, because checks read often.
    private func inspect(
        _ key: String, _ operation: ActorRequest.Operation, route: String
    ) async throws -> Response {
        guard !deployment.isCluster, let host = deployment.hosts.first,
            let address = ActorAddress(path: "subject/\(key)")
        else { return try await get(actor(key).path + route) }
        let reply: ActorReply
        do { reply = try await host.perform(ActorRequest(target: address, operation: operation)) } catch {
            let details: [String: String] = ["code": error.code, "message": error.message]
            let body = try JSONValue(Array(JSONEncoder().encode(["error": details])))
            return Response(status: error.code == "not_found" ? 404 : 500, body: body)
        }
        switch reply {
        case .document(let json), .output(let json):
            return Response(status: 200, body: try JSONValue(json.bytes))
        default: throw Violation("an actor is readable", "\(reply)")
        }
    }

    func get(_ path: String, token: String = Deployment.operatorToken) async throws -> Response {
        try await exchange(.GET, path, body: "", headers: [], token: token)
    }

    /// Sends a request with an idempotency key, and retries it after a node failure.
    func send(
        _ method: HTTPMethod, _ path: String, _ body: String = "", idempotencyKey: String? = nil,
        token: String = Deployment.operatorToken, headers: [(String, String)] = []
    ) async throws -> Response {
        let key: String = idempotencyKey ?? UUID().uuidString
        let headers =
            headers + [("Idempotency-Key", key)]
            + (traceparent.map { [("traceparent", $0)] } ?? [])
        if ["/actors/", "/v2/", "/mcp", "/webhooks/"].contains(where: path.hasPrefix),
            let delay = crashDelay.take()
        {
            crashedKeys.insert(key)
            let caller = nextClient(token)
            let attempt = Task {
                try? await caller.send(method, path, headers: headers, body: Array(body.utf8))
            }
            try await Task.sleep(for: delay)
            await deployment.crash(deployment.nodes)
            _ = await attempt.value
            try await deployment.start(deployment.nodes)
            try await deployment.settle()
        }
        let request = { try await self.exchange(method, path, body: body, headers: headers, token: token) }
        var response: Response
        if method == .POST, let turns = slowTurns(forCommandAt: path) {
            response = try await turns.during(request)
        } else {
            response = try await request()
        }
        if let needs = response.needs {
            // Confirm the plan, as an operator on a terminal does.
            let route: String = method == .DELETE ? path + "/actions/apus:delete" : path
            let members: String = method == .DELETE ? #"{"includeKept":true}"# : body
            response = try await exchange(
                .POST, route, body: Response.accepting(needs, in: members), headers: headers, token: token)
        }
        // The subject's asynchronous actions have one turn, so an interrupted one has done all its work.
        if response.errorCode == "action_interrupted", crashedKeys.contains(key), path.contains("/subject/") {
            response = Response(status: 200, body: .null)
        }
        outcomes.append("\(response.status) \(response.errorCode ?? (response.didChange ? "changed" : "ok"))")
        return response
    }

    private func slowTurns(forCommandAt path: String) -> SlowTurns? {
        guard keepsActorsBusy, let turns = SlowTurns(forCommandAt: path, in: deployment) else { return nil }
        commandCount += 1
        return commandCount.isMultiple(of: 3) ? nil : turns
    }

    private func exchange(
        _ method: HTTPMethod, _ path: String, body: String, headers: [(String, String)], token: String
    ) async throws -> Response {
        let deadline = ContinuousClock.now + Deployment.timeout
        while true {
            let reply: HTTPReply
            do {
                reply = try await nextClient(token)
                    .send(method, path, headers: headers, body: Array(body.utf8), timeout: Deployment.timeout)
            } catch { throw Violation("every request gets a response", "\(method) \(path): \(error)") }
            let response = Response(status: reply.status, body: try JSONValue(reply.body))
            guard response.body["error"]?["group"]?.string == "node" else { return response }
            try verify(.now < deadline, "the deployment is available", "\(method) \(path): \(response)")
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    /// Creates an access token, and waits until all running nodes accept it.
    func createToken(_ grant: String) async throws -> (id: String, secret: String) {
        let response = try await send(.POST, "/access", grant)
        guard let id = response.body["id"]?.string, let secret = response.body["token"]?.string else {
            throw Violation("a token can be created", "\(response)")
        }
        let deadline = ContinuousClock.now + Deployment.timeout
        var accepted = 0
        while accepted < deployment.ports.count {
            try verify(.now < deadline, "all nodes accept a new token", id)
            accepted = try await get(actor("absent").path, token: secret).status == 401 ? 0 : accepted + 1
        }
        return (id, secret)
    }

    /// Returns a client for the next running node, in round-robin order.
    private func nextClient(_ token: String) -> HTTPCaller {
        requestCount += 1
        let ports = usesTLS ? deployment.securePorts : deployment.ports
        let address = NodeAddress(
            host: "127.0.0.1", port: ports[requestCount % ports.count], isSecure: usesTLS)
        return HTTPCaller(address, token: token, caFile: try? Deployment.certificate.get().file)
    }

    /// Runs the `apus` command in this process. `port` is the client port of the node to contact, or nil for
    /// a command that only uses files.
    func runCLI(_ arguments: [String], port: Int?) async throws {
        let tokenFile = deployment.newPath()
        try Deployment.operatorToken.write(toFile: tokenFile, atomically: false, encoding: .utf8)
        let connection = port.map { ["--node", "127.0.0.1:\($0)", "--access-token-file", tokenFile] } ?? []
        // Restore the umask afterward. Backup commands change it for every test in this process.
        let mask = umask(0o077)
        defer { umask(mask) }
        do {
            if arguments.starts(with: ["actors", "delete"]) {
                try await deployment.whileTrimmingOutboxes {
                    try await Self.runCommand(arguments + connection)
                }
            } else {
                try await Self.runCommand(arguments + connection)
            }
        } catch {
            throw Violation("apus \(arguments.prefix(2).joined(separator: " ")) succeeds", "\(error)")
        }
    }

    private static func runCommand(_ arguments: [String]) async throws {
        var command = try OperatorCommand.parseAsRoot(arguments)
        if var command = command as? any AsyncParsableCommand {
            try await command.run()
        } else {
            try command.run()
        }
    }
}
