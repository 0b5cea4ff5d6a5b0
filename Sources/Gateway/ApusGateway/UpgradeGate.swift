import NIOCore
import NIOHTTP1

/// An HTTP request decoder that can be reset. NIO's decoder stops after an upgrade request, even if the
/// upgrade is declined (as for `Upgrade: h2c`), so a new decoder must take over.
final class RenewableDecoder: ByteToMessageDecoder {
    typealias InboundOut = HTTPServerRequestPart

    private let make: () -> HTTPRequestDecoder
    private var decoder: HTTPRequestDecoder
    private var mustRenew = false
    /// Whether undecoded bytes remain in the buffer.
    private(set) var hasUndecodedBytes = false

    init(_ make: @escaping () -> HTTPRequestDecoder) {
        self.make = make
        decoder = make()
    }

    /// Replaces the decoder before the next read. Call this only between requests.
    func renew() { mustRenew = true }

    private func renewIfNeeded(_ context: ChannelHandlerContext) {
        guard mustRenew else { return }
        mustRenew = false
        decoder.decoderRemoved(context: context)
        decoder = make()
        decoder.decoderAdded(context: context)
    }

    func decoderAdded(context: ChannelHandlerContext) { decoder.decoderAdded(context: context) }
    func decoderRemoved(context: ChannelHandlerContext) { decoder.decoderRemoved(context: context) }

    func decode(context: ChannelHandlerContext, buffer: inout ByteBuffer) throws -> DecodingState {
        renewIfNeeded(context)
        let state = try decoder.decode(context: context, buffer: &buffer)
        hasUndecodedBytes = buffer.readableBytes > 0
        // The response may have been written reentrantly during `decode`.
        return mustRenew && hasUndecodedBytes ? .continue : state
    }

    func decodeLast(
        context: ChannelHandlerContext, buffer: inout ByteBuffer, seenEOF: Bool
    ) throws -> DecodingState {
        renewIfNeeded(context)
        return try decoder.decodeLast(context: context, buffer: &buffer, seenEOF: seenEOF)
    }
}

/// Allows an upgrade on any request of a connection, and keeps serving HTTP if it is declined.
///
/// NIO's upgrade handler examines only the first request, but proxies reuse connections.
final class UpgradeGate: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias InboundOut = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    private let upgrader: any HTTPServerProtocolUpgrader & Sendable
    private let encoder: HTTPResponseEncoder
    private let decoder: RenewableDecoder
    private let decoding: ByteToMessageHandler<RenewableDecoder>
    /// The other handlers to remove on an upgrade.
    private let others: [any RemovableChannelHandler]
    /// Whether the current request asks for an upgrade.
    private var isUpgradeRequested = false
    /// Whether the current request has been read completely.
    private var hasEnded = false

    /// Creates the gate. `decoding` must be the pipeline handler that wraps `decoder`.
    init(
        _ upgrader: any HTTPServerProtocolUpgrader & Sendable, encoder: HTTPResponseEncoder,
        decoder: RenewableDecoder, decoding: ByteToMessageHandler<RenewableDecoder>,
        others: [any RemovableChannelHandler]
    ) {
        self.upgrader = upgrader
        self.encoder = encoder
        self.decoder = decoder
        self.decoding = decoding
        self.others = others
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
            (isUpgradeRequested, hasEnded) = (true, false)
            // NIO's upgrade handler would wait forever if the body never arrived.
            guard !Self.hasBody(head) else { break }
            // Remove the decoder last, because it forwards its leftover bytes to the new handlers.
            let upgrade = HTTPServerUpgradeHandler(
                upgraders: [upgrader], httpEncoder: encoder, extraHTTPHandlers: others + [self, decoding],
                upgradeCompletionHandler: { _ in })
            do { try context.pipeline.syncOperations.addHandler(upgrade, position: .after(self)) } catch {
                return context.fireErrorCaught(error)
            }
        case .end: hasEnded = true
        case .head, .body: break
        }
        context.fireChannelRead(data)
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard isUpgradeRequested, case .end = unwrapOutboundIn(data) else {
            return context.write(data, promise: promise)
        }
        isUpgradeRequested = false
        // A response before the end of the request closes the connection, so it needs no new decoder.
        if hasEnded { decoder.renew() }
        context.write(data, promise: promise)
        guard hasEnded, decoder.hasUndecodedBytes,
            let place = try? context.pipeline.syncOperations.context(handler: decoding)
        else { return }
        // An empty read makes the decoder process its buffered bytes.
        decoding.channelRead(context: place, data: NIOAny(ByteBuffer()))
    }
}
