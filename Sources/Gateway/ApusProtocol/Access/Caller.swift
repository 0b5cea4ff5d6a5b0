import ApusBase

/// The identity and permissions of a client.
///
/// The node passes a caller to an actor's `authorize` function. You can create one to test that function:
///
/// ```swift
/// let caller = Caller(name: "billing", scopes: [.read, .call])
/// ```
public struct Caller: Hashable, Sendable {
    /// The name of the caller's token, `jwt:SUBJECT` for a JWT, or `nil` if the node does not require tokens.
    public var name: String?
    /// The claims of the caller's JWT, or `nil` for any other caller.
    public private(set) var claims: Claims?
    /// The user ID from the JWT's `sub` claim, or `nil` if the caller did not authenticate with a JWT.
    public var subject: String? { claims?.subject }
    /// The `call` operations that the caller's JWT allows, such as `action:add`, or `nil` if all are allowed.
    package private(set) var operations: Set<String>?
    /// The caller's scopes. If they contain `operate`, they also contain `read` and `call`.
    public let scopes: AccessScopes
    /// The token's kinds, keys and expiry. `nil` for the operator token, or if authentication is disabled.
    package let grant: AccessGrant?
    /// The token's rate limit in requests per second, or `nil` if it has no limit of its own.
    public var rate: Int? { grant?.rate }
    /// Whether the caller authenticated with a token that has the `operate` or `cluster` scope.
    public var isOperator: Bool { name != nil && !scopes.isDisjoint(with: [.operate, .cluster]) }

    /// A caller identifier that stays the same when the token is replaced. It is derived from the token's
    /// name, or from the permissions of an unnamed token.
    package var identity: String {
        guard let grant else { return name.map { "operator \($0)" } ?? "anonymous" }
        guard grant.name.isEmpty else { return "token \(grant.name)" }
        let kinds = grant.kinds.sorted()
        let keys = grant.keys.map(\.description).sorted()
        return (["unnamed \(grant.scopes.rawValue)"] + kinds + [""] + keys).joined(separator: "\0")
    }

    /// Creates an anonymous caller, as on a node that does not require tokens.
    public init(scopes: AccessScopes) {
        self.scopes = scopes.withImpliedScopes
        grant = nil
    }

    /// Creates a caller with a named token, for tests of `authorize`.
    public init(name: String, scopes: AccessScopes = .call) {
        self.init(scopes: scopes)
        self.name = name
    }

    /// Creates a caller with the operator token, which has all scopes.
    public init(operator name: String) {
        self.init(name: name, scopes: .all)
    }

    package init(_ grant: AccessGrant) {
        name = grant.name.isEmpty ? grant.id : grant.name
        scopes = grant.scopes.withImpliedScopes
        self.grant = grant
    }

    /// Creates a caller with a JWT, for tests of `authorize`.
    public init(claims: Claims, scopes: AccessScopes = .call) {
        self.init(name: claims.callerName, scopes: scopes)
        self.claims = claims
    }

    package init(_ token: VerifiedJWT) {
        self.init(token.grant)
        claims = token.claims
        operations = token.operations
    }

    /// Returns whether `operation` is in the JWT's list of allowed operations. Returns `true` if the caller
    /// has no such list. This method does not check scopes.
    package func mayCall(_ operation: AccessRequest.Operation?) -> Bool {
        guard let operations else { return true }
        guard let name = operation?.permission else { return false }
        return operations.contains(name) || operations.contains(name.prefix { $0 != ":" } + ":*")
    }

    /// Returns whether the caller may run the jobs of a remote task. A task serves all actors, so a token
    /// that is restricted to kinds or keys may run none.
    package func mayWork(on task: String) -> Bool {
        guard may(.work, at: nil) else { return false }
        guard let tasks = grant?.tasks, !tasks.isEmpty else { return scopes.allow(.operate) }
        return tasks.contains { $0 == task || $0 == "*" }
    }

    /// Returns whether the token allows the actor kind. Key restrictions are ignored.
    package func covers(kind: String) -> Bool {
        grant.map { $0.kinds.isEmpty || $0.kinds.contains(kind) } ?? true
    }

    /// Returns whether the caller's token grants a scope for an actor or for a set of actors.
    ///
    /// - Parameters:
    ///   - scope: The required scope.
    ///   - actor: The target actor, or `nil` for a request that is not about a single actor.
    ///   - kind: If `actor` is `nil`, the kind to which the request is restricted, if any.
    public func may(_ scope: AccessScopes, at actor: ActorAddress?, kind: String? = nil) -> Bool {
        guard scopes.allow(scope) else { return false }
        guard !scope.isEmpty else { return true }
        guard let grant else { return true }
        if let actor { return grant.covers(actor) }
        return grant.keys.isEmpty && (grant.kinds.isEmpty || kind.map(grant.kinds.contains) ?? false)
    }
}
