import ApusProtocol
import NIOCore
import NIOWebSocket

/// Converts between WebSocket frames and the frames of the client protocol, without I/O.
///
/// Outgoing frames are encoded into one buffer, which is written once per batch. NIO's frame encoder would
/// pass each frame through the pipeline separately.
struct WebSocketCodec {
    /// The meaning of a received frame.
    enum Input {
        case nothing
        /// A complete message, with its size as JSON.
        case frame(ClientFrame, bytes: Int)
        /// A message that cannot be decoded. `reply` rejects only its request, if it has an ID.
        case invalid(reply: ServerFrame?, CloseReason)
        case ping([UInt8])
        case pong([UInt8])
        case close(CloseReason)
    }

    /// Whether the client uses CBOR, which is converted to and from JSON here.
    private let isCBOR: Bool
    private let sendsPieces: Bool
    private let messageBytesMax: Int
    private var assembler: MessageAssembler
    /// The fragments of the message that is being read.
    private var message: [UInt8] = []
    private var output: ByteBuffer = ByteBuffer()
    private var outputFrames: Int = 0

    init(subprotocol: String, messageBytesMax: Int) {
        isCBOR = subprotocol == ClientWire.subprotocolCBOR
        sendsPieces = subprotocol == TransferProgress.subprotocol
        self.messageBytesMax = messageBytesMax
        assembler = MessageAssembler(bytesMax: messageBytesMax, expectsMask: true, isBinary: isCBOR)
    }

    var isInsideMessage: Bool { assembler.isInsideMessage }
    var fragmentBytes: Int { message.count }
    var hasOutput: Bool { outputFrames > 0 }
    var hasFullChunk: Bool { output.readableBytes >= OutboundBudget.chunkBytes }

    mutating func receive(_ frame: WebSocketFrame) -> Input {
        let decision = assembler.receive(
            MessageAssembler.Frame(
                opcode: UInt8(webSocketOpcode: frame.opcode), isFinal: frame.fin,
                isMasked: frame.maskKey != nil,
                hasReservedBits: frame.rsv1 || frame.rsv2 || frame.rsv3, byteCount: frame.length))
        switch decision {
        case .message, .lastFragment:
            WebSocketBytes.appendPayload(of: frame, to: &message)
            defer { message.removeAll(keepingCapacity: message.capacity <= BufferBudget.uncountedBytesMax) }
            return decodeMessage()
        case .fragment:
            WebSocketBytes.appendPayload(of: frame, to: &message)
            return .nothing
        case .ping, .pong:
            var payload: [UInt8] = []
            WebSocketBytes.appendPayload(of: frame, to: &payload)
            return decision == .ping ? .ping(payload) : .pong(payload)
        case .peerCloses: return .close(WebSocketBytes.reply(toClose: frame))
        case .close(let reason): return .close(reason)
        }
    }

    /// Frees an incomplete message, after the connection has stopped accepting input.
    mutating func discardFragments() { message = [] }

    private mutating func decodeMessage() -> Input {
        if isCBOR {
            do throws(CBORError) {
                message = try CBORReader.json(from: message, jsonBytesMax: messageBytesMax)
            } catch {
                return .close(
                    error.reason == .tooLarge ? .tooLarge(limit: messageBytesMax) : .violation("\(error)"))
            }
        }
        do throws(FrameError) {
            return .frame(try ClientFrame.decode(message.span), bytes: message.count)
        } catch {
            // Invalid UTF-8 has its own close code, wherever it occurs (RFC 6455 section 7.4.1).
            let code: UInt16 = String(validating: message, as: UTF8.self) == nil ? 1007 : 1002
            return .invalid(
                reply: ClientFrame.rejectionFrame(for: message, error),
                CloseReason(code: code, text: error.description))
        }
    }

    /// Adds a frame to the output, and returns its size.
    mutating func append(_ frame: ServerFrame) throws(JSONError) -> Int {
        var json: [UInt8] = []
        json.reserveCapacity(256)
        frame.sanitized.encode(into: &json)
        if sendsPieces, json.count > TransferProgress.pieceBytesMax { return appendPieces(of: json) }
        guard isCBOR else { return append(opcode: 1, json) }
        var cbor: [UInt8] = []
        cbor.reserveCapacity(json.count)
        // This conversion should not fail, because `sanitized` guarantees valid JSON.
        try CBORWriter.append(json: json.span, to: &cbor)
        return append(opcode: 2, cbor)
    }

    mutating func append(opcode: UInt8, _ payload: [UInt8]) -> Int {
        let before: Int = output.readableBytes
        WebSocketBytes.append(opcode: opcode, payload, to: &output)
        outputFrames += 1
        return output.readableBytes - before
    }

    private mutating func appendPieces(of json: [UInt8]) -> Int {
        let before: Int = output.readableBytes
        for piece in TransferProgress.pieces(of: json) {
            WebSocketBytes.append(opcode: 1, piece, to: &output)
        }
        outputFrames += 1
        return output.readableBytes - before
    }

    mutating func takeOutput() -> (bytes: ByteBuffer, frames: Int) {
        (exchange(&output, with: ByteBuffer()), exchange(&outputFrames, with: 0))
    }
}
