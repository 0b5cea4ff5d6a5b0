import CApusOpenSSL

/// Hashes data that arrives in parts.
package final class IncrementalHash {
    private let context: OpaquePointer? = EVP_MD_CTX_new()

    /// Returns nil if the system's OpenSSL does not provide the function.
    package init?(_ function: HashFunction) {
        guard context != nil, EVP_DigestInit_ex(context, function.handle, nil) == 1 else { return nil }
    }

    deinit { EVP_MD_CTX_free(context) }

    package func update(_ part: UnsafeRawBufferPointer) {
        EVP_DigestUpdate(context, part.baseAddress, part.count)
    }

    /// Returns the hash, or an empty array if OpenSSL fails. Call this method once.
    package func finish() -> [UInt8] { HashFunction.output { EVP_DigestFinal_ex(context, $0, $1) == 1 } }
}
