import ApusBase

/// Verifies JSON Web Tokens. The protocol keeps the gateway independent of the JWT library.
package protocol JWTVerifier: Sendable {
    /// Checks a token's signature and claims against the keys that are loaded.
    /// - Throws: `access.unauthenticated`, or `node.unavailable` if the issuer's keys cannot be loaded.
    func verify(_ token: String, now: Timestamp) throws(ActorError) -> VerifiedJWT

    /// Whether the signing key with this `VerifiedJWT.keyID` is still published by its issuer.
    func trusts(key: UInt64) -> Bool

    /// Whether reloading an issuer's keys could change the result of `verify`.
    func lacksKey(for token: String) -> Bool

    /// Reloads the keys of the token's issuer, and then calls `completion` once, on any thread.
    func reloadKeys(for token: String, completion: @escaping @Sendable () -> Void)
}
