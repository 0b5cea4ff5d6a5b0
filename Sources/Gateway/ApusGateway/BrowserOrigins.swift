/// The web origins that may call the node (CORS). Requests without an `Origin` header are not checked.
package struct BrowserOrigins: Hashable, Sendable {
    private var origins: Set<String> = []
    private var allowsAll = false

    /// Allows only pages that the node itself serves.
    package init() {}

    /// Allows an origin such as `https://shop.example`, `null` for local files, or `*` for all origins.
    /// - Returns: `false` if the text is not a valid origin.
    package mutating func allow(_ text: String) -> Bool {
        if text == "*" {
            allowsAll = true
            return true
        }
        guard let origin = Self.normalizedOrigin(text) else { return false }
        origins.insert(origin)
        return true
    }

    /// Normalizes an origin as browsers do: lowercase, without a path or a default port.
    private static func normalizedOrigin(_ text: String) -> String? {
        let text = text.lowercased()
        if text == "null" { return text }
        let sides = text.split(separator: "://", maxSplits: 1, omittingEmptySubsequences: false)
        guard sides.count == 2, !sides[0].isEmpty else { return nil }
        var host = sides[1]
        if host.last == "/" { host = host.dropLast() }
        guard !host.isEmpty, !host.contains(where: { "/?#@, ".contains($0) || !$0.isASCII }) else {
            return nil
        }
        for (scheme, port) in [("http", ":80"), ("https", ":443")] where sides[0] == scheme {
            if host.hasSuffix(port) { host = host.dropLast(port.count) }
        }
        return sides[0] + "://" + host
    }

    /// Whether `host` belongs to an allowed origin. Such a host needs no protection against DNS rebinding.
    func includes(host: String) -> Bool {
        allowsAll
            || ["http://", "https://"].contains {
                Self.normalizedOrigin($0 + host).map(origins.contains) ?? false
            }
    }

    /// Whether the request has an origin that is not allowed.
    func rejects(_ headers: RequestHeaders) -> Bool {
        guard let origin = headers.origin else { return false }
        return !allows(origin, at: headers.host)
    }

    /// Whether `origin` is allowed for a request with the given `Host` header.
    private func allows(_ origin: String, at host: String?) -> Bool {
        guard !allowsAll, !origins.contains(origin.lowercased()) else { return true }
        // Accept an unlisted origin only if it matches `Host`, and the host is an IP address or localhost. A
        // domain name is not trusted, because anyone can point one at the node (DNS rebinding).
        guard let host = host?.lowercased(), Self.isNumericOrLocal(host) else { return false }
        return ["http://" + host, "https://" + host].contains(origin.lowercased())
    }

    private static func isNumericOrLocal(_ host: String) -> Bool {
        if host.hasPrefix("[") { return true }
        let name = host.prefix { $0 != ":" }
        if name == "localhost" { return true }
        return !name.isEmpty && name.allSatisfy { $0.isNumber || $0 == "." }
    }
}
