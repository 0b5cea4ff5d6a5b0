import ApusBase
import ApusProtocol
import Testing

@testable import ApusGateway

@Suite("The list of MCP tools")
struct MCPToolListTests {
    @Test("A tool is listed only if the token allows its operation")
    func operationsFilterTools() throws {
        let kind = try ActorKind("t")
        let operations: [MCPTool.Operation] = [
            .action("a", isQuery: false), .action("b", isQuery: true), .send(queue: "q", awaitsReply: true),
            .startRun, .awaitRun,
        ]
        let tools: [MCPTool] = operations.map { MCPTool(kind: kind, $0) }
        let grant = AccessGrant(
            digest: [], name: "ann", scopes: .call, kinds: [], keys: [], createdAt: Timestamp(rawValue: 0),
            expiresAt: nil)
        func names(_ allowed: Set<String>?) -> [String] {
            let token = VerifiedJWT(grant: grant, claims: Claims(subject: "ann"), operations: allowed, key: 1)
            return tools.filter { $0.isListed(for: Caller(token)) }.map(\.name)
        }
        #expect(names(nil).count == 5)
        #expect(names(["action:b"]) == ["t_b"])
        #expect(names(["action:*", "await"]) == ["t_a", "t_b", "t_await_run"])
        #expect(names(["queue:q", "create"]) == ["t_send_q", "t_start_run"])
    }
}
