import NIOCore
import NIOHTTP1

/// An HTTP request decoder that can be reset. NIO's decoder stops after an upgrade request, even if the
/// upgrade is declined (as for `Upgrade: h2c`), so a new decoder must take over.
final class ResettableDecoder: ByteToMessageDecoder {
    typealias InboundOut = HTTPServerRequestPart

    private let makeDecoder: () -> HTTPRequestDecoder
    private var decoder: HTTPRequestDecoder
    private var needsReset = false
    /// Whether undecoded bytes remain in the buffer.
    private(set) var hasUndecodedBytes = false

    init(_ make: @escaping () -> HTTPRequestDecoder) {
        self.makeDecoder = make
        decoder = make()
    }

    /// Replaces the decoder before the next read. Call this only between requests.
    func reset() { needsReset = true }

    private func resetIfNeeded(_ context: ChannelHandlerContext) {
        guard needsReset else { return }
        needsReset = false
        decoder.decoderRemoved(context: context)
        decoder = makeDecoder()
        decoder.decoderAdded(context: context)
    }

    func decoderAdded(context: ChannelHandlerContext) { decoder.decoderAdded(context: context) }
    func decoderRemoved(context: ChannelHandlerContext) { decoder.decoderRemoved(context: context) }

    func decode(context: ChannelHandlerContext, buffer: inout ByteBuffer) throws -> DecodingState {
        resetIfNeeded(context)
        let state = try decoder.decode(context: context, buffer: &buffer)
        hasUndecodedBytes = buffer.readableBytes > 0
        // If a response written during `decode` requested a reset, decode the remaining bytes with the new
        // decoder.
        return needsReset && hasUndecodedBytes ? .continue : state
    }

    func decodeLast(
        context: ChannelHandlerContext, buffer: inout ByteBuffer, seenEOF: Bool
    ) throws -> DecodingState {
        resetIfNeeded(context)
        return try decoder.decodeLast(context: context, buffer: &buffer, seenEOF: seenEOF)
    }
}

/// Accepts a WebSocket upgrade on any request of a connection, and keeps serving HTTP if the upgrade is
/// declined.
///
/// NIO's upgrade handler examines only the first request, which is not enough because proxies reuse
/// connections.
final class UpgradeGate: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias InboundOut = HTTPServerRequestPart

    private let upgrader: any HTTPServerProtocolUpgrader & Sendable
    private let encoder: HTTPResponseEncoder
    private let decoder: ResettableDecoder
    private let decoderHandler: ByteToMessageHandler<ResettableDecoder>
    /// The other handlers to remove on an upgrade.
    private let otherHandlers: [any RemovableChannelHandler]
    /// Whether the current request asks for an upgrade.
    private var isUpgradeRequested = false
    /// Whether the current request has been read completely.
    private var isRequestComplete = false

    /// Creates the gate. `decoding` must be the pipeline handler that wraps `decoder`.
    init(
        _ upgrader: any HTTPServerProtocolUpgrader & Sendable, encoder: HTTPResponseEncoder,
        decoder: ResettableDecoder, decoding: ByteToMessageHandler<ResettableDecoder>,
        others: [any RemovableChannelHandler]
    ) {
        self.upgrader = upgrader
        self.encoder = encoder
        self.decoder = decoder
        self.decoderHandler = decoding
        self.otherHandlers = others
    }

    private static func requestsUpgrade(_ head: HTTPRequestHead) -> Bool {
        head.method == .CONNECT
            || head.headers["upgrade"].contains { !$0.isEmpty }
                && head.headers[canonicalForm: "connection"].contains { $0.lowercased() == "upgrade" }
    }

    private static func hasBody(_ head: HTTPRequestHead) -> Bool {
        head.headers.contains(name: "transfer-encoding")
            || head.headers.first(name: "content-length").map { $0 != "0" } ?? false
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head) where Self.requestsUpgrade(head):
            isUpgradeRequested = true
            isRequestComplete = false
            // Do not upgrade a request with a body. NIO's handler would wait forever if the body never
            // arrived.
            guard !Self.hasBody(head) else { break }
            // Remove the decoder last, because it forwards its leftover bytes to the new handlers.
            let upgrade = HTTPServerUpgradeHandler(
                upgraders: [upgrader], httpEncoder: encoder,
                extraHTTPHandlers: otherHandlers + [self, decoderHandler],
                upgradeCompletionHandler: { _ in })
            do {
                try context.pipeline.syncOperations.addHandler(upgrade, position: .after(self))
            } catch {
                return context.fireErrorCaught(error)
            }
        case .end: isRequestComplete = true
        case .head, .body: break
        }
        context.fireChannelRead(data)
    }

    /// Continues decoding HTTP if the response declined an upgrade.
    func responseEnded(_ context: ChannelHandlerContext) {
        guard isUpgradeRequested else { return }
        isUpgradeRequested = false
        // Reset the decoder only if the request was fully read. Otherwise the connection is about to close.
        if isRequestComplete { decoder.reset() }
        guard isRequestComplete, decoder.hasUndecodedBytes,
            let place = try? context.pipeline.syncOperations.context(handler: decoderHandler)
        else { return }
        // An empty read makes the decoder process its buffered bytes.
        decoderHandler.channelRead(context: place, data: NIOAny(ByteBuffer()))
    }
}
