import ApusBase
import ApusProtocol
import Logging

/// Verifies tokens against the issuers that a node is configured with.
package struct TrustedIssuers: JWTVerifier {
    /// The schedule for downloading key sets.
    package struct Timing: Sendable {
        /// The interval between routine downloads, which detect revoked keys.
        package var refreshInterval = Duration.seconds(300)
        /// The interval after a failed download.
        package var retryInterval = Duration.seconds(10)
        /// The shortest time between two downloads.
        package var intervalMin = Duration.seconds(3)
        /// The shortest time between two downloads that are triggered by invalid signatures.
        package var recheckInterval: Duration = .seconds(10)

        package init() {}
    }

    private struct Issuer: Sendable {
        var rules: ClaimRules
        var algorithms: [String]
        var staticKeys: [SigningKey] = []
        var remoteKeySet: RemoteKeySet?

        func keys(for token: SignedToken) -> [SigningKey] {
            (remoteKeySet?.keys ?? staticKeys).filter {
                $0.matches(algorithm: token.algorithm, keyID: token.keyID)
            }
        }
    }

    private var issuers: [Issuer] = []

    /// The issuers that publish a key set, as opposed to backends that sign their own tokens.
    var providers: [JWTIssuer] { issuers.filter { $0.remoteKeySet != nil }.map(\.rules.issuer) }

    /// Reads the configured keys, and starts to download the key sets.
    package init(
        _ configured: [JWTIssuer], timing: Timing = Timing(), logger: Logger,
        download: @escaping KeySetDownload
    ) async throws(SetupError) {
        guard SigningKey.isSupported else {
            throw SetupError("this program cannot verify JWTs; build it with the package trait JWT")
        }
        for settings in configured {
            var issuer = Issuer(
                rules: try ClaimRules(settings), algorithms: try Self.algorithms(of: settings))
            switch settings.keys {
            case .secret(let secret):
                try Self.check(secret: secret, for: issuer.algorithms)
                issuer.staticKeys = try Self.keys(.secret(secret), issuer.algorithms)
            case .publicKey(let pem): issuer.staticKeys = try Self.keys(.pem(pem), issuer.algorithms)
            case .jwks(let url):
                try RemoteKeySet.check(url: url)
                guard settings.issuer != nil, settings.audience != nil else {
                    throw SetupError(
                        "a key set needs --jwt-issuer and --jwt-audience, because a provider also signs "
                            + "tokens for other applications")
                }
                issuer.remoteKeySet = RemoteKeySet(
                    url: url, issuer: settings.issuer, algorithms: issuer.algorithms, timing: timing,
                    logger: logger, download: download)
            }
            issuers.append(issuer)
        }
    }

    package func verify(_ text: String, now: Timestamp) throws(ActorError) -> VerifiedJWT {
        let token = try SignedToken(text)
        var failure: ActorError?
        var rejection: ActorError?
        for issuer in try candidates(for: token) {
            let keys = issuer.keys(for: token)
            if let key = keys.first(where: { $0.hasSigned(token) }) {
                // If the claims are rejected, try the next issuer, which may share the key but accept a
                // different audience.
                do throws(ActorError) {
                    return try issuer.rules.accept(token, signedBy: key.fingerprint, now: now)
                } catch { rejection = rejection ?? error }
            }
            guard keys.isEmpty, let remote = issuer.remoteKeySet else { continue }
            failure =
                remote.isReachable
                ? .invalidJWT("is signed with a key that its issuer does not publish")
                : ActorError(.nodeUnavailable, "the node cannot load the JWT issuer's keys; see its log")
        }
        throw rejection ?? failure ?? .invalidJWT("has an invalid signature")
    }

    package func trusts(key: UInt64) -> Bool {
        key == SigningKey.permanentFingerprint
            || issuers.contains { $0.remoteKeySet?.keys.contains { $0.fingerprint == key } ?? false }
    }

    package func lacksKey(for token: String) -> Bool {
        (try? SignedToken(token)).map { !keySets(lacking: $0).isEmpty } ?? false
    }

    package func reloadKeys(for token: String, completion: @escaping @Sendable () -> Void) {
        guard let token = try? SignedToken(token) else { return completion() }
        let reloadAll = keySets(lacking: token).reduce(completion) { next, keySet in
            { @Sendable in keySet.reload(for: token, completion: next) }
        }
        reloadAll()
    }

    /// Returns the key sets to download again because no known key verifies the token.
    private func keySets(lacking token: SignedToken) -> [RemoteKeySet] {
        let issuers = (try? candidates(for: token)) ?? []
        let stale = issuers.filter { $0.remoteKeySet?.mayRecheck == true || $0.keys(for: token).isEmpty }
        guard !stale.isEmpty,
            !issuers.contains(where: { $0.keys(for: token).contains { $0.hasSigned(token) } })
        else { return [] }
        return stale.compactMap(\.remoteKeySet)
    }

    private func candidates(for token: SignedToken) throws(ActorError) -> [Issuer] {
        let usable = issuers.filter { $0.algorithms.contains(token.algorithm) }
        guard !usable.isEmpty else {
            throw .invalidJWT(
                "uses the algorithm \"\(token.algorithm.prefix(20))\", which is not accepted")
        }
        let name = token.claims["iss"]?.string
        let named = usable.filter {
            $0.rules.issuer.issuer == nil || $0.rules.issuer.issuer?.exact == name?.exact
        }
        guard !named.isEmpty else {
            let found = name.map { "has the issuer \"\($0.prefix(200))\"" } ?? "has no \"iss\" claim"
            throw .invalidJWT("\(found), which does not match the node's --jwt-issuer or --oidc-issuer")
        }
        return named
    }

    // MARK: Settings

    /// Returns the configured algorithms that are compatible with the issuer's key type.
    private static func algorithms(of issuer: JWTIssuer) throws(SetupError) -> [String] {
        let isSecret =
            switch issuer.keys {
            case .secret: true
            default: false
            }
        guard !issuer.algorithms.isEmpty else { return isSecret ? ["HS256"] : ["RS256", "ES256", "EdDSA"] }
        let known = SigningKey.secretAlgorithms + SigningKey.publicAlgorithms
        let names = issuer.algorithms.map(SigningKey.canonical)
        let wanted = names.map { $0.lowercased() }
        for name in names where !known.contains(where: { $0.lowercased() == name.lowercased() }) {
            throw SetupError(
                "unknown JWT algorithm \"\(name)\"; expected one of: \(known.joined(separator: ", "))")
        }
        let family = isSecret ? SigningKey.secretAlgorithms : SigningKey.publicAlgorithms
        let fitting = family.filter { wanted.contains($0.lowercased()) }
        guard !fitting.isEmpty else {
            throw SetupError(
                "no JWT algorithm fits the \(isSecret ? "secret" : "keys"); add \(family[0])"
            )
        }
        return fitting
    }

    private static func check(secret: String, for algorithms: [String]) throws(SetupError) {
        guard !secret.contains("-----BEGIN") else {
            throw SetupError("the JWT secret is a PEM key; use --jwt-public-key-file for a public key")
        }
        // RFC 7518 section 3.2 requires a secret that is at least as long as the hash.
        let bytesMin = (algorithms.compactMap { Int($0.dropFirst(2)) }.max() ?? 256) / 8
        guard secret.utf8.count >= bytesMin else {
            throw SetupError(
                "the JWT secret must have at least \(bytesMin) bytes; use `openssl rand -hex 32`"
            )
        }
    }

    private static func keys(
        _ source: SigningKey.Source, _ algorithms: [String]
    ) throws(SetupError) -> [SigningKey] {
        let keys = algorithms.compactMap { SigningKey(source, algorithm: $0) }
        guard !keys.isEmpty else {
            throw SetupError(
                """
                the JWT key is not a PEM public key for \(algorithms.joined(separator: ", ")); RSA keys need \
                at least 2,048 bits, and `openssl pkey -pubout` extracts the public key from a private key
                """
            )
        }
        return keys
    }
}
