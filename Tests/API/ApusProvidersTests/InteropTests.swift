import ApusBase
import ApusHTTP
import ApusProviders
import ApusScriptedModelServer
import ApusStubServer
import Foundation
import Synchronization
import TestSupport
import TestTiers
import Testing

#if SYSTEM_TIER
@Suite("Third-party interoperability", .systemTier, .timeLimit(.minutes(10)))
struct InteropTests {
    @Test("The official OpenAI and Anthropic clients accept the scripted server and the forms of files")
    func officialClientsAcceptServer() async throws {
        let contents: [[UInt8]] = [[0xFF, 0xD8, 0xFF], Array("%PDF-".utf8), [0xFF, 0xFE, 0xE9, 0], [0]]
        let files = (0...4).map {
            Blob(id: "\($0)", kind: "k", key: ["a"], size: 1, name: nil, contentType: "image/png")
        }
        var result = ToolResult(callID: "1", content: "")
        result.files = files
        var request = ModelRequest(messages: [.user("", files: files), .assistant("a"), .tool([result])])
        request.fileContents = Dictionary(uniqueKeysWithValues: zip(files.map(\.id), contents))
        let bodies = RawJSON.array([
            OpenAIRequest(model: "m", outputLimitName: "max_tokens").body(of: request),
            ResponsesRequest(model: "m").body(of: request),
            AnthropicRequest(model: "m", defaultOutputTokensMax: 1).body(of: request),
        ])
        try await withScriptedServer(comparesBytes: false) { server in
            try await PythonProgram("model_clients.py", server.url, bodies.description).finish()
            #expect(server.requestCount == 10)
        }
    }

    @Test("The MCP client uses the tools of the official server, over HTTP and stdio")
    func usesOfficialMCPServer() async throws {
        let server = try PythonProgram("mcp_tool_server.py")
        let url = "http://127.0.0.1:\(try await server.readLine())"
        for client in [
            MCPClient(url + "/mcp"), MCPClient(url + "/legacy"),
            MCPClient(
                command: PythonProgram.command("mcp_tool_server.py", ["stdio"]),
                environment: ProcessInfo.processInfo.environment),
        ] {
            let tools = try await client.listTools()
            try #require(tools.map(\.name) == ["weather.get", "refund", "chart"])
            #expect(tools.map(\.isReadOnly) == [true, false, true])
            #expect(
                MCPTool.definitions(of: tools, prefix: "a_").map(\.name) == [
                    "a_weather_get", "a_refund", "a_chart",
                ])
            for city in ["Rome", " Zürich\n"] {
                let weather = try await client.call(tools[0], arguments: ["city": .string(city)])
                #expect(weather.text == "sunny in \(city)")
            }
            let refund = try await client.call(tools[1], arguments: ["cents": 5])
            #expect(refund.structuredContent?["result"] == 5)
            #expect(!refund.isError)
            let rejected = try await client.call(tools[1], arguments: ["cents": 500])
            #expect(rejected.isError && rejected.text.contains("too large"))
            #expect(try await client.call(tools[1], arguments: ["cents": "many"]).isError)
        }
        try await server.finish()
    }
}
#endif

@Suite("MCP sessions", .timeLimit(.minutes(2)))
struct MCPSessionTests {
    @Test("The client renews credentials, resumes a closed stream, and cancels an abandoned call")
    func clientRenewsResumesAndCancels() async throws {
        let (messages, received) = AsyncStream.makeStream(of: RawJSON.self)
        let server = try await StubHTTPServer { request, response in
            guard request.headers["authorization"] == "new" else { return try await response.send(401) }
            let message = RawJSON(bytes: request.body) ?? .null
            let events = ["Content-Type": "text/event-stream"]
            var result: RawJSON = ["protocolVersion": "2025-11-25", "tools": .array([["name": "work"]])]
            switch message["method"]?.string {
            case "server/discover": return try await response.send(422)
            case "notifications/cancelled": received.yield(message)
            case "tools/call":
                received.yield(message)
                let delay = message["params"]?["arguments"]?["delay"] ?? 1
                return try await response.send(
                    headers: events, body: Array("id: \(message["id"] ?? 0)\nretry: \(delay)\n\n".utf8))
            case nil:
                result = ["content": .array([["text": "Found 2."]]), "structuredContent": ["count": 2]]
                let reply: RawJSON = [
                    "id": request.headers["last-event-id"].flatMap(RawJSON.init(parsing:)), "result": result,
                ]
                return try await response.send(headers: events, body: Array("data: \(reply)\n\n".utf8))
            default: break
            }
            try await response.send(body: (["id": message["id"], "result": result] as RawJSON).bytes)
        }
        let client = MCPClient(server.url) { ["Authorization": $0.isRenewal ? "new" : "old"] }
        let tool = try #require(try await client.listTools().first)
        #expect(try await client.call(tool, arguments: [:]).modelText == "Found 2.\n{\"count\":2}")
        let call = Task { try await client.call(tool, arguments: ["delay": 600_000]) }
        var seen: [RawJSON] = []
        for await message in messages.prefix(3) {
            seen.append(message)
            if seen.count == 2 { call.cancel() }
        }
        #expect(seen[2]["params"]?["requestId"] == seen[1]["id"])
        await server.stop()
    }

    @Test(
        "A stdio server that is missing or exits is named in the error",
        arguments: ["no-such-server", "true"])
    func lostProcessThrows(program: String) async {
        let error = await #expect(throws: MCPError.self) {
            try await MCPClient(command: [program]).listTools()
        }
        #expect(error?.message.contains(program) == true)
    }

    /// Starts a server of revision 2026-07-28. `respond` can replace the status and the result.
    private func modernServer(
        _ respond: @escaping @Sendable (_ method: String, _ message: RawJSON) -> (Int, RawJSON)?
    ) async throws -> StubHTTPServer {
        try await StubHTTPServer { request, response in
            let message = RawJSON(bytes: request.body) ?? .null
            let method: String = message["method"]?.string ?? ""
            let usual: RawJSON = [
                "supportedVersions": .array(["2026-07-28"]), "tools": .array([["name": "a"]]),
            ]
            let (status, result) = respond(method, message) ?? (method == "initialize" ? 400 : 200, usual)
            let reply: RawJSON = status == 200 ? ["id": message["id"], "result": result] : ["error": result]
            try await response.send(status, body: reply.bytes)
        }
    }

    @Test("An outage during discovery can be retried", arguments: [429, 503])
    func discoveryOutageIsTemporary(status: Int) async throws {
        let methods = Mutex<[String]>([])
        let server = try await modernServer { method, _ in
            methods.withLock { methods in
                methods.append(method)
                return methods.count == 1 ? (status, [:]) : nil
            }
        }
        let client = MCPClient(server.url)
        let error = await #expect(throws: HTTPStatusError.self) { try await client.listTools() }
        #expect(error?.status == status)
        #expect(try await client.listTools().map(\.name) == ["a"])
        #expect(methods.withLock { $0 } == ["server/discover", "server/discover", "tools/list"])
        await server.stop()
    }

    @Test("The text of an error never repeats a tool call")
    func errorTextRepeatsNoCall() async throws {
        let callCount = Mutex<Int>(0)
        let server = try await modernServer { method, _ in
            guard method == "tools/call" else { return nil }
            callCount.withLock { $0 += 1 }
            return (400, ["code": -32_000, "message": "the checkout session has no address"])
        }
        let client = MCPClient(server.url)
        let tool = try #require(try await client.listTools().first)
        await #expect(throws: MCPError.self) { try await client.call(tool, arguments: [:]) }
        #expect(callCount.withLock { $0 } == 1)
        await server.stop()
    }

    @Test(
        "A tool with an invalid x-mcp-header is omitted",
        arguments: [
            #"{"x-mcp-header":""}"#, #"{"x-mcp-header":"a b"}"#, #"{"x-mcp-header":"CITY"}"#,
            #"{"type":"number","x-mcp-header":"B"}"#, #"{"items":{"x-mcp-header":"B"}}"#,
        ])
    func invalidHeaderOmitsTool(property: String) async throws {
        let city: RawJSON = ["type": "string", "x-mcp-header": "City"]
        let other: RawJSON = try #require(RawJSON(parsing: property))
        let valid: RawJSON = ["name": "a", "inputSchema": ["properties": ["city": city]]]
        let invalid: RawJSON = ["name": "b", "inputSchema": ["properties": ["city": city, "other": other]]]
        let server = try await modernServer { method, _ in
            method == "tools/list" ? (200, ["tools": .array([valid, invalid])]) : nil
        }
        #expect(try await MCPClient(server.url).listTools().map(\.name) == ["a"])
        await server.stop()
    }

    @Test("An empty cursor continues the list, unless the server starts over", arguments: [false, true])
    func emptyCursorContinuesList(startsOver: Bool) async throws {
        let server = try await modernServer { method, message in
            guard method == "tools/list" else { return nil }
            let isFirst: Bool = startsOver || message["params"]?["cursor"] == nil
            let tool: RawJSON = ["name": .string(isFirst ? "a" : "b")]
            return (200, ["tools": .array([tool]), "nextCursor": isFirst ? .string("") : nil])
        }
        #expect(try await MCPClient(server.url).listTools().map(\.name) == (startsOver ? ["a"] : ["a", "b"]))
        await server.stop()
    }

    @Test("The client reads all pages, and starts a new session when the server has forgotten the old one")
    func expiredSessionIsRenewed() async throws {
        let methods = Mutex<[String]>([])
        let server = try await StubHTTPServer { request, response in
            let message = RawJSON(bytes: request.body) ?? .null
            let method = message["method"]?.string ?? ""
            let sessions = methods.withLock { methods in
                methods.append(method)
                return methods.count { $0 == "initialize" }
            }
            var result: RawJSON = ["protocolVersion": "2025-06-18"]
            switch (method, request.headers["mcp-session-id"]) {
            case ("initialize", nil): break
            case (_, nil): return try await response.send(400)
            case ("notifications/initialized", _): return try await response.send(202)
            case ("tools/list", _):
                let isFirst = message["params"]?["cursor"] == nil
                let tool: RawJSON = ["name": .string(isFirst ? "a.b" : "a/b")]
                result = ["tools": .array([tool]), "nextCursor": isFirst ? .string("2") : nil]
            case (_, "1"): return try await response.send(404)
            default:
                result = ["content": .array([["type": "image", "mimeType": "image/png", "data": "AA=="]])]
            }
            let reply: RawJSON = ["id": message["id"], "result": result]
            try await response.send(headers: ["Mcp-Session-Id": "\(sessions)"], body: reply.bytes)
        }
        let client = MCPClient(server.url)
        let tools = try await client.listTools()
        try #require(MCPTool.definitions(of: tools).map(\.name) == ["a_b", "a_b_2"])
        #expect(try await client.call(tools[0], arguments: [:]).text == "[image: image/png]")
        let handshake = ["server/discover", "initialize", "notifications/initialized"]
        let first = handshake + ["tools/list", "tools/list", "tools/call"]
        #expect(methods.withLock { $0 } == first + handshake + ["tools/call"])
        await server.stop()
    }
}
