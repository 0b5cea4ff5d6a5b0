import ApusProtocol
import Logging
import NIOCore
import NIOWebSocket

/// Reads, writes and closes one WebSocket on its event loop, as `WebSocketConnectionState` decides.
/// `WebSocketDispatcher` performs the frames that it reads.
final class WebSocketConnectionHandler: ChannelDuplexHandler, ReviewedConnection, TokenHolder {
    typealias InboundIn = WebSocketFrame
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    let gateway: GatewayContext
    let inbox: LoopWorkQueue
    private let activity: ActivityHandler
    private let decoder: BoundaryFrameDecoder
    /// The client's credentials, from the upgrade request or from `hello`.
    var credentials: ClientAuth
    private(set) var context: ChannelHandlerContext?
    var state = WebSocketConnectionState<ClientFrame>()
    var session: ClientSession
    var review: AccessReview?
    var requestState: WebSocketRequests.State = WebSocketRequests.State()
    private var codec: WebSocketCodec
    private var progress: TransferProgress?
    /// Covers the incomplete message and the frames that `state` holds.
    var input: BufferReservation = BufferReservation()
    /// Covers the output that the socket has not accepted.
    private var output: BufferReservation = BufferReservation()
    private(set) lazy var connectionID = session.session.map(ConnectionID.init(hashing:))
    var pendingDeliveries: Int = 0
    /// The timer that limits how long reading stays paused.
    private var pauseTimer: Scheduled<Void>?
    private var pauseDeadline: NIODeadline?

    init(
        gateway: GatewayContext, inbox: LoopWorkQueue, activity: ActivityHandler,
        decoder: BoundaryFrameDecoder, credentials: ClientAuth, subprotocol: String
    ) {
        self.credentials = credentials
        self.gateway = gateway
        self.inbox = inbox
        self.activity = activity
        self.decoder = decoder
        let limits = gateway.configuration.session
        session = ClientSession(limits: limits, node: gateway.configuration.nodeName)
        progress = subprotocol == TransferProgress.subprotocol ? TransferProgress() : nil
        codec = WebSocketCodec(subprotocol: subprotocol, messageBytesMax: limits.messageBytesMax)
    }

    var requests: WebSocketRequests { WebSocketRequests(connection: self) }
    var subscriptions: WebSocketSubscriptions { WebSocketSubscriptions(connection: self) }
    private var dispatcher: WebSocketDispatcher { WebSocketDispatcher(connection: self) }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        activity.activity = { [unowned self] _ in self.currentActivity() }
        activity.timer.onClose = { [unowned self] reason in
            self.close(reason == .handshakeTimedOut ? .helloTimedOut : reason)
        }
        activity.timer.onPing = { [unowned self] in
            self.appendPing([])
            self.flush()
        }
        activity.timer.recordUpgrade()
        if gateway.access.policy.requiresTokens { inbox.tokenWatch.add(self) }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        releaseResources()
        self.context = nil
        activity.activity = { _ in .handshake }
        activity.timer.onClose = { _ in }
        activity.timer.onPing = {}
    }

    func channelInactive(context: ChannelHandlerContext) {
        state.disconnect()
        releaseResources()
        context.fireChannelInactive()
    }

    func checkToken() { if credentials.isInvalidated(at: gateway.access) { close(.tokenExpired) } }

    var currentCredentials: ClientAuth? { credentials }

    func end(_ holder: PermitHolder, with error: ActorError) {
        switch holder {
        case .subscription(let id): subscriptions.end(id, with: error)
        case .request(let id): requests.end(id, with: error)
        }
    }

    private func releaseResources() {
        review?.close()
        inbox.tokenWatch.remove(self)
        for token in session.end() { gateway.service.abandon(token) }
        requests.releaseAll()
        input = BufferReservation()
        codec.discardFragments()
        decoder.discardsInput = true
        pauseTimer.take()?.cancel()
        pauseDeadline = nil
    }

    private func currentActivity() -> ConnectionDeadlines.Activity {
        guard session.hasReceivedHello else { return .handshake }
        return decoder.isInsideFrame || codec.isInsideMessage ? .partialMessage : .open
    }

    // MARK: Input

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard state.isOpen else { return }
        state.isReading = true
        switch codec.receive(unwrapInboundIn(data)) {
        case .nothing: break
        case .frame(let frame, let bytes): dispatcher.receive(frame, bytes: bytes)
        case .invalid(let reply?, _) where session.hasReceivedHello: append(reply)
        case .invalid(_, let reason), .close(let reason): close(reason)
        case .ping(let payload): append(opcode: 10, payload)
        case .pong(let payload): subscriptions.receive(pong: payload)
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        state.isReading = false
        reserveInput()
        if progress != nil { acknowledgePartialInput() }
        flush()
        context.fireChannelReadComplete()
    }

    private func acknowledgePartialInput() {
        guard state.isOpen, currentActivity() == .partialMessage, !session.outbound.isFull else { return }
        let isDue = progress?.recordInput(now: inbox.loop.now)
        if isDue == true { append(.pong(id: 0)) }
    }

    func reserveInput() {
        guard state.isOpen else { return }
        let bytes: Int = decoder.bufferedBytes + codec.fragmentBytes + state.heldBytes
        if !input.resize(to: bytes, .input, in: gateway.buffers) { close(.buffersFull) }
    }

    func receive(_ delivery: Delivery) {
        guard state.isOpen else { return }
        let isIntercepted = review?.intercept(delivery) ?? false
        if !isIntercepted { dispatcher.receive(delivery) }
        if codec.hasFullChunk { flush() }
    }

    func batchEnded() {
        performHeldFrames()
        flush()
        if !state.holdsFrames { session.recordEmptyBacklog() }
    }

    private func performHeldFrames() {
        guard state.holdsFrames else { return }
        let didPerform: Bool = dispatcher.performHeldFrames()
        guard didPerform, state.isOpen else { return }
        reserveInput()
        // A pong may be waiting behind the held frames, so their progress counts as input.
        activity.timer.record(currentActivity())
    }

    // MARK: Output

    func append(_ frame: ServerFrame) {
        do throws(JSONError) { session.outbound.recordWrite(bytes: try codec.append(frame)) } catch {
            close(CloseReason(code: 1011, text: "cannot encode a response as CBOR: \(error)"))
        }
    }

    func appendPing(_ payload: [UInt8]) { append(opcode: 9, payload) }

    private func append(opcode: UInt8, _ payload: [UInt8]) {
        session.outbound.recordWrite(bytes: codec.append(opcode: opcode, payload))
    }

    /// Writes the buffered frames. Does nothing during a read, because `channelReadComplete` flushes.
    private func flush() {
        guard context != nil, let socket = activity.context, state.mayWrite else { return }
        requests.sendStreams()
        if codec.hasOutput {
            let (buffer, frames) = codec.takeOutput()
            let bytes: Int = buffer.readableBytes
            let written = inbox.loop.makePromise(of: Void.self)
            written.futureResult.assumeIsolated().whenComplete { _ in self.didWrite(bytes, frames: frames) }
            socket.writeAndFlush(wrapOutboundOut(buffer), promise: written)
            // Start the write timeout only if the write did not complete immediately.
            if session.outbound.pendingFrames > 0 { activity.timer.setWriteState(pending: true) }
            // A close frame would wait behind the unread output, so disconnect a slow reader without one.
            guard output.resize(to: session.outbound.pendingBytes, .output, in: gateway.buffers) else {
                return abort()
            }
        }
        resumeReading()
        if state.isOpen, session.isDrained { close(.stopping) }
    }

    private func didWrite(_ bytes: Int, frames: Int) {
        session.outbound.recordFlush(bytes: bytes, frames: frames)
        _ = output.resize(to: min(output.bytes, session.outbound.pendingBytes), .output, in: gateway.buffers)
        activity.timer.recordWriteProgress(isComplete: session.outbound.pendingFrames == 0)
        if state.isOpen {
            subscriptions.resume()
            requests.sendStreams()
            performHeldFrames()
            if codec.hasOutput { flush() }
        }
        resumeReading()
        if state.isOpen, session.isDrained { close(.stopping) }
    }

    func read(context: ChannelHandlerContext) {
        state.isReadPending = true
        resumeReading()
    }

    private func resumeReading() {
        guard let context else { return }
        switch state.nextRead(hasRoom: session.mayRead()) {
        case .nothing: break
        case .pause: startPauseTimer(on: context.eventLoop)
        case .read:
            // Leave the timer running, because a cancellation searches all timers of the event loop.
            pauseDeadline = nil
            context.read()
        }
    }

    private func startPauseTimer(on loop: any EventLoop) {
        let deadline = pauseDeadline ?? loop.now + TimeAmount(gateway.configuration.session.pauseMax)
        pauseDeadline = deadline
        guard pauseTimer == nil else { return }
        let bound = NIOLoopBound(self, eventLoop: loop)
        pauseTimer = loop.scheduleTask(deadline: deadline) { bound.value.pauseTimerFired(at: deadline) }
    }

    private func pauseTimerFired(at deadline: NIODeadline) {
        pauseTimer = nil
        if pauseDeadline == deadline {
            pauseDeadline = nil
            session.pauseExpired()
            performHeldFrames()
        }
        flush()
    }

    // MARK: Closing

    private func abort() {
        state.disconnect()
        context?.close(promise: nil)
    }

    /// Sends a close frame, and closes the channel when the peer closes or the linger time ends.
    func close(_ reason: CloseReason) {
        guard let context, state.beginClosing() else { return }
        releaseResources()
        append(opcode: 8, [UInt8(reason.code >> 8), UInt8(reason.code & 0xFF)] + Array(reason.text.utf8))
        flush()
        if reason.code != 1000 {
            gateway.logger.debug("closing a client connection", metadata: ["reason": "\(reason)"])
        }
        // Close only the output. A full close with unread input could lose the close frame to a TCP reset.
        context.close(mode: .output, promise: nil)
        resumeReading()
        context.channel.close(after: gateway.configuration.linger)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        switch event {
        case is GatewayStopping:
            session.stop()
            requests.endStreams()
            performHeldFrames()
            flush()
        case ChannelEvent.inputClosed: abort()
        default: context.fireUserInboundEventTriggered(event)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        switch error {
        case NIOWebSocketError.invalidFrameLength:
            close(.tooLarge(limit: gateway.configuration.session.messageBytesMax))
        case is NIOWebSocketError:
            close(.violation("a control frame must be at most 125 bytes and not fragmented"))
        case is IOError, is ChannelError: abort()
        default: break
        }
    }
}
