import ApusBase
import ApusGateway
import ApusProtocol
import Foundation
import Logging
import Synchronization
import TestSupport
import Testing

private final class StubCluster: ClusterAdministration {
    func perform(
        _ operation: ClusterOperation, _ body: Payload
    ) async throws(ActorError) -> Payload { Payload(#"{"member":false,"node":1}"#) }
}

private final class FakeTokenRegistry: TokenRegistry {
    private let accessTable = Mutex(AccessTable())
    let isStale: Bool
    init(isStale: Bool) { self.isStale = isStale }
    var table: AccessTable? { accessTable.withLock { $0 } }
    func add(_ grant: AccessGrant) async throws(ActorError) { accessTable.withLock { _ = $0.add(grant) } }
    func revoke(_ digests: [[UInt8]]) async throws(ActorError) {
        accessTable.withLock { for digest in digests { $0.remove(digest) } }
    }
}

@Suite("Access control for every route", .timeLimit(.minutes(2)))
struct AccessMatrixTests {
    static let operatorToken = "the-token-of-the-operator"

    static func withGateway(
        isClosed: Bool = true, rate: Int? = nil, verifier: FakeVerifier = FakeVerifier(),
        hasStaleTokens: Bool = false,
        _ body: (RunningGateway, (_ json: String) async throws -> String) async throws -> Void
    ) async throws {
        var configuration = GatewayConfiguration()
        configuration.access.callerRate = rate
        configuration.access.jwtVerifier = verifier
        let webhooks = [
            WebhookRoute(
                kind: try ActorKind("counter"), name: "hook", queue: "events", scheme: nil,
                acceptsClients: false
            ) { _ in (nil, nil) }
        ]
        configuration.webhooks = { webhooks }
        let tool = MCPTool(kind: try ActorKind("counter"), .action("count", isQuery: false))
        configuration.mcp = MCPServer(tools: [tool], version: "1")
        if isClosed { try configuration.access.require(operatorToken: operatorToken) }
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent("apus-\(UUID())").path
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        var logger = Logger(label: "test")
        logger.logLevel = .critical
        configuration.audit = AuditTrail(path: folder + "/audit.jsonl", logger: logger)
        let service = FakeActorService()
        let gateway = try await ClientGateway.start(
            service: service, cluster: StubCluster(), access: FakeTokenRegistry(isStale: hasStaleTokens),
            host: "127.0.0.1", port: 0, configuration: configuration, logger: logger)
        let running = RunningGateway(service: service, gateway: gateway)
        do {
            try await body(running) { json in
                let http = try await running.connect()
                let answer = try await http.request("POST", "/access", json, headers: [bearer(operatorToken)])
                #expect(answer.status == 200, "\(answer.body)")
                return String(answer.body.split(separator: "\"token\":\"")[1].prefix { $0 != "\"" })
            }
            await gateway.stop(within: .milliseconds(200))
        } catch {
            await gateway.stop(within: .milliseconds(200))
            throw error
        }
    }

    private static func bearer(_ token: String) -> String { "Authorization: Bearer \(token)" }

    /// Returns the request for a token with one scope. The `work` scope applies to the task `mine`.
    private static func grant(_ scope: String) -> String {
        #"{"may":"\#(scope)"\#(scope == "work" ? #","tasks":["mine"]"# : "")}"#
    }

    private static let anyScope = Set(AccessScopes.allNames)

    /// Each request and the scopes that allow it. An empty set means that the route is public.
    static let routes: [(method: String, path: String, body: String?, scopes: Set<String>)] = [
        ("GET", "/healthz", nil, []), ("GET", "/readyz", nil, []), ("GET", "/", nil, []),
        ("POST", "/cluster/admit", "{}", []),
        ("POST", "/webhooks/counter/hook", "{}", []), ("GET", "/whoami", nil, anyScope),
        ("POST", "/actors/counter/a/queues/events", #"{"body":1}"#, ["operate"]),
        ("POST", "/actors/counter/a/cancel", "{}", ["cancel", "operate"]),
        ("POST", "/actors/counter/a/actions/apus:cancel", "{}", ["cancel", "operate"]),
        ("POST", "/actors?command=cancel&kind=counter", "{}", ["operate"]),
        ("GET", "/actors/count", nil, ["read", "operate"]),
        ("GET", "/v2/problems", nil, ["read", "operate"]),
        ("GET", "/v2/problems/actor?address=counter/a", nil, ["read", "operate"]),
        ("POST", "/v2/actors/counter/a/pause-schedule", #"{"schedule":"daily"}"#, ["operate"]),
        ("POST", "/v2/actors/counter/a/resume-schedule", #"{"schedule":"daily"}"#, ["operate"]),
        ("POST", "/v2/actors/counter/a/run-schedule", #"{"schedule":"daily"}"#, ["operate"]),
        (
            "POST", "/v2/actors/counter/a/run-missed-time", #"{"schedule":"a","for":"2027-01-31"}"#,
            ["operate"]
        ),
        ("POST", "/v2/actors/counter/a/call-internal", #"{"action":"a","reason":"repair"}"#, ["operate"]),
        ("GET", "/actors/attributes", nil, ["read", "operate"]),
        ("GET", "/api/openapi.json", nil, anyScope), ("GET", "/connect", nil, []),
        ("POST", "/backup/end", nil, ["cluster"]),
        ("GET", "/status", nil, anyScope),
        ("GET", "/cluster/map", nil, anyScope),
        ("GET", "/busiest", nil, ["read", "operate"]),
        ("GET", "/metrics", nil, ["read", "operate"]), ("GET", "/actors", nil, ["read", "operate"]),
        ("GET", "/limits/stripe", nil, ["read", "operate"]), ("GET", "/limits", nil, ["read", "operate"]),
        ("POST", "/limits/stripe", #"{"concurrency":1}"#, ["operate"]),
        ("DELETE", "/limits/stripe", nil, ["operate"]),
        ("GET", "/tasks", nil, ["read", "operate"]), ("GET", "/tasks/mine", nil, ["read", "operate"]),
        ("POST", "/v2/actors/apus-task/mine/work", #"{"worker":"w"}"#, ["work", "operate"]),
        ("POST", "/v2/actors/apus-task/other/work", #"{"worker":"w"}"#, ["operate"]),
        ("POST", "/v2/actors/counter/a/job/start", #"{"lease":"mine:1-a:w"}"#, ["work", "operate"]),
        ("POST", "/v2/actors/counter/a/actions/apus:job-start", #"{"lease":"other:1-a:w"}"#, ["operate"]),
        ("GET", "/actors/counter/a", nil, ["follow", "read", "operate"]),
        ("GET", "/actors/counter/a/history", nil, ["read", "operate"]),
        ("GET", "/actors/counter/a/database", nil, ["read", "operate"]),
        ("GET", "/actors/counter/a/events/@changes", nil, ["follow", "read", "operate"]),
        ("GET", "/actors/counter/a/events/changed", nil, ["call", "operate"]),
        ("GET", "/v2/actors/counter/a/queues", nil, ["read", "operate"]),
        ("GET", "/v2/actors/counter/a/queues/requests", nil, ["read", "operate"]),
        ("GET", "/v2/actors/counter/a/connections", nil, ["read", "operate"]),
        ("POST", "/actors/counter/a/actions/apus:connections", nil, ["read", "operate"]),
        ("POST", "/actors/counter/a/actions/apus:connect", "{}", ["call", "operate"]),
        ("POST", "/actors/counter/a/actions/apus:signal", "{}", ["call", "operate"]),
        ("POST", "/actors/counter/a/actions/apus:disconnect", "{}", ["call", "operate"]),
        ("GET", "/v2/actors/counter/a/streams", nil, ["read", "operate"]),
        ("POST", "/actors/counter/a/actions/apus:messages", #"{"queue":"requests"}"#, ["read", "operate"]),
        ("POST", "/v2/actors/counter/a/retry", "{}", ["operate"]),
        ("POST", "/v2/actors/counter/a/cancel-message", #"{"queue":"requests","message":1}"#, ["operate"]),
        ("POST", "/v2/actors/counter/a/redeliver", #"{"queue":"requests"}"#, ["operate"]),
        ("POST", "/v2/actors/counter/a/fail-step", "{}", ["operate"]),
        ("POST", "/v2/actors/counter/a/complete-step", "{}", ["operate"]),
        ("POST", "/v2/actors/counter/a/skip-message", "{}", ["operate"]),
        ("POST", "/v2/actors/counter/a/redeliver-corrected", #"{"queue":"requests"}"#, ["operate"]),
        ("POST", "/v2/actors/counter/a/resend-undelivered", "{}", ["operate"]),
        ("POST", "/v2/actors/counter/a/purge-queue", #"{"queue":"requests"}"#, ["operate"]),
        ("POST", "/v2/actors/counter/a/discard-undelivered", "{}", ["operate"]),
        ("GET", "/v2/actors/counter/a/owed-rollbacks", nil, ["read", "operate"]),
        ("GET", "/v2/actors/counter/a/deletion-plan", nil, ["read", "operate"]),
        ("POST", "/v2/actors/counter/a/resolve-rollback", #"{"id":1,"reason":"refunded"}"#, ["operate"]),
        ("GET", "/v2/actors/counter/a/streams/log", nil, ["call", "operate"]),
        ("POST", "/v2/actors/counter/a/blobs", "content", ["call", "operate"]),
        ("GET", "/v2/actors/counter/a/blobs", nil, ["read", "operate"]),
        ("GET", "/v2/actors/counter/a/blobs/0123456789abcdef0123456789abcdef", nil, ["call", "operate"]),
        ("DELETE", "/v2/actors/counter/a/blobs/0123456789abcdef0123456789abcdef", nil, ["operate"]),
        ("PUT", "/actors/counter/a", nil, ["call", "operate"]),
        ("POST", "/actors/counter/a/actions/count", "null", ["call", "operate"]),
        ("GET", "/v2/actors/counter/a/request", nil, ["call", "operate"]),
        ("DELETE", "/v2/actors/counter/a/request/history", nil, ["call", "operate"]),
        ("POST", "/actors/counter/a/queues/requests", #"{"body":1}"#, ["call", "operate"]),
        ("POST", "/actors/counter/a/database/query", #"{"sql":"SELECT 1"}"#, ["read", "operate"]),
        ("POST", "/actors/counter/a/database/query", #"{"sql":"DROP","write":true}"#, ["operate"]),
        ("POST", "/actors/counter/a/pause", "{}", ["operate"]),
        ("POST", "/actors?command=pause&kind=counter", "{}", ["operate"]),
        ("POST", "/actors/counter/a/actions/apus:pause", "{}", ["operate"]),
        ("POST", "/actors/counter/a/actions/apus:database:replace", "{}", ["operate"]),
        ("DELETE", "/actors/counter/a", nil, ["operate"]), ("GET", "/audit", nil, ["operate"]),
        ("GET", "/cluster", nil, []), ("GET", "/cluster/nodes", nil, ["cluster"]),
        ("POST", "/cluster/down", "{}", ["cluster"]), ("POST", "/cluster/tokens", "{}", ["cluster"]),
        ("GET", "/cluster/partitions", nil, ["cluster"]), ("GET", "/cluster/tokens", nil, ["cluster"]),
        ("DELETE", "/cluster/tokens/00", nil, ["cluster"]), ("GET", "/backup/0/0", nil, ["cluster"]),
        ("POST", "/cluster/init", nil, ["cluster"]), ("POST", "/cluster/join", nil, ["cluster"]),
        ("POST", "/cluster/promote", nil, ["cluster"]), ("POST", "/cluster/move", nil, ["cluster"]),
        ("POST", "/cluster/drain", nil, ["cluster"]), ("POST", "/cluster/leave", nil, ["cluster"]),
        ("POST", "/cluster/settings", nil, ["cluster"]), ("POST", "/cluster/upgrade", nil, ["cluster"]),
        ("POST", "/backup/hold", nil, ["cluster"]), ("POST", "/backup/mark", nil, ["cluster"]),
        ("POST", "/backup/flow", nil, ["cluster"]), ("POST", "/backup/renew", nil, ["cluster"]),
        ("POST", "/backup/done", nil, ["cluster"]), ("POST", "/backup/tokens", nil, ["cluster"]),
        ("POST", "/hold/release", nil, ["cluster"]),
        ("GET", "/access", nil, ["cluster"]), ("POST", "/access", "{}", ["cluster"]),
        ("DELETE", "/access/nobody", nil, ["cluster"]), ("POST", "/verify", "{}", ["cluster"]),
        ("POST", "/mcp", #"{"jsonrpc":"2.0","id":1,"method":"tools/list"}"#, ["call", "operate"]),
        ("POST", "/mcp", toolCall, ["call", "operate"]),
        ("GET", "/.well-known/oauth-protected-resource", nil, []),
    ]

    private static let toolCall =
        #"{"jsonrpc":"2.0","id":1,"method":"tools/call","#
        + #""params":{"name":"counter_count","arguments":{"key":"a"}}}"#

    @Test("Only a node with current tokens rejects a token as unknown", arguments: [false, true])
    func onlyCurrentTokensRejectAToken(isStale: Bool) async throws {
        try await Self.withGateway(hasStaleTokens: isStale) { running, issue in
            let known = try await issue(Self.grant("read"))
            for (token, status) in [(known, 200), (known + "x", isStale ? 503 : 401)] {
                let http = try await running.connect()
                let answer = try await http.request("GET", "/whoami", nil, headers: [Self.bearer(token)])
                #expect(answer.status == status, "\(answer.body)")
            }
        }
    }

    @Test("Each route requires its scopes, with a JWT in a header or a stored token in the query")
    func routesRequireTheirScopes() async throws {
        try await Self.withGateway { running, make in
            for scope in [nil] + AccessScopes.allNames as [String?] {
                var token = ""
                if let scope { token = try await make(Self.grant(scope)) }
                for route in Self.routes {
                    let isOpen = route.scopes.isEmpty || scope.map(route.scopes.contains) ?? false
                    let joint = route.path.contains("?") ? "&" : "?"
                    let jwt = scope.map { $0 == "cluster" || $0 == "work" ? token : "ann.\($0)." }
                    for (path, headers) in [
                        (route.path, jwt.map { [Self.bearer($0)] } ?? []),
                        (route.path + "\(joint)access_token=\(token)", []),
                    ] {
                        let http = try await running.connect()
                        let answer = try await http.request(route.method, path, route.body, headers: headers)
                        let isRefused = [401, 403].contains(answer.status)
                        #expect(
                            isRefused != isOpen,
                            "\(route.method) \(path) for \(scope ?? "-"): \(answer.status) \(answer.body)")
                        if isRefused { #expect((answer.status == 401) == (scope == nil)) }
                        try await http.close()
                    }
                }
            }
        }
    }

    @Test("The matrix has a row for each case of the route enums")
    func matrixCoversEveryRoute() throws {
        let file = #filePath.replacing(
            /Tests\/Gateway\/.*/, with: "Sources/Gateway/ApusGateway/HTTPRoute.swift")
        let declarations = try String(contentsOfFile: file, encoding: .utf8).split(
            separator: "struct Rejection")[0]
        let cases = declarations.matches(of: /\n +(?:indirect )?case (\w+)/).map(\.1)
        let covered = try Self.routes.flatMap {
            "\(try HTTPRoute(method: $0.method, uri: $0.path))".split { !$0.isLetter }
        }
        #expect(cases.count >= 14 && cases.filter { !covered.contains($0) } == [])
    }

    @Test("Every restriction of a stored worker token applies", arguments: [AccessScopes.call, .operate])
    func storedWorkerTokensAreRestricted(other: AccessScopes) throws {
        var grant = AccessGrant(
            digest: [], name: "", scopes: [.work, other], createdAt: Timestamp(rawValue: 0))
        grant.tasks = ["mine"]
        #expect(Caller(grant).mayWork(on: "mine") && !Caller(grant).mayWork(on: "other"))
        grant.kinds = ["counter"]
        #expect(!Caller(grant).mayWork(on: "mine"))
        grant.kinds = []
        grant.keys = try #require(KeyPattern.parse("acme/*"))
        #expect(!Caller(grant).mayWork(on: "mine"))
    }

    @Test("The work scope needs task names, and a restricted operator cannot work")
    func workScopeNeedsTasks() async throws {
        try await Self.withGateway { running, make in
            let http = try await running.connect()
            for body in [
                #"{"may":"work"}"#, #"{"may":"call","tasks":["a"]}"#, #"{"may":"work","tasks":["a b"]}"#,
                #"{"may":"work","tasks":["a"],"kinds":["counter"]}"#,
                #"{"may":["work","call"],"tasks":["a"],"keys":["acme/*"]}"#,
            ] {
                let response = try await http.request(
                    "POST", "/access", body, headers: [Self.bearer(Self.operatorToken)])
                #expect(response.status == 400, "\(body)")
            }
            let token = try await make(#"{"may":"operate","kinds":["counter"]}"#)
            let response = try await http.request(
                "POST", "/v2/actors/counter/a/job/start", #"{"lease":"mine:1-a:w"}"#,
                headers: [Self.bearer(token)])
            #expect(response.status == 403)
            try await http.close()
        }
    }

    @Test("A read token cannot hide a write behind a duplicate member")
    func duplicateMemberCannotHideWrite() async throws {
        try await Self.withGateway { running, make in
            let token = try await make(#"{"may":["read"]}"#)
            let http = try await running.connect()
            let answer = try await http.request(
                "POST", "/actors/counter/a/database/query", #"{"sql":"DROP","write":false,"write":true}"#,
                headers: [Self.bearer(token)])
            #expect(answer.status == 400, "\(answer.body)")
            try await http.close()
        }
    }

    @Test("WebSocket requests require the same scopes, with the token in hello")
    func webSocketRequiresSameScopes() async throws {
        try await Self.withGateway { running, make in
            let address = ActorAddress(kind: try ActorKind("counter"), key: try ActorKey(["a"]))
            func request(_ id: UInt64, _ operation: RequestFrame.Operation) -> ClientFrame {
                .request(id: id, RequestFrame(target: address, operation: operation))
            }
            var streamed = RequestFrame(target: address, operation: .call(action: "count", input: .null))
            streamed.credit = 1
            let asked: [(ClientFrame, Set<String>)] = [
                (.request(id: 20, streamed), ["call", "operate"]),
                (request(1, .get), ["follow", "read", "operate"]),
                (request(2, .history), ["read", "operate"]),
                (request(3, .call(action: "count", input: .null)), ["call", "operate"]),
                (request(4, .call(action: "apus:pause", input: Payload("{}"))), ["operate"]),
                (request(21, .call(action: "apus:cancel", input: Payload("{}"))), ["cancel", "operate"]),
                (request(5, .destroy), ["operate"]),
                (request(6, .create(input: nil, ifAbsent: true)), ["call", "operate"]),
                (.subscribe(id: 7, address, event: "changed"), ["call", "operate"]),
                (.subscribe(id: 8, address, event: ClientWire.changesEvent), ["follow", "read", "operate"]),
                (.map(id: 9, after: nil, waitMillis: 0), Self.anyScope),
            ]
            for scope in [nil] + AccessScopes.allNames as [String?] {
                var token: String?
                if let scope { token = try await make(Self.grant(scope)) }
                let socket = try await RawWebSocket(running, sendsHello: false)
                try await socket.send(
                    .hello(version: 2, session: SessionID(high: 1, low: 2), token: token))
                _ = try await socket.takeText()
                for (frame, scopes) in asked {
                    try await socket.send(frame)
                    let text = try await socket.takeText()
                    let isOpen = scope.map(scopes.contains) ?? false
                    #expect(
                        text.contains(#""group":"access""#) != isOpen,
                        "\(scope ?? "no scope"): \(frame): \(text)")
                }
                try await socket.connection.close()
            }
        }
    }

    @Test("A token covers its actors until it is revoked")
    func aTokenCoversItsActorsUntilItIsRevoked() async throws {
        try await Self.withGateway { running, make in
            let token = try await make(
                #"{"may":["call","read"],"name":"shop","kinds":["counter"],"keys":["org-1/*"]}"#)
            let http = try await running.connect()
            func status(_ method: String, _ path: String, _ token: String = token) async throws -> Int {
                try await http.request(method, path, headers: [Self.bearer(token)]).status
            }
            #expect(try await status("PUT", "/actors/counter/org-1/a") == 201)
            #expect(try await status("GET", "/actors/counter/org-1/a") == 200)
            #expect(try await status("PUT", "/actors/counter/org-2/a") == 403)
            #expect(try await status("GET", "/actors/other/org-1/a") == 403)
            #expect(try await status("PUT", "/actors/counter/org-2/b", Self.operatorToken) == 201)
            let list = try await http.request("GET", "/actors?kind=counter", headers: [Self.bearer(token)])
            #expect(list.status == 200 && !list.body.contains("org-2"))
            #expect(try await status("POST", "/actors?command=cancel&kind=counter") == 403)
            #expect(try await status("DELETE", "/access/shop", Self.operatorToken) == 200)
            #expect(try await status("GET", "/actors/counter/org-1/a") == 401)
            #expect(try await status("GET", "/audit", Self.operatorToken) == 200)
            let audit = try await http.request("GET", "/audit", headers: [Self.bearer(Self.operatorToken)])
                .body
            #expect(audit.contains(#""command":"tokens revoke shop","result":"done""#), "\(audit)")
            #expect(audit.contains(#""command":"cancel""#), "\(audit)")
            #expect(!audit.contains(token))
        }
    }

    @Test("The audit log records the caller, the action and the reason of an internal call")
    func internalCallIsAudited() async throws {
        try await Self.withGateway { running, make in
            let headers = [Self.bearer(try await make(#"{"may":"operate","name":"ada"}"#))]
            let http = try await running.connect()
            let body = #"{"action":"correct","input":{"changed":false,"detail":""},"reason":"ticket 812"}"#
            _ = try await http.request("POST", "/v2/actors/counter/a/call-internal", body, headers: headers)
            let audit: String = try await http.request("GET", "/audit", headers: headers).body
            let members: [String] = [
                #""by":"ada""#, #""command":"call-internal correct""#, #""reason":"ticket 812""#,
            ]
            #expect(members.allSatisfy { audit.contains($0) } && !audit.contains("unchanged"), "\(audit)")
        }
    }

    @Test("A renewed token is the same caller and another token is not")
    func aRenewedTokenIsTheSameCallerAndAnotherTokenIsNot() async throws {
        try await Self.withGateway { running, make in
            let http = try await running.connect()
            func caller(_ grant: String) async throws -> String? {
                let headers = [Self.bearer(try await make(grant)), "Idempotency-Key: k"]
                _ = try await http.request("PUT", "/actors/counter/a", headers: headers)
                return running.service.requests.last?.caller
            }
            let shop = #"{"may":"call","name":"shop"}"#
            let unnamed = #"{"may":"call","keys":["a"]}"#
            let first = [try await caller(shop), try await caller(unnamed)]
            _ = try await http.request("DELETE", "/access/shop", headers: [Self.bearer(Self.operatorToken)])
            #expect([try await caller(shop), try await caller(unnamed)] == first)
            let others = [
                try await caller(#"{"may":"call","name":"bank"}"#), try await caller(#"{"may":"call"}"#),
            ]
            #expect(Set((first + others).compactMap { $0 }).count == 4)
        }
    }

    @Test("Probes without a token receive only health and membership")
    func anonymousProbesAreRestricted() async throws {
        try await Self.withGateway { running, make in
            let http = try await running.connect()
            let token = try await make(#"{"may":"cluster"}"#)
            #expect(try await http.request("GET", "/cluster").body == #"{"member":false}"#)
            #expect(try await http.request("GET", "/healthz").body == #"{"status":"ok"}"#)
            #expect(
                try await http.request("GET", "/healthz", headers: [Self.bearer(token)]).body.contains(
                    "kinds"))
            let whole = try await http.request("GET", "/cluster", headers: [Self.bearer(token)]).body
            #expect(whole == #"{"member":false,"node":1}"#)
        }
    }

    @Test("A caller that can create but not read an actor does not receive its state")
    func creationHidesState() async throws {
        try await Self.withGateway { running, make in
            let token = try await make(#"{"may":"call"}"#)
            let http = try await running.connect()
            let made = try await http.request("PUT", "/actors/counter/a", headers: [Self.bearer(token)])
            #expect(made.status == 201 && made.body == "{}")
        }
    }

    @Test("A key-scoped token can read the routing map")
    func keyScopedTokenReadsMap() async throws {
        try await Self.withGateway { running, make in
            let token = try await make(#"{"may":"call","kinds":"counter","keys":"org-1/*"}"#)
            let http = try await running.connect()
            #expect(
                try await http.request("GET", "/cluster/map", headers: [Self.bearer(token)]).status == 200)
        }
    }

    @Test("A connection outlives its first token only if it renews it in time with an equivalent token")
    func renewalKeepsConnectionOpen() async throws {
        try await Self.withGateway { running, make in
            let permissions = #"{"may":"call","expiresInSeconds":600"#
            let first = try await make(permissions + "}")
            let second = try await make(permissions + "}")
            let narrower = try await make(permissions + #","keys":"b"}"#)
            let call = ClientFrame.request(
                id: 1, RequestFrame(target: counter("a"), operation: .call(action: "count", input: .null)))
            let renewing = try await RawWebSocket(running, sendsHello: false)
            let late = try await RawWebSocket(running, sendsHello: false)
            for (number, socket) in [renewing, late].enumerated() {
                let session = SessionID(high: 1, low: UInt64(number))
                try await socket.send(.hello(version: 2, session: session, token: first))
                _ = try await socket.takeText()
            }
            let attempts = [
                (narrower, "forbidden"), (Self.operatorToken, "forbidden"), ("unknown", "unauthenticated"),
                (second, "expiresInMs"),
            ]
            for (token, expected) in attempts {
                try await renewing.send(.renewToken(id: 0, token: token))
                #expect(try await renewing.takeText().contains(expected))
            }
            let http = try await running.connect()
            let id = AccessGrant(
                digest: AccessToken.digest(of: first), name: "", scopes: [], createdAt: .init(rawValue: 0)
            ).id
            _ = try await http.request("DELETE", "/access/\(id)", headers: [Self.bearer(Self.operatorToken)])
            try await renewing.send(call)
            #expect(try await renewing.takeText().contains("output"))
            try await late.send(.renewToken(id: 0, token: second))
            #expect(try await late.takeText().contains("unauthenticated"))
        }
    }

    @Test("A connection is closed when its token is revoked")
    func revocationClosesConnection() async throws {
        try await Self.withGateway { running, make in
            let token = try await make(#"{"may":"call","name":"short"}"#)
            let address = ActorAddress(kind: try ActorKind("counter"), key: try ActorKey(["a"]))
            let call = ClientFrame.request(
                id: 1, RequestFrame(target: address, operation: .call(action: "count", input: .null)))
            let socket = try await RawWebSocket(running, sendsHello: false)
            try await socket.send(.hello(version: 2, session: SessionID(high: 1, low: 2), token: token), call)
            _ = try await socket.takeText()
            #expect(try await socket.takeText().contains("output"))
            let http = try await running.connect()
            _ = try await http.request("DELETE", "/access/short", headers: [Self.bearer(Self.operatorToken)])
            try await socket.send(call)
            #expect(try await socket.takeClose().code == 1008)
            // A new connection with the revoked token stays open, and its request fails. Closing the
            // connection would make the client reconnect in a loop.
            let other = try await RawWebSocket(running, sendsHello: false)
            try await other.send(.hello(version: 2, session: SessionID(high: 1, low: 3), token: token), call)
            _ = try await other.takeText()
            #expect(try await other.takeText().contains("unauthenticated"))
        }
    }

    @Test("A weak operator token is rejected")
    func aWeakOperatorTokenIsRejected() {
        for token in ["", "short", "with two words in it"] {
            var policy = AccessPolicy()
            #expect(throws: SetupError.self) { try policy.require(operatorToken: token) }
        }
    }

    @Test("A rate-limited caller receives Retry-After, and other callers are unaffected")
    func rateLimitAppliesPerCaller() async throws {
        try await Self.withGateway { running, make in
            let slow = try await make(#"{"may":"call","requestsPerSecond":3}"#)
            let other = try await make(#"{"may":"call"}"#)
            let http = try await running.connect()
            let path = "/actors/counter/a/actions/count"
            var answers: [RawHTTPResponse] = []
            for _ in 0..<30 {
                answers.append(try await http.request("POST", path, "null", headers: [Self.bearer(slow)]))
            }
            #expect(answers[..<3].allSatisfy { $0.status == 200 })
            let refused = try #require(answers.first { $0.status == 429 })
            #expect(refused.headers["retry-after"] == "1" && refused.body.contains(#""code":"limited""#))
            #expect(try await http.request("POST", path, "null", headers: [Self.bearer(other)]).status == 200)
        }
    }

    @Test("Without authentication, invented tokens do not bypass the rate limit")
    func inventedTokensShareRateLimit() async throws {
        try await Self.withGateway(isClosed: false, rate: 2) { running, _ in
            let http = try await running.connect()
            var refused = 0
            for number in 0..<20 {
                let headers = [Self.bearer("made-up-\(number)")]
                let answer = try await http.request(
                    "POST", "/actors/counter/a/actions/count", "1", headers: headers)
                refused += answer.status == 429 ? 1 : 0
            }
            #expect(refused > 10)
        }
    }

    @Test("Without authentication, local clients have all scopes")
    func localClientsHaveAllScopes() async throws {
        try await Self.withGateway(isClosed: false) { running, _ in
            let http = try await running.connect()
            for (method, path) in [
                ("PUT", "/actors/counter/a"), ("GET", "/cluster"), ("DELETE", "/actors/counter/a"),
                ("GET", "/audit"),
            ] {
                #expect(try await http.request(method, path).status < 300, "\(method) \(path)")
            }
            let refused = try await http.request("POST", "/access", #"{"may":"call"}"#)
            #expect(refused.status == 409 && refused.body.contains("--operator-token-file"))
        }
    }

    @Test(
        "An empty list of keys or kinds creates no token", arguments: ["keys", "kinds"],
        ["[]", "[ ]", "null"])
    func emptyListIsRejected(member: String, list: String) async throws {
        try await Self.withGateway { running, _ in
            let http = try await running.connect()
            let headers = [Self.bearer(Self.operatorToken)]
            let body = #"{"name":"unassigned","may":"call","\#(member)":\#(list)}"#
            let answer = try await http.request("POST", "/access", body, headers: headers)
            #expect(answer.status == 400 && answer.body.contains("omit the member to allow all \(member)"))
            #expect(try await !http.request("GET", "/access", headers: headers).body.contains("unassigned"))
        }
    }

    @Test(
        "An invalid token request is explained",
        arguments: [
            ("{}", "may"), (#"{"may":"all"}"#, "one of: read, call, operate, cluster"),
            (#"{"may":"call","keys":"%"}"#, "key pattern"),
            (#"{"may":"call","expiresInSeconds":0}"#, "expires"),
            (#"{"may":"call","kind":"order"}"#, "kind"), (#"{"may":4}"#, "may"), ("[", "body"),
        ])
    func anInvalidTokenRequestIsExplained(body: String, hint: String) async throws {
        try await Self.withGateway { running, _ in
            let http = try await running.connect()
            let answer = try await http.request(
                "POST", "/access", body, headers: [Self.bearer(Self.operatorToken)])
            #expect(answer.status == 400 && answer.body.contains(hint), "\(answer.body)")
        }
    }
}
