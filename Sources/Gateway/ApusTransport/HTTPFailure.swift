import Foundation
import NIOCore
import NIOPosix

/// The reason why an HTTP request failed without receiving a response.
package enum HTTPFailure: Error, Hashable, Sendable, CustomStringConvertible {
    /// No connection was established, so the request was not performed.
    case unreachable(String)
    /// The TLS settings or the server's certificate are unusable, so the request was not sent.
    case tls(String)
    /// The connection closed before the response arrived. The request may have been performed.
    case brokenOff(String)
    /// The timeout expired. The request may have been performed.
    case timedOut

    package static let closedByPeer = HTTPFailure.brokenOff("closed by the peer")

    /// Whether the server may have received the request.
    package var mayHaveArrived: Bool {
        switch self {
        case .unreachable, .tls: false
        case .brokenOff, .timedOut: true
        }
    }

    package var description: String {
        switch self {
        case .unreachable(let reason), .tls(let reason): "cannot connect: \(reason)"
        case .brokenOff(let reason): "the connection closed before the response arrived: \(reason)"
        case .timedOut: "the request timed out"
        }
    }

    /// Describes a socket error in a few words.
    package static func reason(_ error: any Error) -> String {
        let error = (error as? NIOConnectionError)?.connectionErrors.first?.error ?? error
        switch (error as? IOError)?.errnoCode {
        case ECONNREFUSED: return "connection refused"
        case ECONNRESET, EPIPE: return "closed by the peer"
        case EHOSTUNREACH, ENETUNREACH: return "no route to host"
        default: break
        }
        if let error = error as? ChannelError, case .connectTimeout = error { return "connection timed out" }
        if let error = error as? NIOConnectionError, error.dnsAError != nil || error.dnsAAAAError != nil {
            return "cannot resolve host \(error.host)"
        }
        return "\(error)"
    }
}
