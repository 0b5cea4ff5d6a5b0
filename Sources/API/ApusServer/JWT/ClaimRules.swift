import ApusBase
import ApusProtocol

/// Checks the claims of a correctly signed token, and derives its permissions.
struct ClaimRules {
    private static let clockSkewSeconds: Double = VerifiedJWT.clockSkewMax / .seconds(1)
    private static let permissionNames = ["may", "kinds", "keys", "operations"]

    let issuer: JWTIssuer

    init(_ issuer: JWTIssuer) throws(SetupError) {
        self.issuer = issuer
        guard !issuer.scopes.contains(.cluster) else {
            throw SetupError("a JWT cannot have the cluster scope; use `apus tokens create`")
        }
        if issuer.restrictsKinds, issuer.kinds.isEmpty {
            throw SetupError(
                "JWTIssuer.kinds is empty; list at least one kind, or leave it unset to allow all")
        }
        if issuer.restrictsKeys, issuer.keyPatterns.isEmpty {
            throw SetupError(
                "JWTIssuer.keyPatterns is empty; list at least one pattern, or leave it unset to allow all"
            )
        }
        for template in issuer.keyPatterns where Self.patterns(template, claim: { _ in "x" }) == nil {
            throw SetupError("\"\(template)\" is not a valid key pattern; expected one like {sub}/*")
        }
    }

    func accept(_ token: SignedToken, signedBy key: UInt64, now: Timestamp) throws(ActorError) -> VerifiedJWT
    {
        let claims: [String: Payload] = token.claims
        try Self.checkPurpose(of: claims)
        try checkAudience(of: claims)
        let (issuedAt, expiresAt) = try Self.validity(of: claims, now: now)
        guard let subject = claims["sub"]?.string, 1...VerifiedJWT.subjectBytesMax ~= subject.utf8.count
        else {
            throw .invalidJWT("needs a \"sub\" claim that is a string of 1 to 255 bytes")
        }
        let own = try Self.permissions(in: claims)
        let identity = Claims(subject: subject, bytes: token.claimsJSON)
        var grant = AccessGrant(
            digest: [], name: identity.callerName, scopes: try scopes(own["may"]),
            kinds: own["kinds"] ?? issuer.kinds, keys: try keys(own["keys"], claims), createdAt: issuedAt,
            expiresAt: expiresAt)
        // An empty `kinds` or `keys` claim must allow nothing, but `AccessGrant` treats an empty list as
        // unrestricted. Remove all scopes to deny access.
        if own["kinds"] == [] || own["keys"] == [] { grant.scopes = [] }
        var verified = VerifiedJWT(
            grant: grant, claims: identity, operations: own["operations"].map(Set.init), key: key)
        verified.isOnlyForMCP = isOnlyForMCP(claims)
        return verified
    }

    /// Whether each accepted audience of the token is the URL of `/mcp`. The claim `aud` takes precedence,
    /// because the other audience claims name the client that requested the token.
    private func isOnlyForMCP(_ claims: [String: Payload]) -> Bool {
        func accepted(_ claim: String) -> [String] {
            (claims[claim]?.strings ?? []).filter(issuer.audiences.contains)
        }
        let audiences = accepted("aud").nonEmpty ?? issuer.audienceClaims.flatMap(accepted)
        return !audiences.isEmpty && audiences.allSatisfy { $0.hasSuffix("/mcp") || $0.hasSuffix("/mcp/") }
    }

    /// Rejects logout, event, refresh and key-bound tokens by their claims, because not all providers
    /// identify them in the `typ` header.
    private static func checkPurpose(of claims: [String: Payload]) throws(ActorError) {
        // A security event token has URIs as the member names of its `events` claim (RFC 8417). Keycloak
        // identifies logout and refresh tokens in the `typ` claim.
        let isEvent = (try? claims["events"]?.allMembers())?.keys.contains { $0.contains(":") } ?? false
        guard !isEvent, !["Logout", "Refresh", "Offline"].contains(claims["typ"]?.string ?? "") else {
            throw .invalidJWT("is a logout, event or refresh token; use an access token or an ID token")
        }
        // Clerk issues tokens to users who must still set up MFA, reset a password or choose an organization.
        guard claims["sts"]?.string != "pending" else {
            throw .invalidJWT("belongs to a pending session (sts); the user must finish signing in")
        }
        guard !claims.has("cnf") else {
            throw .invalidJWT("is bound to a client's key (cnf), which is not supported; use a bearer token")
        }
    }

    private func checkAudience(of claims: [String: Payload]) throws(ActorError) {
        guard !issuer.audiences.isEmpty || claims.has("aud") else { return }
        let named = issuer.audienceClaims.flatMap { claims[$0]?.strings ?? [] }
        guard Set(issuer.audiences.map(\.exact)).isDisjoint(with: named.map(\.exact)) else { return }
        guard let first = named.first else {
            let names = issuer.audienceClaims.joined(separator: "\" or \"")
            throw .invalidJWT("has no \"\(names)\" claim; check the node's --jwt-audience-claim")
        }
        let found = "is for the audience \"\(first.prefix(100))\""
        throw .invalidJWT("\(found), which does not match the node's --jwt-audience")
    }

    private static func validity(
        of claims: [String: Payload], now: Timestamp
    ) throws(ActorError) -> (issuedAt: Timestamp, expiresAt: Timestamp) {
        let seconds = Double(now.rawValue) / 1e6
        guard let expiry = claims.number("exp") else {
            throw .invalidJWT("needs an \"exp\" claim, in seconds since 1970")
        }
        guard expiry > seconds else { throw .invalidJWT("has expired") }
        guard expiry <= seconds + Double(VerifiedJWT.lifetimeMax.components.seconds) else {
            throw .invalidJWT("expires in more than 31 days; set \"exp\" in seconds since 1970")
        }
        for name in ["nbf", "iat"] where claims.has(name) {
            guard let start = claims.number(name), start <= seconds + clockSkewSeconds else {
                throw .invalidJWT("is not valid yet; check its \"\(name)\" claim and the issuer's clock")
            }
        }
        let issued = max(0, claims.number("iat") ?? 0)
        return (Timestamp(rawValue: UInt64(issued * 1e6)), Timestamp(rawValue: UInt64(expiry * 1e6)))
    }

    /// Reads the `apus` claim. A misspelt member is an error, because ignoring it could grant more access.
    private static func permissions(in claims: [String: Payload]) throws(ActorError) -> [String: [String]] {
        guard claims.has("apus") else { return [:] }
        guard let claim = try? claims["apus"]?.allMembers() else {
            throw .invalidJWT("has an \"apus\" claim that is not an object")
        }
        var lists: [String: [String]] = [:]
        for name in claim.keys.sorted() {
            guard permissionNames.contains(name) else {
                let known = permissionNames.joined(separator: ", ")
                throw .invalidJWT("has the unknown claim apus.\(name.prefix(40)); expected one of: \(known)")
            }
            guard let list = claim[name]?.strings else {
                throw .invalidJWT("has a claim apus.\(name) that is not a string or an array of strings")
            }
            lists[name] = list
        }
        return lists
    }

    private func scopes(_ names: [String]?) throws(ActorError) -> AccessScopes {
        guard let names else {
            guard issuer.scopes.isEmpty else { return issuer.scopes }
            throw .invalidJWT("has no scopes; add the claim apus.may, or start the node with --jwt-may")
        }
        var scopes: AccessScopes = []
        for name in names {
            guard let scope = AccessScopes(name: name), scope != .cluster, scope != .work else {
                let known = AccessScopes.allNames.filter { $0 != "cluster" && $0 != "work" }
                    .joined(separator: ", ")
                throw .invalidJWT("has the scope \"\(name.prefix(40))\"; expected one of: \(known)")
            }
            scopes.formUnion(scope)
        }
        return scopes
    }

    private func keys(_ own: [String]?, _ claims: [String: Payload]) throws(ActorError) -> [KeyPattern] {
        if let own {
            return try own.map { (text) throws(ActorError) -> [KeyPattern] in
                if let patterns = KeyPattern.parse(text) { return patterns }
                throw .invalidJWT(
                    "has the invalid key pattern \"\(text.prefix(80))\"; expected one like org-1/*")
            }.flatMap { $0 }
        }
        let patterns = issuer.keyPatterns.flatMap { Self.patterns($0, claim: claims.string(atPath:)) ?? [] }
        // Reject the token if no pattern applies, because an empty list would allow all keys.
        if patterns.isEmpty, let template = issuer.keyPatterns.first {
            throw .invalidJWT("lacks a string claim that the node's key pattern \(template) needs")
        }
        return patterns
    }

    /// Builds key patterns from a template by replacing each `{NAME}` with the value of that claim. Values
    /// are escaped, so `*` and `/` in them match literally. Returns nil if a claim is missing or empty, or if
    /// the template is invalid.
    private static func patterns(_ template: String, claim: (String) -> String?) -> [KeyPattern]? {
        var text = ""
        var rest = template[...]
        while let open = rest.firstIndex(of: "{") {
            guard let close = rest[open...].firstIndex(of: "}"),
                let value = claim(String(rest[open..<close].dropFirst())), !value.isEmpty
            else { return nil }
            text += rest[..<open] + ActorKey.percentEncoded(value)
            rest = rest[close...].dropFirst()
        }
        return KeyPattern.parse(text + rest)
    }
}
