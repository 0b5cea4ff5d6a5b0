import ApusBase
import ApusProtocol
import Synchronization

/// A JWT that a client has presented, and its verification result. Copies of a `ClientAuth` share it.
final class PresentedJWT: Sendable {
    fileprivate struct State {
        var outcome: Result<JWTCallers.Entry, ActorError>?
        var hasReloadedKeys = false
    }

    fileprivate let text: String
    fileprivate let digest: [UInt8]
    fileprivate let state = Mutex(State())

    /// Returns `nil` unless `text` has three dot-separated parts, as a JWT does.
    init?(_ text: String, digest: [UInt8]) {
        guard text.utf8.count(where: { $0 == UInt8(ascii: ".") }) == 2 else { return nil }
        self.text = text
        self.digest = digest
    }
}

/// Authenticates JWTs and creates a `Caller` for each. Signature checks are cached, but expiry and revocation
/// are checked on every use.
final class JWTCallers: Sendable {
    fileprivate struct Entry {
        var token: VerifiedJWT
        /// The digest under which a revocation of the token's subject would be stored.
        var revocationDigest: [UInt8]
    }

    /// The maximum number of entries in each of the cache's two generations. The older generation is dropped
    /// when the newer generation is full.
    private static let generationEntriesMax = 8_192

    private let verifier: any JWTVerifier
    private let cache = Mutex<(newer: [[UInt8]: Entry], older: [[UInt8]: Entry])>(([:], [:]))

    init(_ verifier: any JWTVerifier) { self.verifier = verifier }

    func caller(
        _ jwt: PresentedJWT, _ table: AccessTable, isAtMCP: Bool, now: Timestamp
    ) throws(ActorError) -> Caller {
        let entry = try verify(jwt, now: now)
        guard entry.token.grant.isUnexpired(at: now) else {
            throw ActorError(.unauthenticated, "the JWT has expired")
        }
        guard isAtMCP || !entry.token.isOnlyForMCP else {
            throw ActorError(
                .unauthenticated, "the JWT was issued only for /mcp; use a token for another --jwt-audience")
        }
        guard verifier.trusts(key: entry.token.keyID) else {
            throw ActorError(.unauthenticated, "the JWT's signing key has been revoked")
        }
        // Reject tokens issued up to `clockSkewMax` after the revocation too, because the issuer's clock may
        // be ahead of this node's clock.
        if let revocation = table[entry.revocationDigest], revocation.isUnexpired(at: now),
            entry.token.grant.createdAt <= revocation.createdAt + VerifiedJWT.clockSkewMax
        {
            throw ActorError(
                .unauthenticated,
                "the JWT has been revoked; use a token issued over a minute after the revocation")
        }
        return Caller(entry.token)
    }

    /// Whether the issuer's keys must be reloaded before the token can be verified.
    func lacksKey(for jwt: PresentedJWT, now: Timestamp) -> Bool {
        jwt.state.withLock { !$0.hasReloadedKeys } && (try? verify(jwt, now: now)) == nil
            && verifier.lacksKey(for: jwt.text)
    }

    func reloadKeys(for jwt: PresentedJWT, completion: @escaping @Sendable () -> Void) {
        verifier.reloadKeys(for: jwt.text) {
            jwt.state.withLock { $0 = .init(hasReloadedKeys: true) }
            completion()
        }
    }

    private func verify(_ jwt: PresentedJWT, now: Timestamp) throws(ActorError) -> Entry {
        if let outcome = jwt.state.withLock({ $0.outcome }) { return try outcome.get() }
        if let entry = cachedEntry(jwt) { return entry }
        do throws(ActorError) {
            let token = try verifier.verify(jwt.text, now: now)
            let entry = Entry(token: token, revocationDigest: Self.revocationDigest(of: token.claims.subject))
            store(entry, for: jwt)
            return entry
        } catch {
            // Cache the failure only if the token is invalid. Other errors, such as an identity provider
            // outage, may be temporary.
            if error.is(.unauthenticated) { jwt.state.withLock { $0.outcome = .failure(error) } }
            throw error
        }
    }

    private func cachedEntry(_ jwt: PresentedJWT) -> Entry? {
        guard let entry = cache.withLock({ $0.newer[jwt.digest] ?? $0.older[jwt.digest] }) else { return nil }
        store(entry, for: jwt)
        return entry
    }

    private func store(_ entry: Entry, for jwt: PresentedJWT) {
        jwt.state.withLock { $0.outcome = .success(entry) }
        cache.withLock { cache in
            if cache.newer.count >= Self.generationEntriesMax { cache = ([:], cache.newer) }
            cache.newer[jwt.digest] = entry
        }
    }

    // MARK: Revocation

    /// Returns a token table entry that revokes all JWTs issued for `subject` up to `now`.
    ///
    /// The entry is a grant without scopes, so it is replicated, backed up and expired like any token.
    static func revocation(of subject: String, at now: Timestamp) -> AccessGrant {
        var name = Claims.namePrefix + subject
        while name.utf8.count > AccessGrant.nameBytesMax { name.removeLast() }
        return AccessGrant(
            digest: revocationDigest(of: subject), name: name, scopes: [], createdAt: now,
            expiresAt: now + (VerifiedJWT.lifetimeMax + VerifiedJWT.clockSkewMax))
    }

    /// Returns the token table key for a subject's revocation. The hash is inverted so that no client can
    /// construct a token with this digest.
    private static func revocationDigest(of subject: String) -> [UInt8] {
        AccessToken.digest(of: subject).map { ~$0 }
    }
}
