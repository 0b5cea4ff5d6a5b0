import ApusBase
import ApusProtocol
import NIOHTTP1

/// Directs MCP clients to the node's identity providers, with the protected resource metadata of RFC 9728.
package struct MCPSignIn: Sendable {
    /// An HTTP or HTTPS URL without a query, which is safe to quote in a header.
    private struct Location {
        var scheme: Substring
        var authority: Substring
        var path: Substring

        var text: String { "\(scheme)://\(authority)\(path)" }
        var isOrigin: Bool { path.isEmpty || path == "/" }
        var isEndpoint: Bool { path.split(separator: "/").last == "mcp" }

        init?(_ text: String) {
            let pattern = /(https?):\/\/([A-Za-z0-9._:\[\]\-]+)((?:\/[A-Za-z0-9._~%:@+=\-]*)*)/
            guard text.utf8.count <= 2_048, let match = text.wholeMatch(of: pattern) else { return nil }
            scheme = match.1
            authority = match.2
            path = match.3
        }
    }

    /// The path segments with which the metadata's URL starts.
    static let metadataSegments: [String] = [".well-known", "oauth-protected-resource"]

    private var issuers: [String] = []
    private var scopes: [String] = []
    private let audiences: [Location]
    private let servesTLS: Bool

    /// Returns nil if no issuer is a URL, because a client could not discover such a provider.
    package init?(issuers candidates: [String], audiences: [String], servesTLS: Bool) {
        self.audiences = audiences.compactMap(Location.init)
        self.servesTLS = servesTLS
        for issuer in candidates where !issuers.contains(issuer) {
            if issuer.hasPrefix("https://") || issuer.hasPrefix("http://") { issuers.append(issuer) }
        }
        if issuers.isEmpty { return nil }
    }

    /// Sets the scopes that clients request. An entry can list several, separated by spaces or commas.
    package mutating func advertise(_ lists: [String]) throws(SetupError) {
        scopes = lists.flatMap { $0.split { $0.isWhitespace || $0 == "," } }.map(String.init)
        // These are the characters of RFC 6749 section 3.3, which need no escaping in a header.
        for scope in scopes
        where scope.wholeMatch(of: /[!#-\[\]-~]+/.matchingSemantics(.unicodeScalar)) == nil {
            throw SetupError(
                "\(scope.debugDescription) is not a valid OAuth scope; use ASCII without quotes"
            )
        }
    }

    /// Returns the `WWW-Authenticate` header for a request with these headers.
    func challenge(for headers: HTTPHeaders) -> String? {
        guard var location = resource(for: headers) else { return nil }
        let suffix = location.isOrigin ? "" : location.path
        location.path = "/\(Self.metadataSegments.joined(separator: "/"))\(suffix)"
        let scope = scopes.isEmpty ? "" : ", scope=\"\(scopes.joined(separator: " "))\""
        return "Bearer resource_metadata=\"\(location.text)\"" + scope
    }

    /// Returns the metadata for a request with these headers.
    func metadata(for headers: HTTPHeaders) -> GatewayResponse {
        guard let resource = resource(for: headers) else {
            return GatewayResponse(ActorError.badRequest("the Host header is missing or invalid"))
        }
        let document = Payload.object([
            "resource": resource.text, "authorization_servers": issuers,
            "bearer_methods_supported": ["header"] as [String], "scopes_supported": scopes.nonEmpty,
        ])
        var response = GatewayResponse(status: .ok, body: document.bytes)
        // The document depends on the Host header, which a cache may not include in its key.
        response.headers = [("cache-control", "no-store")]
        return response
    }

    /// Returns the public URL of the MCP server. A client requests its token for this URL, so an accepted
    /// audience takes precedence over the `Host` header, which a proxy may also have replaced.
    private func resource(for headers: HTTPHeaders) -> Location? {
        let host = headers.first(name: "host")?.lowercased() ?? ""
        let atHost = audiences.filter { $0.authority.lowercased() == host }
        if let audience = atHost.first(where: \.isEndpoint) { return audience }
        if let audience = atHost.first(where: \.isOrigin) { return audience }
        if let audience = audiences.first(where: \.isEndpoint) { return audience }
        // OAuth requires HTTPS except on loopback, so any other host has a proxy that terminates TLS.
        let isLoopback = host.wholeMatch(of: /(?:localhost|127(?:\.\d+){3}|\[::1\])(?::\d+)?/) != nil
        let scheme = isLoopback && !servesTLS ? "http" : "https"
        return Location("\(scheme)://\(host)/mcp")
    }
}
