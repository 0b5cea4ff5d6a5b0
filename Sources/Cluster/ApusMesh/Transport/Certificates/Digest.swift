import ApusCrypto
import CApusOpenSSL

/// Cryptographic helpers: SHA-256 (FIPS 180-4), HMAC-SHA-256 (RFC 2104) and random bytes.
enum Digest {
    static let byteCount = 32

    static func sha256(_ data: [UInt8]) -> [UInt8] { HashFunction.sha256.hash(data) }
    static func hmac(_ data: [UInt8], key: [UInt8]) -> [UInt8] { HashFunction.sha256.hmac(data, key: key) }

    /// Compares two digests in constant time.
    static func isEqual(_ a: [UInt8], _ b: [UInt8]) -> Bool {
        a.count == b.count && a.count == byteCount && CRYPTO_memcmp(a, b, a.count) == 0
    }

    /// Returns cryptographically secure random bytes.
    static func randomBytes(_ count: Int) throws(CertificateError) -> [UInt8] {
        var made = [UInt8](repeating: 0, count: count)
        guard RAND_bytes(&made, Int32(count)) == 1 else { throw .takeOpenSSLError("generating random bytes") }
        return made
    }
}
