import ApusProtocol
import NIOCore
import NIOHTTP1

/// Serves the HTTP requests of one connection on its event loop, by performing the I/O that
/// `HTTPConnectionState` requests. The preceding `RequestSequencer` buffers pipelined requests.
/// `HTTPAdmission` checks each request, and `HTTPRouter` performs it.
final class HTTPConnectionHandler: ChannelInboundHandler, RemovableChannelHandler, ReviewedConnection,
    TokenHolder
{
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart
    typealias State = HTTPConnectionState<HTTPExchange, any StreamedBody>

    private static let chunkBytes: Int = 256 << 10

    let gateway: GatewayContext
    let inbox: LoopWorkQueue
    private let activity: ActivityHandler
    private let sequencer: RequestSequencer
    /// Whether the connection is over the node's limit. It then serves only one probe or operator request.
    let isExcess: Bool
    /// Called after each response, before the next request is received.
    var onResponseEnd: (ChannelHandlerContext) -> Void = { _ in }
    private(set) var context: ChannelHandlerContext?
    private(set) var state: State = State()
    private var exchangeCount: UInt64 = 0
    /// Credentials with only the client's address. Each request adds its token to a copy.
    private var peer = ClientAuth(from: nil, token: nil)
    var pendingDeliveries: Int = 0
    var review: AccessReview?
    /// Covers the input that belongs to no exchange yet: a partial head, or pipelined requests.
    private var input: BufferReservation = BufferReservation()
    /// Covers `unwrittenBytes`, and at least the `bufferBytes` of the current stream.
    private var output: BufferReservation = BufferReservation()
    /// The part of the current response that the socket has not accepted.
    private var unwrittenBytes: Int = 0

    init(
        gateway: GatewayContext, inbox: LoopWorkQueue, activity: ActivityHandler, sequencer: RequestSequencer,
        isExcess: Bool
    ) {
        self.isExcess = isExcess
        self.gateway = gateway
        self.inbox = inbox
        self.activity = activity
        self.sequencer = sequencer
    }

    /// The fully received request that is waiting for its response, if any.
    var pendingExchange: HTTPExchange? {
        if case .answering(let exchange) = state.phase { exchange } else { nil }
    }

    var currentExchange: HTTPExchange? {
        if case .receiving(let exchange) = state.phase { exchange } else { pendingExchange }
    }

    private var stream: (any StreamedBody)? {
        if case .streaming(let body, _) = state.phase { body } else { nil }
    }

    var clientAddress: String { context?.remoteAddress?.ipAddress ?? "" }

    func isPending(_ exchange: HTTPExchange) -> Bool { pendingExchange === exchange }
    func admission(_ exchange: HTTPExchange) -> HTTPAdmission { .init(exchange: exchange, connection: self) }
    private func router(_ exchange: HTTPExchange) -> HTTPRouter {
        .init(exchange: exchange, connection: self)
    }

    // MARK: Life cycle

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        peer = ClientAuth(from: context.remoteAddress, token: nil)
        if gateway.access.policy.requiresTokens { inbox.tokenWatch.add(self) }
        // `unowned` is safe: `handlerRemoved` replaces these closures on a close or an upgrade.
        activity.activity = { [unowned self] in self.state.activity(hasUnfinishedBytes: $0) }
        activity.timer.onClose = { [unowned self] _ in self.apply(self.state.deadlinePassed()) }
        activity.timer.onPing = { [unowned self] in
            if self.stream?.acceptsComment == true { self.write(EventStream.keepAliveComment, units: 0) }
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        onResponseEnd = { _ in }
        releaseResources()
        activity.activity = { _ in .handshake }
        // Until the WebSocket handler is added, a timeout closes the channel directly.
        let channel = context.channel
        activity.timer.onClose = { _ in channel.close(promise: nil) }
        activity.timer.onPing = {}
    }

    func channelInactive(context: ChannelHandlerContext) {
        releaseResources()
        context.fireChannelInactive()
    }

    private func releaseResources() {
        review?.close()
        inbox.tokenWatch.remove(self)
        (input, output) = (BufferReservation(), BufferReservation())
        switch state.close() {
        case .answering(let exchange): exchange.abandon(at: gateway.service)
        case .streaming(let stream, _): stream.end()
        default: break
        }
    }

    private func apply(_ action: State.Action) {
        guard let context else { return }
        switch action {
        case .nothing: break
        case .readNextRequest:
            sequencer.resume()
            // `resume()` may have processed a WebSocket upgrade, which removes this handler.
            guard self.context != nil else { return }
            activity.timer.record(state.activity(hasUnfinishedBytes: activity.unfinishedBytes > 0))
        case .close:
            // Resume reading, because a TLS shutdown waits for the client's reply.
            sequencer.discardInput()
            context.close(promise: nil)
        case .linger:
            sequencer.discardInput()
            context.close(mode: .output, promise: nil)
            context.channel.close(after: gateway.configuration.linger)
        case .endStream: endStream(.moved)
        case .rejectSlowRequest:
            respond(GatewayResponse(ActorError(.requestTimeout, CloseReason.partialMessage.text)))
            context.channel.close(after: gateway.configuration.linger)
        case .abort:
            releaseResources()
            context.close(promise: nil)
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        switch event {
        case is GatewayStopping: apply(state.stop())
        case is ConnectionEvicted:
            respond(.connectionLimitReached(gateway.configuration.connectionsMax))
            apply(.abort)
        case ChannelEvent.inputClosed:
            apply(state.inputClosed(waitsIndefinitely: pendingExchange?.awaitsCompletion ?? false))
        default: context.fireUserInboundEventTriggered(event)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let failure = error as? HTTPParserError {
            if pendingExchange == nil { respond(GatewayResponse(ActorError(failure, gateway.configuration))) }
        } else if error is IOError || error is ChannelError {
            // Close only on I/O errors. A failed WebSocket upgrade is served as an ordinary request.
            apply(.abort)
        }
    }

    func checkToken() {
        if let exchange = pendingExchange { return admission(exchange).checkToken() }
        if let stream, gateway.access.rejects(stream.credentials) { endStream(.tokenUnknown) }
    }

    var currentCredentials: ClientAuth? { pendingExchange?.credentials ?? stream?.credentials }
    var connectionID: ConnectionID? { nil }

    func end(_ holder: PermitHolder, with error: ActorError) {
        if let exchange = pendingExchange {
            exchange.abandon(at: gateway.service)
            respond(GatewayResponse(error))
        } else {
            endStream(error)
        }
    }

    // MARK: Requests

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch (unwrapInboundIn(data), state.phase) {
        case (.head(let head), .idle): begin(head)
        case (.body(let part), .receiving(let exchange)):
            if let rejection = admission(exchange).admitPart(bytes: part.readableBytes) {
                return respond(rejection)
            }
            exchange.checksums?.update(part)
            exchange.body.writeImmutableBuffer(part)
            exchange.upload?.sendNextPart(exchange, self)
        case (.end, .receiving(let exchange)):
            activity.messageEnded()
            sequencer.pause()
            state.endRequest()
            router(exchange).perform()
            activity.timer.record(state.activity(hasUnfinishedBytes: false))
        default:
            // Discard input while draining, or after an early response.
            break
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        context.fireChannelReadComplete()
        switch state.phase {
        case .idle:
            guard !input.resize(to: activity.unfinishedBytes, .input, in: gateway.buffers) else { return }
            respond(GatewayResponse(.buffersFull))
        case .answering, .streaming, .finishing(lingers: false):
            if !input.resize(to: activity.unfinishedBytes, .input, in: gateway.buffers) { apply(.abort) }
        case .receiving(let exchange):
            let isDue = exchange.progress?.recordInput(now: context.eventLoop.now)
            if isDue == true, context.channel.isWritable { sendContinue() }
        case .finishing, .draining, .closed: break
        }
    }

    private func begin(_ head: HTTPRequestHead) {
        exchangeCount += 1
        let exchange = HTTPExchange(number: exchangeCount, head: head, from: peer, gateway: gateway)
        state.beginRequest(exchange)
        input = BufferReservation()
        if let rejection = admission(exchange).admitHead() { return respond(rejection) }
        if exchange.expectsContinue { sendContinue() }
    }

    private func sendContinue() {
        let head = HTTPResponseHead(version: .http1_1, status: .continue)
        context?.writeAndFlush(wrapOutboundOut(.head(head)), promise: nil)
    }

    // MARK: Responses

    func receive(_ delivery: Delivery) {
        let isIntercepted = review?.intercept(delivery) ?? false
        if isIntercepted { return }
        if case .verdict(let verdict, let then) = delivery { return then.value(verdict) }
        if case .result(let result, let then) = delivery { return then.value(result) }
        if let exchange = pendingExchange { return router(exchange).receive(delivery) }
        switch stream?.receive(delivery) {
        case nil:
            if case .event = delivery, (stream as? EventStream)?.hasFullChunk == true { batchEnded() }
        case .over(let error): endStream(error)
        case .tooSlow: apply(.abort)
        }
    }

    /// Writes the response to the current request. The connection closes afterwards if `closing` is true, or
    /// if the request is incomplete.
    func respond(_ answer: GatewayResponse, closing: Bool = false) {
        guard let socket = activity.context else { return }
        let exchange = currentExchange
        let keepAlive: Bool = exchange?.keepAlive == true && !isExcess && !gateway.drainTracker.hasBegun
        guard state.beginResponse(keepAlive: keepAlive, closing: closing) else { return }
        var answer = exchange?.mcpCall?.result(from: answer) ?? answer.adapted(to: exchange)
        if answer.status == .unauthorized, let exchange, exchange.route == .success(.mcp) {
            answer.challenge = gateway.configuration.mcp?.signIn?.challenge(for: exchange.mcpHeaders)
        }
        // Only a read can be rejected at this point. Any other request has taken effect.
        if answer.body.count > Self.chunkBytes, exchange?.method == .GET,
            !gateway.buffers.hasRoom(for: answer.body.count, .output)
        {
            answer = GatewayResponse(.buffersFull)
        }
        gateway.requestLog?.add(exchange, status: answer.status, body: answer.body)
        sequencer.pause()
        var rest = answer.encoded(for: exchange, keepAlive: state.isReusable)
        unwrittenBytes = rest.readableBytes
        // Write a large response in chunks, so that each chunk restarts the write timeout of a slow reader.
        while rest.readableBytes > Self.chunkBytes, let chunk = rest.readSlice(length: Self.chunkBytes) {
            let timer = activity.timer
            socket.write(NIOAny(chunk)).assumeIsolated().whenSuccess { timer.recordWriteProgress() }
        }
        finishResponse(after: socket.writeAndFlush(NIOAny(rest)))
    }

    /// Waits for the final write before starting the next request, so that responses cannot pile up.
    private func finishResponse(after write: EventLoopFuture<Void>) {
        review?.remove(.request(exchangeCount))
        review?.remove(.subscription(exchangeCount))
        write.assumeIsolated().whenComplete { result in
            if case .success = result { self.responseWritten() } else { self.apply(.abort) }
        }
        // Start the write timeout only if the write did not complete immediately.
        guard case .finishing = state.phase else { return }
        activity.timer.setWriteState(pending: true)
        reserveOutput()
    }

    private func responseWritten() {
        guard case .finishing = state.phase, let context else { return }
        (output, unwrittenBytes) = (BufferReservation(), 0)
        activity.timer.setWriteState(pending: false)
        onResponseEnd(context)
        apply(state.responseWritten())
    }

    /// Reserves the output that the socket did not accept. Without room, disconnects the slow reader.
    private func reserveOutput() {
        // Keep what a stream reserved at its start, so that it is not cut off because other readers are slow.
        let bytes: Int = max(unwrittenBytes, min(output.bytes, stream?.bufferBytes ?? 0))
        if !output.resize(to: bytes, .output, in: gateway.buffers) { apply(.abort) }
    }

    // MARK: Streamed responses

    func begin(_ body: any StreamedBody, head: HTTPResponseHead, _ exchange: HTTPExchange) {
        if exchange.method != .HEAD, !output.resize(to: body.bufferBytes, .output, in: gateway.buffers),
            exchange.method == .GET, body.bufferBytes > Self.chunkBytes
        {
            body.end()
            return respond(GatewayResponse(.buffersFull))
        }
        gateway.requestLog?.add(exchange, status: head.status)
        let action: State.Action = state.beginStream(
            body, hasKnownLength: body.hasKnownLength,
            keepAlive: exchange.keepAlive && head.version == .http1_1)
        context?.write(wrapOutboundOut(.head(head)), promise: nil)
        if exchange.method == .HEAD { return endStream() }
        guard action == .nothing else { return apply(action) }
        activity.timer.setHeartbeat(exchange.heartbeatMillis.map { .milliseconds($0) })
        // Write a keep-alive comment, because some clients report the headers only once body data arrives.
        write(body.acceptsComment ? EventStream.keepAliveComment : ByteBuffer(), units: 0)
    }

    func batchEnded() { if let output = stream?.takeOutput() { write(output.bytes, units: output.units) } }

    private func write(_ bytes: ByteBuffer, units: Int) {
        guard let body = stream, let context else { return }
        let written = context.eventLoop.makePromise(of: Void.self)
        let count: Int = bytes.readableBytes
        written.futureResult.assumeIsolated().whenSuccess {
            self.streamOutputWritten(body, bytes: count, units: units)
        }
        unwrittenBytes += count
        activity.timer.setWriteState(pending: true)
        activity.timer.record(.streaming)
        context.writeAndFlush(wrapOutboundOut(.body(.byteBuffer(bytes))), promise: written)
        if stream === body { reserveOutput() }
    }

    private func streamOutputWritten(_ body: any StreamedBody, bytes: Int, units: Int) {
        unwrittenBytes -= bytes
        guard stream === body else { return activity.timer.recordWriteProgress() }
        let canContinue = body.didWrite(bytes: units > 0 ? bytes : 0, units: units)
        activity.timer.recordWriteProgress(isComplete: body.isWritten)
        if !canContinue { return endStream() }
        if unwrittenBytes < output.bytes { reserveOutput() }
    }

    /// Ends a streamed response. If `error` is set and the body's format cannot represent errors, closes the
    /// connection so that the client can tell that the response is incomplete.
    private func endStream(_ error: ActorError? = nil) {
        guard let body = stream else { return }
        let isComplete = error.map(body.fail) ?? true
        batchEnded()
        // The write may have ended the stream reentrantly.
        guard stream === body, let context else { return }
        guard isComplete else { return apply(.abort) }
        body.end()
        state.endStream()
        finishResponse(after: context.writeAndFlush(wrapOutboundOut(.end(nil))))
    }
}
