import Apus
import AsyncHTTPClient
import HTTPCalls
import NIOCore
import NIOHTTP1
import NIOSSL

#if canImport(Glibc)
import Glibc
#else
import Darwin
#endif

/// Interprets an error of async-http-client or of the libraries below it.
struct TransportFailure {
    static let wrongHost = "the server's certificate failed verification: it is not valid for this host"

    private let error: any Error

    init(_ error: any Error) { self.error = error }

    /// Whether the server closed or reset the connection.
    var isClosed: Bool {
        switch error {
        case let error as HTTPClientError: error == .remoteConnectionClosed || error == .uncleanShutdown
        case let error as IOError: error.errnoCode == ECONNRESET || error.errnoCode == EPIPE
        case ChannelError.ioOnClosedChannel, HTTPParserError.invalidEOFState, NIOSSLError.uncleanShutdown:
            true
        default: false
        }
    }

    func publicError(wasSent: Bool) -> any Error {
        if error is HostnameCheck.Failure { return error }
        if let error = error as? HTTPClientError, !wasSent {
            // The description of these errors quotes the header values, which can be secrets.
            let invalidHeaders: [HTTPClientError] = [
                .invalidHeaderFieldNames([]), .invalidHeaderFieldValues([]),
            ]
            if invalidHeaders.contains(where: { $0.shortDescription == error.shortDescription }) {
                return Unretryable("a header contains invalid characters")
            }
        }
        // A write that fails on a closed connection is not reported as sent, but part of it may have been.
        return wasSent || isClosed ? HTTPCallError.brokenOff(reason) : HTTPCallError.unreachable(reason)
    }

    private var reason: String {
        guard !isClosed else { return "closed by the peer" }
        switch error {
        case let error as HTTPClientError: return error.shortDescription.lowercased()
        case NIOSSLError.handshakeFailed(let cause):
            return "\(cause)".contains("CERTIFICATE_VERIFY_FAILED")
                ? "the server's certificate failed verification" : "the TLS handshake failed: \(cause)"
        case NIOSSLError.noSuchFilesystemObject, NIOSSLError.failedToLoadCertificate:
            return "cannot read the certificate authority file; check SSL_CERT_FILE"
        case let error as NIOSSLExtraError where error == .failedToValidateHostname:
            return Self.wrongHost
        default: return HTTPCaller.reason(error)
        }
    }
}
