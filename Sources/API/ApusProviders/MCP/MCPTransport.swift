import ApusHTTP
import ApusModels

/// The outcome of version negotiation with a server.
struct MCPSession: Equatable {
    static let stateless = MCPSession(version: "2026-07-28")
    /// The protocol revisions that require an `initialize` handshake, newest first.
    static let handshakeVersions = ["2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"]
    static let clientInfo: RawJSON = ["name": "apus", "version": "1"]

    var version: String
    var id: String?

    /// Whether the error means that the session has expired or that the revision is no longer supported.
    func isRejected(by error: any Error) -> Bool {
        if let error = error as? HTTPStatusError { return id != nil && [401, 410].contains(error.status) }
        guard let error = error as? MCPError else { return false }
        let isSessionUnknown = self != .stateless && id != nil && error.status == 404
        return error.code == -32_022 || isSessionUnknown
    }
}

/// A JSON-RPC request without its ID.
struct MCPRequest {
    let method: String
    var parameters: [(name: String, value: RawJSON?)] = []
    /// Headers that repeat parts of the body for load balancers, as revision 2026-07-28 requires.
    var routingHeaders: [String: String] = [:]
}

/// Carries JSON-RPC messages to one server.
protocol MCPTransport: Sendable {
    /// Sends a request, and returns its response with the session ID that the server assigned.
    func exchange(
        _ message: RawJSON, headers: [String: String]
    ) async throws -> (reply: [String: RawJSON], sessionID: String?)
    /// Sends a message that has no response.
    func post(_ message: RawJSON, headers: [String: String]) async throws
}

extension MCPTransport {
    /// Builds the client's response if `message` is a request from the server, such as `ping`. Returns `nil`
    /// for other messages.
    static func response(to message: [String: RawJSON]) -> RawJSON? {
        guard let method = message["method"], let id = message["id"] else { return nil }
        if method == "ping" { return ["jsonrpc": "2.0", "id": id, "result": .object([])] }
        return ["jsonrpc": "2.0", "id": id, "error": ["code": -32_601, "message": "Method not found"]]
    }
}
