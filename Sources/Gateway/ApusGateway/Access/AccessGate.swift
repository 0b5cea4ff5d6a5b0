import ApusBase
import ApusProtocol
import NIOCore
import Synchronization

/// Authenticates, authorizes and rate-limits client requests.
///
/// All HTTP, WebSocket and event stream handlers of a gateway share one gate, and call it from any thread.
final class AccessGate: Sendable {
    let policy: AccessPolicy
    let registry: any TokenRegistry
    let jwtCallers: JWTCallers?
    private let callerRates = Mutex(RateTable<[UInt8]>())
    private let actorRates = Mutex(RateTable<ActorAddress>())

    init(_ policy: AccessPolicy, _ register: any TokenRegistry) {
        self.policy = policy
        self.registry = register
        jwtCallers = policy.jwtVerifier.map(JWTCallers.init)
    }

    var now: Timestamp { Timestamp(rawValue: AuditTrail.now) }

    /// Authenticates the credentials against the currently valid tokens.
    func authenticate(_ credentials: ClientAuth) throws(ActorError) -> Caller {
        guard policy.requiresTokens else {
            return Caller(scopes: policy.trustsRemoteClients || credentials.isLocal ? .all : [.read, .call])
        }
        guard let digest = credentials.digest else { throw .tokenNeeded }
        if policy.operatorDigests.contains(digest) { return Caller(operator: "operator") }
        let isStale: Bool = registry.isStale
        guard let table = registry.table else { throw .onlyOperatorTokenKnown }
        if let jwt = credentials.jwt {
            guard let jwtCallers else { throw .jwtDisabled }
            return try jwtCallers.caller(jwt, table, isAtMCP: credentials.isAtMCP, now: now)
        }
        // Clients give up after a 401, so only a current table may report a token as unknown.
        guard let grant = table[digest] else { throw isStale ? .tokensNotLoaded : .tokenUnknown }
        guard grant.isUnexpired(at: now) else { throw .tokenUnknown }
        return Caller(grant)
    }

    /// Whether the credentials contain a JWT whose signing key the node has not loaded.
    func lacksKey(for credentials: ClientAuth) -> Bool {
        credentials.jwt.flatMap { jwtCallers?.lacksKey(for: $0, now: now) } ?? false
    }

    /// If the credentials contain a JWT with an unknown signing key, reloads the issuer's keys and then calls
    /// `reply`.
    /// - Returns: `false` if no reload is needed. In that case, `reply` is not called.
    func awaitKey(
        for credentials: ClientAuth, reply: @autoclosure () -> @Sendable (KindDecision) -> Void
    ) -> Bool {
        guard lacksKey(for: credentials), let jwt = credentials.jwt, let jwtCallers else { return false }
        let reply = reply()
        jwtCallers.reloadKeys(for: jwt) { reply(.notEvaluated) }
        return true
    }

    /// Whether the token is known to be invalid. Returns `false` if the node cannot check it right now.
    func rejects(_ credentials: ClientAuth) -> Bool {
        do throws(ActorError) { _ = try authenticate(credentials) } catch {
            return error.is(.unauthenticated)
        }
        return false
    }

    /// Checks a request's permissions and rate limits, and throws if it is rejected.
    ///
    /// `kind` is the kind to which a listing is restricted. `operation` is needed for the `call` scope, which
    /// a JWT can restrict to certain operations. `verdict` is the result of `authorizeKind`.
    @discardableResult
    func admit(
        _ credentials: ClientAuth, for scope: AccessScopes, at actor: ActorAddress? = nil,
        operation: AccessRequest.Operation? = nil, verdict: KindDecision = .notEvaluated
    ) throws(ActorError) -> Caller {
        let caller = try authenticate(credentials)
        // Apply the caller's rate limit before authorizing, so that rejected requests count toward it.
        try countRequest(caller, credentials)
        guard caller.may(scope, at: actor) else {
            throw policy.requiresTokens ? .outOfScope(scope, caller) : .remoteOperator
        }
        if scope == .call, actor != nil, !caller.mayCall(operation) { throw .operationExcluded(operation) }
        if let actor, needsKindAuthorization(of: caller, for: scope, at: actor) {
            switch verdict {
            case .allowed: break
            case .refused(let error): throw error
            // `authorizeKind` skipped this request, because the node had not loaded the token yet.
            case .notEvaluated: throw .tokensNotLoaded
            }
        }
        // Apply the actor's rate limit last, so that unauthorized requests do not count toward it.
        if let actor { try countRequest(caller, at: actor) }
        return caller
    }

    func admit(
        _ credentials: ClientAuth, toEvents event: String, of actor: ActorAddress, verdict: KindDecision
    ) throws(ActorError) {
        // Change events reveal actor state, so they need the same scope as reading it.
        let scope: AccessScopes = event == ClientWire.changesEvent ? .follow : .call
        try admit(credentials, for: scope, at: actor, operation: .init(event: event), verdict: verdict)
    }

    /// Checks a worker's request. The lease, not the token, grants access to the actor of a job (W95).
    func admit(_ credentials: ClientAuth, toWorkOn task: String) throws(ActorError) {
        let caller: Caller = try admit(credentials, for: policy.requiresTokens ? [] : .call)
        guard policy.requiresTokens, !caller.mayWork(on: task) else { return }
        guard caller.scopes.allow(.work) else { throw .outOfScope(.work, caller) }
        guard caller.may(.work, at: nil) else {
            throw ActorError(
                .forbidden,
                "a token that is restricted to kinds or keys cannot run jobs; create a separate worker token")
        }
        throw ActorError(.forbidden, "the token does not allow work on task \"\(task.prefix(100))\"")
    }

    /// Whether `admit` would reject the caller for exceeding its rate limit.
    func isRateLimited(_ caller: Caller, _ credentials: ClientAuth) -> Bool {
        guard let (key, rate) = rateLimit(of: caller, credentials) else { return false }
        return !callerRates.withLock { $0.allows(key, rate: rate, now: NIODeadline.now().uptimeNanoseconds) }
    }

    private func rateLimit(of caller: Caller, _ credentials: ClientAuth) -> (key: [UInt8], rate: Int)? {
        guard let rate = caller.rate ?? policy.callerRate, !caller.isOperator else { return nil }
        // Key the rate limit by the JWT's subject, so that a user cannot reset it by obtaining a new JWT.
        if let claims = caller.claims { return (Array(claims.callerName.utf8), rate) }
        // If authentication is disabled, key the rate limit by client address, because a client could send a
        // different token with each request.
        return (
            policy.requiresTokens ? credentials.digest ?? credentials.address : credentials.address,
            rate
        )
    }

    private func countRequest(_ caller: Caller, _ credentials: ClientAuth) throws(ActorError) {
        guard let (key, rate) = rateLimit(of: caller, credentials) else { return }
        let now = NIODeadline.now().uptimeNanoseconds
        guard callerRates.withLock({ $0.tryAcquire(key, rate: rate, now: now) }) else {
            throw .callerRateLimited
        }
    }

    private func countRequest(_ caller: Caller, at actor: ActorAddress) throws(ActorError) {
        guard let rate = policy.actorRate, !caller.isOperator else { return }
        let now = NIODeadline.now().uptimeNanoseconds
        guard actorRates.withLock({ $0.tryAcquire(actor, rate: rate, now: now) }) else {
            throw .actorRateLimited
        }
    }
}

/// The credentials and network origin of a client, before they are verified.
struct ClientAuth: Sendable {
    /// Whether the connection comes from the node's own machine.
    var isLocal: Bool
    /// Whether the request is for `/mcp`.
    var isAtMCP: Bool = false
    /// The peer's IPv4 address, or its IPv6 network prefix, because one client can use many IPv6 addresses.
    let address: [UInt8]
    /// The SHA-256 digest of the client's token, or `nil` if the client sent no token.
    private(set) var digest: [UInt8]?
    private(set) var jwt: PresentedJWT?

    /// Creates credentials from the client's address and the token in its request. A malformed token is
    /// treated as an unknown token.
    init(from address: SocketAddress?, token: String?) {
        isLocal = address?.isLocal ?? false
        self.address = Self.addressBytes(address)
        setToken(token)
    }

    mutating func setToken(_ token: String?) {
        guard let token else { return }
        digest = token.utf8.count > AccessToken.charactersMax ? [] : AccessToken.digest(of: token)
        jwt = PresentedJWT(token, digest: digest ?? [])
    }

    private var wasAccepted = false

    mutating func markAccepted() { wasAccepted = true }

    mutating func markAccepted(ifValidAt gate: AccessGate) {
        if (try? gate.authenticate(self)) != nil { wasAccepted = true }
    }

    /// Whether the error means that previously accepted credentials are no longer valid.
    func hasExpired(by error: ActorError) -> Bool { wasAccepted && error.is(.unauthenticated) }

    /// Whether a token that was valid has since expired or been revoked.
    func isInvalidated(at gate: AccessGate) -> Bool { wasAccepted && gate.rejects(self) }

    private static func addressBytes(_ address: SocketAddress?) -> [UInt8] {
        // In a `sockaddr`, the host address follows the family, the port and the IPv6 flow label. Use only 64
        // bits of an IPv6 address, because providers assign a /64 to each customer.
        let place: Range<Int>
        switch address {
        case .v4: place = 4..<8
        case .v6: place = 8..<16
        case .unixDomainSocket, nil: return []
        }
        return address?.withSockAddr { pointer, size in
            let bytes = UnsafeRawBufferPointer(start: pointer, count: size)
            // An IPv4-mapped IPv6 address has the IPv4 address in its last four bytes.
            let isMapped = place.count == 8 && bytes[8..<18].allSatisfy { $0 == 0 } && bytes[18] == 0xFF
            return Array(bytes[isMapped ? 20..<24 : place])
        } ?? []
    }
}
