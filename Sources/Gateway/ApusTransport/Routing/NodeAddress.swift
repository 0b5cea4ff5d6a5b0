/// The address of a node's client port.
package struct NodeAddress: Hashable, Sendable, CustomStringConvertible {
    package var host: String
    package var port: Int
    /// Whether the port uses TLS.
    package var isSecure: Bool

    /// The accepted forms, for error messages.
    package static let acceptedForms = "http://HOST:PORT or https://HOST:PORT"

    package init(host: String, port: Int, isSecure: Bool = false) {
        self.host = host
        self.port = port
        self.isSecure = isSecure
    }

    /// Parses `HOST:PORT`, or a URL with the scheme `http`, `https`, `ws` or `wss` and an optional port.
    ///
    /// An IPv6 address is enclosed in brackets.
    package init?(_ text: String) {
        var rest = text.drop(while: \.isWhitespace)
        var port: Int?
        isSecure = false
        for (scheme, isSecure) in [
            ("http://", false), ("ws://", false), ("https://", true), ("wss://", true),
        ]
        where rest.prefix(scheme.count).lowercased() == scheme && port == nil {
            rest = rest.dropFirst(scheme.count)
            self.isSecure = isSecure
            port = isSecure ? 443 : 80
        }
        while rest.last == "/" || rest.last?.isWhitespace == true { rest = rest.dropLast() }
        if rest.last != "]", let colon = rest.lastIndex(of: ":") {
            port = Int(rest[rest.index(after: colon)...])
            rest = rest[..<colon]
        }
        if rest.first == "[", rest.last == "]" { rest = rest.dropFirst().dropLast() }
        guard let port, 1...65_535 ~= port, !rest.isEmpty,
            !rest.contains(where: { "/?#@[]".contains($0) || $0.isWhitespace })
        else { return nil }
        host = String(rest)
        self.port = port
    }

    package var authority: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
    package var url: String { (isSecure ? "https://" : "http://") + authority }

    /// The address as a node advertises it: a URL for TLS, and otherwise `HOST:PORT`, which older releases
    /// expect.
    package var description: String { isSecure ? url : authority }
}
