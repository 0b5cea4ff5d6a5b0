import ApusBase
import ApusProtocol

/// The protocol state machine of one WebSocket connection. It validates the order of frames, tracks pending
/// requests and applies backpressure.
///
/// It performs no I/O. `WebSocketDispatcher` passes it each frame on the connection's event loop, and
/// executes the returned directive.
package struct ClientSession: Sendable {
    /// The action that the dispatcher must take for a frame.
    package enum Directive: Sendable {
        case nothing
        case send(ServerFrame)
        /// Submit the request, then call `recordSubmission`.
        case submit(id: UInt64, ActorRequest)
        /// Subscribe to the event. On success, record the subscription and send a `subscribed` frame. On
        /// failure, send an error frame.
        case subscribe(SubscriptionTable.SubscriptionRequest)
        case abandon(RequestToken)
        /// Fetch the routing map, then call `completeMapRequest` and send the reply or the error.
        case map(id: UInt64, after: UInt64?, waitMillis: UInt64)
        case close(CloseReason)
    }

    private let limits: SessionLimits
    private let node: String
    package private(set) var session: SessionID?
    private var isStopping = false
    private var inFlight: RequestTable
    package var subscriptions = SubscriptionTable()
    package var streams = OutboundStreams()
    package var outbound: OutboundBudget
    private var replyWindow: ReplyWindow
    private var isReadingPaused = false
    /// The IDs of the pending routing map requests. A stopping node does not wait for these requests.
    private var mapRequests: Set<UInt64> = []

    package init(limits: SessionLimits, node: String) {
        self.limits = limits
        self.node = node
        inFlight = RequestTable(limits: limits)
        outbound = OutboundBudget(limits: limits)
        replyWindow = ReplyWindow(bytesMax: limits.expectedReplyBytesMax)
    }

    package var hasReceivedHello: Bool { session != nil }

    /// Returns whether a frame can be handled now. A request waits until its reply has room (A430).
    package func mayReceive(_ frame: ClientFrame) -> Bool {
        guard case .request = frame, !isStopping else { return true }
        return !outbound.isFull && replyWindow.hasRoom(activeCount: inFlight.activeCount)
    }

    /// Records that no frame waits. If no request is active either, the next one starts a new burst.
    package mutating func recordEmptyBacklog() { if inFlight.activeCount == 0 { replyWindow.reset() } }

    /// Handles one client frame. `bytes` is the size of the message that carried it.
    package mutating func receive(_ frame: ClientFrame, bytes: Int = 0) -> Directive {
        guard let session else {
            guard case .hello(let version, let session, _) = frame else {
                return .close(.violation("the first frame must be hello"))
            }
            guard version >= 1 else { return .close(.violation("protocol version 0 is not valid")) }
            self.session = session
            // Negotiate the lower of the client's and the server's protocol versions. The client disconnects
            // if it does not support the result.
            return .send(.welcome(version: min(version, ClientWire.version), node: node))
        }
        switch frame {
        case .hello: return .close(.violation("duplicate hello"))
        case .request(let id, let request):
            guard !isStopping else { return .send(.error(id: id, .stopping)) }
            guard !inFlight.contains(id), !mapRequests.contains(id) else {
                return .close(.violation("request id \(id) is already in use"))
            }
            if let refusal = rejectionError(ofStream: request) { return .send(.error(id: id, refusal)) }
            let submitted: ActorRequest
            do { submitted = try request.actorRequest(session: session) } catch {
                return .send(.error(id: id, error))
            }
            guard inFlight.insert(id, submitted.operation, bytes: bytes) else {
                return .send(.error(id: id, .tooManyWaiting(limits)))
            }
            if let credit = request.credit { streams.insert(id, credit: credit) }
            return .submit(id: id, submitted)
        case .subscribe(let id, let address, let event, let position):
            guard !isStopping else { return .send(.error(id: id, .stopping)) }
            guard !subscriptions.contains(id) else {
                return .close(.violation("id \(id) is already used by a subscription"))
            }
            guard subscriptions.count < limits.subscriptionsMax else {
                return .send(.error(id: id, .tooManySubscriptions(limit: limits.subscriptionsMax)))
            }
            return .subscribe(.init(id: id, actor: address, event: event, lastPosition: position))
        case .unsubscribe(let id): return subscriptions.remove(id).map { .abandon($0) } ?? .nothing
        case .cancel(let id):
            // A reply can race with the cancellation, so both sides ignore unknown IDs.
            streams.remove(id)
            guard let token = inFlight.remove(id)?.token else { return .nothing }
            return .abandon(token)
        case .credit(let id, let credit):
            streams.grant(credit, to: id)
            return .nothing
        case .map(let id, let after, let waitMillis):
            guard !isStopping else { return .send(.error(id: id, .stopping)) }
            guard !inFlight.contains(id), !mapRequests.contains(id) else {
                return .close(.violation("request id \(id) is already in use"))
            }
            guard mapRequests.count < limits.mapRequestsMax else {
                return .send(.error(id: id, .overloaded))
            }
            mapRequests.insert(id)
            return .map(id: id, after: after, waitMillis: min(waitMillis, ClientWire.mapWaitMillisMax))
        case .ping(let id), .renewToken(let id, _): return .send(.pong(id: id))
        }
    }

    private func rejectionError(ofStream request: RequestFrame) -> ActorError? {
        guard request.credit != nil else { return nil }
        if let position = request.after, !ReplyPart.isValid(position: position) { return .invalidPosition }
        guard streams.openCount >= limits.streamsMax else { return nil }
        return ActorError(
            .tooManyWaiting,
            """
            a connection can have at most \(limits.streamsMax) open streams; the request was not executed, \
            cancel some or open another connection
            """, metadata: ["limit": String(limits.streamsMax)])
    }

    /// Records that the reply to request `id` is a stream. The request no longer counts toward `inFlightMax`,
    /// because a stream can stay open for hours.
    /// - Returns: `false` if the request has ended or its stream is already open.
    package mutating func streamOpened(id: UInt64) -> Bool {
        guard streams.open(id) else { return false }
        inFlight.markWaiting(id)
        return true
    }

    /// Returns the token with which request `id` can be abandoned, or `nil` if the request is not pending.
    package func token(of id: UInt64) -> RequestToken? { inFlight.token(of: id) }

    /// Stores the token that `ActorService.submit` returned, so that the request can be abandoned later.
    package mutating func recordSubmission(id: UInt64, token: RequestToken) {
        inFlight.set(token, of: id)
    }

    /// Completes a request. Returns `false` if the client no longer waits for it.
    package mutating func completeRequest(id: UInt64, replyBytes: Int = 0) -> Bool {
        replyWindow.recordReply(bytes: replyBytes)
        streams.remove(id)
        return inFlight.remove(id) != nil
    }

    /// Completes a map request. Returns `false` if the client no longer waits for it.
    package mutating func completeMapRequest(id: UInt64) -> Bool { mapRequests.remove(id) != nil }

    /// Returns whether to read from the socket. Reading pauses when active requests or unwritten output reach
    /// their limit, and resumes when both have dropped to half of their limit.
    package mutating func mayRead() -> Bool {
        if isReadingPaused {
            isReadingPaused = !(inFlight.activeCount <= limits.inFlightMax / 2 && outbound.isLow)
        } else {
            isReadingPaused = inFlight.activeCount >= limits.inFlightMax || outbound.isFull
        }
        return !isReadingPaused
    }

    /// Stops counting active requests toward `inFlightMax`, as far as the limit on waiting requests allows.
    /// Called after reading has been paused for `pauseMax`, so that slow requests do not block pings,
    /// cancellations and other requests.
    package mutating func pauseExpired() {
        // Keep the backpressure if the client is not reading its responses.
        guard outbound.isLow else { return }
        inFlight.markAllWaiting()
        replyWindow.widen()
    }

    /// Rejects all further requests. The connection can close when `isDrained` is true.
    package mutating func stop() { isStopping = true }

    package var isDrained: Bool { isStopping && inFlight.count == 0 && outbound.pendingFrames == 0 }

    /// Clears the session after its connection has closed, and returns the tokens to abandon.
    package mutating func end() -> [RequestToken] {
        defer {
            inFlight = RequestTable(limits: limits)
            subscriptions = SubscriptionTable()
            streams = OutboundStreams()
            mapRequests = []
        }
        return inFlight.tokens + subscriptions.tokens
    }

    package mutating func handleEvent(
        _ event: EventDelivery, id: UInt64, pauses: Int, now: @autoclosure () -> Duration = .zero
    ) -> SubscriptionTable.EventDecision {
        subscriptions.handleEvent(event, id: id, pauses: pauses, &outbound, now: now())
    }

    /// Returns the paused subscriptions that can now resume.
    package mutating func takeResumable() -> [SubscriptionTable.SubscriptionRequest] {
        isStopping ? [] : subscriptions.takeResumable(outbound)
    }
}

extension ActorError {
    /// The connection has reached its limit of waiting requests. The request was not executed.
    static func tooManyWaiting(_ limits: SessionLimits) -> ActorError {
        ActorError(
            .tooManyWaiting,
            """
            a connection can have at most \(limits.waitingMax) waiting requests of \(limits.waitingBytesMax) \
            bytes in total; the request was not executed, cancel some or open another connection
            """, metadata: ["limit": String(limits.waitingMax)])
    }

    /// The connection has reached its limit of subscriptions.
    public static func tooManySubscriptions(limit: Int) -> ActorError {
        ActorError(
            .tooManySubscriptions, "a connection can have at most \(limit) subscriptions",
            metadata: ["limit": String(limit)])
    }
}
