import Apus
import ApusBase
import ApusHTTP
import ApusModels
import Synchronization

/// A client for the tools of a Model Context Protocol server, over streamable HTTP or stdio.
///
/// ```swift
/// let docs = MCPClient("https://docs.example/mcp", headers: ["Authorization": "Bearer \(token)"])
/// let tools = try await docs.listTools()
/// ```
///
/// The client uses revision 2026-07-28, and falls back to the sessions of revisions 2024-11-05 to
/// 2025-11-25. It connects at its first request, so you can create it when the node starts.
public final class MCPClient: Sendable {
    /// The context that the client passes to its `credentials` closure.
    public struct CredentialRequest: Sendable {
        /// The actor whose step makes the request, or `nil` outside a step.
        public let actor: ActorAddress?
        /// Whether the server has just rejected the previous credentials with status 401.
        public let isRenewal: Bool
    }

    private let credentials: (@Sendable (CredentialRequest) async throws -> [String: String])?
    private let usesHTTP: Bool
    private let connect: @Sendable ([String: String]) throws -> MCPConnection
    /// The connection for each set of credentials, so that users never share a session.
    private let connections: Mutex<[[String: String]: MCPConnection]> = .init([:])

    /// Creates a client without connecting.
    /// - Parameter url: The server's MCP endpoint.
    /// - Parameter headers: Headers for each request, such as `Authorization`.
    public init(_ url: String, headers: [String: String] = [:]) {
        credentials = nil
        usesHTTP = true
        connect = { _ in MCPConnection(MCPHTTPTransport(url: url), headers: headers) }
    }

    /// Creates a client that obtains its credentials for each request. Use it if the credentials expire or
    /// depend on the calling actor.
    /// - Parameter url: The server's MCP endpoint.
    /// - Parameter credentials: Returns the headers for a request. The headers are never stored durably.
    public init(
        _ url: String, credentials: @escaping @Sendable (CredentialRequest) async throws -> [String: String]
    ) {
        self.credentials = credentials
        usesHTTP = true
        connect = { MCPConnection(MCPHTTPTransport(url: url), headers: $0) }
    }

    /// Creates a client that starts a stdio server at its first request, and again if that server exits.
    /// - Parameter command: The program and its arguments. No shell interprets them.
    /// - Parameter environment: Variables in addition to `PATH`, `HOME`, `USER`, `LANG` and `TMPDIR`.
    public init(command: [String], environment: [String: String] = [:]) {
        credentials = nil
        usesHTTP = false
        connect = { _ in MCPConnection(try MCPProcess(command: command, environment: environment)) }
    }

    /// Returns the tools of the server. Over HTTP, it omits those with an invalid `x-mcp-header`.
    /// - Throws: ``MCPError``, `HTTPStatusError` or `HTTPCallError`.
    public func listTools() async throws -> [MCPTool] {
        try await readAllPages().filter { !usesHTTP || $0.hasValidHeaders }
    }

    private func readAllPages() async throws -> [MCPTool] {
        var tools: [MCPTool] = []
        var cursor: RawJSON?
        for _ in 0..<Self.pagesMax {
            let page = try await perform(MCPRequest(method: "tools/list", parameters: [("cursor", cursor)]))
            guard let listed = page["tools"]?.elements else { throw MCPError("tools/list returned no list") }
            let found: [MCPTool] = try listed.map(MCPTool.init(listed:))
            let next: RawJSON? = page["nextCursor"]
            // An empty cursor is valid, but a server before revision 2026-07-28 may end its list with one,
            // and then responds to it with the first page.
            let startsOver: Bool = found.isEmpty ? next == "" : found.first?.name == tools.first?.name
            if cursor == "", startsOver { return tools }
            tools += found
            guard next != nil else { return tools }
            cursor = next
        }
        throw MCPError("the list of tools has more than \(Self.pagesMax) pages")
    }

    /// Calls a tool. A failure of the tool itself is a result with ``MCPToolResult/isError``.
    ///
    /// In a step, the request carries the step's idempotency key.
    /// - Throws: ``MCPError``, `HTTPStatusError` or `HTTPCallError`.
    public func call(_ tool: MCPTool, arguments: RawJSON) async throws -> MCPToolResult {
        var state: RawJSON?
        for _ in 0..<Self.roundsMax {
            var request = MCPRequest(
                method: "tools/call",
                parameters: [("name", .string(tool.name)), ("arguments", arguments), ("requestState", state)])
            request.routingHeaders = tool.routingHeaders(for: arguments)
            let result = try await perform(request)
            switch result["resultType"]?.string ?? "complete" {
            case "complete": return MCPToolResult(result)
            case "input_required" where result["inputRequests"] ?? [:] == [:]: state = result["requestState"]
            case let type: throw MCPError("\(tool.name) returned \(type), which this client does not support")
            }
        }
        throw MCPError("\(tool.name) did not complete in \(Self.roundsMax) requests")
    }

    private static let pagesMax = 100
    private static let roundsMax = 10
    private static let connectionsMax: Int = 1_000

    private func perform(_ request: MCPRequest) async throws -> RawJSON {
        do {
            return try await connection(isRenewal: false).perform(request)
        } catch let error as HTTPStatusError where error.status == 401 && credentials != nil {
            return try await connection(isRenewal: true).perform(request)
        }
    }

    private func connection(isRenewal: Bool) async throws -> MCPConnection {
        let request = CredentialRequest(
            actor: StepAttempt.current.flatMap { ActorAddress(path: $0.actor) }, isRenewal: isRenewal)
        let headers = try await credentials?(request) ?? [:]
        return try connections.withLock { connections in
            if let known = connections[headers], known.isUsable { return known }
            if connections.count >= Self.connectionsMax, let other = connections.keys.randomElement() {
                connections[other] = nil
            }
            let new = try connect(headers)
            connections[headers] = new
            return new
        }
    }
}

/// A request that an MCP server rejected, or a response that violates the protocol. A step does not retry it.
public struct MCPError: RetryAdvising, Hashable, Sendable, CustomStringConvertible {
    /// The error message.
    public var message: String
    /// The JSON-RPC error code, if the server sent one.
    public var code: Int?
    /// The HTTP status, if it was not 200.
    public var status: Int?

    init(_ message: String, code: Int? = nil, status: Int? = nil) {
        self.message = message
        self.code = code
        self.status = status
    }

    /// Always `.never`: the step is not retried.
    public var retryAdvice: RetryAdvice { .never }

    public var description: String { "the MCP request failed\(code.map { " (\($0))" } ?? ""): \(message)" }
}
