import CApusOpenSSL

/// A certificate signing request (PKCS #10, RFC 2986). It has no subject, because the authority assigns the
/// identity.
package struct CertificateRequest: Hashable, Sendable {
    package let der: [UInt8]

    static let bytesMax = 4096

    package init(for key: PrivateKey) throws(CertificateError) {
        guard let request = X509_REQ_new() else { throw .takeOpenSSLError("creating a certificate request") }
        defer { X509_REQ_free(request) }
        var start: UnsafeMutablePointer<UInt8>?
        guard X509_REQ_set_version(request, 0) == 1, X509_REQ_set_pubkey(request, key.handle) == 1,
            X509_REQ_sign(request, key.handle, nil) > 0, case let count = i2d_X509_REQ(request, &start),
            count > 0
        else { throw .takeOpenSSLError("creating a certificate request") }
        defer { CRYPTO_free(start, nil, 0) }
        der = Array(UnsafeBufferPointer(start: start, count: Int(count)))
    }

    /// Wraps untrusted bytes. `verifiedKey` validates them.
    package init(der: [UInt8]) { self.der = der }

    /// Verifies the request's signature and returns its public key, which the caller must free.
    func verifiedKey() throws(CertificateError) -> OpaquePointer {
        guard der.count <= Self.bytesMax else { throw .badRequest }
        let key = der.withUnsafeBufferPointer { buffer -> OpaquePointer? in
            var start = buffer.baseAddress
            guard let request = d2i_X509_REQ(nil, &start, buffer.count) else { return nil }
            defer { X509_REQ_free(request) }
            guard let key = X509_REQ_get_pubkey(request) else { return nil }
            if X509_REQ_verify(request, key) == 1 { return key }
            EVP_PKEY_free(key)
            return nil
        }
        ERR_clear_error()
        guard let key else { throw .badRequest }
        return key
    }
}
