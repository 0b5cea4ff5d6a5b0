import NIOCore
import NIOHTTP2

/// Corrects two behaviors of the libraries on an HTTP/2 connection.
///
/// - NIOHTTP2 reports the streams that a GOAWAY frame excludes as cancelled. This handler reports them as
///   refused, because the server has not processed them (RFC 9113 section 8.7).
/// - async-http-client keeps using a connection after a timeout, even if the network has dropped it. This
///   handler retires a silent connection when a request on it is abandoned. Other open streams can finish.
final class HTTP2Monitor: ChannelDuplexHandler {
    typealias InboundIn = HTTP2Frame
    typealias InboundOut = HTTP2Frame
    typealias OutboundIn = HTTP2Frame

    private var lastProcessedStreamID: HTTP2StreamID = .maxID
    /// The time until which the connection is presumed healthy, based on the last received frame.
    private var aliveUntil: NIODeadline = .distantPast

    static func install(on channel: any Channel) -> EventLoopFuture<Void> {
        channel.eventLoop.makeCompletedFuture {
            let pipeline = channel.pipeline.syncOperations
            try pipeline.addHandler(
                HTTP2Monitor(), position: .after(pipeline.handler(type: NIOHTTP2Handler.self)))
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        aliveUntil = .now() + .milliseconds(100)
        if case .goAway(let last, _, _) = unwrapInboundIn(data).payload { lastProcessedStreamID = last }
        context.fireChannelRead(data)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard let closed = event as? StreamClosedEvent, closed.streamID > lastProcessedStreamID else {
            return context.fireUserInboundEventTriggered(event)
        }
        context.fireUserInboundEventTriggered(
            StreamClosedEvent(streamID: closed.streamID, reason: .refusedStream))
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        switch unwrapOutboundIn(data).payload {
        case .headers: aliveUntil = .distantPast
        case .rstStream where aliveUntil < .now():
            // Simulate a GOAWAY, so that the pool opens a new connection and closes this one after its last
            // stream.
            let payload = HTTP2Frame.FramePayload.goAway(
                lastStreamID: .maxID, errorCode: .noError, opaqueData: nil)
            context.fireChannelRead(wrapInboundOut(HTTP2Frame(streamID: .rootStream, payload: payload)))
        default: break
        }
        context.write(data, promise: promise)
    }
}
