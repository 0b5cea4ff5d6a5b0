import CApusOpenSSL

package enum TLSFault {
    /// What went wrong with a session; reads and empties the thread's queue of errors.
    package static func sentence(of session: OpaquePointer) -> String {
        let verification = SSL_get_verify_result(session)
        guard verification != Int(X509_V_OK) else { return "TLS failed: \(reason)" }
        defer { ERR_clear_error() }
        let reason = X509_verify_cert_error_string(verification).map { String(cString: $0) }
        return "the server's certificate failed verification: \(reason ?? "error \(verification)")"
    }

    /// The first error in the thread's queue, which is empty then.
    package static var reason: String {
        defer { ERR_clear_error() }
        return ERR_reason_error_string(ERR_peek_error()).map { String(cString: $0) } ?? "no reason given"
    }
}
