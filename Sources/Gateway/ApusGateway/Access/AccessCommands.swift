import ApusBase
import ApusProtocol

extension AccessGate {
    /// The maximum token lifetime in seconds.
    private static let lifetimeSecondsMax: UInt64 = 10 * 366 * 86_400

    func perform(_ operation: AccessOperation, _ body: Payload) async throws(ActorError) -> Payload {
        guard policy.requiresTokens else {
            throw ActorError(
                .authenticationDisabled,
                """
                authentication is disabled on this node; start it with --operator-token-file FILE before \
                you create tokens
                """)
        }
        switch operation {
        case .list:
            let grants = (registry.table?.grants ?? []).sorted {
                ($0.createdAt, $0.id) < ($1.createdAt, $1.id)
            }
            let revoked = grants.filter { $0.scopes.isEmpty && $0.isUnexpired(at: now) }.map {
                Self.document($0)
            }
            let tokens = grants.filter { !$0.scopes.isEmpty }.map { Self.document($0) }
            return Payload(
                encoding: TokenDocument.Page {
                    $0.tokens = tokens
                    $0.revocations = revoked.nonEmpty
                })
        case .create:
            let token = AccessToken.make()
            let grant = try Self.makeGrant(for: token, body, at: now)
            guard
                (registry.table?.findGrants(matching: grant.name) ?? []).allSatisfy({
                    !$0.isUnexpired(at: now)
                })
            else {
                throw .validation("token \"\(grant.name)\" already exists; revoke it first", field: "name")
            }
            guard jwtCallers == nil || !grant.name.utf8.starts(with: Claims.namePrefix.utf8) else {
                throw .validation(
                    "names that begin with \(Claims.namePrefix) are reserved for JWTs", field: "name")
            }
            try await registry.add(grant)
            return Payload(encoding: Self.document(grant, token))
        case .revoke(let name) where jwtCallers != nil && name.utf8.starts(with: Claims.namePrefix.utf8):
            let subject = String(name.unicodeScalars.dropFirst(Claims.namePrefix.count))
            try await registry.add(JWTCallers.revocation(of: subject, at: now))
            return Payload(
                encoding: DoneDocument(message: "all JWTs issued until now for \(subject) are revoked"))
        case .revoke(let name):
            let found = registry.table?.findGrants(matching: name) ?? []
            guard !found.isEmpty else {
                throw ActorError(
                    .unknownAccessToken, "token \"\(name.prefix(80))\" does not exist")
            }
            try await registry.revoke(found.map(\.digest))
            return Payload(encoding: DoneDocument(message: "token revoked"))
        }
    }

    private static func document(_ grant: AccessGrant, _ token: String? = nil) -> TokenDocument {
        TokenDocument {
            $0.id = grant.id
            $0.token = token
            $0.name = grant.name
            $0.may = grant.scopes.names
            $0.kinds = grant.kinds
            $0.keys = grant.keys.map(\.description)
            $0.requestsPerSecond = grant.rate
            $0.tasks = grant.tasks.nonEmpty
            $0.createdAt = grant.createdAt.rawValue.instant
            $0.expiresAt = grant.expiresAt?.rawValue.instant
        }
    }

    /// Rejects a restriction without elements, which a grant would store as no restriction. Some languages
    /// encode an empty list as `null`.
    private static func rejectEmptyRestrictions(in body: Payload) throws(ActorError) {
        for name in ["kinds", "keys"] {
            guard let list = body[name], list == .null || list.strings == [] else { continue }
            throw .validation(
                "\"\(name)\" is empty; list at least one, or omit the member to allow all \(name)",
                field: name)
        }
    }

    /// Creates the grant for a new token from a request body such as `{"may": ["call"], "name": "",
    /// "keys": ["org-1/*"], "expiresInSeconds": 3600, "requestsPerSecond": 50}`.
    private static func makeGrant(
        for token: String, _ body: Payload, at now: Timestamp
    ) throws(ActorError) -> AccessGrant {
        let arguments = OperationArguments(body)
        let known: [String] = AccessAPI.create.definition.memberNames() ?? []
        if let unknown = try arguments.members().keys.sorted().first(where: { !known.contains($0) }) {
            throw .validation("unknown token field \"\(unknown.prefix(40))\"", field: "body")
        }
        try rejectEmptyRestrictions(in: body)
        func texts(_ name: String) throws(ActorError) -> [String] {
            try arguments.value(name, "a string or an array of strings", \.strings) ?? []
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
            guard let patterns = KeyPattern.parse(text) else {
                throw .validation(
                    "\"\(text.prefix(80))\" is not a valid key pattern; expected a pattern like org-1/*",
                    field: "keys")
            }
            keys += patterns
        }
        let end = try arguments.integer("expiresInSeconds", in: 1...lifetimeSecondsMax).map {
            now + .seconds($0)
        }
        let rate = try arguments.integer("requestsPerSecond", in: 1...UInt64(AccessGrant.rateMax)).map {
            Int($0)
        }
        var grant = AccessGrant(
            digest: AccessToken.digest(of: token), name: try texts("name").first ?? "", scopes: scopes,
            kinds: try texts("kinds"), keys: keys, createdAt: now, expiresAt: end, rate: rate)
        grant.tasks = try texts("tasks")
        guard scopes.contains(.work) != grant.tasks.isEmpty else {
            throw .validation(
                "use the work scope together with task names, or * for all tasks", field: "tasks")
        }
        let restrictsActors = !grant.kinds.isEmpty || !keys.isEmpty
        if scopes.contains(.work), restrictsActors {
            throw .validation(
                "kinds and keys do not restrict the work scope; use tasks, in a separate token for workers",
                field: "tasks")
        }
        guard grant.isValid else {
            throw .validation(
                "the token's name, kinds, keys or tasks exceed a limit or are invalid", field: "body")
        }
        return grant
    }
}
