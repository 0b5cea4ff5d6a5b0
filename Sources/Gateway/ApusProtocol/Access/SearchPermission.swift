import ApusBase

/// The result of `authorizeSearch`: the actors of a kind that a caller may list and count. Any key
/// restrictions in the caller's token also apply.
public struct SearchPermission: Hashable, Sendable {
    /// The key prefixes that the caller may search, or `nil` to allow all keys.
    private let roots: [ActorKey]?

    /// Rejects the search with `access.forbidden`.
    public static let denied: SearchPermission = SearchPermission(roots: [])
    /// Allows all actors of the kind.
    public static let all: SearchPermission = SearchPermission(roots: nil)

    /// Allows the actor with this key, and all actors whose keys start with the same parts. For example,
    /// `org-1` also allows `org-1/cart`, but not `org-10`.
    public static func keys(under key: any ActorKeyConvertible...) -> Self {
        Self(roots: [ActorKey(joining: key)])
    }

    /// Allows the actors whose keys have any of the given keys as a prefix. You can pass up to 16 keys. An
    /// empty list rejects the search.
    public static func keys(underAnyOf keys: [some ActorKeyConvertible]) -> Self {
        Self(roots: keys.map { ActorKey(joining: [$0]) })
    }

    /// Returns the patterns for the keys that both this permission and the token's `granted` patterns allow.
    /// An empty list of patterns means that all keys are allowed.
    /// - Throws: `access.forbidden` if no key is allowed, or a bad request error if the result has too many
    ///   patterns.
    package func patterns(within granted: [KeyPattern]) throws(ActorError) -> [KeyPattern] {
        guard let roots else { return granted }
        var patterns: Set<KeyPattern> = []
        for root in roots {
            if granted.isEmpty { patterns.formUnion(try KeyPattern.subtree(of: root)) }
            for pattern in granted { patterns.formUnion(try pattern.narrowed(to: root)) }
            guard patterns.count <= AccessGrant.restrictionsMax else {
                throw .badRequest(
                    "`authorizeSearch` can allow at most \(AccessGrant.restrictionsMax / 2) keys")
            }
        }
        guard !patterns.isEmpty else {
            throw ActorError(.forbidden, "this caller may not search any actors of this kind")
        }
        return patterns.sorted { $0.description < $1.description }
    }
}
