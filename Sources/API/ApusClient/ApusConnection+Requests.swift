import ApusBase
import ApusProtocol
import ApusTracing
import ApusTransport
import Synchronization

extension ApusConnection {
    /// Calls an action or a query with a JSON input. Creates the actor if necessary.
    ///
    /// A `nil` timeout selects the configuration's timeout.
    public func call(
        _ actor: ActorAddress, _ action: String, _ input: Payload = .null, timeout: Duration? = nil
    ) async throws(ClientError) -> Payload {
        guard
            case .output(let output) = try await perform(actor, .call(action: action, input: input), timeout)
        else { throw .unexpectedReply }
        return output
    }

    /// Sends a message, and returns its sequence number when it is durable.
    @discardableResult
    public func send(
        _ actor: ActorAddress, _ queue: String, _ body: Payload, options: MessageOptions = MessageOptions(),
        timeout: Duration? = nil
    ) async throws(ClientError) -> UInt64 {
        let operation = RequestFrame.Operation.send(queue: queue, body: body, options: options)
        guard case .accepted(let id) = try await perform(actor, operation, timeout) else {
            throw .unexpectedReply
        }
        return id
    }

    /// Sends a message, and waits up to `timeout` for its reply. A `nil` timeout means no limit.
    ///
    /// On timeout, returns `nil` and leaves the message queued.
    public func request(
        _ actor: ActorAddress, _ queue: String, _ body: Payload, options: MessageOptions = MessageOptions(),
        within timeout: Duration? = nil
    ) async throws(ClientError) -> Payload? {
        let operation = RequestFrame.Operation.request(
            queue: queue, body: body, timeoutMillis: timeout?.wholeMilliseconds, options: options)
        // The node enforces the timeout. The client allows extra time for reconnecting.
        let reply = try await perform(
            actor, operation, timeout.map { $0 + configuration.timeout }, isUnlimited: true)
        switch reply {
        case .completed(let response): return response
        case .timedOut: return nil
        default: throw .unexpectedReply
        }
    }

    /// Creates the actor. Unless `ifAbsent` is set, an existing actor causes `actor.duplicate_key`.
    /// - Returns: Whether the actor was created, and its description as a JSON object.
    @discardableResult
    public func create(
        _ actor: ActorAddress, input: Payload? = nil, ifAbsent: Bool = false, timeout: Duration? = nil
    ) async throws(ClientError) -> (isNew: Bool, description: Payload) {
        let reply = try await perform(actor, .create(input: input, ifAbsent: ifAbsent), timeout)
        guard case .created(let isNew, let description) = reply else { throw .unexpectedReply }
        return (isNew, description)
    }

    /// Returns the actor's description as a JSON object, without waking or creating the actor.
    public func describe(_ actor: ActorAddress, timeout: Duration? = nil) async throws(ClientError) -> Payload
    {
        guard case .document(let document) = try await perform(actor, .get, timeout) else {
            throw .unexpectedReply
        }
        return document
    }

    /// Returns the run's history as a JSON object, without waking or creating the actor.
    public func history(_ actor: ActorAddress, timeout: Duration? = nil) async throws(ClientError) -> Payload
    {
        do throws(ClientError) {
            guard case .document(let document) = try await perform(actor, .history, timeout) else {
                throw .unexpectedReply
            }
            return document
        } catch {
            guard case .actor(let cause) = error, cause.is(.tooLarge) else { throw error }
            return try await pagedHistory(actor, timeout: timeout)
        }
    }

    /// Reads a history that exceeds the limit of one response. The timeout applies to each page.
    private func pagedHistory(_ actor: ActorAddress, timeout: Duration?) async throws(ClientError) -> Payload
    {
        var pages = HistoryPages()
        var cursor: String?
        repeat {
            let read = ReadHistoryPage(.current, after: cursor)
            cursor = pages.append(try await perform(.read(read), on: actor, timeout: timeout))
        } while cursor != nil
        return pages.document
    }

    /// Returns the recent schedule firings as a JSON object, without waking or creating the actor.
    public func firings(_ actor: ActorAddress, timeout: Duration? = nil) async throws(ClientError) -> Payload
    {
        try await perform(.read(ListFirings()), on: actor, timeout: timeout)
    }

    /// Performs a built-in operation by calling the action name reserved for it, and returns the JSON output.
    package func perform(
        _ operation: ActorRequest.Operation, on actor: ActorAddress, timeout: Duration? = nil
    ) async throws(ClientError) -> Payload {
        let call = RequestFrame.Operation.call(action: operation.definition.action, input: operation.input)
        switch try await perform(
            actor, call, timeout, isUnlimited: operation.definition.activation == .watches)
        {
        case .output(let output), .document(let output): return output
        default: throw .unexpectedReply
        }
    }

    /// Destroys the actor and deletes its data.
    public func destroy(_ actor: ActorAddress, timeout: Duration? = nil) async throws(ClientError) {
        guard case .destroyed = try await perform(actor, .destroy, timeout) else { throw .unexpectedReply }
    }

    /// Applies a management command. A node that does not support it returns `actor.action_not_found`.
    @discardableResult
    public func steer(
        _ actor: ActorAddress, _ steering: Steering, timeout: Duration? = nil
    ) async throws(ClientError) -> SteeringOutcome {
        let output = try await perform(.steer(steering), on: actor, timeout: timeout)
        guard let outcome = SteeringOutcome(output) else { throw .unexpectedReply }
        return outcome
    }

    private func perform(
        _ actor: ActorAddress, _ operation: RequestFrame.Operation, _ timeout: Duration?,
        isUnlimited: Bool = false
    ) async throws(ClientError) -> ActorReply {
        guard !Task.isCancelled else { throw .cancelled }
        let requestID: Mutex<UInt64?> = Mutex(nil)
        let result = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let limit = timeout ?? (isUnlimited ? nil : configuration.timeout)
                let id = submit(actor, operation, timeout: limit) { continuation.resume(returning: $0) }
                requestID.withLock { $0 = id }
                // The task may have been cancelled before the request had an ID.
                if Task.isCancelled, let id { cancel(id) }
            }
        } onCancel: {
            if let id = requestID.withLock({ $0 }) { cancel(id) }
        }
        return try result.get()
    }

    /// Starts a request without a task, for callers that have many requests pending.
    ///
    /// `reply` is called exactly once and must not block. It runs on the connection's event loop, or on the
    /// caller's thread if the request is rejected immediately. A `nil` timeout means no limit.
    /// - Returns: An identifier for `cancel`, or `nil` if the request was rejected immediately.
    @discardableResult
    package func submit(
        _ actor: ActorAddress, _ operation: RequestFrame.Operation, timeout: Duration? = nil,
        reply: @escaping @Sendable (Result<ActorReply, ClientError>) -> Void
    ) -> UInt64? {
        if let refusal = operation.payloadError {
            reply(.failure(.actor(refusal)))
            return nil
        }
        let trace = TraceSpan.outgoingTrace
        let result = beginRequest { core, now, effects in
            core.begin(
                actor, operation, deadline: timeout.map { now + $0 }, trace: trace, now: now, &effects,
                reply: reply)
        }
        switch result {
        case .success(let id): return id
        case .failure(let error):
            reply(.failure(error))
            return nil
        }
    }

    /// Starts a request, unless the connection is closed or has too many requests.
    func beginRequest(
        _ start: (inout RoutingCore, Duration, inout [RoutingCore.Effect]) -> UInt64
    ) -> Result<UInt64, ClientError> {
        connect()
        return updateCore { core, now, effects in
            guard core.status != .closed else { return .failure(.closed) }
            guard core.ledger.requestCount < configuration.pendingMax else {
                return .failure(.tooManyRequests(limit: configuration.pendingMax))
            }
            return .success(start(&core, now, &effects))
        }
    }

    /// Cancels a request that `submit` started. Its `reply` closure receives `ClientError.cancelled`, unless
    /// the request has already completed.
    package func cancel(_ id: UInt64) {
        updateCore { core, now, effects in core.abandon(id, .cancelled, now: now, &effects) }
    }

    /// Subscribes to an event. The subscription is renewed after a lost connection.
    ///
    /// Retained events after `position` are delivered first. The stream throws if the node rejects the
    /// subscription or the reader is too slow, and it ends when the connection is closed.
    public func events(
        _ actor: ActorAddress, _ event: String, after position: String? = nil
    ) -> AsyncThrowingStream<EventDelivery, any Error> {
        connect()
        let limit = configuration.bufferedEventsMax
        return AsyncThrowingStream(bufferingPolicy: EventBuffer<EventDelivery>.policy) { continuation in
            let buffer: EventBuffer<EventDelivery> = EventBuffer(continuation, limit: limit)
            let id = updateCore { core, now, effects -> UInt64? in
                guard core.status != .closed else { return nil }
                return core.subscribe(to: event, of: actor, after: position, now: now, &effects) {
                    let delivery = EventDelivery(actor: actor, event: event, payload: $0, position: $1)
                    buffer.add(delivery, payloadBytes: delivery.payload.bytes.count)
                } reply: { result in
                    guard case .failure(let error) = result else { return }
                    continuation.finish(throwing: error == .closed ? nil : error)
                }
            }
            guard let id else { return continuation.finish() }
            continuation.onTermination = { [weak self] _ in self?.cancel(id) }
        }
    }
}

extension RequestFrame.Operation {
    /// An error if the payload is too large or is invalid JSON. Such a request must fail locally, because the
    /// node would close the connection each time it was resent.
    var payloadError: ActorError? {
        let payload: Payload?
        switch self {
        case .call(_, let input): payload = input
        case .send(_, let body, _), .request(_, let body, _, _): payload = body
        case .create(let input, _): payload = input
        case .get, .history, .destroy: payload = nil
        }
        guard let payload else { return nil }
        // Reserve 16 KiB for the rest of the frame, which is enough for any valid kind, key and name.
        let limit = ClientWire.messageBytesMax - 16 << 10
        guard payload.bytes.count <= limit else { return .tooLarge("the payload", limit: limit) }
        do throws(JSONError) {
            // Count one nesting level for the enclosing frame.
            _ = try JSONScanner.validate(payload.bytes.span, inside: 1)
            return nil
        } catch { return .validation("the payload is \(error)", field: "input") }
    }
}
