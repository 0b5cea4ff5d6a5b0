import ApusBase
import ApusCrypto
import ApusProtocol

/// A verification key that is bound to a single algorithm, which prevents algorithm confusion attacks.
struct SigningKey: Sendable {
    /// The fingerprint shared by all statically configured keys. Unlike downloaded keys, they cannot be
    /// revoked while the node runs.
    static let permanentFingerprint: UInt64 = 0
    static let secretAlgorithms = ["HS256", "HS384", "HS512"]
    static let publicAlgorithms = [
        "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA",
    ]

    var id: String?
    var fingerprint = permanentFingerprint
    let algorithm: String
    private let isValid: @Sendable (_ signature: [UInt8], _ signedBytes: [UInt8]) -> Bool

    /// Maps `Ed25519`, the name in RFC 9864, to the older name of the same algorithm.
    static func canonical(_ algorithm: String) -> String { algorithm == "Ed25519" ? "EdDSA" : algorithm }

    func matches(algorithm: String, keyID: String?) -> Bool {
        self.algorithm == algorithm && (id == nil || keyID == nil || id?.exact == keyID?.exact)
    }

    func hasSigned(_ token: SignedToken) -> Bool { isValid(token.signature, token.signedBytes) }

    /// Reads the signature keys of a key set (RFC 7517), and skips those that are unsupported or invalid.
    /// - Parameter skipped: Receives the ID of each signature key that is skipped.
    /// - Returns: nil if the document is not a key set.
    static func keys(
        inSet document: [UInt8], algorithms: [String], skipped: (String) -> Void = { _ in }
    ) -> [SigningKey]? {
        guard let entries = Payload(document)["keys"]?.elements else { return nil }
        var keys: [SigningKey] = []
        for entry in entries.compactMap({ try? $0.allMembers() })
        where entry.nonEmptyString("use") ?? "sig" == "sig" {
            let operations = entry["key_ops"]?.strings ?? []
            guard operations.isEmpty || operations.contains("verify") || operations.contains("sign") else {
                continue
            }
            let members = ["kid", "n", "e", "x", "y"].map { entry[$0]?.string ?? "" }
            let material = members.joined(separator: " ") + (certificate(of: entry) ?? "")
            let count = keys.count
            defer { if keys.count == count { skipped(entry.nonEmptyString("kid") ?? "(no ID)") } }
            for algorithm in algorithms where canonical(entry.nonEmptyString("alg") ?? algorithm) == algorithm
            {
                guard var key = SigningKey(.webKey(entry), algorithm: algorithm) else { continue }
                key.id = entry.nonEmptyString("kid")
                key.fingerprint = XXH64.hash(Array((algorithm + material).utf8)) | 1
                keys.append(key)
            }
        }
        return keys
    }

    /// Returns the Base64 certificate of a key set entry, or nil if the entry contains its key directly.
    private static func certificate(of entry: [String: Payload]) -> String? {
        entry.nonEmptyString("n") == nil && entry.nonEmptyString("x") == nil
            ? entry["x5c"]?.strings?.first : nil
    }

    enum Source {
        case secret(String)
        case pem(String)
        case webKey([String: Payload])
    }
}

extension SigningKey {
    #if JWT
    static let isSupported = true
    #else
    static let isSupported = false
    #endif

    private static let hashes: [String: HashFunction] = [
        "HS256": .sha256, "HS384": .sha384, "HS512": .sha512,
    ]
    private static let schemes: [String: VerifyingKey.Scheme] = [
        "RS256": .rsaPKCS1(.sha256), "RS384": .rsaPKCS1(.sha384), "RS512": .rsaPKCS1(.sha512),
        "PS256": .rsaPSS(.sha256), "PS384": .rsaPSS(.sha384), "PS512": .rsaPSS(.sha512),
        "ES256": .ecdsa(.p256, .sha256), "ES384": .ecdsa(.p384, .sha384), "ES512": .ecdsa(.p521, .sha512),
        "EdDSA": .ed25519,
    ]

    /// Creates a key, or returns `nil` if the source is not valid for the algorithm.
    init?(_ source: Source, algorithm: String) {
        let key: VerifyingKey?
        switch source {
        case .secret(let secret):
            guard let hash = Self.hashes[algorithm] else { return nil }
            self.init(algorithm: algorithm) { hash.isValid(hmac: $0, of: $1, key: Array(secret.utf8)) }
            return
        case .pem(let text): key = Self.schemes[algorithm].flatMap { Self.key(pem: text, scheme: $0) }
        case .webKey(let entry): key = Self.schemes[algorithm].flatMap { Self.key(jwk: entry, scheme: $0) }
        }
        guard let key else { return nil }
        self.init(algorithm: algorithm) { key.isValid(signature: $0, of: $1) }
    }

    /// Reads exactly one PEM block (RFC 7468), so that a second key is never silently ignored.
    private static func key(pem: String, scheme: VerifyingKey.Scheme) -> VerifyingKey? {
        let parts = pem.filter { !$0.isWhitespace }.split(
            separator: "-----", omittingEmptySubsequences: false)
        guard parts.count == 5, parts[1].hasPrefix("BEGIN"), parts[3] == "END" + parts[1].dropFirst(5),
            let der = Base64.decodeAnyAlphabet(parts[2].utf8)
        else { return nil }
        return VerifyingKey(der: der, scheme: scheme)
    }

    /// Reads the public members of a JSON Web Key (RFC 7518 section 6, and RFC 8037).
    private static func key(jwk entry: [String: Payload], scheme: VerifyingKey.Scheme) -> VerifyingKey? {
        func bytes(_ name: String) -> [UInt8]? {
            entry[name]?.string.flatMap { Base64.decodeAnyAlphabet($0.utf8) }
        }
        let textMembers = ["alg", "kid", "crv", "n", "e", "d", "p", "q", "x", "y"]
        let curves: [String?] = [nil, "P-256", "P-384", "P-521", "Ed25519"]
        guard textMembers.allSatisfy({ !entry.has($0) || entry[$0]?.string != nil }),
            curves.contains(entry.nonEmptyString("crv"))
        else { return nil }
        if let certificate = certificate(of: entry) {
            return Base64.decodeAnyAlphabet(certificate.utf8).flatMap {
                VerifyingKey(der: $0, scheme: scheme)
            }
        }
        switch (entry["kty"]?.string, scheme) {
        case ("RSA", .rsaPKCS1), ("RSA", .rsaPSS):
            guard let modulus = bytes("n"), let exponent = bytes("e") else { return nil }
            return VerifyingKey(modulus: modulus, exponent: exponent, scheme: scheme)
        case ("EC", .ecdsa):
            guard let x = bytes("x"), let y = bytes("y") else { return nil }
            return VerifyingKey(raw: [4] + x + y, scheme: scheme)
        case ("OKP", .ed25519) where entry["crv"]?.string == "Ed25519":
            return bytes("x").flatMap { VerifyingKey(raw: $0, scheme: scheme) }
        default: return nil
        }
    }
}
