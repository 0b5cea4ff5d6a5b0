import NIOCore
import NIOHTTP1
import Synchronization

/// Reads one request, gets its response from `World`, and writes the response after any injected delay.
///
/// The pipeline buffers further requests until the response is sent, so each connection handles one at a
/// time.
final class CallHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    /// The pipeline event that ends the delay of a response.
    struct Release: Sendable {}

    private struct DelayedResponse {
        let response: World.Response
        let keepAlive: Bool
        let timer: Scheduled<Void>
    }

    private let world: World
    private var head: HTTPRequestHead?
    private var body: [UInt8] = []
    private var delayed: DelayedResponse?

    init(world: World) { self.world = world }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head):
            self.head = head
            body = []
        case .body(let part):
            guard head != nil else { return }
            guard body.count + part.readableBytes <= world.limits.bodyBytesMax else {
                head = nil
                let limit = world.limits.bodyBytesMax
                write(
                    World.refusal(.payloadTooLarge, "the body exceeds the limit of \(limit) bytes"),
                    keepAlive: false, context: context)
                return
            }
            body.append(contentsOf: part.readableBytesView)
        case .end:
            guard let head else { return }
            self.head = nil
            let response = world.respond(to: head, body: String(decoding: body, as: UTF8.self))
            guard response.delayMs > 0 else {
                return write(response, keepAlive: head.isKeepAlive, context: context)
            }
            // Runs on the connection's event loop. The write is skipped if the connection has closed.
            let timer = context.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(response.delayMs)) {
                self.endDelay(context: context)
            }
            delayed = DelayedResponse(response: response, keepAlive: head.isKeepAlive, timer: timer)
            let channel = context.channel
            world.delayedChannels.withLock { $0[ObjectIdentifier(channel)] = channel }
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is Release {
            endDelay(context: context)
        } else {
            context.fireUserInboundEventTriggered(event)
        }
    }

    private func endDelay(context: ChannelHandlerContext) {
        guard let pending = delayed.take() else { return }
        pending.timer.cancel()
        let channel = ObjectIdentifier(context.channel)
        world.delayedChannels.withLock { $0[channel] = nil }
        write(pending.response, keepAlive: pending.keepAlive, context: context)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    private func write(_ response: World.Response, keepAlive: Bool, context: ChannelHandlerContext) {
        guard context.channel.isActive else { return }
        var head = HTTPResponseHead(version: .http1_1, status: response.status)
        head.headers.add(name: "Content-Type", value: "application/json")
        // 204 and 304 never have a body (RFC 9110, section 6.4.1).
        let hasBody = response.status.mayHaveResponseBody
        if hasBody { head.headers.add(name: "Content-Length", value: "\(response.json.count)") }
        if !keepAlive { head.headers.add(name: "Connection", value: "close") }
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if hasBody {
            context.write(
                wrapOutboundOut(.body(.byteBuffer(ByteBuffer(bytes: response.json)))), promise: nil)
        }
        let written = context.writeAndFlush(wrapOutboundOut(.end(nil)))
        if !keepAlive {
            written.assumeIsolated().whenComplete { _ in context.close(promise: nil) }
        }
    }
}
