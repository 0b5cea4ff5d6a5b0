import CApusOpenSSL

/// A hash function of the system's OpenSSL.
package enum HashFunction: Sendable {
    case sha256, sha384, sha512
    /// Use only where a protocol requires these checksums. They are not collision-resistant.
    case md5, sha1

    /// The function's `EVP_MD`.
    var handle: OpaquePointer? {
        switch self {
        case .sha256: EVP_sha256()
        case .sha384: EVP_sha384()
        case .sha512: EVP_sha512()
        case .md5: EVP_md5()
        case .sha1: EVP_sha1()
        }
    }

    /// Returns the hash, or an empty array if OpenSSL fails.
    package func hash(_ bytes: [UInt8]) -> [UInt8] { bytes.withUnsafeBytes { hash(buffer: $0) } }

    /// Returns the hash, or an empty array if OpenSSL fails.
    package func hash(buffer: UnsafeRawBufferPointer) -> [UInt8] {
        Self.output { EVP_Digest(buffer.baseAddress, buffer.count, $0, $1, handle, nil) == 1 }
    }

    /// Returns the HMAC (RFC 2104), or an empty array if OpenSSL fails.
    package func hmac(_ bytes: [UInt8], key: [UInt8]) -> [UInt8] {
        Self.output { HMAC(handle, key, Int32(clamping: key.count), bytes, bytes.count, $0, $1) != nil }
    }

    /// Checks an HMAC in constant time, so that response times do not reveal the expected code.
    package func isValid(hmac code: [UInt8], of bytes: [UInt8], key: [UInt8]) -> Bool {
        let expected = hmac(bytes, key: key)
        return !code.isEmpty && code.count == expected.count && CRYPTO_memcmp(code, expected, code.count) == 0
    }

    static func output(
        of write: (UnsafeMutablePointer<UInt8>?, UnsafeMutablePointer<UInt32>) -> Bool
    ) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: Int(EVP_MAX_MD_SIZE)) { buffer, count in
            var length: UInt32 = 0
            count = write(buffer.baseAddress, &length) ? Int(length) : 0
        }
    }
}
