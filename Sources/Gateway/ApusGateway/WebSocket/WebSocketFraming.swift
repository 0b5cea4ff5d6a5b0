import ApusProtocol
import NIOCore
import NIOHTTP1
import NIOWebSocket

/// Wraps NIO's frame decoder to track whether a frame is partially received, so that the connection can time
/// out if the rest never arrives.
final class BoundaryFrameDecoder: ByteToMessageDecoder {
    typealias InboundOut = WebSocketFrame

    private let decoder: WebSocketFrameDecoder
    private(set) var isInsideFrame = false
    /// The size of the partially received frame.
    private(set) var bufferedBytes: Int = 0
    /// Set this when the connection closes, so that it no longer buffers frames.
    var discardsInput: Bool = false

    init(frameBytesMax: Int) { decoder = WebSocketFrameDecoder(maxFrameSize: frameBytesMax) }

    func decode(context: ChannelHandlerContext, buffer: inout ByteBuffer) throws -> DecodingState {
        guard !discardsInput else {
            buffer.moveReaderIndex(to: buffer.writerIndex)
            return .needMoreData
        }
        let hadBytes = buffer.readableBytes > 0
        let state = try decoder.decode(context: context, buffer: &buffer)
        isInsideFrame = state == .needMoreData && (isInsideFrame || hadBytes)
        bufferedBytes = buffer.readableBytes
        return state
    }

    func decodeLast(
        context: ChannelHandlerContext, buffer: inout ByteBuffer, seenEOF: Bool
    ) throws -> DecodingState {
        // Any remaining bytes are an incomplete frame, which can be dropped.
        .needMoreData
    }
}

/// Stateless helpers that encode frames and unmask payloads.
enum WebSocketBytes {
    /// Appends an unfragmented, unmasked server frame to `buffer`.
    static func append(opcode: UInt8, _ payload: [UInt8], to buffer: inout ByteBuffer) {
        buffer.reserveCapacity(minimumWritableBytes: 10 + payload.count)
        buffer.writeInteger(0x80 | opcode)
        switch payload.count {
        case 0..<126: buffer.writeInteger(UInt8(payload.count))
        case 126...Int(UInt16.max):
            buffer.writeInteger(126 as UInt8)
            buffer.writeInteger(UInt16(payload.count))
        default:
            buffer.writeInteger(127 as UInt8)
            buffer.writeInteger(UInt64(payload.count))
        }
        buffer.writeBytes(payload)
    }

    /// Returns the reason with which to respond to a client's close frame (RFC 6455 sections 5.5.1 and 7.4).
    static func reply(toClose frame: WebSocketFrame) -> CloseReason {
        var payload = frame.unmaskedData
        guard payload.readableBytes > 0 else { return .normal }
        switch payload.readInteger(as: UInt16.self) ?? 0 {
        case 1000...1003, 1007...1014, 3000...4999:
            let isText = String(validating: payload.readableBytesView, as: UTF8.self) != nil
            return isText ? .normal : .violation("the close reason is not UTF-8")
        default: return .violation("the close code is invalid")
        }
    }

    /// Appends the unmasked payload of a client's frame to `bytes` (RFC 6455 section 5.3).
    static func appendPayload(of frame: WebSocketFrame, to bytes: inout [UInt8]) {
        let start = bytes.count
        frame.data.withUnsafeReadableBytes { bytes.append(contentsOf: $0) }
        guard let mask = frame.maskKey else { return }
        let key = (mask[0], mask[1], mask[2], mask[3])
        var index = start
        while index + 4 <= bytes.count {
            bytes[index] ^= key.0
            bytes[index + 1] ^= key.1
            bytes[index + 2] ^= key.2
            bytes[index + 3] ^= key.3
            index += 4
        }
        for (offset, place) in (index..<bytes.count).enumerated() { bytes[place] ^= mask[offset] }
    }
}

/// Accepts WebSocket upgrades and installs the WebSocket handlers. NIO performs the handshake.
final class WebSocketUpgrader: HTTPServerProtocolUpgrader, Sendable {
    let supportedProtocol = "websocket"
    let requiredUpgradeHeaders: [String] = []
    private let handshake: NIOWebSocketServerUpgrader
    private let start: @Sendable (any Channel, _ subprotocol: String, _ token: String?) throws -> Void

    /// `start` is called on the event loop of an upgraded connection to add its handlers.
    init(
        configuration: GatewayConfiguration,
        start: @escaping @Sendable (any Channel, _ subprotocol: String, _ token: String?) throws -> Void
    ) {
        self.start = start
        handshake = NIOWebSocketServerUpgrader(
            shouldUpgrade: { channel, head in
                let head = head.inOriginForm
                let received = RequestHeaders(head.headers)
                let isPath = head.uri == ClientWire.path || head.uri.hasPrefix(ClientWire.path + "?")
                guard head.method == .GET, isPath, !configuration.origins.rejects(received),
                    configuration.hostRejection(of: received) == nil,
                    let spoken = Self.selectSubprotocol(head.headers)
                else { return channel.eventLoop.makeSucceededFuture(nil) }
                var headers = HTTPHeaders()
                if head.headers.contains(name: "sec-websocket-protocol") {
                    headers.add(name: "sec-websocket-protocol", value: spoken)
                }
                return channel.eventLoop.makeSucceededFuture(headers)
            },
            upgradePipelineHandler: { channel, _ in channel.eventLoop.makeSucceededFuture(()) })
    }

    /// Returns the supported subprotocol that the client offers, preferring JSON, or `nil` if there is no
    /// match. If the client offers none, returns JSON.
    private static func selectSubprotocol(_ headers: HTTPHeaders) -> String? {
        let spoken: [String] = [
            TransferProgress.subprotocol, ClientWire.subprotocol, ClientWire.subprotocolCBOR,
        ]
        let offered = headers[canonicalForm: "sec-websocket-protocol"]
        return offered.isEmpty ? ClientWire.subprotocol : spoken.first { offered.contains($0[...]) }
    }

    func buildUpgradeResponse(
        channel: any Channel, upgradeRequest: HTTPRequestHead, initialResponseHeaders: HTTPHeaders
    ) -> EventLoopFuture<HTTPHeaders> {
        handshake.buildUpgradeResponse(
            channel: channel, upgradeRequest: upgradeRequest, initialResponseHeaders: initialResponseHeaders)
    }

    func upgrade(context: ChannelHandlerContext, upgradeRequest: HTTPRequestHead) -> EventLoopFuture<Void> {
        let channel = context.channel
        let spoken = Self.selectSubprotocol(upgradeRequest.headers) ?? ""
        return context.eventLoop.makeCompletedFuture {
            let headers = RequestHeaders(upgradeRequest.headers)
            try start(channel, spoken, HTTPExchange.accessToken(upgradeRequest, headers))
        }
    }
}
