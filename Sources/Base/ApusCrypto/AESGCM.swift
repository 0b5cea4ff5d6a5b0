import CApusOpenSSL

/// AES-256-GCM with a key that encrypts only one message, so that the nonce can be constant.
package struct AESGCM {
    package static let tagBytes: Int = 16
    private let key: [UInt8]

    package init(singleUseKey: [UInt8]) { key = singleUseKey }

    /// Returns the ciphertext followed by its tag, or nil if OpenSSL fails.
    package func seal(_ bytes: [UInt8]) -> [UInt8]? { transform(bytes[...], expecting: nil) }

    /// Returns the plaintext, or nil if the message is not authentic.
    package func open(_ bytes: ArraySlice<UInt8>) -> [UInt8]? {
        guard bytes.count >= Self.tagBytes else { return nil }
        return transform(bytes.dropLast(Self.tagBytes), expecting: Array(bytes.suffix(Self.tagBytes)))
    }

    private func transform(_ input: ArraySlice<UInt8>, expecting expected: [UInt8]?) -> [UInt8]? {
        guard key.count == 32, let count = Int32(exactly: input.count), let context = EVP_CIPHER_CTX_new()
        else { return nil }
        defer {
            EVP_CIPHER_CTX_free(context)
            ERR_clear_error()
        }
        let isSealing = expected == nil
        let nonce = [UInt8](repeating: 0, count: 12)
        let size = Int32(Self.tagBytes)
        var tag = expected ?? [UInt8](repeating: 0, count: Self.tagBytes)
        var output = [UInt8](repeating: 0, count: input.count + Self.tagBytes)
        var written: Int32 = 0
        guard EVP_CipherInit_ex(context, EVP_aes_256_gcm(), nil, key, nonce, isSealing ? 1 : 0) == 1,
            input.withUnsafeBufferPointer({
                EVP_CipherUpdate(context, &output, &written, $0.baseAddress, count)
            }) == 1,
            isSealing || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, size, &tag) == 1,
            // Finalizing writes no output, because GCM has no padding.
            EVP_CipherFinal_ex(context, &output, &written) == 1,
            !isSealing || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, size, &tag) == 1
        else { return nil }
        output.replaceSubrange(input.count..., with: isSealing ? tag : [])
        return output
    }
}
