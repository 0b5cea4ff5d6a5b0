/// The `Host` header values that a node accepts when authentication is disabled.
///
/// This check prevents DNS rebinding, in which a web page points its own domain at the node to become
/// same-origin with it. Such requests still carry the page's domain in `Host`, so by default the node rejects
/// all publicly registrable names.
package struct AllowedHosts: Hashable, Sendable {
    private static let privateSuffixes = [".localhost", ".local", ".internal", ".home.arpa", ".svc"]

    private var names: Set<String> = []

    /// Allows IP addresses, names without a dot, and names in domains that are reserved for private use.
    package init() {}

    /// Allows a name such as `apus.example.com`, the subdomains in `*.example.com`, or all names with `*`.
    /// A scheme and a port are ignored.
    package mutating func allow(_ text: String) {
        let authority = text.split(separator: "://").last ?? ""
        names.insert(Self.name(in: authority.prefix { $0 != "/" }))
    }

    /// Whether the node accepts this value of the `Host` header.
    func allows(_ host: String) -> Bool {
        if host.hasPrefix("[") || host.utf8.allSatisfy({ 0x2E...0x3A ~= $0 }) { return true }
        let name = Self.name(in: host[...])
        if !name.contains(".") || Self.privateSuffixes.contains(where: name.hasSuffix) { return true }
        return names.contains { allowed in
            if allowed == name { return true }
            return allowed.first == "*" && name.hasSuffix(allowed.dropFirst())
        }
    }

    private static func name(in authority: Substring) -> String {
        let name = authority.prefix { $0 != ":" }.lowercased()
        return name.last == "." ? String(name.dropLast()) : name
    }
}
