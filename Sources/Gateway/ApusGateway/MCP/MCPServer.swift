import ApusBase
import ApusProtocol
import NIOHTTP1

/// Implements the Model Context Protocol over HTTP. It performs no I/O and keeps no sessions, so any node can
/// handle any request.
///
/// It supports revision 2026-07-28, in which each request states its version, and the earlier revisions that
/// begin with `initialize`. A tool call becomes an ordinary request with the usual access checks.
package struct MCPServer: Sendable {
    enum Outcome {
        case response(GatewayResponse)
        case call(MCPCall, ActorRequest, timeout: Duration?)
    }

    private static let currentVersion = "2026-07-28"
    /// The supported earlier revisions, newest first.
    private static let earlierVersions = ["2025-11-25", "2025-06-18", "2025-03-26"]
    private static let versions: [String] = [currentVersion] + earlierVersions
    private static let metaKeyPrefix = "io.modelcontextprotocol/"
    private static let capabilities: JSONValue = ["tools": [:]]
    /// The maximum length of a tool name that the major model providers accept.
    private static let nameBytesMax = 64

    private var tools: [MCPTool] = []
    private var toolIndices: [String: Int] = [:]
    private let serverInfo: JSONValue
    /// The providers at which clients can sign in, or nil if the node has none.
    package var signIn: MCPSignIn?

    /// Creates a server. Renames tools whose names are duplicates or would be rejected by model providers.
    package init(tools: [MCPTool], version: String) {
        serverInfo = .ordered(["name": "apus", "version": version])
        let counts = Dictionary(tools.map { ($0.name, 1) }, uniquingKeysWith: +)
        for var tool in tools {
            let plain = String(
                tool.name.map { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") ? $0 : "_" })
            if plain != tool.name || plain.count > Self.nameBytesMax || counts[tool.name] != 1 {
                // Append an FNV-1a hash. Unlike `Hasher`, it is stable across nodes and restarts.
                let hash = "\(tool.kind) \(tool.operation)".utf8.reduce(0x811C_9DC5 as UInt32) {
                    ($0 ^ UInt32($1)) &* 0x0100_0193
                }
                tool.name = plain.prefix(Self.nameBytesMax - 9) + "_" + String(hash, radix: 16)
            }
            toolIndices[tool.name] = self.tools.count
            self.tools.append(tool)
        }
    }

    /// Handles one JSON-RPC message. `body` must be valid JSON.
    func handle(_ body: Payload, _ headers: HTTPHeaders, from caller: Caller) -> Outcome {
        guard let message = body.members, message["jsonrpc"]?.string == "2.0" else {
            let text = "expected one JSON-RPC 2.0 object; batches are not supported"
            return .response(MCPCall().failure(.invalidRequest, text))
        }
        // Acknowledge and ignore JSON-RPC notifications and responses. This server never sends requests.
        guard let id = message["id"], message["result"] == nil, message["error"] == nil else {
            return .response(GatewayResponse(status: .accepted, body: []))
        }
        guard let method = message["method"]?.string, id.string != nil || Int64(id.text) != nil,
            let parameters = message["params"] == nil ? [:] : message["params"]?.members
        else {
            let text = "a request needs a method, a string or integer id, and an object as params"
            return .response(MCPCall().failure(.invalidRequest, text))
        }
        let meta = parameters["_meta"]?.members ?? [:]
        var call = MCPCall(id: id, usesCurrentVersion: meta[Self.metaKeyPrefix + "protocolVersion"] != nil)
        if let rejection = check(headers, method, parameters["name"]?.string, meta, call) {
            return .response(rejection)
        }
        guard method == "tools/call" else {
            return .response(respond(to: method, parameters, call, caller))
        }
        guard let name = parameters["name"]?.string, let index = toolIndices[name] else {
            let text = "unknown tool \(parameters["name"]?.text.prefix(100) ?? "null"); see tools/list"
            return .response(call.failure(.invalidParameters, text))
        }
        call.startsRun = tools[index].operation == .startRun
        do {
            var (request, timeout) = try tools[index].request(with: parameters["arguments"])
            request.context = RequestContext(
                trace: meta["traceparent"]?.string.flatMap {
                    TraceContext(traceparent: $0, tracestate: meta["tracestate"]?.string ?? "")
                })
            if !caller.may(.call, at: request.target) { call.advice = Self.keyRule(of: caller) }
            return .call(call, request, timeout: timeout)
        } catch { return .response(call.result(from: GatewayResponse(error))) }
    }

    /// Tells a model which keys the caller's token allows. Returns nil if it allows all.
    private static func keyRule(of caller: Caller) -> String? {
        guard let patterns = caller.grant?.keys.nonEmpty else { return nil }
        let list = patterns.map { Payload(encoding: $0.readableParts).text }.joined(separator: " or ")
        return "The key must match \(list), where * is any text."
    }

    /// Returns an error response if the protocol version is unsupported or the MCP headers disagree with the
    /// body. They must agree because proxies route by header.
    private func check(
        _ headers: HTTPHeaders, _ method: String, _ name: String?, _ meta: [String: Payload], _ call: MCPCall
    ) -> GatewayResponse? {
        let version = headers.first(name: "mcp-protocol-version")
        if call.usesCurrentVersion {
            var expected = [
                ("MCP-Protocol-Version", meta[Self.metaKeyPrefix + "protocolVersion"]?.string),
                ("Mcp-Method", method),
            ]
            if method == "tools/call", let name { expected.append(("Mcp-Name", name)) }
            for (header, value) in expected where value == nil || headers[header] != [value] {
                return call.failure(.headerMismatch, "the \(header) header does not match the request body")
            }
        } else if version.map(Self.earlierVersions.contains) ?? true {
            return nil
        }
        guard version == Self.currentVersion else {
            let data: JSONMembers = ["supported": Self.versions, "requested": version ?? ""]
            return call.failure(.unsupportedVersion, "unsupported protocol version", data: data)
        }
        guard !call.usesCurrentVersion || meta[Self.metaKeyPrefix + "clientCapabilities"] == nil else {
            return nil
        }
        let text =
            """
            params._meta needs \(Self.metaKeyPrefix)protocolVersion and \
            \(Self.metaKeyPrefix)clientCapabilities
            """
        return MCPCall(id: call.id, usesCurrentVersion: true).failure(.invalidParameters, text)
    }

    private func respond(
        to method: String, _ parameters: [String: Payload], _ call: MCPCall, _ caller: Caller
    ) -> GatewayResponse {
        switch (method, call.usesCurrentVersion) {
        case ("initialize", false):
            let offered = parameters["protocolVersion"]?.string
            let version = Self.earlierVersions.first { $0 == offered } ?? Self.earlierVersions[0]
            return call.success([
                "protocolVersion": version, "capabilities": Self.capabilities, "serverInfo": serverInfo,
            ])
        case ("ping", false): return call.success([:])
        case ("server/discover", true):
            let meta: JSONMembers = [Self.metaKeyPrefix + "serverInfo": serverInfo]
            return call.success(
                ["supportedVersions": Self.versions, "capabilities": Self.capabilities, "_meta": meta],
                isCacheable: true)
        case ("tools/list", _):
            let rule = Self.keyRule(of: caller)
            let visible = tools.filter { $0.isListed(for: caller) }
            return call.success(["tools": visible.map { $0.definition(keyRule: rule) }], isCacheable: true)
        default: return call.failure(.methodNotFound, "unknown method \(method.prefix(100))")
        }
    }
}

/// The state of one JSON-RPC request, with methods that build its response.
struct MCPCall {
    enum Failure: Int {
        case parseError = -32700, invalidRequest = -32600, methodNotFound = -32601, invalidParameters = -32602
        case headerMismatch = -32020, unsupportedVersion = -32022
    }

    var id = Payload.null
    /// Whether the request uses the current MCP revision, rather than an earlier revision that begins with
    /// `initialize`.
    var usesCurrentVersion = false
    var startsRun = false
    /// A further text for the result, which helps the model to correct a rejected call.
    var advice: String?

    /// Converts an HTTP API response into an MCP tool result.
    ///
    /// Most errors become tool results, which the model can read. Authentication, rate limit and node errors
    /// remain HTTP errors, because the MCP client must handle them.
    func result(from answer: GatewayResponse) -> GatewayResponse {
        let isError = answer.status.code >= 400
        let group = isError ? Payload(answer.body).members?["error"]?.members?["group"]?.string : nil
        let failedAuthentication = group == "access" && answer.status != .forbidden
        if group == "node" || failedAuthentication { return answer }
        let body =
            startsRun && !isError ? Array(#"{"created":\#(answer.status == .created)}"#.utf8) : answer.body
        let content: [JSONMembers] = [Payload(body).text, advice].compactMap { $0 }.map {
            ["type": "text", "text": $0]
        }
        let structured = isError ? nil : Payload(body).verbatim
        return success(["content": content, "structuredContent": structured, "isError": isError])
    }

    func success(_ members: JSONMembers, isCacheable: Bool = false) -> GatewayResponse {
        // Forbid shared caching, because the list of tools depends on the caller's token.
        let caching: JSONMembers = isCacheable ? ["ttlMs": 60_000, "cacheScope": "private"] : [:]
        return response(
            .ok, "result", usesCurrentVersion ? members + ["resultType": "complete"] + caching : members)
    }

    func failure(_ failure: Failure, _ message: String, data: JSONMembers? = nil) -> GatewayResponse {
        let status: HTTPResponseStatus =
            switch failure {
            // Respond with 200 under earlier MCP revisions, whose clients treat 404 as an expired session.
            case .methodNotFound: usesCurrentVersion ? .notFound : .ok
            case .invalidParameters: usesCurrentVersion ? .badRequest : .ok
            default: .badRequest
            }
        return response(status, "error", ["code": failure.rawValue, "message": message, "data": data])
    }

    private func response(
        _ status: HTTPResponseStatus, _ name: String, _ body: JSONMembers
    ) -> GatewayResponse {
        GatewayResponse(
            status: status, body: Payload.object(["jsonrpc": "2.0", "id": id.verbatim, name: body]).bytes)
    }
}
