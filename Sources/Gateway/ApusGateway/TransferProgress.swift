import NIOCore

/// Shows a client that a large message is moving, so that it can tell a slow link from a dead one.
///
/// A browser observes only whole WebSocket messages, and no client can observe the buffers of a relay.
struct TransferProgress {
    /// The JSON subprotocol in which the node acknowledges partial input, and sends large frames in pieces.
    static let subprotocol: String = "apus.v1.json.progress"
    /// Requests interim HTTP responses. Proxies, which can mishandle those, remove `Connection` options.
    static let connectionOption: String = "apus-progress"
    /// At 100 kbit/s, a piece takes two thirds of a second.
    static let pieceBytesMax: Int = 8 << 10
    private static let interval: TimeAmount = .milliseconds(500)

    private var nextAcknowledgment: NIODeadline?

    /// Records that a part of a message has arrived, and returns whether to acknowledge it.
    mutating func recordInput(now: NIODeadline) -> Bool {
        if let nextAcknowledgment, now < nextAcknowledgment { return false }
        let isFirst = nextAcknowledgment == nil
        nextAcknowledgment = now + Self.interval
        return !isFirst
    }

    /// Splits a frame between characters. The last piece begins with `.`, and each other piece with `+`.
    static func pieces(of json: [UInt8]) -> [[UInt8]] {
        var pieces: [[UInt8]] = []
        var start = 0
        while start < json.count {
            var end = min(start + pieceBytesMax, json.count)
            while end < json.count, UTF8.isContinuation(json[end]) { end += 1 }
            var piece = [UInt8(ascii: end == json.count ? "." : "+")]
            piece.append(contentsOf: json[start..<end])
            pieces.append(piece)
            start = end
        }
        return pieces
    }
}
