#if SYSTEM_TIER
import ApusAgents
import ApusTesting
import TestSupport
import TestTiers
import Testing

@Suite("MCP tools", .systemTier, .timeLimit(.minutes(10)))
struct MCPToolTests {
    @Test("An agent calls the tools of the official MCP server, subject to its filter and approval rule")
    func callsToolsOfOfficialServer() async throws {
        let server = try PythonProgram("mcp_tool_server.py")
        let client = MCPClient("http://127.0.0.1:\(try await server.readLine())/mcp")
        let weather = ScriptedModel.Reply.call("a_weather_get", ["city": "Rome"])
        let model = ScriptedModel(
            weather + .call("a_chart") + .call("b_refund", ["cents": 500]),
            weather + .call("a_refund", ["cents": 5]))
        let node = try await TestNode(model: model) {
            $0.extraTools = [
                .mcp("a", client, needsApproval: .when { !$0.isReadOnly }),
                .mcp("b", client, including: { $0.name == "refund" }),
            ]
        }
        let exchange = try await node.ask("Go")
        let offered = model.requests.first?.tools.suffix(4).map(\.name)
        #expect(offered == ["a_weather_get", "a_refund", "a_chart", "b_refund"])
        let results = try #require(model.requests.last?.messages.last?.toolResults)
        #expect(results.map(\.isError) == [false, false, true])
        #expect(model.requests.last?.fileContents.values.first == Array("GIF89a".utf8))
        #expect(results.last?.content.contains("too large") == true)
        // The second refund waits for approval.
        let outputs = exchange.toolUses.suffix(2).map(\.output)
        #expect(outputs == ["sunny in Rome", nil])
        try await server.finish()
    }
}
#endif
