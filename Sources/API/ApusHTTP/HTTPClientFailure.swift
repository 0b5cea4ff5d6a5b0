import Apus
import ApusTLS
import ApusTransport
import AsyncHTTPClient
import Foundation
import NIOCore
import NIOHTTP1
import NIOHTTP2
import NIOSSL

/// Classifies an error from async-http-client or SwiftNIO, to determine whether the request can be resent.
struct HTTPClientFailure {
    private let error: any Error
    private let wasSent: Bool

    init(_ error: any Error, wasSent: Bool) {
        self.error = error
        self.wasSent = wasSent
    }

    /// The error to throw to user code.
    var publicError: any Error {
        if error is HostnameCheck.Failure { return error }
        if !wasSent, isInvalidHeader { return Unretryable("a header contains invalid characters") }
        if isUnprocessed { return HTTPCallError.unreachable("the server accepts no further requests") }
        return mayHaveArrived ? HTTPCallError.brokenOff(reason) : HTTPCallError.unreachable(reason)
    }

    /// Whether the server may have processed the request. That includes a connection that closed during the
    /// write, which async-http-client does not report as sent.
    var mayHaveArrived: Bool { !isUnprocessed && (wasSent || isClosed) }

    /// Whether the request timed out waiting for a free stream on the pool's HTTP/2 connection.
    var isPoolBusy: Bool { error as? HTTPClientError == .getConnectionFromPoolTimeout }

    /// Whether the server is reachable but has certainly not processed the request.
    var isUnprocessed: Bool {
        switch error {
        case let error as NIOHTTP2Errors.StreamClosed: error.errorCode == .refusedStream
        case is NIOHTTP2Errors.CreatedStreamAfterGoaway: true
        // async-http-client reports `cancelled` if it assigned the request to a closing connection.
        case let error as HTTPClientError: !wasSent && (error == .cancelled || isPoolBusy)
        default: false
        }
    }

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

    /// Whether a header is invalid. The description of such an error quotes the value, which can be a secret.
    var isInvalidHeader: Bool {
        let errors: [HTTPClientError] = [.invalidHeaderFieldNames([]), .invalidHeaderFieldValues([])]
        return errors.contains { $0.shortDescription == (error as? HTTPClientError)?.shortDescription }
    }

    var reason: String {
        guard !isClosed else { return "closed by the peer" }
        if let error = error as? HTTPClientError { return error.shortDescription.lowercased() }
        if let error = error as? NIOHTTP2Errors.StreamClosed {
            return "the server reset the HTTP/2 stream with error code \(error.errorCode.networkCode)"
        }
        if let problem = TLSProblem.describe(error) { return problem }
        if case NIOSSLError.handshakeFailed = error { return "the TLS handshake failed: closed by the peer" }
        return HTTPFailure.reason(error)
    }
}
