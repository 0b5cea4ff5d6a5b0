import CApusOpenSSL

/// An error in using a key, certificate or join token. The descriptions are for operators and never contain a
/// secret (A71).
package enum CertificateError: Error, Hashable, Sendable, CustomStringConvertible {
    case unreadable(what: String)
    case keyMismatch
    case noIdentity
    case wrongAuthority
    case outsideValidity
    case badToken
    case badRequest
    case invalidJoinResponse
    case file(operation: String, path: String, reason: String)
    case openFile(path: String, mode: String)
    case crypto(operation: String, reason: String)

    package var description: String {
        switch self {
        case .unreadable(let what): "cannot parse \(what): it is damaged or has the wrong format"
        case .keyMismatch:
            """
            the private key does not match the certificate; restore a matching pair of files, or request \
            a new certificate
            """
        case .noIdentity:
            """
            the certificate has no cluster and node identity; use a certificate issued by the cluster's \
            authority
            """
        case .wrongAuthority:
            "the certificate was issued by another authority; use this cluster's certificate, or join again"
        case .outsideValidity: "the certificate is expired or not valid yet: renew it, and check the clock"
        case .badToken: "invalid join token; copy the complete token from the output of `apus cluster token`"
        case .badRequest:
            "the join request does not match this token or was modified in transit; use a new token"
        case .invalidJoinResponse:
            """
            the join response is not from a member that knows the token; check the member's address and \
            use a new token
            """
        case .file(let operation, let path, let reason): "\(operation) \(path) failed: \(reason)"
        case .openFile(let path, let mode):
            """
            the key file \(path) is readable by other users (mode \(mode)); set its mode to 600, and \
            renew the certificate if the key may have been exposed
            """
        case .crypto(let operation, let reason): "\(operation) failed: \(reason)"
        }
    }

    /// Returns the latest error in this thread's OpenSSL error queue, and clears the queue.
    static func takeOpenSSLError(_ operation: String) -> CertificateError {
        let code = ERR_peek_last_error()
        ERR_clear_error()
        let reason = ERR_reason_error_string(code).map { String(cString: $0) } ?? "no reason given"
        return .crypto(operation: operation, reason: reason)
    }
}
