import NIOSSL

/// Error messages for TLS failures that are caused by a setting or a certificate, which retrying cannot fix.
package enum TLSProblem {
    package static let untrustedMessage = """
        the server's certificate failed verification: it has expired or its certificate authority is not \
        trusted; a certificate authority file must include the root certificate
        """
    package static let wrongHostMessage =
        "the server's certificate failed verification: it is not valid for this host"

    /// Describes a persistent TLS error. Returns `nil` for other errors, such as an interrupted handshake.
    package static func describe(_ error: any Error) -> String? {
        switch error {
        case is HostnameCheck.Failure: return wrongHostMessage
        case let error as NIOSSLExtraError where error == .failedToValidateHostname: return wrongHostMessage
        case NIOSSLError.handshakeFailed(.sslError(let stack)) where stack.contains(.eofDuringHandshake):
            return nil
        case NIOSSLError.handshakeFailed(let cause):
            let text = "\(cause)"
            if text.contains("CERTIFICATE_VERIFY_FAILED") { return untrustedMessage }
            return text.contains("WRONG_VERSION_NUMBER")
                ? "the TLS handshake failed: the server does not use TLS on this port"
                : "the TLS handshake failed: \(text)"
        case NIOSSLError.noSuchFilesystemObject, NIOSSLError.failedToLoadCertificate:
            return unreadableCAMessage(nil)
        default: return nil
        }
    }

    /// Returns the error message for a certificate authority file that is missing or contains no certificate.
    package static func unreadableCAMessage(_ caFile: String?) -> String {
        caFile.map { "cannot read a PEM certificate from the certificate authority file \($0)" }
            ?? "cannot read the certificate authority file; check SSL_CERT_FILE"
    }
}
