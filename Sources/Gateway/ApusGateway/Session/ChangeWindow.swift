/// Tracks how many bytes of change events a WebSocket client has received. Performs no I/O.
///
/// Buffers in the kernel and in proxies hide a slow link from the node. A ping travels behind the events, and
/// every WebSocket client echoes its payload, which here is the number of bytes before it.
package struct ChangeWindow: Sendable {
    /// It is below `bytesMax`, so a full window always has a ping whose pong reopens it.
    private static let pingIntervalBytes: UInt64 = 8 << 10
    private static let bytesMax: UInt64 = 16 << 10

    private(set) var sentBytes: UInt64 = 0
    private var lastPing: UInt64?
    /// Nil until the first pong, so that a client that ignores pings is never blocked.
    private var receivedBytes: UInt64?

    /// Records an event, and returns the pings to send before and after it.
    mutating func recordEvent(bytes: Int) -> (before: UInt64?, after: UInt64?) {
        let start = sentBytes
        sentBytes += UInt64(bytes)
        guard sentBytes - (lastPing ?? 0) >= Self.pingIntervalBytes else { return (nil, nil) }
        let isFirst = lastPing == nil
        lastPing = sentBytes
        return (isFirst ? start : nil, sentBytes)
    }

    /// Records a pong. A client may answer only its latest ping, so any other payload confirms everything.
    mutating func recordPong(_ mark: UInt64?) {
        guard let lastPing else { return }
        receivedBytes = min(mark ?? lastPing, lastPing)
    }

    /// Whether the window is full, and the event that ended at `mark` is still on its way.
    func isBlocked(after mark: UInt64) -> Bool {
        guard let receivedBytes else { return false }
        return mark > receivedBytes && sentBytes - receivedBytes > Self.bytesMax
    }
}
