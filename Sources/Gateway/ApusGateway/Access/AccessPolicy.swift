import ApusBase
import ApusProtocol

/// The authentication, authorization and rate limit settings of a gateway.
package struct AccessPolicy: Sendable {
    /// The digests of the operator tokens. Authentication is disabled if there are none.
    private(set) var operatorDigests: [[UInt8]] = []
    /// Whether remote clients have all scopes when authentication is disabled. If `false`, operator commands
    /// are accepted only from the node's own machine.
    package var trustsRemoteClients = false
    /// Whether the gateway may listen beyond loopback when authentication is disabled.
    package var acceptsAnonymousClients: Bool = false

    /// The limit in requests per second for each token or client address, or `nil` for no limit.
    /// Authenticated operators are exempt.
    package var callerRate: Int?
    /// The limit in requests per second for each actor, or `nil` for no limit. All callers share the limit,
    /// except that authenticated operators are exempt.
    package var actorRate: Int?
    /// The `authorize` functions by kind name. Each calls its completion once, with an error or `nil`.
    package var authorizers:
        [String: @Sendable (Caller, AccessRequest, @escaping @Sendable (ActorError?) -> Void) -> Void] = [:]
    /// The actions that `authorize` checks only once, by kind name. The exceptions are listed, so that an
    /// action that only the owner's newer program declares is checked again.
    package var actionsWithoutLateOutput: [String: Set<String>] = [:]
    /// The `authorizeSearch` functions by kind name.
    package var searchAuthorizers:
        [String: @Sendable (Caller) async -> Result<SearchPermission, ActorError>] = [:]

    /// The host names that a node without authentication accepts.
    package var hosts = AllowedHosts()
    /// The verifier for JWTs, or `nil` if the gateway accepts only stored tokens.
    package var jwtVerifier: (any JWTVerifier)?
    /// Whether authentication is enabled.
    package var requiresTokens: Bool { !operatorDigests.isEmpty }

    /// The number of different operator tokens.
    package var operatorTokenCount: Int { Set(operatorDigests).count }

    package init() {}

    /// Reserves the holders of undelivered messages for operators if any kind restricts its readers, because
    /// a holder may keep that kind's messages.
    package mutating func restrictHolders(ofKind kind: String) {
        if authorizers.isEmpty, searchAuthorizers.isEmpty { return }
        authorizers[kind] = { _, _, reply in
            reply(ActorError(.forbidden, "kind \(kind) requires the operate scope"))
        }
    }

    /// Enables authentication and adds an operator token, which has all scopes.
    /// - Throws: `SetupError` if the token is too short or is not valid in an HTTP header.
    package mutating func require(operatorToken: String) throws(SetupError) {
        guard operatorToken.utf8.count >= AccessToken.charactersMin,
            operatorToken.utf8.allSatisfy({ 0x21...0x7E ~= $0 })
        else {
            throw SetupError(
                """
                the operator token must be at least \(AccessToken.charactersMin) characters long, without \
                spaces; generate one with `openssl rand -hex 32`
                """)
        }
        operatorDigests.append(AccessToken.digest(of: operatorToken))
    }
}

/// Stores the access tokens that a node or cluster has issued.
package protocol TokenRegistry: Sendable {
    /// The current tokens, or `nil` until the node has loaded them.
    var table: AccessTable? { get }
    /// Whether `table` may lack recent tokens, because the node is starting or cannot reach the voters.
    var isStale: Bool { get }
    func add(_ grant: AccessGrant) async throws(ActorError)
    func revoke(_ digests: [[UInt8]]) async throws(ActorError)
}

extension TokenRegistry {
    package var isStale: Bool { false }
}

/// An empty registry that rejects all changes, for a node that does not store tokens.
package struct NoTokenRegistry: TokenRegistry {
    package init() {}
    package var table: AccessTable? { AccessTable() }
    package func add(_ grant: AccessGrant) async throws(ActorError) { throw .tokensUnsupported }
    package func revoke(_ digests: [[UInt8]]) async throws(ActorError) { throw .tokensUnsupported }
}

extension ActorError {
    fileprivate static let tokensUnsupported = ActorError(
        .tokensUnsupported, "this node does not store tokens")
    static let tokenNeeded = ActorError(
        .unauthenticated, "authentication is required: send the header Authorization: Bearer TOKEN")
    static let tokensNotLoaded = ActorError(
        .nodeUnavailable, "the node has not loaded its tokens yet; try again shortly")
    /// A node that waits to join cannot tell a wrong token from a token of its future cluster.
    static let onlyOperatorTokenKnown = ActorError(
        .nodeUnavailable,
        """
        the token is not this node's operator token, and the node accepts no other token until it is a \
        running cluster member; check the token, or try again after the node has joined
        """)
    static let callerRateLimited = ActorError(
        .rateLimited, "rate limit exceeded for this client; try again in a second")
    static let actorRateLimited = ActorError(
        .rateLimited, "rate limit exceeded for this actor; try again in a second")
    static let tokenUnknown = ActorError(
        .unauthenticated, "the token is invalid, expired or revoked")
    static let tokenInvalidated = ActorError(
        .unauthenticated, "the token expired or was revoked during the request, which may have been executed")
    static let jwtDisabled = ActorError(
        .unauthenticated,
        "the node does not accept JWTs; start it with --jwks-url, --jwt-secret-file or --jwt-public-key-file")
    static let remoteOperator = ActorError(
        .forbidden,
        """
        without authentication, the node accepts this request only from its own machine; start it with \
        --operator-token-file, or with --open on a private network
        """)

    static func operationExcluded(_ operation: AccessRequest.Operation?) -> ActorError {
        let name = operation.map { "\"\($0.permission.prefix(100))\"" } ?? "this request"
        return ActorError(.forbidden, "the token's operations do not include \(name)")
    }

    static func outOfScope(_ scope: AccessScopes, _ caller: Caller) -> ActorError {
        if caller.claims != nil, caller.scopes.isEmpty {
            return ActorError(
                .forbidden, "the token grants no access: its claim apus.may, apus.kinds or apus.keys is empty"
            )
        }
        let wider = ["follow": "read or follow", "cancel": "operate or cancel"]
        let missing = caller.scopes.allow(scope) ? [] : scope.names.map { wider[$0] ?? $0 }
        guard !missing.isEmpty else {
            return ActorError(.forbidden, "the token does not grant access to this actor")
        }
        var error = ActorError(
            .forbidden, "the token lacks the required scope: \(missing.joined(separator: " and "))")
        error.requiredScopes = scope.names
        return error
    }
}
