import ApusProtocol

/// A source of JSON Web Tokens that a node accepts: an identity provider, or your own backend.
///
/// ```swift
/// var provider = JWTIssuer(
///     .jwks(url: "https://login.example/.well-known/jwks.json"),
///     issuer: "https://login.example/", audience: "shop")
/// provider.scopes = [.call, .follow]
/// provider.keyPatterns = ["{sub}/*"]
/// ```
public struct JWTIssuer: Sendable {
    /// The keys that verify the issuer's signatures.
    public enum Keys: Sendable {
        /// An HMAC secret of at least 32 bytes.
        case secret(String)
        /// An RSA, ECDSA or Ed25519 public key, or a certificate that contains one.
        case publicKey(pem: String)
        /// A JSON Web Key Set, or an OpenID Connect discovery document that names one. The node downloads
        /// the keys and keeps them up to date.
        case jwks(url: String)
    }

    /// The source of the keys that verify signatures.
    public var keys: Keys
    /// The expected value of the `iss` claim. You must set it if `keys` is a key set.
    public var issuer: String?
    /// The accepted audiences. A token must name at least one of them. This list must not be empty if `keys`
    /// is a key set.
    public var audiences: [String] = []
    /// The first accepted audience. Setting it replaces all of `audiences`.
    public var audience: String? {
        get { audiences.first }
        set { audiences = newValue.map { [$0] } ?? [] }
    }
    /// The claims that can name the audience, such as `client_id` for Cognito or `azp` for Clerk.
    public var audienceClaims: [String] = ["aud"]
    /// The accepted algorithms. If empty, they are HS256 for a secret, and otherwise RS256, ES256 and EdDSA.
    public var algorithms: [String] = []
    /// The scopes of tokens that have no `apus.may` claim.
    public var scopes: AccessScopes = []
    /// The actor kinds that a token can access if it has no `apus.kinds` claim. Leave it unset to allow all
    /// kinds. The node does not start if you set an empty list.
    public var kinds: [String] = [] {
        didSet { restrictsKinds = true }
    }
    /// Patterns for the actor keys that a token can access if it has no `apus.keys` claim. Leave it unset to
    /// allow all keys. The node does not start if you set an empty list.
    ///
    /// In a pattern, `{sub}` is replaced with the token's subject, and `{NAME}` with the string claim of that
    /// name.
    public var keyPatterns: [String] = [] {
        didSet { restrictsKeys = true }
    }
    private(set) var restrictsKinds: Bool = false
    private(set) var restrictsKeys: Bool = false

    /// Creates an issuer whose tokens are verified with `keys`.
    public init(_ keys: Keys, issuer: String? = nil, audience: String? = nil) {
        self.keys = keys
        self.issuer = issuer
        self.audience = audience
    }

    /// Creates an OpenID Connect provider, whose keys the node finds through its discovery document.
    /// - Parameters:
    ///   - issuer: The provider's URL, exactly as in the `iss` claim of its tokens.
    ///   - audiences: The accepted audiences.
    public init(oidc issuer: String, audiences: [String]) {
        let base = issuer.hasSuffix("/") ? issuer : issuer + "/"
        self.init(.jwks(url: base + ".well-known/openid-configuration"), issuer: issuer)
        self.audiences = audiences
    }
}
