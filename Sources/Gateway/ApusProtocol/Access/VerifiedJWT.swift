/// A JSON Web Token whose signature, issuer and audience have been checked.
package struct VerifiedJWT: Sendable {
    /// The maximum time until a token's expiry. Tokens that expire later are rejected, which bounds how long
    /// a revocation must be stored.
    package static let lifetimeMax = Duration.seconds(31 * 86_400)
    /// How far an issuer's clock may be ahead of the node's.
    package static let clockSkewMax: Duration = .seconds(60)
    /// The maximum size of a JWT in bytes. It allows for the 200 group IDs that Microsoft Entra can include
    /// in a token.
    package static let bytesMax: Int = 16 << 10
    package static let subjectBytesMax = 255

    /// The token's permissions. `grant.createdAt` is the `iat` claim, or zero if that claim is missing.
    package var grant: AccessGrant
    package var claims: Claims
    /// The `call` operations that the token allows, such as `action:add`, or `nil` if all are allowed.
    package var operations: Set<String>?
    /// The ID of the key that signed the token, used to reject the token if the issuer later revokes that
    /// key.
    package var keyID: UInt64
    /// Whether the token was issued only for `/mcp`, so that no other route accepts it.
    package var isOnlyForMCP: Bool = false

    package init(grant: AccessGrant, claims: Claims, operations: Set<String>?, key: UInt64) {
        self.grant = grant
        self.claims = claims
        self.operations = operations
        self.keyID = key
        self.claims.storeLastingBytes()
    }
}
