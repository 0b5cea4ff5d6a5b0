import ApusBase
import ApusProtocol
import ApusServer
import ArgumentParser

/// The settings that make a node accept JSON Web Tokens.
struct JWTOptions: SettingGroup {
    static let settings: [Setting] = [
        Setting(
            "--oidc-issuer", .text("url").repeated, variables: [.list("APUS_OIDC_ISSUER")],
            help: """
                Accept JWTs from the OpenID Connect provider with this issuer URL. Repeat for several \
                providers.
                """
        ) { $0.jwt.providers.append($1) },
        Setting(
            "--jwks-url", .text("url").repeated, variables: [.list("APUS_JWKS_URL")],
            help: """
                Accept JWTs from the identity provider that publishes this key set. Repeat it with \
                --jwt-issuer for several providers.
                """
        ) { $0.jwt.keySetURLs.append($1) },
        Setting(
            "--jwt-secret-file", .secretFile.repeated,
            variables: [.list("APUS_JWT_SECRET_FILE"), .secret("APUS_JWT_SECRET")],
            help: "Accept JWTs signed with the HMAC secret in this file. Repeat to rotate secrets."
        ) { $0.jwt.secrets.append($1) },
        Setting(
            "--jwt-public-key-file", .secretFile.repeated, variables: [.list("APUS_JWT_PUBLIC_KEY_FILE")],
            help: "Accept JWTs that this PEM public key verifies. Repeat to rotate keys."
        ) { $0.jwt.publicKeys.append($1) },
        Setting(
            "--jwt-issuer", .text("issuer").repeated,
            variables: [.value("APUS_JWT_ISSUER"), .list("APUS_JWT_ISSUERS")], rules: [.requires(keyFlags)],
            help: """
                An accepted `iss` claim. With --jwks-url, it applies only to the provider's tokens. Repeat \
                for several issuers.
                """
        ) { $0.jwt.issuerNames.append($1) },
        Setting(
            "--jwt-audience", .text("audience").repeated,
            variables: [.value("APUS_JWT_AUDIENCE"), .list("APUS_JWT_AUDIENCES")], rules: [requiresKeys],
            help: "An accepted audience. Repeat for several audiences."
        ) { $0.jwt.audiences.append($1) },
        Setting(
            "--jwt-audience-claim", .text("claim").repeated, variables: [.list("APUS_JWT_AUDIENCE_CLAIM")],
            rules: [requiresKeys],
            help: "A claim that can name the audience in addition to `aud`, such as azp or client_id."
        ) { $0.jwt.audienceClaims += split($1) },
        Setting(
            "--jwt-algorithm", .text("names").repeated, variables: [.list("APUS_JWT_ALGORITHM")],
            rules: [requiresKeys],
            help: """
                Accept only these algorithms, instead of HS256 for secrets and RS256, ES256 and EdDSA for \
                public keys.
                """
        ) { $0.jwt.algorithms += split($1) },
        Setting(
            "--jwt-may", scopeList.repeated, variables: [.list("APUS_JWT_MAY")], rules: [requiresKeys],
            help: "The scopes of JWTs without an `apus.may` claim, such as call,follow."
        ) { $0.jwt.scopes.formUnion($1) },
        Setting(
            "--jwt-kind", kindList.repeated, variables: [.list("APUS_JWT_KIND")], rules: [requiresKeys],
            rejectsEmptyVariables: true,
            help: "Restrict JWTs without an `apus.kinds` claim to this kind. Repeat for several kinds."
        ) { $0.jwt.kinds += $1 },
        Setting(
            "--jwt-key", .text("pattern").repeated, variables: [.list("APUS_JWT_KEY")], rules: [requiresKeys],
            rejectsEmptyVariables: true,
            help: """
                Restrict JWTs without an `apus.keys` claim to this key pattern, in which {sub} is the \
                subject. Repeat for several patterns.
                """
        ) { $0.jwt.keyPatterns.append($1) },
    ]

    /// The sources of keys that do not name their issuer.
    private static let keyFlags: [String] = ["--jwks-url", "--jwt-secret-file", "--jwt-public-key-file"]
    private static let requiresKeys: Setting.Rule = .requires(["--oidc-issuer"] + keyFlags)

    private static let scopeList: SettingFormat<AccessScopes> = SettingFormat(valueName: "scopes") { input in
        var scopes: AccessScopes = []
        for name in split(input.text) {
            guard let scope = AccessScopes(name: name), scope != .work else {
                let known = AccessScopes.allNames.filter { $0 != "cluster" && $0 != "work" }.joined(
                    separator: ", ")
                throw ValidationError("unknown scope \"\(name)\"; expected one of: \(known)")
            }
            scopes.formUnion(scope)
        }
        return scopes
    }

    private static let kindList: SettingFormat<[String]> = .parsed("kind", expected: "at least one kind") {
        split($0).nonEmpty
    }

    private var providers: [String] = []
    private var keySetURLs: [String] = []
    private var secrets: [SecretSource] = []
    private var publicKeys: [SecretSource] = []
    private var issuerNames: [String] = []
    private var audiences: [String] = []
    private var audienceClaims: [String] = []
    private var algorithms: [String] = []
    private var scopes: AccessScopes = []
    private var kinds: [String] = []
    private var keyPatterns: [String] = []

    /// The issuers that `--jwks-url` and `--jwt-issuer` configure. If both flags are repeated, their values
    /// are paired in order, so that one provider cannot sign tokens in the name of another.
    private var keySets: [JWTIssuer] {
        get throws {
            if keySetURLs.count <= 1 || issuerNames.count <= 1 {
                return keySetURLs.flatMap { Self.issuers(.jwks(url: $0), named: issuerNames) }
            }
            guard keySetURLs.count == issuerNames.count else {
                throw ValidationError("give one --jwt-issuer for each --jwks-url, in the same order")
            }
            return zip(keySetURLs, issuerNames).map { JWTIssuer(.jwks(url: $0), issuer: $1) }
        }
    }

    private static func issuers(_ keys: JWTIssuer.Keys, named names: [String]) -> [JWTIssuer] {
        names.isEmpty ? [JWTIssuer(keys)] : names.map { JWTIssuer(keys, issuer: $0) }
    }

    /// Reads the key files, and returns the issuers to trust.
    func issuers() throws -> [JWTIssuer] {
        var ownKeys: [JWTIssuer.Keys] = try secrets.map { .secret(try $0.read(as: "JWT key")) }
        ownKeys += try publicKeys.map { .publicKey(pem: try $0.read(as: "JWT key")) }
        var issuers = ownKeys.flatMap { Self.issuers($0, named: keySetURLs.isEmpty ? issuerNames : []) }
        issuers += try keySets
        issuers += providers.map { JWTIssuer(oidc: $0, audiences: []) }
        for index in issuers.indices {
            issuers[index].audiences = audiences
            issuers[index].algorithms = algorithms
            issuers[index].scopes = scopes
            if !kinds.isEmpty { issuers[index].kinds = kinds }
            if !keyPatterns.isEmpty { issuers[index].keyPatterns = keyPatterns }
            issuers[index].audienceClaims += audienceClaims
        }
        return issuers
    }

    private static func split(_ text: String) -> [String] {
        text.split { $0 == "," || $0 == " " }.map(String.init)
    }
}
