import CApusOpenSSL

/// A public key that verifies the signatures of one scheme.
///
/// `@unchecked Sendable`: the key never changes, and each verification has its own context.
package final class VerifyingKey: @unchecked Sendable {
    package enum Scheme: Sendable {
        case rsaPKCS1(HashFunction)
        /// RSA-PSS with a salt of the size of the hash.
        case rsaPSS(HashFunction)
        /// ECDSA whose signature is the concatenation of R and S.
        case ecdsa(Curve, HashFunction)
        case ed25519
    }

    /// A NIST curve. The raw value is the size of a coordinate in bytes.
    package enum Curve: Int, Sendable {
        case p256 = 32
        case p384 = 48
        case p521 = 66
    }

    private let handle: OpaquePointer
    private let scheme: Scheme

    /// Reads an RSA key in PKCS #1 form, an uncompressed curve point, or the 32 bytes of an Ed25519 key.
    package init?(raw: [UInt8], scheme: Scheme) {
        // Clear OpenSSL's per-thread error queue, so that a TLS session does not see stale errors.
        defer { ERR_clear_error() }
        let info = DER.sequence(scheme.keyAlgorithm, DER.bitString(raw))
        guard let handle = Self.decode(info, with: { d2i_PUBKEY(nil, $0, $1) }) else { return nil }
        self.handle = handle
        self.scheme = scheme
        switch scheme {
        case .rsaPKCS1, .rsaPSS:
            // An exponent of 1 would let anyone forge signatures. The upper limits bound verification time.
            guard hasOddNumber("n", bits: 2_048...8_192), hasOddNumber("e", bits: 2...33) else { return nil }
        // Require an uncompressed point (prefix 4). This excludes the point at infinity, which would pass
        // OpenSSL's check that the point is on the curve.
        case .ecdsa: guard raw.first == 4 else { return nil }
        case .ed25519: break
        }
    }

    /// Creates an RSA key from unsigned big-endian numbers.
    package convenience init?(modulus: [UInt8], exponent: [UInt8], scheme: Scheme) {
        self.init(raw: DER.sequence(DER.integer(modulus), DER.integer(exponent)), scheme: scheme)
    }

    /// Reads a certificate or a `SubjectPublicKeyInfo` (RFC 5280), or an RSA key in PKCS #1 form.
    ///
    /// The scheme overrides the parameters of an RSA-PSS key.
    package convenience init?(der: [UInt8], scheme: Scheme) {
        let (type, raw) = Self.contents(ofKeyInfo: der) ?? (NID_rsaEncryption, der)
        guard scheme.keyTypes.contains(type) else { return nil }
        self.init(raw: raw, scheme: scheme)
    }

    deinit { EVP_PKEY_free(handle) }

    package func isValid(signature: [UInt8], of message: [UInt8]) -> Bool {
        guard let signature = encoded(signature), let context = EVP_MD_CTX_new() else { return false }
        defer {
            EVP_MD_CTX_free(context)
            ERR_clear_error()
        }
        var options: OpaquePointer?
        guard EVP_DigestVerifyInit(context, &options, scheme.hash?.handle, nil, handle) == 1 else {
            return false
        }
        if case .rsaPSS = scheme {
            guard EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING) > 0,
                EVP_PKEY_CTX_set_rsa_pss_saltlen(options, RSA_PSS_SALTLEN_DIGEST) > 0
            else { return false }
        }
        return EVP_DigestVerify(context, signature, signature.count, message, message.count) == 1
    }

    /// Returns the signature in OpenSSL's form, or `nil` if it has the wrong size.
    private func encoded(_ signature: [UInt8]) -> [UInt8]? {
        guard case .ecdsa(let curve, _) = scheme else {
            return signature.count == Int(EVP_PKEY_get_size(handle)) ? signature : nil
        }
        let half = curve.rawValue
        guard signature.count == 2 * half else { return nil }
        return DER.sequence(DER.integer(signature[..<half]), DER.integer(signature[half...]))
    }

    private func hasOddNumber(_ name: String, bits: ClosedRange<Int32>) -> Bool {
        var number: OpaquePointer?
        defer { BN_free(number) }
        guard EVP_PKEY_get_bn_param(handle, name, &number) == 1 else { return false }
        return BN_is_odd(number) == 1 && bits.contains(BN_num_bits(number))
    }

    private static func contents(ofKeyInfo der: [UInt8]) -> (type: Int32, raw: [UInt8])? {
        defer { ERR_clear_error() }
        if let certificate = decode(der, with: { d2i_X509(nil, $0, $1) }) {
            defer { X509_free(certificate) }
            return X509_get_X509_PUBKEY(certificate).flatMap(contents(of:))
        }
        guard let info = decode(der, with: { d2i_X509_PUBKEY(nil, $0, $1) }) else { return nil }
        defer { X509_PUBKEY_free(info) }
        return contents(of: info)
    }

    private static func contents(of info: OpaquePointer) -> (type: Int32, raw: [UInt8])? {
        var type: OpaquePointer?
        var start: UnsafePointer<UInt8>?
        var count: Int32 = 0
        guard X509_PUBKEY_get0_param(&type, &start, &count, nil, info) == 1 else { return nil }
        return (OBJ_obj2nid(type), Array(UnsafeBufferPointer(start: start, count: Int(count))))
    }

    private static func decode(
        _ der: [UInt8], with decoder: (UnsafeMutablePointer<UnsafePointer<UInt8>?>, Int) -> OpaquePointer?
    ) -> OpaquePointer? {
        der.withUnsafeBufferPointer { buffer in
            var cursor = buffer.baseAddress
            return decoder(&cursor, buffer.count)
        }
    }
}

extension VerifyingKey.Scheme {
    fileprivate var hash: HashFunction? {
        switch self {
        case .rsaPKCS1(let hash), .rsaPSS(let hash), .ecdsa(_, let hash): hash
        case .ed25519: nil
        }
    }

    fileprivate var keyTypes: [Int32] {
        switch self {
        case .rsaPKCS1, .rsaPSS: [NID_rsaEncryption, NID_rsassaPss]
        case .ecdsa: [NID_X9_62_id_ecPublicKey]
        case .ed25519: [NID_ED25519]
        }
    }

    /// The `AlgorithmIdentifier` of the scheme's keys (RFC 3279, RFC 5480 and RFC 8410).
    fileprivate var keyAlgorithm: [UInt8] {
        let ecKey = DER.objectIdentifier(0x2A, 0x86, 0x48, 0xCE, 0x3D, 2, 1)
        return switch self {
        case .rsaPKCS1, .rsaPSS:
            DER.sequence(DER.objectIdentifier(0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, 1), DER.null)
        case .ecdsa(.p256, _):
            DER.sequence(ecKey, DER.objectIdentifier(0x2A, 0x86, 0x48, 0xCE, 0x3D, 3, 1, 7))
        case .ecdsa(.p384, _): DER.sequence(ecKey, DER.objectIdentifier(0x2B, 0x81, 4, 0, 34))
        case .ecdsa(.p521, _): DER.sequence(ecKey, DER.objectIdentifier(0x2B, 0x81, 4, 0, 35))
        case .ed25519: DER.sequence(DER.objectIdentifier(0x2B, 101, 112))
        }
    }
}
