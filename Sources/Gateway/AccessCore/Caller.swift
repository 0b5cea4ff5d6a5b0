import ApusIdentifiers

/// Who asks from outside, and what that one may do.
public struct Caller: Hashable, Sendable {
    /// The name of the token that was shown; nil: none was.
    public var name: String?
    /// With what goes with them.
    public let scopes: AccessScopes
    private let grant: AccessGrant?
    /// How often its token allows it to ask in a second.
    public var rate: Int? { grant?.rate }
    /// Whether it has shown a token of somebody who looks after the node.
    public var isOperator: Bool { name != nil && !scopes.isDisjoint(with: [.operate, .cluster]) }

    /// Identifies the caller across token renewals: by the token's name or, if it has none, its permissions.
    package var identity: String {
        guard let grant else { return name.map { "operator \($0)" } ?? "anonymous" }
        guard grant.name.isEmpty else { return "token \(grant.name)" }
        let (kinds, keys) = (grant.kinds.sorted(), grant.keys.map(\.description).sorted())
        return (["unnamed \(grant.scopes.rawValue)"] + kinds + [""] + keys).joined(separator: "\0")
    }

    /// Somebody without a token.
    public init(scopes: AccessScopes) {
        self.scopes = scopes.implied
        grant = nil
    }

    /// A caller with a token of that name, for tests of `authorize`.
    public init(name: String, scopes: AccessScopes = .call) {
        self.init(scopes: scopes)
        self.name = name
    }

    /// Whoever has the token of an operator.
    public init(operator name: String) {
        self.init(name: name, scopes: .all)
    }

    public init(_ grant: AccessGrant) {
        name = grant.name.isEmpty ? grant.id : grant.name
        scopes = grant.scopes.implied
        self.grant = grant
    }

    /// Whether the token covers at least some actors of a kind.
    package func covers(kind: String) -> Bool {
        grant.map { $0.kinds.isEmpty || $0.kinds.contains(kind) } ?? true
    }

    /// - Parameter actor: nil: what concerns all actors of a kind, or none.
    public func may(_ scope: AccessScopes, at actor: ActorAddress?, kind: String? = nil) -> Bool {
        guard scopes.isSuperset(of: scope) else { return false }
        guard !scope.isEmpty else { return true }
        guard let grant else { return true }
        if let actor { return grant.covers(actor) }
        return grant.keys.isEmpty && (grant.kinds.isEmpty || kind.map(grant.kinds.contains) ?? false)
    }
}
