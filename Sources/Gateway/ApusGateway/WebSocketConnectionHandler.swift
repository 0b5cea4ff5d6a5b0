import ApusProtocol
import Logging
import NIOCore
import NIOWebSocket

/// Serves one WebSocket on its event loop, by performing the I/O that `WebSocketConnectionState` and
/// `ClientSession` request.
final class WebSocketConnectionHandler: ChannelDuplexHandler, DeliveryReceiver, TokenHolder {
    typealias InboundIn = WebSocketFrame
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let gateway: GatewayContext
    private let inbox: LoopWorkQueue
    private let activity: ActivityHandler
    private let decoder: BoundaryFrameDecoder
    /// The client's credentials, from the upgrade request or from `hello`.
    private var credentials: ClientAuth
    private var context: ChannelHandlerContext?
    private var state = WebSocketConnectionState<ClientFrame>()
    private var session: ClientSession
    private var codec: WebSocketCodec
    /// Covers the incomplete message and the frames that `state` holds.
    private var input: BufferReservation = BufferReservation()
    /// Covers the output that the socket has not accepted.
    private var output: BufferReservation = BufferReservation()
    /// Cover the large requests that have no reply yet, keyed by request ID.
    private var requestReservations: [UInt64: BufferReservation] = [:]
    private var mapRequests: [UInt64: Task<Void, Never>] = [:]
    /// The reply channels of the requests that accept a streamed reply, keyed by request ID.
    private var channels: [UInt64: ReplyChannel] = [:]
    private lazy var connectionID = session.session.map(ConnectionID.init(hashing:))
    var pendingDeliveries: Int = 0
    /// The timer that limits how long reading stays paused.
    private var pauseTimer: Scheduled<Void>?

    init(
        gateway: GatewayContext, inbox: LoopWorkQueue, activity: ActivityHandler,
        decoder: BoundaryFrameDecoder,
        credentials: ClientAuth, isCBOR: Bool
    ) {
        self.credentials = credentials
        self.gateway = gateway
        self.inbox = inbox
        self.activity = activity
        self.decoder = decoder
        let limits = gateway.configuration.session
        session = ClientSession(limits: limits, node: gateway.configuration.nodeName)
        codec = WebSocketCodec(isCBOR: isCBOR, messageBytesMax: limits.messageBytesMax)
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        activity.activity = { [unowned self] _ in self.currentActivity() }
        activity.timer.onClose = { [unowned self] reason in
            self.close(reason == .handshakeTimedOut ? .helloTimedOut : reason)
        }
        activity.timer.onPing = { [unowned self] in
            self.append(opcode: 9, [])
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

    private func releaseResources() {
        inbox.tokenWatch.remove(self)
        for token in session.end() { gateway.service.abandon(token) }
        for mapRequest in mapRequests.values { mapRequest.cancel() }
        mapRequests = [:]
        for channel in channels.values { channel.close() }
        (channels, requestReservations, input) = ([:], [:], BufferReservation())
        codec.discardFragments()
        decoder.discardsInput = true
        pauseTimer.take()?.cancel()
    }

    private func currentActivity() -> ConnectionDeadlines.Activity {
        if decoder.isInsideFrame || codec.isInsideMessage {
            return session.hasReceivedHello ? .partialMessage : .handshake
        }
        return session.hasReceivedHello ? .open : .handshake
    }

    // MARK: Input

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard state.isOpen else { return }
        state.isReading = true
        switch codec.receive(unwrapInboundIn(data)) {
        case .nothing: break
        case .frame(let frame, let bytes):
            let frame: ClientFrame = gateway.configuration.kindAliases.resolve(frame)
            if !state.hold(frame, bytes: bytes) { perform(frame, bytes: bytes) }
        case .invalid(let reply?, _) where session.hasReceivedHello: append(reply)
        case .invalid(_, let reason), .close(let reason): close(reason)
        case .ping(let payload): append(opcode: 10, payload)
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        state.isReading = false
        reserveInput()
        flush()
        context.fireChannelReadComplete()
    }

    private func reserveInput() {
        guard state.isOpen else { return }
        let bytes: Int = decoder.bufferedBytes + codec.fragmentBytes + state.heldBytes
        if !input.resize(to: bytes, .input, in: gateway.buffers) { close(.buffersFull) }
    }

    private func perform(_ frame: ClientFrame, bytes: Int) {
        if case .hello(_, _, let token) = frame, !session.hasReceivedHello {
            credentials.setToken(token)
            // Validate the token now, so that its expiry closes the connection even if no request is sent.
            let then = { [self] (_: KindDecision) in credentials.markAccepted(ifValidAt: gateway.access) }
            state.awaitsAuth = gateway.access.awaitKey(
                for: credentials, reply: inbox.authCallback(for: self, then))
            if !state.awaitsAuth { then(.notEvaluated) }
        }
        if case .renewToken(let id, let token) = frame, session.hasReceivedHello {
            return renew(token, id: id)
        }
        if case .cancel(let id) = frame { release(id) }
        switch session.receive(frame, bytes: bytes) {
        case .nothing: break
        case .send(let frame): append(frame)
        case .submit(let id, var request):
            // The request replaces the partial message. `reserveInput` covers any later input again.
            var reservation: BufferReservation = exchange(&input, with: BufferReservation())
            guard reservation.resize(to: bytes, .input, in: gateway.buffers) else {
                return finish(id, .failure(.buffersFull))
            }
            if reservation.bytes > 0 { requestReservations[id] = reservation }
            if case .request(_, let frame) = frame { prepare(&request, id: id, from: frame) }
            state.awaitsAuth = gateway.access.authorizeKind(
                of: request.target, about: .init(request.operation), credentials,
                reply: inbox.authCallback(for: self) { [request] in self.submit(request, id: id, $0) })
            if !state.awaitsAuth { submit(request, id: id, .notEvaluated) }
        case .subscribe(let asked):
            let then = { [self] in if subscribe(asked, $0) { append(.subscribed(id: asked.id)) } }
            state.awaitsAuth = gateway.access.authorizeKind(
                of: asked.actor, about: .init(event: asked.event), credentials,
                reply: inbox.authCallback(for: self, then))
            if !state.awaitsAuth { then(.notEvaluated) }
        case .abandon(let token): gateway.service.abandon(token)
        case .map(let id, let after, let waitMillis):
            requestMap(id, .map(after: after, waitMillis: waitMillis))
        case .close(let reason): close(reason)
        }
    }

    private func renew(_ token: String, id: UInt64) {
        var renewed = credentials
        renewed.setToken(token)
        let then = { [self] (_: KindDecision) in
            append(gateway.access.renew(&credentials, as: renewed, id: id))
        }
        state.awaitsAuth = gateway.access.awaitKey(for: renewed, reply: inbox.authCallback(for: self, then))
        if !state.awaitsAuth { then(.notEvaluated) }
    }

    private func prepare(_ request: inout ActorRequest, id: UInt64, from frame: RequestFrame) {
        request.context = RequestContext(connection: connectionID, trace: frame.trace)
        guard frame.credit != nil else { return }
        let receiver = NIOLoopBound<any DeliveryReceiver>(self, eventLoop: inbox.loop)
        channels[id] = ReplyChannel(StreamStart(position: frame.after)) { [inbox] part in
            inbox.post(.part(id: id, part), to: receiver)
        }
        request.stream = channels[id]
    }

    private func submit(_ request: ActorRequest, id: UInt64, _ verdict: KindDecision) {
        let receiver = NIOLoopBound<any DeliveryReceiver>(self, eventLoop: inbox.loop)
        do throws(ActorError) {
            let token = try gateway.submit(
                request, authenticatedBy: credentials, from: context?.remoteAddress?.ipAddress ?? "",
                verdict: verdict
            ) { [inbox] result in inbox.post(.reply(id: id, result), to: receiver) }
            credentials.markAccepted()
            session.recordSubmission(id: id, token: token)
        } catch {
            // Close on token expiry, so that the client reconnects with a new token and resends the request.
            if credentials.hasExpired(by: error) { return close(.tokenExpired) }
            finish(id, .failure(error))
        }
    }

    /// Subscribes to an event. If that fails, notifies the client and returns `false`.
    private func subscribe(_ asked: SubscriptionTable.SubscriptionRequest, _ verdict: KindDecision) -> Bool {
        let receiver = NIOLoopBound<any DeliveryReceiver>(self, eventLoop: inbox.loop)
        do throws(ActorError) {
            try gateway.access.admit(credentials, toEvents: asked.event, of: asked.actor, verdict: verdict)
            session.subscriptions.add(
                asked, as: try inbox.subscribe(asked, at: gateway.service, for: receiver))
            credentials.markAccepted()
            return true
        } catch {
            if credentials.hasExpired(by: error) {
                close(.tokenExpired)
                return false
            }
            _ = session.subscriptions.remove(asked.id)
            append(.error(id: asked.id, error))
            return false
        }
    }

    /// Resumes the subscriptions and streams that were paused for a slow reader.
    private func resumeSubscriptions() {
        guard state.isOpen else { return }
        for asked in session.takeResumable() { _ = subscribe(asked, .allowed) }
        sendStreams()
        if codec.hasOutput { flush() }
    }

    private func requestMap(_ id: UInt64, _ mapRequest: ClusterOperation) {
        let receiver = NIOLoopBound<any DeliveryReceiver>(self, eventLoop: inbox.loop)
        if !gateway.access.rejects(credentials) { credentials.markAccepted() }
        mapRequests[id] = Task { [inbox, credentials, access = gateway.access, cluster = gateway.cluster] in
            let result: Result<Payload, ActorError>
            do throws(ActorError) {
                _ = try access.authenticate(credentials)
                result = .success(try await cluster.perform(mapRequest, .null))
            } catch { result = .failure(error) }
            inbox.post(.map(id: id, result), to: receiver)
        }
    }

    // MARK: Deliveries

    func receive(_ delivery: Delivery) {
        guard state.isOpen else { return }
        switch delivery {
        case .reply(let id, let result):
            guard session.streams.contains(id) else { return finish(id, result) }
            session.streams.finish(id, with: result)
        case .part(let id, .value(let value, let position)):
            guard session.outbound.isLow, session.streams.takeCredit(of: id) else {
                return session.streams.append(value, position: position, to: id)
            }
            append(.value(id: id, value, at: position))
            channels[id]?.returnCredit(ReplyPart.value(value, position: position).cost)
        case .part(let id, _): if session.streamOpened(id: id) { append(.opened(id: id)) }
        case .event(let id, let pauses, let event):
            guard let event = gateway.access.visiblePart(of: event, to: credentials) else {
                return close(.tokenExpired)
            }
            if let ending = event.ending {
                guard session.subscriptions.removeEnded(id: id, pauses: pauses) else { return }
                return append(.error(id: id, ending))
            }
            let frame = ServerFrame.event(
                id: id, name: event.event, payload: event.payload, at: event.position)
            switch session.handleEvent(event, id: id, pauses: pauses) {
            case .send: append(frame)
            case .pause(let token, let sends):
                gateway.service.abandon(token)
                if sends { append(frame) }
            case .drop: break
            case .close(let reason): close(reason)
            }
        case .map(let id, let result):
            mapRequests[id] = nil
            guard session.completeMapRequest(id: id) else { return }
            switch result {
            case .success(let map): append(.reply(id: id, .document(map)))
            case .failure(let error): append(.error(id: id, error))
            }
        case .verdict(let verdict, let then):
            state.awaitsAuth = false
            then.value(verdict)
            while let held = state.takeHeldFrame() { perform(held.frame, bytes: held.bytes) }
            reserveInput()
        case .document, .response, .result: break
        }
    }

    func batchEnded() { flush() }

    private func release(_ id: UInt64) {
        channels.removeValue(forKey: id)?.close()
        if !requestReservations.isEmpty { requestReservations[id] = nil }
    }

    private func finish(_ id: UInt64, _ result: Result<ActorReply, ActorError>) {
        release(id)
        guard session.completeRequest(id: id) else { return }
        switch result {
        case .success(let reply): append(.reply(id: id, reply))
        case .failure(let error): append(.error(id: id, error))
        }
    }

    /// Sends stream values until half the output budget is used, which leaves room for replies and events.
    private func sendStreams() {
        while state.isOpen, session.outbound.isLow, let next = session.streams.next() {
            switch next {
            case .end(let id, let result): finish(id, result)
            case .value(let id, let frame, let cost):
                append(frame)
                channels[id]?.returnCredit(cost)
            }
        }
    }

    // MARK: Output

    private func append(_ frame: ServerFrame) {
        do throws(JSONError) { session.outbound.recordWrite(bytes: try codec.append(frame)) } catch {
            close(CloseReason(code: 1011, text: "cannot encode a response as CBOR: \(error)"))
        }
    }

    private func append(opcode: UInt8, _ payload: [UInt8]) {
        session.outbound.recordWrite(bytes: codec.append(opcode: opcode, payload))
    }

    /// Writes the buffered frames. Does nothing during a read, because `channelReadComplete` flushes.
    private func flush() {
        guard context != nil, let socket = activity.context, state.mayWrite else { return }
        sendStreams()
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
        closeIfDrained()
    }

    private func didWrite(_ bytes: Int, frames: Int) {
        session.outbound.recordFlush(bytes: bytes, frames: frames)
        _ = output.resize(to: min(output.bytes, session.outbound.pendingBytes), .output, in: gateway.buffers)
        activity.timer.recordWriteProgress(isComplete: session.outbound.pendingFrames == 0)
        resumeSubscriptions()
        resumeReading()
        closeIfDrained()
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
            pauseTimer.take()?.cancel()
            context.read()
        }
    }

    private func startPauseTimer(on loop: any EventLoop) {
        guard pauseTimer == nil else { return }
        let bound = NIOLoopBound(self, eventLoop: loop)
        pauseTimer = loop.scheduleTask(in: TimeAmount(gateway.configuration.session.pauseMax)) {
            bound.value.pauseTimer = nil
            bound.value.session.pauseExpired()
            bound.value.resumeReading()
        }
    }

    // MARK: Closing

    private func abort() {
        state.disconnect()
        context?.close(promise: nil)
    }

    private func closeIfDrained() {
        if state.isOpen, session.isDrained { close(.stopping) }
    }

    /// Sends a close frame, and closes the channel when the peer closes or the linger time ends.
    private func close(_ reason: CloseReason) {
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
        let channel = context.channel
        context.eventLoop.scheduleTask(in: TimeAmount(gateway.configuration.linger)) {
            channel.close(promise: nil)
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        switch event {
        case is GatewayStopping:
            session.stop()
            // End open streams with `moved`, so that the client resumes them on another node.
            for id in session.streams.openIDs {
                if let token = session.token(of: id) { gateway.service.abandon(token) }
                finish(id, .failure(.moved))
            }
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
