/// Limits the active requests of a WebSocket, so that their replies fit into memory (A430). Performs no I/O.
///
/// The size of a reply is unknown until it arrives. Each burst of requests therefore starts with a small
/// window, which small replies widen and large replies narrow.
struct ReplyWindow: Sendable {
    private static let initialReplyBytes: Int = 256 << 10
    private static let requestsMin: Int = 2

    private let bytesMax: Int
    /// The moving average of the sizes of recent replies.
    private var replyBytes: Int = Self.initialReplyBytes

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    func hasRoom(activeCount: Int) -> Bool {
        activeCount < Self.requestsMin || activeCount * replyBytes < bytesMax
    }

    mutating func recordReply(bytes: Int) { replyBytes += (bytes - replyBytes) / 4 }

    /// Doubles the window, so that slow requests delay later ones only briefly.
    mutating func widen() { replyBytes /= 2 }

    mutating func reset() { replyBytes = Self.initialReplyBytes }
}
