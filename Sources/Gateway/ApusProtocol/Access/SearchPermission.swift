import ApusBase

/// The actors of a kind that a caller may list and count. The caller's token restricts them further.
public struct SearchPermission: Hashable, Sendable {
    /// The keys at and below which the caller may search; nil for all keys.
    private let roots: [ActorKey]?

    /// Rejects the search with `access.forbidden`.
    public static let denied: SearchPermission = SearchPermission(roots: [])
    /// Allows all actors of the kind.
    public static let all: SearchPermission = SearchPermission(roots: nil)

    /// Allows the actor with this key, and all actors whose keys begin with its parts.
    public static func keys(under key: any ActorKeyConvertible...) -> Self {
        Self(roots: [ActorKey(joining: key)])
    }

    /// Allows the actors at and below any of up to 16 keys. An empty list rejects the search.
    public static func keys(underAnyOf keys: [some ActorKeyConvertible]) -> Self {
        Self(roots: keys.map { ActorKey(joining: [$0]) })
    }

    /// Intersects the permission with a token's key patterns. An empty list, in `granted` or in the result,
    /// allows all keys.
    /// - Throws: `access.forbidden` if the intersection is empty.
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
