/// The form of a request path that survives proxies.
///
/// Many proxies decode percent escapes, merge slashes and resolve `..`, which can turn a key or a name into
/// the path of another actor. The escaped form writes `~2F` for `%2F`, and has no dots or empty segments, so
/// a proxy has nothing to change. It matches no route of a node before release 0.6.
package enum EscapedPath {
    /// The segments between a path's root and its escaped remainder.
    private static let marker: String = "~/escaped/"
    /// The visible characters to which a node or a proxy can give a meaning after they are decoded.
    private static let delimiters: [UInt8] = Array(#",/\%?#;+"#.utf8)

    /// Returns the escaped form of a percent-encoded path with an optional query, or nil if the path is
    /// already safe.
    package static func escape(_ target: String) -> String? {
        let path = target.prefix { $0 != "?" }
        guard let root = root(of: path) else { return nil }
        let segments = path.dropFirst(root.count).split(separator: "/", omittingEmptySubsequences: false)
        guard segments.contains(where: isAtRisk) else { return nil }
        // Every path below `/limits/` is a limit's key, so that root has no room for the marker.
        let escapedRoot: String = root == "/limits/" ? "/v2/limits/" : root
        let remainder: String = segments.map(escape(segment:)).joined(separator: "/")
        return "\(escapedRoot)\(marker)\(remainder)\(target[path.endIndex...])"
    }

    /// Returns the percent-encoded path for the segments of an escaped path, or nil for any other path.
    package static func unescape(_ segments: [String]) -> String? {
        guard let markerIndex = markerIndex(in: segments) else { return nil }
        let root: [String] = segments[1] == "limits" ? ["limits"] : Array(segments[..<markerIndex])
        let remainder: [String] = segments[(markerIndex + 2)...].map(unescape(segment:))
        return "/" + (root + remainder).joined(separator: "/")
    }

    /// Whether a proxy that normalizes paths removes the percent-encoded segment.
    package static func isRemovable(_ segment: Substring) -> Bool {
        segment.isEmpty || segment == "." || segment == ".."
    }

    /// Returns the part of the path before the first key or name, with its trailing slash.
    private static func root(of path: Substring) -> String? {
        let actors = "/v2/actors/"
        guard path.hasPrefix(actors) else { return ["/access/", "/limits/"].first { path.hasPrefix($0) } }
        let endOfKind = path.dropFirst(actors.count).firstIndex(of: "/")
        return endOfKind.map { String(path[...$0]) }
    }

    private static func markerIndex(in segments: [String]) -> Int? {
        guard segments.count > 3 else { return nil }
        let index: Int
        switch (segments[0], segments[1]) {
        case ("v2", "actors"): index = 3
        case ("v2", "limits"): index = 2
        case ("access", _): index = 1
        default: return nil
        }
        guard segments.count > index + 2, segments[index + 1] == "escaped" else { return nil }
        return ActorKey.percentDecoded(segments[index].utf8) == "~" ? index : nil
    }

    private static func isAtRisk(_ segment: Substring) -> Bool {
        if isRemovable(segment) { return true }
        let escapes = segment.split(separator: "%", omittingEmptySubsequences: false).dropFirst()
        let bytes: [UInt8] = escapes.compactMap { UInt8($0.prefix(2), radix: 16) }
        return bytes.contains { $0 <= 0x20 || $0 == 0x7F || delimiters.contains($0) }
    }

    private static func escape(segment: Substring) -> String {
        if segment.isEmpty { return "~" }
        let encoded: String = String(segment).replacing("~", with: "%7E").replacing(".", with: "%2E")
        return encoded.replacing("%", with: "~")
    }

    private static func unescape(segment: String) -> String {
        // A proxy can percent-encode the tildes, or the commas between the parts of a key.
        let sent: String = ActorKey.percentDecoded(segment.utf8) ?? segment
        if sent == "~" { return "" }
        let bytes: [UInt8] = sent.utf8.map { $0 == UInt8(ascii: "~") ? UInt8(ascii: "%") : $0 }
        return String(decoding: bytes, as: UTF8.self)
    }
}
