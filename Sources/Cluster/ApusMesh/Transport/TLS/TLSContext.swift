import CApusOpenSSL

/// The mesh's TLS configuration: TLS 1.3 with mutual authentication, and without session resumption. Only the
/// cluster's authority is trusted.
final class TLSContext {
    let handle: OpaquePointer

    init(_ credentials: NodeCredentials) throws(CertificateError) {
        guard let made = SSL_CTX_new(TLS_method()) else { throw .takeOpenSSLError("initializing TLS") }
        handle = made
        apus_no_resumption(handle)
        apus_release_buffers(handle)
        // All three suites are secure and both ends run Apus, so prefer the fastest.
        let suites = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
        let isReady = credentials.certificate.withHandle { certificate in
            apus_only_tls13(handle) == 1 && SSL_CTX_set_ciphersuites(handle, suites) == 1
                && SSL_CTX_use_certificate(handle, certificate) == 1
                && SSL_CTX_use_PrivateKey(handle, credentials.key.handle) == 1
                && SSL_CTX_check_private_key(handle) == 1
        }
        guard isReady, let store = SSL_CTX_get_cert_store(handle) else {
            throw .takeOpenSSLError("initializing TLS")
        }
        for authority in credentials.authorities {
            let isAdded = authority.withHandle { X509_STORE_add_cert(store, $0) == 1 }
            guard isAdded else { throw .takeOpenSSLError("initializing TLS") }
        }
        SSL_CTX_set_verify(handle, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nil)
        // The cluster has no intermediate authorities.
        SSL_CTX_set_verify_depth(handle, 1)
    }

    deinit { SSL_CTX_free(handle) }
}
