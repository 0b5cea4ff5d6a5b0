import NIOCore
import TLSStream

/// TLS of one connection: bytes of the application on one side, ciphertext on the other.
package final class TLSHandler: ChannelDuplexHandler {
    package typealias InboundIn = ByteBuffer
    package typealias InboundOut = ByteBuffer
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    package struct Failure: Error {
        package var sentence: String
        /// Nothing of the application was sent.
        package var isOfHandshake: Bool
    }

    private let session: TLSSession
    /// What is written before the handshake has ended.
    private var early: [(bytes: ByteBuffer, promise: EventLoopPromise<Void>?)] = []
    private var isFlushed = false
    private var isOver = false
    /// The other side has said that it sends nothing more.
    private var hasSaidAll = false
    /// How long a client may take for its handshake; nil at a client, which has times of its own.
    private let handshakeLimit: TimeAmount?
    private var timer: Scheduled<Void>?

    /// - Parameter limit: of the handshake, for a server; nil for a client.
    package init(_ session: TLSSession, servingWithin limit: TimeAmount? = nil) {
        self.session = session
        handshakeLimit = limit
    }

    package func handlerAdded(context: ChannelHandlerContext) {
        if let handshakeLimit {
            let channel = context.channel
            timer = context.eventLoop.scheduleTask(in: handshakeLimit) { channel.close(promise: nil) }
        }
        if context.channel.isActive { secure(context) }
    }

    package func handlerRemoved(context: ChannelHandlerContext) { timer?.cancel() }

    package func channelActive(context: ChannelHandlerContext) {
        secure(context)
        context.fireChannelActive()
    }

    private func secure(_ context: ChannelHandlerContext) {
        guard !session.isEstablished, !isOver else { return }
        let progress = session.handshake()
        send(context, nil)
        context.flush()
        switch progress {
        case .waiting: break
        case .failed: fail(context, TLSFault.sentence(of: session.handle), isOfHandshake: true)
        case .done:
            timer?.cancel()
            timer = nil
            let early = early
            self.early = []
            for (bytes, promise) in early { encrypt(bytes, context, promise) }
            if isFlushed { context.flush() }
        }
    }

    // MARK: From the other side

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isOver, !hasSaidAll else { return }
        unwrapInboundIn(data).withUnsafeReadableBytes { session.receive($0) }
        if !session.isEstablished { secure(context) }
        while session.isEstablished, !isOver, !hasSaidAll {
            var buffer = context.channel.allocator.buffer(capacity: Self.recordBytes)
            var reading = TLSSession.Reading.nothing
            buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: Self.recordBytes) { space in
                reading = session.read(into: space)
                return if case .bytes(let count) = reading { count } else { 0 }
            }
            switch reading {
            case .bytes: context.fireChannelRead(wrapInboundOut(buffer))
            case .nothing:
                // A renewed key is answered, but not for somebody who asks for one after the other and reads
                // nothing.
                guard session.output.isEmpty || context.channel.isWritable else {
                    return fail(context, "the peer is not reading", isOfHandshake: false)
                }
                send(context, nil)
                return context.flush()
            case .closed where handshakeLimit != nil:
                // A client that has said all may still read its answer.
                hasSaidAll = true
                context.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
            case .closed:
                isOver = true
                context.close(promise: nil)
            case .failed:
                fail(context, TLSFault.sentence(of: session.handle), isOfHandshake: false)
            }
        }
    }

    private static let recordBytes = 16 << 10

    package func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        // Told already.
        if case ChannelEvent.inputClosed = event, hasSaidAll { return }
        context.fireUserInboundEventTriggered(event)
    }

    package func channelInactive(context: ChannelHandlerContext) {
        // Without the other side's word that this is the end, an answer may have been cut short by somebody
        // else.
        if !isOver {
            fail(context, "closed by the peer", isOfHandshake: !session.isEstablished)
        }
        for (_, promise) in early { promise?.fail(ChannelError.ioOnClosedChannel) }
        early = []
        context.fireChannelInactive()
    }

    private func fail(_ context: ChannelHandlerContext, _ sentence: String, isOfHandshake: Bool) {
        guard !isOver else { return }
        isOver = true
        context.fireErrorCaught(Failure(sentence: sentence, isOfHandshake: isOfHandshake))
        context.close(promise: nil)
    }

    // MARK: To the other side

    package func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let bytes = unwrapOutboundIn(data)
        guard session.isEstablished else { return early.append((bytes, promise)) }
        encrypt(bytes, context, promise)
    }

    package func flush(context: ChannelHandlerContext) {
        isFlushed = true
        if session.isEstablished { context.flush() }
    }

    package func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if !isOver {
            isOver = true
            session.shutdown()
            send(context, nil)
            context.flush()
        }
        context.close(mode: mode, promise: promise)
    }

    private func encrypt(
        _ bytes: ByteBuffer, _ context: ChannelHandlerContext, _ promise: EventLoopPromise<Void>?
    ) {
        // Record by record: OpenSSL keeps as much memory as it has ever held at once, and wipes all of it
        // each time.
        var rest = bytes
        while let record = rest.readSlice(length: min(rest.readableBytes, Self.recordBytes)),
            record.readableBytes > 0
        {
            guard record.withUnsafeReadableBytes({ session.write($0) }) else {
                promise?.fail(ChannelError.ioOnClosedChannel)
                return fail(context, "TLS encryption failed", isOfHandshake: false)
            }
            if rest.readableBytes > 0 { send(context, nil) }
        }
        send(context, promise)
    }

    /// Hands on the ciphertext that has gathered.
    private func send(_ context: ChannelHandlerContext, _ promise: EventLoopPromise<Void>?) {
        let output = session.output
        guard !output.isEmpty else {
            promise?.succeed()
            return
        }
        let bytes = context.channel.allocator.buffer(bytes: output)
        session.clearOutput()
        context.write(wrapOutboundOut(bytes), promise: promise)
    }
}
