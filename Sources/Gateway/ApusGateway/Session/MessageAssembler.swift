/// Validates WebSocket frames against RFC 6455, and tracks fragmented messages and their size. The caller
/// buffers the payloads.
package struct MessageAssembler: Sendable {
    /// The header fields of a frame.
    package struct Frame: Hashable, Sendable {
        package var opcode: UInt8
        package var isFinal: Bool
        package var isMasked: Bool
        package var hasReservedBits: Bool
        package var byteCount: Int
    }

    package enum Decision: Hashable, Sendable {
        /// The frame is a whole message.
        case message
        /// The frame is a fragment, which the caller must buffer.
        case fragment
        /// The frame completes the buffered message.
        case lastFragment
        /// The caller must send a pong with the same payload.
        case ping
        case pong
        /// The peer sent a close frame.
        case peerCloses
        case close(CloseReason)
    }

    private let bytesMax: Int
    /// Whether incoming frames must be masked: `true` on a server and `false` on a client (RFC 6455 section
    /// 5.1).
    private let expectsMask: Bool
    /// The subprotocol's data opcode: 1 for text, 2 for binary.
    private let dataOpcode: UInt8
    private var joinedBytes: Int?

    package init(bytesMax: Int, expectsMask: Bool, isBinary: Bool = false) {
        self.bytesMax = bytesMax
        dataOpcode = isBinary ? 2 : 1
        self.expectsMask = expectsMask
    }

    package var isInsideMessage: Bool { joinedBytes != nil }

    package mutating func receive(_ frame: Frame) -> Decision {
        guard frame.isMasked == expectsMask else {
            return .close(
                .violation(
                    expectsMask ? "a client's frames must be masked" : "a server's frames must not be masked")
            )
        }
        guard !frame.hasReservedBits else { return .close(.violation("a reserved bit is set")) }
        if frame.opcode >= 8, !frame.isFinal || frame.byteCount > 125 {
            return .close(.violation("a control frame must be at most 125 bytes and not fragmented"))
        }
        switch frame.opcode {
        case 0: return handleContinuation(frame)
        case dataOpcode:
            guard joinedBytes == nil else {
                return .close(.violation("a new message started inside a fragmented message"))
            }
            guard frame.byteCount <= bytesMax else { return .close(.tooLarge(limit: bytesMax)) }
            guard !frame.isFinal else { return .message }
            joinedBytes = frame.byteCount
            return .fragment
        case 1: return .close(.unexpectedText)
        case 2: return .close(.unexpectedBinary)
        case 8: return .peerCloses
        case 9: return .ping
        case 10: return .pong
        default: return .close(.violation("unknown opcode \(frame.opcode)"))
        }
    }

    private mutating func handleContinuation(_ frame: Frame) -> Decision {
        guard let joined = joinedBytes else {
            return .close(.violation("a continuation frame arrived without a first frame"))
        }
        guard frame.byteCount <= bytesMax - joined else { return .close(.tooLarge(limit: bytesMax)) }
        joinedBytes = frame.isFinal ? nil : joined + frame.byteCount
        return frame.isFinal ? .lastFragment : .fragment
    }
}
