import Apus
import ApusBase
import Foundation

/// A validated URL, split into its server and its request target.
struct ServiceAddress: Hashable, Sendable {
    /// A scheme, host and port. Requests to the same server share connections.
    struct Server: Hashable, Sendable {
        var host: String
        var port: Int
        var isSecure: Bool

        /// The `Host` header value, which omits the default port.
        var authority: String {
            let name = host.contains(":") ? "[\(host)]" : host
            return port == (isSecure ? 443 : 80) ? name : "\(name):\(port)"
        }
    }

    var server: Server
    /// The path and query, as they appear in the request line.
    var target: String

    /// Parses a URL. Throws `Unretryable` if it is invalid.
    init(_ url: String) throws(Unretryable) {
        func invalidURLError(_ reason: String) -> Unretryable {
            Unretryable("\"\(url.redactedAsURL)\" is not a valid URL: \(reason)")
        }
        let isSecure: Bool
        var rest: Substring
        if url.lowercased().hasPrefix("http://") {
            (isSecure, rest) = (false, url.dropFirst(7))
        } else if url.lowercased().hasPrefix("https://") {
            (isSecure, rest) = (true, url.dropFirst(8))
        } else {
            throw invalidURLError("it must start with http:// or https://")
        }
        let authority = rest.prefix { !"/?#".contains($0) }
        rest = rest.dropFirst(authority.count)
        guard !authority.contains("@") else {
            throw invalidURLError("credentials must be sent in a header, not in the URL")
        }
        guard let (host, port) = Self.split(authority) else {
            throw invalidURLError("the host or port is missing or invalid")
        }
        server = Server(host: host, port: port ?? (isSecure ? 443 : 80), isSecure: isSecure)
        let target = Self.percentEncoded(rest.prefix { $0 != "#" })
        self.target = target.hasPrefix("/") ? target : "/" + target
    }

    /// The normalized URL.
    var url: String { "\(server.isSecure ? "https" : "http")://\(server.authority)\(target)" }

    /// Resolves the value of a `Location` header, or returns `nil` if it is not an HTTP URL.
    func resolve(_ location: String) -> ServiceAddress? {
        if let absolute = try? ServiceAddress(location) { return absolute }
        let reference = Self.percentEncoded(location.prefix { $0 != "#" })
        return URL(string: reference, relativeTo: URL(string: url)).flatMap {
            try? ServiceAddress($0.absoluteString)
        }
    }

    private static func split(_ authority: Substring) -> (host: String, port: Int?)? {
        var host = authority
        var port: Substring?
        if authority.first == "[" {
            guard let end = authority.firstIndex(of: "]") else { return nil }
            host = authority[authority.index(after: authority.startIndex)..<end]
            let rest = authority[authority.index(after: end)...]
            guard rest.isEmpty || rest.first == ":" else { return nil }
            port = rest.isEmpty ? nil : rest.dropFirst()
        } else if let colon = authority.firstIndex(of: ":") {
            host = authority[..<colon]
            port = authority[authority.index(after: colon)...]
        }
        let isName = host.utf8.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "."),
                UInt8(ascii: "_"):
                true
            case UInt8(ascii: ":"): authority.first == "["
            default: false
            }
        }
        guard !host.isEmpty, isName else { return nil }
        guard let port else { return (host.lowercased(), nil) }
        guard let number = Int(port), 1...65_535 ~= number else { return nil }
        return (host.lowercased(), number)
    }

    /// Percent-encodes each byte that RFC 3986 does not allow in a path or query, and keeps existing escapes.
    private static func percentEncoded(_ text: Substring) -> String {
        let digits = Array("0123456789ABCDEF".utf8)
        let source = Array(text.utf8)
        var bytes: [UInt8] = []
        for (index, byte) in source.enumerated() {
            let isEscape =
                byte == UInt8(ascii: "%") && index + 2 < source.count
                && source[(index + 1)...(index + 2)].allSatisfy { Character(Unicode.Scalar($0)).isHexDigit }
            if isEscape || 0x21...0x7E ~= byte && !reservedBytes.contains(byte) {
                bytes.append(byte)
            } else {
                bytes += [UInt8(ascii: "%"), digits[Int(byte >> 4)], digits[Int(byte & 15)]]
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    private static let reservedBytes = Array(#""%<>[\]^`{|}"#.utf8)
}
