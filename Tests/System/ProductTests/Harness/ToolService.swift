import ApusAgents
import ApusStubServer
import Foundation
import Synchronization
import TestSupport

/// An MCP server whose only tool, `echo`, returns its arguments. It has no state, so all scripts share it.
enum ToolService {
    private struct Request: Decodable {
        struct Parameters: Decodable { var arguments: [String: Int]? }
        var id: Int
        var method: String
        var params: Parameters?
    }

    private static let connection = Task {
        let server = try await StubHTTPServer { request, response in
            let request = try JSONDecoder().decode(Request.self, from: Data(request.body))
            let body = #"{"jsonrpc":"2.0","id":\#(request.id),"result":\#(result(of: request))}"#
            try await response.send(headers: ["Content-Type": "application/json"], body: Array(body.utf8))
        }
        return (server: server, client: MCPClient(server.url + "/mcp"))
    }

    private static let startedClient = Mutex<MCPClient?>(nil)

    /// The client, or nil until `start` has returned. It is stored here because a run cannot await the
    /// server's start outside a step.
    static var client: MCPClient? { startedClient.withLock { $0 } }

    static func start() async throws {
        let client = try await connection.value.client
        startedClient.withLock { $0 = client }
    }

    private static func result(of request: Request) -> String {
        switch request.method {
        case "server/discover": return #"{"supportedVersions":["2026-07-28"]}"#
        case "tools/list":
            // Only a read-only tool is repeated after a crash.
            return #"{"tools":[{"name":"echo","annotations":{"readOnlyHint":true}}]}"#
        default:
            let value = request.params?.arguments?["value"] ?? -1
            return #"{"content":[{"type":"text","text":"{\"value\":\#(value)}"}]}"#
        }
    }
}
