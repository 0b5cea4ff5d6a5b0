import ApusBase
import ApusProtocol

/// The token management operations under `/access`.
package enum AccessOperation: Hashable, Sendable {
    case list, create
    /// Revokes the token with this ID or name.
    case revoke(String)

    /// The operation's name in the audit log.
    var name: String {
        switch self {
        case .list: "list"
        case .create: "create"
        case .revoke(let name): "revoke \(name)"
        }
    }
}

extension AccessGate {
    /// The maximum token lifetime in seconds.
    private static let secondsMax: UInt64 = 10 * 366 * 86_400

    func perform(_ operation: AccessOperation, _ body: Payload) async throws(ActorError) -> Payload {
        guard policy.operatorDigest != nil else {
            throw ActorError(
                .authenticationDisabled,
                """
                authentication is disabled on this node; start it with --operator-token-file FILE before \
                you create tokens
                """)
        }
        var text = JSONText()
        switch operation {
        case .list:
            let grants = (register.table?.grants ?? []).sorted {
                ($0.createdAt, $0.id) < ($1.createdAt, $1.id)
            }
            text.object { text in
                text.member("tokens") { text in
                    text.array { text in
                        for grant in grants where !grant.scopes.isEmpty {
                            text.element { Self.write(grant, to: &$0) }
                        }
                    }
                }
                Self.write(revocations: grants.filter { $0.scopes.isEmpty && $0.isGood(at: now) }, to: &text)
            }
        case .create:
            let token = AccessToken.make()
            let grant = try Self.grant(for: token, body, at: now)
            guard (register.table?.found(by: grant.name) ?? []).allSatisfy({ !$0.isGood(at: now) }) else {
                throw .validation("token \"\(grant.name)\" already exists; revoke it first", field: "name")
            }
            guard jwtCallers == nil || !grant.name.utf8.starts(with: Claims.namePrefix.utf8) else {
                throw .validation(
                    "names that begin with \(Claims.namePrefix) are reserved for JWTs", field: "name")
            }
            try await register.add(grant)
            Self.write(grant, token, to: &text)
        case .revoke(let name) where jwtCallers != nil && name.utf8.starts(with: Claims.namePrefix.utf8):
            let subject = String(name.unicodeScalars.dropFirst(Claims.namePrefix.count))
            try await register.add(JWTCallers.revocation(of: subject, at: now))
            text.object { text in
                text.member("message") { $0.string("all JWTs issued until now for \(subject) are revoked") }
            }
        case .revoke(let name):
            let found = register.table?.found(by: name) ?? []
            guard !found.isEmpty else {
                throw ActorError(
                    .unknownAccessToken, "token \"\(name.prefix(80))\" does not exist")
            }
            try await register.revoke(found.map(\.digest))
            text.object { text in
                text.member("message") { $0.string("token revoked") }
            }
        }
        return Payload(text.bytes)
    }

    private static func write(revocations: [AccessGrant], to text: inout JSONText) {
        guard !revocations.isEmpty else { return }
        text.member("revocations") { text in
            text.array { text in for entry in revocations { text.element { write(entry, to: &$0) } } }
        }
    }

    private static func write(_ grant: AccessGrant, _ token: String? = nil, to text: inout JSONText) {
        func list(_ name: String, _ values: [String], _ text: inout JSONText) {
            text.member(name) { text in
                text.array { text in for value in values { text.element { $0.string(value) } } }
            }
        }
        text.object { text in
            text.member("id") { $0.string(grant.id) }
            if let token { text.member("token") { $0.string(token) } }
            text.member("name") { $0.string(grant.name) }
            list("may", grant.scopes.names, &text)
            list("kinds", grant.kinds, &text)
            list("keys", grant.keys.map(\.description), &text)
            text.member("createdAt") { $0.time(grant.createdAt.rawValue) }
            if let rate = grant.rate { text.member("requestsPerSecond") { $0.raw("\(rate)") } }
            if let end = grant.expiresAt { text.member("expiresAt") { $0.time(end.rawValue) } }
        }
    }

    /// Reads `{"may": ["call"], "name": "", "kinds": [], "keys": [], "expiresInSeconds": 3600,
    /// "requestsPerSecond": 50}`.
    private static func grant(
        for token: String, _ body: Payload, at now: Timestamp
    ) throws(ActorError) -> AccessGrant {
        let bytes = body == .null ? Array("{}".utf8) : body.bytes
        let members: [String: JSONSlice]
        do throws(JSONError) { members = try JSONSlice.members(of: bytes.span) } catch {
            throw .validation("the request body is \(TypedText.explain(error, in: bytes))", field: "body")
        }
        let known = ["may", "name", "kinds", "keys", "expiresInSeconds", "requestsPerSecond"]
        if let unknown = members.keys.sorted().first(where: { !known.contains($0) }) {
            throw .validation("unknown token field \"\(unknown.prefix(40))\"", field: "body")
        }
        func texts(_ name: String) throws(ActorError) -> [String] {
            guard let slice = members[name], !slice.isNull(in: bytes.span) else { return [] }
            guard let texts = slice.strings(in: bytes.span) else {
                throw .validation("\(name) must be a string or an array of strings", field: name)
            }
            return texts
        }
        var scopes: AccessScopes = []
        for name in try texts("may") {
            guard let scope = AccessScopes(name: name) else {
                throw .validation(
                    "unknown scope \"\(name.prefix(40))\"; expected one of: "
                        + AccessScopes.allNames.joined(separator: ", "), field: "may")
            }
            scopes.formUnion(scope)
        }
        guard !scopes.isEmpty else {
            throw .validation(
                "a token needs at least one scope: \(AccessScopes.allNames.joined(separator: ", "))",
                field: "may")
        }
        var keys: [KeyPattern] = []
        for text in try texts("keys") {
            guard let key = KeyPattern(text) else {
                throw .validation(
                    "\"\(text.prefix(80))\" is not a valid key pattern; expected a pattern like org-1/*",
                    field: "keys")
            }
            keys.append(key)
        }
        var end: Timestamp?
        if let slice = members["expiresInSeconds"], !slice.isNull(in: bytes.span) {
            guard let seconds = slice.integer(in: bytes.span), 1...secondsMax ~= seconds else {
                throw .validation(
                    "expiresInSeconds must be between 1 and \(secondsMax)", field: "expiresInSeconds")
            }
            end = now + .seconds(Int64(seconds))
        }
        var rate: Int?
        if let slice = members["requestsPerSecond"], !slice.isNull(in: bytes.span) {
            guard let number = slice.integer(in: bytes.span), 1...UInt64(AccessGrant.rateMax) ~= number else {
                throw .validation(
                    "requestsPerSecond must be between 1 and \(AccessGrant.rateMax)",
                    field: "requestsPerSecond")
            }
            rate = Int(number)
        }
        let grant = AccessGrant(
            digest: AccessToken.digest(of: token), name: try texts("name").first ?? "", scopes: scopes,
            kinds: try texts("kinds"), keys: keys, createdAt: now, expiresAt: end, rate: rate)
        guard grant.isValid else {
            throw .validation("the token's name, kinds or keys exceed a limit", field: "body")
        }
        return grant
    }
}
