import Apus
import CApusOpenSSL
import Synchronization
import TLSStream

/// Whom `https` believes: the authorities that the system's OpenSSL knows, or those of a file.
final class TLSTrust: Sendable {
    private let authorities: String?
    private let made = Mutex<TLSClientContext?>(nil)

    /// - Parameter authorities: a PEM file, in place of what `SSL_CERT_FILE` and `SSL_CERT_DIR` or the system
    ///   say.
    init(authorities: String? = nil) { self.authorities = authorities }

    func context() throws -> TLSClientContext {
        try made.withLock { made in
            if let made { return made }
            let new = try TLSClientContext(authorities: authorities)
            made = new
            return new
        }
    }
}

/// TLS 1.2 or later, with a certificate that is valid for the host.
///
/// Sound to share: OpenSSL counts references to a context under locks of its own, and nothing changes it
/// after `init`.
final class TLSClientContext: @unchecked Sendable {
    private let handle: OpaquePointer

    init(authorities: String?) throws(HTTPCallError) {
        guard let handle = SSL_CTX_new(TLS_client_method()) else {
            throw .unreachable("cannot initialize TLS")
        }
        self.handle = handle
        SSL_CTX_set_verify(handle, SSL_VERIFY_PEER, nil)
        let isReady =
            apus_no_older_tls12(handle) == 1
            && (authorities.map { SSL_CTX_load_verify_locations(handle, $0, nil) == 1 }
                ?? (SSL_CTX_set_default_verify_paths(handle) == 1))
        guard isReady else { throw .unreachable("cannot read the certificate authority file") }
    }

    deinit { SSL_CTX_free(handle) }

    func session(to host: String) throws(HTTPCallError) -> TLSSession {
        guard let session = TLSSession(handle, isDialler: true), apus_expect_host(session.handle, host) == 1
        else { throw .unreachable("cannot initialize TLS for \(host)") }
        return session
    }
}
