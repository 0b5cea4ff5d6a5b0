import Apus
import ApusAgents
import ApusCLI
import ApusNode
import ApusTransport
import Foundation
import Logging
import NIOHTTP1
import TestSupport
import TestTiers
import Testing

private struct Tally: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Actions: Declarations {
        let add = Action<Int, Int> { turn, amount in
            guard amount >= 0 else { throw ActorError("negative", "the amount is negative") }
            turn.state.count += amount
            return turn.state.count
        }
        let count = Query<Int> { $0.state.count }
        let countUnderANameThatIsLongerThanModelProvidersAllowForAnyTool = Query<Int> { $0.state.count }
    }

    func authorize(_ caller: Caller, _ request: AccessRequest) async -> Bool {
        request.key.parts != ["secret"]
    }
}

private struct Errand: DurableActor, MCPDescribed {
    struct Input: Codable { var item: String }
    struct Queues: Declarations { let approvals = Queue<Bool>() }

    var toolDescriptions = ["run": "Buys an item."]

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        try await workflow.next("approval", from: \.approvals).body ? "bought" : "declined"
    }
}

private struct Unlisted: DurableActor {}

private struct Desk: ChatAgent {
    struct Review: Codable { var decision: Approval? }
    struct Actions: ChatActionGroup {
        let chat: ChatActions<Desk> = .init()
        let decideAll: Action<[Approval], NoOutput> = .init { _, _ in }
    }
    struct Queues: ChatQueueGroup {
        let chat: ChatQueues = .init()
        let reviews: Queue<Review> = .init()
    }
}

private struct Market: Registry {
    var tally: Tally = Tally()
    var errand: Errand = Errand()
    var unlisted: Unlisted = Unlisted()
    var desk: Desk = Desk()
}

@Suite("MCP server", .timeLimit(.minutes(5)))
struct MCPServerTests {
    private static let operatorToken = String(repeating: "k", count: 40)
    private static let meta = """
        "_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28",\
        "io.modelcontextprotocol/clientCapabilities":{}}
        """

    private func withNode(
        _ market: Market = Market(), kinds: [String] = ["tally", "errand"], port: Int = 0,
        issuers: [JWTIssuer] = [], _ body: (Int) async throws -> Void
    ) async throws {
        var configuration = ApusNode.Configuration(
            data: NSTemporaryDirectory() + "apus-\(UUID())", port: port)
        defer { try? FileManager.default.removeItem(atPath: configuration.data) }
        configuration.mcpKinds = kinds
        configuration.jwtIssuers = issuers
        configuration.operatorToken = Self.operatorToken
        configuration.logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let node = try await ApusNode.start(market, configuration)
        try await body(node.port)
        try await node.stop()
    }

    private func token(_ grant: String, _ port: Int) async throws -> String {
        struct Made: Decodable { var token: String }
        let http = NodeConnection(NodeLocation(host: "127.0.0.1", port: port), token: Self.operatorToken)
        return try http.decode(Made.self, from: await http.send(.POST, "/access", Array(grant.utf8))).token
    }

    /// Posts `body` to `/mcp`, and returns the response's status and body, separated by a space.
    private func post(
        _ body: String, _ port: Int, token: String = operatorToken, headers: [(String, String)] = []
    ) async throws -> String {
        let caller = HTTPCaller(host: "127.0.0.1", port: port)
        let reply = try await caller.send(
            .POST, "/mcp", headers: headers + [("Authorization", "Bearer " + token)], body: Array(body.utf8))
        return "\(reply.status) " + String(decoding: reply.body, as: UTF8.self)
    }

    private func request(_ method: String, _ parameters: String = "") -> String {
        #"{"jsonrpc":"2.0","id":"a","method":"\#(method)","params":{\#(parameters)}}"#
    }

    private func call(_ tool: String, _ arguments: String) -> String {
        request("tools/call", #""name":"\#(tool)","arguments":{\#(arguments)}"#)
    }

    #if SYSTEM_TIER
    @Test("The official Python client uses the tools in both protocol revisions", .systemTier)
    func officialClientUsesTools() async throws {
        try await withNode { port in
            let token = try await token(#"{"may":"call"}"#, port)
            let output = try await PythonProgram("mcp_tool_client.py", "http://127.0.0.1:\(port)/mcp", token)
                .finish()
            #expect(output == "2026-07-28\n2025-11-25\n")
        }
    }
    #endif

    #if JWT
    #if SYSTEM_TIER
    @Test("The official Python client discovers the identity provider and signs in", .systemTier)
    func officialClientSignsIn() async throws {
        let port = try FreePorts.take()
        let url = "http://127.0.0.1:\(port)/mcp"
        let program = try PythonProgram("mcp_sign_in.py", url)
        var provider = JWTIssuer(oidc: try await program.readLine(), audiences: [url])
        provider.scopes = .call
        provider.keyPatterns = ["{sub}"]
        try await withNode(port: port, issuers: [provider]) { _ in
            let output = try await program.finish()
            #expect(output == "signed in\n")
        }
    }
    #endif
    #endif

    private struct ListedTool: Decodable {
        var name: String
        var annotations: [String: Bool]
    }

    private func tools(_ port: Int) async throws -> [ListedTool] {
        struct Listing: Decodable { var result: [String: [ListedTool]] }
        let body = try await post(request("tools/list"), port).trimmingPrefix("200 ")
        return try #require(JSONDecoder().decode(Listing.self, from: Data(body.utf8)).result["tools"])
    }

    @Test("No read-only tool creates an actor, also after its deletion")
    func readOnlyToolsCreateNothing() async throws {
        try await withNode(kinds: ["*"]) { port in
            let http = NodeConnection(NodeLocation(host: "127.0.0.1", port: port), token: Self.operatorToken)
            _ = try await post(call("tally_start_run", #""key":"a""#), port)
            _ = try await http.send(.DELETE, "/v2/actors/tally/a", [])
            let readOnly = try await tools(port).filter { $0.annotations["readOnlyHint"] == true }
            #expect(readOnly.count == 8)
            for tool in readOnly {
                let response = try await post(call(tool.name, #""key":"a""#), port)
                #expect(response.contains("not_found"), "\(tool.name): \(response)")
            }
            for kind in ["tally", "desk"] {
                let response = try await post(call(kind + "_start_run", #""key":"a""#), port)
                #expect(response.contains(#"{"created":true}"#))
            }
        }
    }

    @Test("Only the selected operations are served")
    func onlySelectedOperationsAreServed() async throws {
        try await withNode(kinds: ["tally.count", "errand.send_approvals", "errand.await_run"]) { port in
            let names = try await tools(port).map(\.name)
            #expect(names == ["errand_send_approvals", "errand_await_run", "tally_count"])
            let response = try await post(call("tally_add", #""key":"a","input":1"#), port)
            #expect(response.contains("unknown tool"))
        }
    }

    @Test(
        "An operation that takes an approval is served only if it is selected by name",
        arguments: [["*"], ["desk.*"], ["desk", "desk.approve"], ["desk.send_reviews", "*"]])
    func approvalsNeedSelectionByName(selection: [String]) async throws {
        try await withNode(kinds: selection) { port in
            let names = try await tools(port).map(\.name)
            #expect(names.contains("desk_prompt"))
            for operation in ["approve", "decideAll", "send_reviews"] {
                let isSelected = selection.contains("desk." + operation)
                #expect(names.contains("desk_" + operation) == isSelected, "\(operation)")
                let response = try await post(call("desk_" + operation, #""key":"a""#), port)
                #expect(response.contains("unknown tool") != isSelected, "\(response)")
            }
        }
    }

    @Test("A token limits the list and the calls")
    func tokenLimitsTools() async throws {
        try await withNode { port in
            let token = try await token(#"{"may":"call","kinds":"tally","keys":"a"}"#, port)
            let list = try await post(request("tools/list"), port, token: token)
            #expect([list.contains("tally_add"), list.contains("errand")] == [true, false])
            for (tool, key) in [("tally_count", "b"), ("errand_start_run", "a")] {
                let response = try await post(call(tool, #""key":"\#(key)""#), port, token: token)
                #expect(response.hasPrefix("200 ") && response.contains("forbidden"), "\(response)")
            }
            _ = try await post(call("tally_start_run", #""key":"a""#), port, token: token)
            let expected = """
                200 {"jsonrpc":"2.0","id":"a",\
                "result":{"content":[{"type":"text","text":"{\\"output\\":0}"}],\
                "structuredContent":{"output":0},"isError":false}}
                """
            #expect(try await post(call("tally_count", #""key":"a""#), port, token: token) == expected)
        }
    }

    @Test("A malformed request gets an error that names the cause")
    func malformedRequestNamesCause() async throws {
        let current = [("MCP-Protocol-Version", "2026-07-28"), ("Mcp-Method", "tools/call")]
        let named = request("tools/call", #""name":"tally_count",\#(Self.meta)"#)
        let cases: [(body: String, headers: [(String, String)], status: Int, hint: String)] = [
            ("{", [], 400, "-32700"), ("[]", [], 400, "batches"), ("", [], 400, "-32600"),
            (#"{"jsonrpc":"2.0","id":{},"method":"ping"}"#, [], 400, "-32600"),
            (#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#, [], 202, ""),
            (request("ping"), [("MCP-Protocol-Version", "1999")], 400, "-32022"),
            (request("tools/call"), current, 400, "params._meta"), (named, [], 400, "-32020"),
            (named, current + [("Mcp-Name", "tally_add")], 400, "Mcp-Name"),
            (request("x", Self.meta), [current[0], ("Mcp-Method", "x")], 404, "-32601"),
            (request("x"), [], 200, "-32601"),
            (request("ping"), [("Origin", "http://a.example")], 403, "origin"),
            (call("unlisted_start_run", #""key":"a""#), [], 200, "unknown tool"),
            (call("tally_add", #""key":"a","amount":1"#), [], 200, "expected key, idempotencyKey, input"),
            (call("tally_add", #""key":"a","input":1,"idempotencyKey":"\u0000a""#), [], 200, "without NUL"),
            (call("tally_add", #""input":1"#), [], 200, "key must be"),
            (call("errand_await_run", #""key":"a","waitSeconds":301"#), [], 200, "from 1 to 300"),
        ]
        try await withNode { port in
            for (body, headers, status, hint) in cases {
                let response = try await post(body, port, headers: headers)
                #expect(response.hasPrefix("\(status) "), "\(body): \(response)")
                #expect(hint.isEmpty || response.contains(hint), "\(body): \(response)")
            }
        }
    }

    @Test("MCP is off by default, and an unknown name stops the node")
    func mcpIsOffByDefault() async throws {
        try await withNode(kinds: []) { port in
            let response = try await post(request("ping"), port)
            #expect(response.hasPrefix("404 ") && response.contains("--mcp"))
        }
        var market = Market()
        market.errand.toolDescriptions["aprovals"] = "Approves."
        for (kind, name) in [("taly", "taly"), ("tally.ad", "ad"), ("tally.", ""), ("*", "aprovals")] {
            let error = await #expect(throws: (any Error).self) {
                try await withNode(market, kinds: [kind]) { _ in }
            }
            #expect(error.map { "\($0)".hasPrefix("unknown name \"\(name)\"") } == true)
        }
    }
}
