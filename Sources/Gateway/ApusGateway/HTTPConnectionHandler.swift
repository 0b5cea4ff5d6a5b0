import ApusBase
import ApusProtocol
import Logging
import NIOCore
import NIOHTTP1

/// Serves the HTTP requests of one connection sequentially, on its event loop. The preceding
/// `RequestSequencer` buffers pipelined requests.
final class HTTPConnectionHandler: ChannelInboundHandler, RemovableChannelHandler, DeliveryReceiver,
    TokenHolder
{
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private enum Phase {
        case idle
        case receiving(HTTPExchange)
        case answering(HTTPExchange)
        /// The response body is being streamed.
        case streaming(any StreamedBody, keepAlive: Bool)
        /// The response is complete, but the socket has not accepted all of it yet.
        case finishing(ClosePolicy)
        /// The last response has been sent. Input is discarded until the client closes.
        case draining
        case closed
    }

    private struct ClosePolicy {
        var keepAlive: Bool
        /// Whether unread request bytes must be discarded before closing.
        let lingers: Bool
    }

    let gateway: GatewayContext
    let inbox: LoopWorkQueue
    private let activity: ActivityHandler
    private let sequencer: RequestSequencer
    /// Called after each response, before the next request is received.
    var onResponseEnd: (ChannelHandlerContext) -> Void = { _ in }
    private(set) var context: ChannelHandlerContext?
    private var phase = Phase.idle
    private var exchangeCount: UInt64 = 0
    /// Credentials with only the client's address. Each request adds its token to a copy.
    private var peer = ClientAuth(from: nil, token: nil)
    private(set) var isStopping = false
    var pendingDeliveries: Int = 0

    init(
        gateway: GatewayContext, inbox: LoopWorkQueue, activity: ActivityHandler, sequencer: RequestSequencer
    ) {
        self.gateway = gateway
        self.inbox = inbox
        self.activity = activity
        self.sequencer = sequencer
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        peer = ClientAuth(from: context.remoteAddress, token: nil)
        if gateway.access.policy.requiresTokens { inbox.tokenWatch.add(self) }
        // `unowned` is safe: `handlerRemoved` replaces these closures on a close or an upgrade.
        activity.activity = { [unowned self] unfinished in self.currentActivity(unfinished) }
        activity.timer.onClose = { [unowned self] reason in self.deadlinePassed(reason) }
        activity.timer.onPing = { [unowned self] in self.streamWasIdle() }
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
        phase = .closed
        context.fireChannelInactive()
    }

    private func releaseResources() {
        inbox.tokenWatch.remove(self)
        if case .answering(let exchange) = phase { exchange.abandon(at: gateway.service) }
        if case .streaming(let stream, _) = phase { stream.end() }
        phase = .closed
    }

    private func currentActivity(_ hasUnfinishedBytes: Bool) -> ConnectionDeadlines.Activity {
        switch phase {
        case .idle: hasUnfinishedBytes ? .partialHead : .betweenRequests
        case .receiving: .partialMessage
        case .answering, .finishing: .answering
        case .streaming: .streaming
        case .draining, .closed: .betweenRequests
        }
    }

    // MARK: Requests

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch (unwrapInboundIn(data), phase) {
        case (.head(let head), .idle): begin(head)
        case (.body(let part), .receiving(let exchange)):
            guard exchange.body.readableBytes + part.readableBytes <= exchange.bodyBytesMax else {
                respond(GatewayResponse(exchange.oversizedBodyError), closing: true)
                return
            }
            let before = exchange.body.readableBytes
            exchange.body.writeImmutableBuffer(part)
            // Authenticate once the body exceeds `anonymousBodyMax`. Chunked bodies declare no length.
            if before <= Self.anonymousBodyMax, before + part.readableBytes > Self.anonymousBodyMax,
                let refusal = authenticationError(for: exchange)
            {
                return respond(GatewayResponse(refusal), closing: true)
            }
            exchange.upload?.sendNextPart(exchange, self)
        case (.end, .receiving(let exchange)):
            activity.messageEnded()
            sequencer.pause()
            phase = .answering(exchange)
            perform(exchange)
            activity.timer.record(currentActivity(false))
        default:
            // Discard input while draining, or after an early response.
            break
        }
    }

    private func begin(_ head: HTTPRequestHead) {
        exchangeCount += 1
        let exchange = HTTPExchange(number: exchangeCount, head: head, from: peer, gateway: gateway)
        phase = .receiving(exchange)
        // Authenticate before accepting a large body.
        if exchange.declaredBytes ?? 0 > Self.anonymousBodyMax,
            let refusal = authenticationError(for: exchange)
        {
            return respond(GatewayResponse(refusal), closing: true)
        }
        if let declared = exchange.declaredBytes, declared > exchange.bodyBytesMax {
            return respond(GatewayResponse(exchange.oversizedBodyError), closing: true)
        }
        guard exchange.expectsContinue else { return }
        // The client is waiting for `100 Continue`, so reject an invalid request before it sends the body.
        if case .failure(let refusal) = exchange.route {
            return respond(GatewayResponse(refusal), closing: true)
        }
        let head = HTTPResponseHead(version: .http1_1, status: .continue)
        context?.writeAndFlush(wrapOutboundOut(.head(head)), promise: nil)
    }

    func submit(
        _ exchange: HTTPExchange, _ address: ActorAddress, _ definition: OperationDefinition,
        _ values: [String: String] = [:]
    ) {
        do { submit(try exchange.actorRequest(address, definition, values), exchange) } catch {
            respond(GatewayResponse(error))
        }
    }

    /// The fully received request that is waiting for its response, if any.
    var pendingExchange: HTTPExchange? { if case .answering(let exchange) = phase { exchange } else { nil } }

    var currentExchange: HTTPExchange? {
        if case .receiving(let exchange) = phase { exchange } else { pendingExchange }
    }
    func isPending(_ exchange: HTTPExchange) -> Bool { pendingExchange === exchange }

    func submit(_ request: ActorRequest, _ exchange: HTTPExchange) {
        switch request.operation {
        case .request, .awaitRun: exchange.awaitsCompletion = true
        default: break
        }
        let isAuthorizing = gateway.access.authorizeKind(
            of: request.target, about: .init(request.operation), http: .init(request.operation),
            exchange.credentials,
            reply: inbox.authCallback(for: self) { self.submit(request, exchange, $0) })
        if !isAuthorizing { submit(request, exchange, .notEvaluated) }
    }

    private func submit(_ request: ActorRequest, _ exchange: HTTPExchange, _ verdict: KindDecision) {
        guard isPending(exchange) else { return }
        let receiver = NIOLoopBound<any DeliveryReceiver>(self, eventLoop: inbox.loop)
        let number = exchange.number
        var request = request
        request.context = RequestContext(trace: request.context?.trace ?? exchange.trace)
        if case let reply = request.operation.definition.reply,
            reply == .streamed || reply == .singleOrStreamed
        {
            let position = exchange.streamPosition
            exchange.channel = ReplyChannel(StreamStart(position: position)) { [inbox] part in
                inbox.post(.part(id: number, part), to: receiver)
            }
            request.stream = exchange.channel
        }
        let token: RequestToken
        do throws(ActorError) {
            token = try gateway.submit(
                request, authenticatedBy: exchange.credentials, from: self.clientAddress, verdict: verdict
            ) {
                [inbox] result in inbox.post(.reply(id: number, result), to: receiver)
            }
        } catch {
            // The request failed with `/database` as part of the key. Retry it as a database request.
            guard case .success(.databaseUnlessActor(let owner, _)) = exchange.route,
                !exchange.isDatabaseRoute
            else { return respond(GatewayResponse(error)) }
            return describeDatabase(of: owner, exchange)
        }
        exchange.token = token
    }

    private func describeDatabase(of owner: ActorAddress, _ exchange: HTTPExchange) {
        exchange.isDatabaseRoute = true
        submit(exchange, owner, DatabaseRequest(.describe).definition)
    }

    // MARK: Responses

    func receive(_ delivery: Delivery) {
        if case .event(let id, let pauses, let event) = delivery { return receive(event, id, pauses) }
        if case .verdict(let verdict, let then) = delivery { return then.value(verdict) }
        if case .result(let result, let then) = delivery { return then.value(result) }
        if case .streaming(let body as ReplyBody, _) = phase { return receive(delivery, for: body) }
        guard case .answering(let exchange) = phase else { return }
        switch delivery {
        case .part(let id, let part):
            guard id == exchange.number else { return }
            if gateway.drainTracker.hasBegun { exchange.keepAlive = false }
            let body = ReplyBody(exchange, startingWith: part, service: gateway.service)
            begin(body, head: body.head, exchange)
        case .reply(let id, let result):
            guard id == exchange.number else { return }
            exchange.channel.take()?.close()
            switch result.flatMap(\.readable) {
            case .success(let reply): respond(exchange.response(for: reply))
            case .failure(let error):
                if error.is(.actorNotFound), let refusal = exchange.fallbackError {
                    return respond(GatewayResponse(refusal))
                }
                guard case .success(.databaseUnlessActor(let owner, _)) = exchange.route,
                    error.is(.actorNotFound), !exchange.isDatabaseRoute
                else { return respond(GatewayResponse(error)) }
                describeDatabase(of: owner, exchange)
            }
        case .document(.success(let payload)):
            var found = GatewayResponse(status: .ok, body: payload.bytes)
            if case .success(.document(let path)) = exchange.route,
                let document = gateway.configuration.documents[path]
            {
                found.contentType = document.contentType
            }
            if case .success(.backup(let operation)) = exchange.route, operation.returnsBytes {
                found.contentType = "application/octet-stream"
            }
            if case .success(.metrics) = exchange.route { found.contentType = NodeMetric.mediaType }
            respond(found)
        case .document(.failure(let error)): respond(GatewayResponse(error))
        case .response(let response): respond(response)
        case .event, .map, .verdict, .result: break
        }
    }

    func batchEnded() {
        guard case .streaming(let stream, _) = phase, let output = stream.takeOutput() else { return }
        write(output.bytes, units: output.units)
    }

    /// Writes the response to the current request. If `closing` is true, the connection closes afterwards.
    func respond(_ answer: GatewayResponse, closing: Bool = false) {
        guard let socket = activity.context, context != nil else { return }
        let exchange = currentExchange
        let answer = exchange?.mcpCall?.result(from: answer) ?? answer.adapted(to: exchange)
        let keepAlive =
            exchange?.keepAlive == true && !closing && !isStopping && !gateway.drainTracker.hasBegun
        let isMidRequest = if case .receiving = phase { true } else { false }
        phase = .finishing(ClosePolicy(keepAlive: keepAlive, lingers: isMidRequest || closing))
        sequencer.pause()
        var rest = answer.encoded(for: exchange, keepAlive: keepAlive)
        // Write a large response in chunks, so that each chunk restarts the write timeout of a slow reader.
        while rest.readableBytes > Self.chunkBytes, let chunk = rest.readSlice(length: Self.chunkBytes) {
            let timer = activity.timer
            socket.write(NIOAny(chunk)).assumeIsolated().whenSuccess { timer.recordWriteProgress() }
        }
        finishResponse(after: socket.writeAndFlush(NIOAny(rest)))
    }

    /// Waits for the final write before starting the next request, so that responses cannot pile up.
    private func finishResponse(after write: EventLoopFuture<Void>) {
        write.assumeIsolated().whenComplete { result in
            if case .success = result { self.responseWritten() } else { self.context?.close(promise: nil) }
        }
        // Start the write timeout only if the write did not complete immediately.
        if case .finishing = phase { activity.timer.setWriteState(pending: true) }
    }

    private func responseWritten() {
        guard case .finishing(let policy) = phase, let context else { return }
        activity.timer.setWriteState(pending: false)
        onResponseEnd(context)
        if policy.keepAlive, !isStopping {
            phase = .idle
            sequencer.resume()
            // `resume()` may have processed a WebSocket upgrade, which removes this handler.
            if self.context != nil { activity.timer.record(currentActivity(activity.hasUnfinishedBytes)) }
            return
        }
        phase = .draining
        // Resume reading even without lingering, because a TLS shutdown waits for the client's reply.
        sequencer.discardInput()
        guard policy.lingers else { return context.close(promise: nil) }
        // Closing with unread input would reset the connection and could lose the response (RFC 9112 section
        // 9.6). Close only the output, and discard input for a short time.
        context.close(mode: .output, promise: nil)
        closeAfterLinger()
    }

    private func closeAfterLinger() {
        guard let channel = context?.channel else { return }
        channel.eventLoop.scheduleTask(in: TimeAmount(gateway.configuration.linger)) {
            channel.close(promise: nil)
        }
    }

    // MARK: Events

    /// Starts an event stream for a path that ends in `/events/{name}`. If the kind has no such event,
    /// describes the actor `other` instead, whose key includes those two path segments.
    func startEventStream(
        _ exchange: HTTPExchange, _ asked: SubscriptionTable.SubscriptionRequest,
        unlessActor other: ActorAddress?
    ) {
        let isAuthorizing = gateway.access.authorizeKind(
            of: asked.actor, about: .init(event: asked.event), exchange.credentials,
            reply: inbox.authCallback(for: self) { self.startEventStream(exchange, asked, other, $0) })
        if !isAuthorizing { startEventStream(exchange, asked, other, .notEvaluated) }
    }

    private func startEventStream(
        _ exchange: HTTPExchange, _ asked: SubscriptionTable.SubscriptionRequest, _ other: ActorAddress?,
        _ verdict: KindDecision
    ) {
        guard isPending(exchange) else { return }
        guard !isStopping else { return respond(GatewayResponse(.stopping)) }
        let receiver = NIOLoopBound<any DeliveryReceiver>(self, eventLoop: inbox.loop)
        let stream = EventStream(
            gateway, inbox, authenticatedBy: exchange.credentials, deliveringTo: receiver)
        do throws(ActorError) {
            try gateway.access.admit(
                exchange.credentials, toEvents: asked.event, of: asked.actor, verdict: verdict)
            try stream.subscribe(asked)
        } catch {
            guard error.group == "event", let other else { return respond(GatewayResponse(error)) }
            exchange.fallbackError = error
            return submit(exchange, other, .describe)
        }
        begin(stream, head: GatewayResponse.eventStreamHead(for: exchange), exchange)
    }

    private func begin(_ body: any StreamedBody, head: HTTPResponseHead, _ exchange: HTTPExchange) {
        phase = .streaming(body, keepAlive: exchange.keepAlive && head.version == .http1_1)
        context?.write(wrapOutboundOut(.head(head)), promise: nil)
        if exchange.method == .HEAD { return endStream() }
        if isStopping, !body.hasKnownLength { return endStream(.moved) }
        // Write a keep-alive comment, because some clients report the headers only once body data arrives.
        write(body.acceptsComment ? EventStream.keepAliveComment : ByteBuffer(), units: 0)
    }

    private func receive(_ delivery: Delivery, for body: ReplyBody) {
        switch delivery {
        case .part(body.exchange.number, let part): body.append(part)
        case .reply(body.exchange.number, let result):
            body.exchange.token = nil
            switch result {
            case .success(let reply):
                body.finish(with: reply)
                endStream()
            case .failure(let error): endStream(error)
            }
        default: break
        }
    }

    private func streamWasIdle() {
        guard case .streaming(let body, _) = phase else { return }
        if body.acceptsComment { write(EventStream.keepAliveComment, units: 0) }
    }

    func checkToken() {
        if case .answering(let exchange) = phase { return checkToken(of: exchange) }
        if case .streaming(let body, _) = phase, gateway.access.rejects(body.credentials) {
            endStream(.tokenUnknown)
        }
    }

    private func receive(_ event: EventDelivery, _ id: UInt64, _ pauses: Int) {
        guard case .streaming(let stream as EventStream, _) = phase else { return }
        guard let event = gateway.access.visiblePart(of: event, to: stream.credentials) else {
            return endStream()
        }
        switch stream.handle(event, id: id, pauses: pauses) {
        case nil: break
        case .over: endStream()
        case .tooSlow:
            releaseResources()
            context?.close(promise: nil)
        }
    }

    private func write(_ bytes: ByteBuffer, units: Int) {
        guard case .streaming(let body, _) = phase, let context else { return }
        let written = context.eventLoop.makePromise(of: Void.self)
        let count = units > 0 ? bytes.readableBytes : 0
        written.futureResult.assumeIsolated().whenSuccess {
            self.streamOutputWritten(body, bytes: count, units: units)
        }
        activity.timer.setWriteState(pending: true)
        activity.timer.record(.streaming)
        context.writeAndFlush(wrapOutboundOut(.body(.byteBuffer(bytes))), promise: written)
    }

    private func streamOutputWritten(_ stream: any StreamedBody, bytes: Int, units: Int) {
        guard case .streaming(let current, _) = phase, current === stream else { return }
        let canContinue = stream.didWrite(bytes: bytes, units: units)
        activity.timer.recordWriteProgress(isComplete: stream.isWritten)
        if !canContinue { endStream() }
    }

    /// Ends a streamed response. If `error` is set and the body's format cannot represent errors, closes the
    /// connection so that the client can tell that the response is incomplete.
    private func endStream(_ error: ActorError? = nil) {
        guard case .streaming(let stream, let keepAlive) = phase else { return }
        let isComplete = error.map(stream.fail) ?? true
        if let output = stream.takeOutput() { write(output.bytes, units: output.units) }
        // The write may have ended the stream reentrantly.
        guard case .streaming(let current, _) = phase, current === stream, let context else { return }
        stream.end()
        guard isComplete else {
            phase = .closed
            return context.close(promise: nil)
        }
        phase = .finishing(ClosePolicy(keepAlive: keepAlive && !isStopping, lingers: false))
        finishResponse(after: context.writeAndFlush(wrapOutboundOut(.end(nil))))
    }

    // MARK: Closing

    private func deadlinePassed(_ reason: CloseReason) {
        guard let context else { return }
        switch phase {
        case .receiving:
            respond(GatewayResponse(ActorError(.requestTimeout, reason.text)), closing: true)
            closeAfterLinger()
        default:
            releaseResources()
            context.close(promise: nil)
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        switch event {
        case is GatewayStopping:
            isStopping = true
            if case .idle = phase { context.close(promise: nil) }
            if case .streaming(let body, _) = phase, !body.hasKnownLength { endStream(.moved) }
        case ChannelEvent.inputClosed:
            if case .finishing(var ending) = phase {
                ending.keepAlive = false
                phase = .finishing(ending)
                return
            }
            // Keep serving a half-closed client, which can still read its response, unless the request waits
            // for a run or a queued message. That wait could take days.
            guard case .answering(let exchange) = phase, !exchange.awaitsCompletion else {
                return context.close(promise: nil)
            }
            exchange.keepAlive = false
        default: context.fireUserInboundEventTriggered(event)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard let failure = error as? HTTPParserError else {
            // Close only on I/O errors. A failed WebSocket upgrade is served as an ordinary request.
            if error is IOError || error is ChannelError { context.close(promise: nil) }
            return
        }
        switch phase {
        case .idle, .receiving: respond(GatewayResponse(ActorError(failure)), closing: true)
        case .answering, .streaming, .finishing, .draining, .closed: break
        }
    }

    private static let chunkBytes: Int = 256 << 10
    private static let anonymousBodyMax = 64 << 10
}
