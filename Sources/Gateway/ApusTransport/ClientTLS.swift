import NIOCore

/// The client side of TLS, which `NIOSSLClientTLS` implements.
///
/// `ApusTesting` needs the client but must not compile a TLS library. `NodeDialer` therefore finds the
/// implementation at run time, if the program links it (internals/decisions/0034-tls-with-swift-nio-ssl.md).
package protocol ClientTLS: AnyObject, Sendable {
    /// Creates a client that trusts the certificate authorities in the PEM file `caFile`. If `caFile` is
    /// `nil`, uses the system's trust store.
    init(caFile: String?) throws(HTTPFailure)

    /// Performs the handshake on an active channel, and verifies that the certificate is valid for `host`.
    ///
    /// Call this on the channel's event loop. The future fails with an `HTTPFailure`.
    func secure(_ channel: any Channel, host: String) -> EventLoopFuture<Void>
}
