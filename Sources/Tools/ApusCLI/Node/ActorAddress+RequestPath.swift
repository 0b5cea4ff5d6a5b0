import ApusBase

extension ActorAddress {
    /// Converts a `/v2/actors/` path to the form that nodes before release 0.3 expect. Returns nil for any
    /// other path.
    ///
    /// Those nodes could mistake a key part for a route segment such as `actions`. To prevent that, each
    /// all-lowercase part after the first has its first letter percent-encoded.
    package static func legacyPath(of path: String) -> String? {
        guard path.hasPrefix(requestPathPrefix) else { return nil }
        var segments = path.dropFirst(requestPathPrefix.count).split(
            separator: "/", omittingEmptySubsequences: false)
        let parts = segments[1].split(separator: ",", omittingEmptySubsequences: false).enumerated()
        let escaped = parts.map { index, part -> Substring in
            guard index > 0, let first = part.utf8.first, part.utf8.allSatisfy({ 0x61...0x7A ~= $0 }) else {
                return part
            }
            return "%\(String(first, radix: 16, uppercase: true))\(part.dropFirst())"
        }
        segments.replaceSubrange(1...1, with: escaped)
        return "/actors/" + segments.joined(separator: "/")
    }
}
