import ApusBase

/// A pattern for the actor keys that a token can access, in path syntax. For example, `org-1/*` matches all
/// keys below `org-1`.
///
/// A `*` matches any text within one part. If it is the whole last part, it matches all remaining parts.
/// Write a literal asterisk as `%2A`.
package struct KeyPattern: Hashable, Sendable, CustomStringConvertible {
    static let bytesMax = 512

    package let description: String
    /// The parsed pattern: for each key part, the literal byte strings between its `*` wildcards.
    private let parts: [[[UInt8]]]

    /// Parses a pattern. Returns `nil` if it is empty, is too long or has an invalid escape.
    package init?(_ text: String) {
        let pieces = text.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
        guard !text.isEmpty, text.utf8.count <= Self.bytesMax, pieces.count <= ActorKey.partsMax else {
            return nil
        }
        var parts: [[[UInt8]]] = []
        for piece in pieces {
            var literals: [[UInt8]] = []
            for literal in piece.split(separator: UInt8(ascii: "*"), omittingEmptySubsequences: false) {
                guard let key = ActorKey(path: String(decoding: literal, as: UTF8.self)) else { return nil }
                literals.append(Array(key.parts[0].utf8))
            }
            parts.append(literals)
        }
        self.parts = parts
        description = text
    }

    /// Parses a user-supplied pattern, and expands the shorthand `org-1/%` to `org-1` and `org-1/*`.
    ///
    /// The shorthand cannot conflict with a valid pattern, because a lone `%` is an invalid escape.
    package static func parse(_ text: String) -> [KeyPattern]? {
        guard text.utf8.suffix(2).elementsEqual("/%".utf8) else { return KeyPattern(text).map { [$0] } }
        let root = String(decoding: text.utf8.dropLast(2), as: UTF8.self)
        guard let own = KeyPattern(root), let below = KeyPattern(root + "/*") else { return nil }
        return [own, below]
    }

    /// Returns the patterns for `root` and all keys below it.
    package static func subtree(of root: ActorKey) throws(ActorError) -> [KeyPattern] {
        if let fault = root.validationError { throw .badRequest("cannot search under this key: \(fault)") }
        guard root.description.utf8.count + 2 <= bytesMax else {
            throw .tooLarge("the percent-encoded key to search under", limit: bytesMax - 2)
        }
        return ["\(root)", "\(root)/*"].compactMap { KeyPattern($0) }
    }

    /// Returns patterns for the intersection of this pattern and the key subtree at `root`.
    package func narrowed(to root: ActorKey) throws(ActorError) -> [KeyPattern] {
        let subtree = try Self.subtree(of: root)
        guard zip(parts, root.parts).allSatisfy({ Self.matches(Array($1.utf8)[...], $0) }) else { return [] }
        if parts.count <= root.parts.count, matchesRemainingParts { return subtree }
        guard parts.count >= root.parts.count else { return [] }
        let rest = description.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
            .dropFirst(root.parts.count).map { String(decoding: $0, as: UTF8.self) }
        return KeyPattern((["\(root)"] + rest).joined(separator: "/")).map { [$0] } ?? []
    }

    /// The parts without percent-encoding, for messages.
    package var readableParts: [String] {
        parts.map { String(decoding: Array($0.joined(separator: "*".utf8)), as: UTF8.self) }
    }

    private var matchesRemainingParts: Bool {
        parts.last.map { $0.allSatisfy(\.isEmpty) && $0.count > 1 } ?? false
    }

    /// Returns whether `key` matches the pattern. Like key equality, this compares bytes without Unicode
    /// normalization.
    package func matches(_ key: ActorKey) -> Bool {
        let hasAllowedSuffix = matchesRemainingParts && key.parts.count > parts.count
        guard key.parts.count == parts.count || hasAllowedSuffix else { return false }
        return zip(parts, key.parts).allSatisfy { Self.matches(Array($1.utf8)[...], $0) }
    }

    /// Returns whether `text` consists of `literals` in order, with any bytes between them. The first literal
    /// must be a prefix of the text, and the last must be a suffix.
    private static func matches(_ text: ArraySlice<UInt8>, _ literals: [[UInt8]]) -> Bool {
        guard let first = literals.first, let last = literals.last else { return false }
        guard literals.count > 1 else { return text.elementsEqual(first) }
        guard text.count >= first.count + last.count, text.starts(with: first),
            text.suffix(last.count).elementsEqual(last)
        else { return false }
        var rest = text.dropFirst(first.count).dropLast(last.count)
        for literal in literals.dropFirst().dropLast() where !literal.isEmpty {
            // The leftmost match leaves the most text for the remaining literals.
            guard
                let place = rest.indices.first(where: { rest[$0...].starts(with: literal) })
            else { return false }
            rest = rest[(place + literal.count)...]
        }
        return true
    }
}
