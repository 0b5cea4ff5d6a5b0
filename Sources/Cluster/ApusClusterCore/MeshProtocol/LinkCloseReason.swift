/// The reason why a connection closed or could not be established.
package enum LinkCloseReason: Hashable, Sendable, CustomStringConvertible {
    /// This node rejected the peer.
    case refused(HandshakeRejection)
    /// The peer rejected this node or closed the connection deliberately.
    case refusedByPeer(HandshakeRejection)
    /// The peer sent invalid bytes or a frame that is not allowed.
    case malformed(String)
    case connectTimedOut
    case handshakeTimedOut
    /// The peer did not respond to a ping.
    case noPong
    /// Writes made no progress, because the peer stopped reading.
    case notReading
    /// This node sent a close frame, and the peer did not close the connection in time.
    case closeTimedOut
    case peerClosed(insideFrame: Bool)
    /// The socket failed. Contains the error message.
    case transport(String)
    /// TLS failed, for example because a certificate was rejected. The message includes a remedy.
    case security(String)
    /// This node no longer needed the connection.
    case requested

    package var description: String {
        switch self {
        case .refused(let refusal): "rejected: \(refusal)"
        case .refusedByPeer(let refusal): "the peer closed: \(refusal)"
        case .malformed(let reason): "protocol violation by the peer: \(reason)"
        case .connectTimedOut: "the connection attempt timed out"
        case .handshakeTimedOut: "the handshake timed out"
        case .noPong: "the peer did not respond to a ping"
        case .notReading: "the peer is not reading"
        case .closeTimedOut: "the peer did not close the connection after a close frame"
        case .peerClosed(let insideFrame):
            insideFrame ? "the peer closed in the middle of a frame" : "the peer closed"
        case .transport(let sentence), .security(let sentence): sentence
        case .requested: "closed by this node"
        }
    }

    /// Whether the failure persists until an operator intervenes.
    package var needsOperator: Bool {
        switch self {
        case .refused(let refusal), .refusedByPeer(let refusal): refusal.needsOperator
        case .security: true
        default: false
        }
    }

    /// Whether the reason is expected in a healthy cluster, for example after simultaneous dials, restarts or
    /// TCP health checks.
    package var isExpected: Bool {
        switch self {
        case .refused(let refusal), .refusedByPeer(let refusal):
            [.duplicate, .superseded, .stopping, .notWanted, .identityInUse].contains(refusal.code)
        case .peerClosed, .transport, .requested: true
        default: false
        }
    }
}
