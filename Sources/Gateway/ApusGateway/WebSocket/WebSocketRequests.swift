import ApusProtocol
import NIOCore

/// Submits the requests of one WebSocket, and sends their replies. Used on the connection's event loop.
struct WebSocketRequests {
    /// The resources of the pending requests, keyed by request ID.
    struct State {
        /// Cover the large requests that have no reply yet.
        fileprivate var reservations: [UInt64: BufferReservation] = [:]
        fileprivate var mapTasks: [UInt64: Task<Void, Never>] = [:]
        /// The reply channels of the requests that accept a streamed reply.
        fileprivate var channels: [UInt64: ReplyChannel] = [:]
        /// The members that management operations do not read.
        fileprivate var ignoredNames: [UInt64: [String]] = [:]
    }

    let connection: WebSocketConnectionHandler
    private var gateway: GatewayContext { connection.gateway }

    /// Reserves memory for the request of a frame, and authorizes and submits the request.
    func submit(_ request: consuming ActorRequest, id: UInt64, _ frame: ClientFrame, bytes: Int) {
        // The request replaces the partial message. `reserveInput` covers any later input again.
        var reservation: BufferReservation = exchange(&connection.input, with: BufferReservation())
        guard reservation.resize(to: bytes, .input, in: gateway.buffers) else {
            return finish(id, .failure(.buffersFull))
        }
        if reservation.bytes > 0 { connection.requestState.reservations[id] = reservation }
        var request: ActorRequest = request
        if case .request(_, let frame) = frame { prepare(&request, id: id, from: frame) }
        connection.state.awaitsAuth = gateway.access.authorizeKind(
            of: request.target, about: .init(request.operation), connection.credentials,
            reply: connection.authCallback { [request] in submit(request, id: id, $0) })
        if !connection.state.awaitsAuth { submit(request, id: id, .notEvaluated) }
    }

    private func prepare(_ request: inout ActorRequest, id: UInt64, from frame: RequestFrame) {
        request.context = RequestContext(connection: connection.connectionID, trace: frame.trace)
        if case .call(_, let input) = frame.operation, request.operation.definition.isManagement {
            // The parser has already rejected the names that must not be ignored.
            let names = try? request.operation.definition.ignoredNames(body: input)
            connection.requestState.ignoredNames[id] = names?.nonEmpty
        }
        guard frame.credit != nil else { return }
        let channel: ReplyChannel = connection.port.replyChannel(id: id, StreamStart(position: frame.after))
        connection.requestState.channels[id] = channel
        request.stream = channel
    }

    private func submit(_ request: ActorRequest, id: UInt64, _ verdict: KindDecision) {
        let logResult = gateway.requestLog?.begin(request)
        if let issued = IssuedPermit(request, verdict),
            request.stream != nil || gateway.access.mayReturnLateOutput(request)
        {
            connection.add(.request(id), with: issued)
        }
        do throws(ActorError) {
            let token = try gateway.submit(
                request, authenticatedBy: connection.credentials,
                from: connection.context?.remoteAddress?.ipAddress ?? "", verdict: verdict
            ) { [port = connection.port] result in
                logResult?(result)
                port.post(.reply(id: id, result))
            }
            connection.credentials.markAccepted()
            connection.session.recordSubmission(id: id, token: token)
        } catch {
            logResult?(.failure(error))
            // Close on token expiry, so that the client reconnects with a new token and resends the request.
            if connection.credentials.hasExpired(by: error) { return connection.close(.tokenExpired) }
            finish(id, .failure(error))
        }
    }

    func receive(_ result: Result<ActorReply, ActorError>, for id: UInt64) {
        guard connection.session.streams.contains(id) else { return finish(id, result) }
        connection.session.streams.finish(id, with: result)
    }

    private func finish(_ id: UInt64, _ result: Result<ActorReply, ActorError>) {
        var result = result
        if let names = connection.requestState.ignoredNames[id], case .success(.output(let output)) = result {
            result = .success(.output(output.adding(names, as: "ignored")))
        }
        release(id)
        let bytes: Int = if case .success(let reply) = result { reply.payloadBytes } else { 0 }
        guard connection.session.completeRequest(id: id, replyBytes: bytes) else { return }
        send(hasRoom(forReplyBytes: bytes) ? result : .failure(.replyDiscarded), id: id)
    }

    /// Replies can be larger than their window assumed. One that does not fit fails alone, instead of
    /// exhausting the node's budget, which would close the connection (A430).
    private func hasRoom(forReplyBytes bytes: Int) -> Bool {
        guard bytes > BufferBudget.uncountedBytesMax, connection.session.outbound.isFull else { return true }
        return connection.session.outbound.hasRoom(for: bytes) && !gateway.buffers.isOutputCongested
    }

    private func send(_ result: Result<ActorReply, ActorError>, id: UInt64) {
        switch result {
        case .success(let reply): connection.append(.reply(id: id, reply))
        case .failure(let error): connection.append(.error(id: id, error))
        }
    }

    func release(_ id: UInt64) {
        connection.review?.remove(.request(id))
        connection.requestState.channels.removeValue(forKey: id)?.close()
        if !connection.requestState.reservations.isEmpty { connection.requestState.reservations[id] = nil }
        if !connection.requestState.ignoredNames.isEmpty { connection.requestState.ignoredNames[id] = nil }
    }

    func releaseAll() {
        let state: State = exchange(&connection.requestState, with: State())
        for task in state.mapTasks.values { task.cancel() }
        for channel in state.channels.values { channel.close() }
    }

    // MARK: Streamed replies

    func receive(_ part: ReplyPart, for id: UInt64) {
        guard case .value(let value, let position) = part else {
            if connection.session.streamOpened(id: id) { connection.append(.opened(id: id)) }
            return
        }
        guard connection.session.outbound.isLow, connection.session.streams.takeCredit(of: id) else {
            return connection.session.streams.append(value, position: position, to: id)
        }
        connection.append(.value(id: id, value, at: position))
        connection.requestState.channels[id]?.returnCredit(part.cost)
    }

    /// Sends stream values until half the output budget is used, which leaves room for replies and events.
    func sendStreams() {
        while connection.state.isOpen, connection.session.outbound.isLow {
            switch connection.session.streams.next() {
            case nil: return
            case .end(let id, let result): finish(id, result)
            case .value(let id, let frame, let cost):
                connection.append(frame)
                connection.requestState.channels[id]?.returnCredit(cost)
            }
        }
    }

    /// Ends the open streams with `moved`, so that the client resumes them on another node.
    func endStreams() { for id in connection.session.streams.openIDs { end(id, with: .moved) } }

    func end(_ id: UInt64, with error: ActorError) {
        if let token = connection.session.token(of: id) { gateway.service.abandon(token) }
        finish(id, .failure(error))
    }

    // MARK: Routing maps

    func requestMap(_ operation: ClusterOperation, id: UInt64) {
        if !gateway.access.rejects(connection.credentials) { connection.credentials.markAccepted() }
        connection.requestState.mapTasks[id] = Task {
            [gateway, port = connection.port, credentials = connection.credentials] in
            do throws(ActorError) {
                _ = try gateway.access.authenticate(credentials)
                port.post(.map(id: id, .success(try await gateway.cluster.perform(operation, .null))))
            } catch { port.post(.map(id: id, .failure(error))) }
        }
    }

    func receiveMap(_ result: Result<Payload, ActorError>, for id: UInt64) {
        connection.requestState.mapTasks[id] = nil
        if connection.session.completeMapRequest(id: id) { send(result.map(ActorReply.document), id: id) }
    }
}

extension ActorReply {
    fileprivate var payloadBytes: Int {
        switch self {
        case .created(_, let payload), .document(let payload), .output(let payload), .completed(let payload):
            payload.bytes.count
        case .accepted, .timedOut, .destroyed: 0
        }
    }
}

extension ActorError {
    /// The request has been executed, so this needs the code that makes clients resend it with its identity.
    fileprivate static let replyDiscarded: ActorError = ActorError(
        .actorMoved,
        "the reply was discarded because the connection has too many unread replies; resend the request")
}
