import ApusProtocol
import ApusServer
import ArgumentParser
import Foundation

/// The flags that make a node accept JSON Web Tokens.
struct JWTOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            Accept JWTs from the OpenID Connect provider with this issuer URL. Repeat for several \
            providers. Environment: APUS_OIDC_ISSUER (space-separated).
            """, valueName: "url"))
    var oidcIssuer: [String] = ServeCommand.list("APUS_OIDC_ISSUER")

    @Option(
        name: .customLong("jwks-url"),
        help: ArgumentHelp(
            """
            Accept JWTs from the identity provider that publishes this key set. Repeat it with \
            --jwt-issuer for several providers. Environment: APUS_JWKS_URL (space-separated).
            """, valueName: "url"))
    var jwksURL: [String] = ServeCommand.list("APUS_JWKS_URL")

    @Option(
        help: ArgumentHelp(
            """
            Accept JWTs signed with the HMAC secret in this file. Repeat to rotate secrets. Environment: \
            APUS_JWT_SECRET_FILE (space-separated), or APUS_JWT_SECRET for the secret itself.
            """, valueName: "file"))
    var jwtSecretFile = ServeCommand.list("APUS_JWT_SECRET_FILE")

    @Option(
        help: ArgumentHelp(
            """
            Accept JWTs that this PEM public key verifies. Repeat to rotate keys. Environment: \
            APUS_JWT_PUBLIC_KEY_FILE (space-separated).
            """, valueName: "file"))
    var jwtPublicKeyFile = ServeCommand.list("APUS_JWT_PUBLIC_KEY_FILE")

    @Option(
        help: ArgumentHelp(
            """
            An accepted `iss` claim. With --jwks-url, it applies only to the provider's tokens. Repeat for \
            several issuers. Environment: APUS_JWT_ISSUER, or APUS_JWT_ISSUERS (space-separated).
            """, valueName: "issuer"))
    var jwtIssuer: [String] =
        Self.environmentValue("APUS_JWT_ISSUER") + ServeCommand.list("APUS_JWT_ISSUERS")

    @Option(
        help: ArgumentHelp(
            """
            An accepted audience. Repeat for several audiences. Environment: APUS_JWT_AUDIENCE, or \
            APUS_JWT_AUDIENCES (space-separated).
            """, valueName: "audience"))
    var jwtAudience: [String] =
        Self.environmentValue("APUS_JWT_AUDIENCE") + ServeCommand.list("APUS_JWT_AUDIENCES")

    @Option(
        help: ArgumentHelp(
            """
            A claim that can name the audience in addition to `aud`, such as azp or client_id. Environment: \
            APUS_JWT_AUDIENCE_CLAIM (space-separated).
            """, valueName: "claim"))
    var jwtAudienceClaim: [String] = ServeCommand.list("APUS_JWT_AUDIENCE_CLAIM")

    @Option(
        help: ArgumentHelp(
            """
            Accept only these algorithms, instead of HS256 for secrets and RS256, ES256 and EdDSA for \
            public keys. Environment: APUS_JWT_ALGORITHM (space-separated).
            """, valueName: "names"))
    var jwtAlgorithm = ServeCommand.list("APUS_JWT_ALGORITHM")

    @Option(
        help: ArgumentHelp(
            """
            The scopes of JWTs without an `apus.may` claim, such as call,follow. Environment: APUS_JWT_MAY.
            """, valueName: "scopes"))
    var jwtMay = ServeCommand.list("APUS_JWT_MAY")

    @Option(
        help: ArgumentHelp(
            """
            Restrict JWTs without an `apus.kinds` claim to this kind. Repeat for several kinds. \
            Environment: APUS_JWT_KIND (space-separated).
            """, valueName: "kind"))
    var jwtKind = ServeCommand.list("APUS_JWT_KIND")

    @Option(
        help: ArgumentHelp(
            """
            Restrict JWTs without an `apus.keys` claim to this key pattern, in which {sub} is the subject. \
            Repeat for several patterns. Environment: APUS_JWT_KEY (space-separated).
            """, valueName: "pattern"))
    var jwtKey = ServeCommand.list("APUS_JWT_KEY")

    private static func environmentValue(_ name: String) -> [String] {
        ServeCommand.environment(name).map { [$0] } ?? []
    }

    /// The issuers that `--jwks-url` and `--jwt-issuer` configure. If both flags are repeated, their values
    /// are paired in order, so that one provider cannot sign tokens in the name of another.
    private var keySets: [JWTIssuer] {
        get throws {
            if jwksURL.count <= 1 || jwtIssuer.count <= 1 {
                return jwksURL.flatMap { Self.issuers(.jwks(url: $0), named: jwtIssuer) }
            }
            guard jwksURL.count == jwtIssuer.count else {
                throw ValidationError("give one --jwt-issuer for each --jwks-url, in the same order")
            }
            return zip(jwksURL, jwtIssuer).map { JWTIssuer(.jwks(url: $0), issuer: $1) }
        }
    }

    private static func issuers(_ keys: JWTIssuer.Keys, named names: [String]) -> [JWTIssuer] {
        names.isEmpty ? [JWTIssuer(keys)] : names.map { JWTIssuer(keys, issuer: $0) }
    }

    var issuers: [JWTIssuer] {
        get throws {
            var secrets = try jwtSecretFile.map(Self.read)
            if secrets.isEmpty, let secret = ServeCommand.environment("APUS_JWT_SECRET") {
                secrets = [secret]
            }
            let own =
                try secrets.map(JWTIssuer.Keys.secret)
                + jwtPublicKeyFile.map { .publicKey(pem: try Self.read($0)) }
            var issuers =
                try own.flatMap { Self.issuers($0, named: jwksURL.isEmpty ? jwtIssuer : []) } + keySets
            guard !issuers.isEmpty || jwtIssuer.isEmpty || oidcIssuer.isEmpty else {
                throw ValidationError("--jwt-issuer has no keys; add --jwks-url, or repeat --oidc-issuer")
            }
            issuers += oidcIssuer.map { JWTIssuer(oidc: $0, audiences: []) }
            let settings = [jwtIssuer, jwtAudience, jwtAudienceClaim, jwtAlgorithm, jwtMay, jwtKind, jwtKey]
            guard !issuers.isEmpty || settings.allSatisfy(\.isEmpty) else {
                throw ValidationError(
                    "JWT options need --jwks-url, --oidc-issuer, --jwt-secret-file or --jwt-public-key-file")
            }
            let scopes = try scopes
            for index in issuers.indices {
                issuers[index].audiences = jwtAudience
                issuers[index].algorithms = Self.split(jwtAlgorithm)
                issuers[index].scopes = scopes
                issuers[index].kinds = Self.split(jwtKind)
                issuers[index].keyPatterns = jwtKey
                issuers[index].audienceClaims += Self.split(jwtAudienceClaim)
            }
            return issuers
        }
    }

    private var scopes: AccessScopes {
        get throws {
            try Self.split(jwtMay).reduce([]) { scopes, name in
                guard let scope = AccessScopes(name: name), scope != .work else {
                    let known = AccessScopes.allNames.filter { $0 != "cluster" && $0 != "work" }
                        .joined(separator: ", ")
                    throw ValidationError("unknown scope \"\(name)\" in --jwt-may; expected one of: \(known)")
                }
                return scopes.union(scope)
            }
        }
    }

    private static func split(_ values: [String]) -> [String] {
        values.flatMap { $0.split { $0 == "," || $0 == " " } }.map(String.init)
    }

    private static func read(_ path: String) throws -> String {
        guard
            let text = FileManager.default.contents(atPath: path).flatMap({
                String(validating: $0, as: UTF8.self)
            })
        else { throw ValidationError("cannot read the JWT key from \(path); expected a text file") }
        return text.trimmingCharacters(
            in: .whitespacesAndNewlines.union(CharacterSet(charactersIn: "\u{FEFF}")))
    }
}
