#if TLS
import ApusTLS
import ApusTransport
import NIOCore
import NIOSSL
import NIOTLS

/// Secures connections to nodes with swift-nio-ssl. `NodeDialer` looks up this class by name at run time.
package final class NIOSSLClientTLS: ClientTLS {
    private let context: NIOSSLContext

    package init(caFile: String?) throws(HTTPFailure) {
        var configuration = TLSConfiguration.client(caFile: caFile)
        // Use a short timeout, so that `close()` does not wait long for a node that has failed.
        configuration.shutdownTimeout = .milliseconds(250)
        do {
            context = try NIOSSLContext(configuration: configuration)
        } catch {
            throw .tls(TLSProblem.unreadableCAMessage(caFile))
        }
    }

    package func secure(_ channel: any Channel, host: String) -> EventLoopFuture<Void> {
        let check = HostnameCheck(exactly: host)
        let handshake = channel.eventLoop.makePromise(of: Void.self)
        do {
            let name = check == .unnecessary ? nil : host
            let pipeline = channel.pipeline.syncOperations
            try pipeline.addHandler(HandshakeObserver(handshake))
            try pipeline.addHandler(
                NIOSSLClientHandler(context: context, serverHostname: name), position: .first)
        } catch { handshake.fail(error) }
        return handshake.futureResult.flatMap { check.verify(channel) }.flatMapErrorThrowing { error in
            channel.close(promise: nil)
            if let problem = TLSProblem.describe(error) { throw HTTPFailure.tls(problem) }
            throw HTTPFailure.unreachable("the TLS handshake did not complete: \(HTTPFailure.reason(error))")
        }
    }
}

/// Completes a promise with the outcome of the handshake.
private final class HandshakeObserver: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private let promise: EventLoopPromise<Void>

    init(_ promise: EventLoopPromise<Void>) { self.promise = promise }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case TLSUserEvent.handshakeCompleted = event { promise.succeed() }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        promise.fail(error)
        // Translate the error, because later handlers in the pipeline do not know the NIOSSL error types.
        if case NIOSSLError.uncleanShutdown = error {
            return context.fireErrorCaught(HTTPFailure.closedByPeer)
        }
        context.fireErrorCaught(error)
    }

    func handlerRemoved(context: ChannelHandlerContext) { promise.fail(ChannelError.ioOnClosedChannel) }
}
#endif
