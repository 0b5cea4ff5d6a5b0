import ApusAgents
import ApusStubServer
import ApusTesting
import Synchronization
import Testing

@Suite("Retries of MCP tools", .timeLimit(.minutes(2)))
struct MCPRetryTests {
    @Test("Only a read-only tool runs again after an unknown outcome", arguments: [false, true])
    func onlyReadsAreRetried(isReadOnly: Bool) async throws {
        let callCount = Mutex<Int>(0)
        let server = try await StubHTTPServer { request, response in
            let message: RawJSON = RawJSON(bytes: request.body) ?? .null
            if message["method"]?.string == "tools/call" {
                callCount.withLock { $0 += 1 }
                return try await response.send(502)
            }
            let reply: String = """
                {"id":\(message["id"] ?? .null),"result":{"supportedVersions":["2026-07-28"],\
                "tools":[{"name":"work","annotations":{"readOnlyHint":\(isReadOnly)}}]}}
                """
            try await response.send(body: Array(reply.utf8))
        }
        let client = MCPClient(server.url)
        let model = ScriptedModel(.call("a_work"), .text("Done."))
        let node = try await TestNode(model: model) { $0.extraTools = [.mcp("a", client)] }
        try await node.ask("Go")
        try await node.advance(by: .minutes(5))
        #expect(callCount.withLock { $0 } == (isReadOnly ? 4 : 1))
        let result = try #require(model.requests.last?.messages.last?.toolResults.first)
        #expect(result.content.hasSuffix("The call may have had an effect."))
        await server.stop()
    }
}
