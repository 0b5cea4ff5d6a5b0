/// The resource limits of one client connection, which bound all of its queues (A71).
package struct SessionLimits: Hashable, Sendable {
    /// The number of active requests at which reading pauses. Waiting requests are not counted.
    package var inFlightMax = 1024
    /// The maximum number of long-lived requests, such as waits for a run or requests that are still pending
    /// after `pauseMax`. They do not count toward `inFlightMax`. New waits beyond this limit are rejected
    /// with `session.too_many_waiting`.
    package var waitingMax = 16_384
    /// The maximum total size of the waiting requests, in bytes.
    package var waitingBytesMax = 1 << 30
    /// How long reading may stay paused by active requests. After this time, the active requests are
    /// reclassified as waiting, so that reading can resume.
    package var pauseMax: Duration = .milliseconds(250)
    /// The maximum number of subscriptions. More are rejected with `session.too_many_subscriptions`.
    package var subscriptionsMax = 4096
    /// The maximum number of open streams. More are rejected with `session.too_many_waiting`.
    package var streamsMax = 1024
    /// The maximum number of pending map requests. More are rejected with `node.overloaded`.
    package var mapRequestsMax = 4
    /// The size of the output that has not reached the socket at which requests and `@changes` pause.
    package var pendingBytesMax = 1 << 20
    /// The maximum number of unwritten frames, enforced like `pendingBytesMax`.
    package var pendingFramesMax = 1024
    /// The maximum size of the output that has not reached the socket. It exceeds the events of one turn.
    package var burstBytesMax: Int = 24 << 20
    /// How long the socket may accept nothing at `pendingBytesMax` before an event closes the connection.
    package var stallMax: Duration = .seconds(10)
    /// The expected total size of the replies to the active requests at which further requests wait.
    package var expectedReplyBytesMax: Int = 4 << 20
    /// The maximum size of a reassembled WebSocket message.
    package var messageBytesMax = 1 << 20

    package init() {}
}

/// A WebSocket close code (RFC 6455 section 7.4.1) and its reason text.
package struct CloseReason: Hashable, Sendable, CustomStringConvertible {
    package var code: UInt16
    /// The reason text. It is limited to 123 bytes, so that it fits in a close frame.
    package var text: String

    package init(code: UInt16, text: String) {
        self.code = code
        // Truncate by characters, so that the text stays valid UTF-8.
        var text = text
        while text.utf8.count > 123 { text.removeLast() }
        self.text = text
    }

    package var description: String { "\(code) \(text)" }

    package static let normal = CloseReason(code: 1000, text: "")
    package static let stopping = CloseReason(code: 1001, text: "the node is shutting down")
    package static let handshakeTimedOut = CloseReason(code: 1002, text: "timed out waiting for a request")
    package static let tokenExpired = CloseReason(
        code: 1008, text: "the token has expired or was revoked")
    package static let helloTimedOut = CloseReason(code: 1002, text: "timed out waiting for hello")
    package static let partialMessage = CloseReason(
        code: 1002, text: "timed out waiting for the rest of a message")
    package static let idle = CloseReason(code: 1001, text: "the connection was idle")
    package static let noPong = CloseReason(code: 1001, text: "the peer did not respond to a ping")
    package static let unexpectedBinary = CloseReason(
        code: 1003, text: "this subprotocol requires text messages")
    package static let unexpectedText = CloseReason(
        code: 1003, text: "this subprotocol requires binary messages")
    package static let slowReader = CloseReason(code: 1008, text: "the client reads its events too slowly")
    package static let notReading = CloseReason(code: 1008, text: "the client is not reading its responses")
    package static let buffersFull: CloseReason = CloseReason(
        code: 1013, text: "the node's memory for large messages is in use; try again later")
    package static func tooLarge(limit: Int) -> CloseReason {
        CloseReason(code: 1009, text: "a message exceeds the limit of \(limit) bytes")
    }
    package static func violation(_ text: String) -> CloseReason { CloseReason(code: 1002, text: text) }
}
