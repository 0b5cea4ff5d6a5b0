import Apus
import ApusHTTP
import ApusModels
import Synchronization

/// A negotiated session with a server, under one set of credentials.
final class MCPConnection: Sendable {
    private let transport: any MCPTransport
    private let headers: [String: String]
    private let requestCounter: Atomic<Int> = .init(0)
    private let isNegotiating: Atomic<Bool> = .init(false)
    private let session: Mutex<MCPSession?> = .init(nil)

    init(_ transport: any MCPTransport, headers: [String: String] = [:]) {
        self.transport = transport
        self.headers = headers
    }

    deinit { process?.stop() }

    private var process: MCPProcess? { transport as? MCPProcess }

    var isUsable: Bool { process?.isRunning ?? true }

    func perform(_ request: MCPRequest) async throws -> RawJSON {
        if let known = session.withLock({ $0 }) {
            do {
                return try await send(request, in: known).result
            } catch  where known.isRejected(by: error) {
                // The server rejected the session without executing the request, for example after a restart.
                // Negotiate a new session and resend.
                forget(known)
            } catch let error as MCPError where error.status == 400 && known.id != nil {
                // Some servers report a lost session with this status. It does not prove that a tool has not
                // run, so only the next request uses a new session.
                forget(known)
                if request.method == "tools/call" { throw error }
            }
        }
        return try await send(request, in: try await negotiate()).result
    }

    private func forget(_ rejected: MCPSession) {
        session.withLock { if $0 == rejected { $0 = nil } }
    }

    private func negotiate() async throws -> MCPSession {
        // Serialize negotiation with a stdio server, because it accepts only one handshake.
        while process != nil, isNegotiating.exchange(true, ordering: .acquiring) {
            try await Task.sleep(for: .milliseconds(20))
        }
        defer { isNegotiating.store(false, ordering: .releasing) }
        if let known = session.withLock({ $0 }) { return known }
        let new: MCPSession
        if process == nil {
            new = try await probeStateless() ? .stateless : try await initialize()
        } else {
            // Try `initialize` first, because an older stdio server may exit or hang on any other request.
            do {
                new = try await initialize()
            } catch let error as MCPError where error.code != nil {
                guard try await probeStateless() else { throw error }
                new = .stateless
            }
        }
        session.withLock { $0 = new }
        return new
    }

    private func probeStateless() async throws -> Bool {
        do {
            let server = try await send(MCPRequest(method: "server/discover"), in: .stateless).result
            return server["supportedVersions"]?.elements?.contains(.string(MCPSession.stateless.version))
                ?? false
        } catch let error as HTTPStatusError where error.isTemporary {
            // An outage proves nothing about the server's revision.
            throw error
        } catch  where error is MCPError || error is HTTPStatusError {
            // Assume that the server is too old for `server/discover`. If the error has another cause,
            // `initialize` will report it.
            return false
        }
    }

    private func initialize() async throws -> MCPSession {
        let hello = MCPRequest(
            method: "initialize",
            parameters: [
                ("protocolVersion", .string(MCPSession.handshakeVersions[0])), ("capabilities", .object([])),
                ("clientInfo", MCPSession.clientInfo),
            ])
        let reply = try await send(hello, in: nil)
        let version = reply.result["protocolVersion"]?.string ?? "none"
        guard MCPSession.handshakeVersions.contains(version) else {
            throw MCPError("the server's protocol revision (\(version)) is not supported")
        }
        let session = MCPSession(version: version, id: reply.sessionID)
        try await transport.post(
            ["jsonrpc": "2.0", "method": "notifications/initialized"], headers: headers(in: session))
        return session
    }

    private func headers(in session: MCPSession?) -> [String: String] {
        var headers = headers
        headers["MCP-Protocol-Version"] = session?.version
        headers["Mcp-Session-Id"] = session?.id
        return headers
    }

    private func send(
        _ request: MCPRequest, in session: MCPSession?
    ) async throws -> (result: RawJSON, sessionID: String?) {
        let id = RawJSON.integer(requestCounter.add(1, ordering: .relaxed).newValue)
        var parameters = request.parameters
        var headers = headers(in: session)
        if session == .stateless {
            let meta: RawJSON = [
                "io.modelcontextprotocol/protocolVersion": .string(MCPSession.stateless.version),
                "io.modelcontextprotocol/clientCapabilities": .object([]),
                "io.modelcontextprotocol/clientInfo": MCPSession.clientInfo,
            ]
            parameters.append(("_meta", meta))
            headers.merge(request.routingHeaders) { $1 }
            headers["Mcp-Method"] = request.method
        }
        let message: RawJSON = [
            "jsonrpc": "2.0", "id": id, "method": .string(request.method), "params": .object(parameters),
        ]
        let (reply, sessionID): ([String: RawJSON], String?)
        do {
            (reply, sessionID) = try await transport.exchange(message, headers: headers)
        } catch {
            // Notify the server that the request is cancelled. Stateless HTTP needs no notification, because
            // closing the connection cancels the request.
            if session != nil, session != .stateless || process != nil,
                Task.isCancelled || error is HTTPCallError
            {
                let notice: RawJSON = [
                    "jsonrpc": "2.0", "method": "notifications/cancelled", "params": ["requestId": id],
                ]
                Task.detached { [transport, headers] in try? await transport.post(notice, headers: headers) }
            }
            throw error
        }
        if let error = reply["error"] {
            throw MCPError(error["message"]?.string ?? "\(error)", code: error["code"]?.integer)
        }
        guard let result = reply["result"] else { throw MCPError("the response has no result") }
        return (result, sessionID)
    }
}

extension HTTPStatusError {
    fileprivate var isTemporary: Bool { if case .never = retryAdvice { false } else { true } }
}
