import ApusBase
import ApusProtocol
import NIOHTTP1

extension WebhookRoute {
    /// Verifies a webhook request's signature and runs the webhook's handler. If the handler returns a
    /// message, sends it to the actor's queue and waits until it is durably stored.
    /// - Returns: The response for the webhook provider.
    package func deliver(
        _ raw: RawRequest,
        submit: ActorRequest.Submit
    ) async throws(ActorError) -> Response {
        func json(_ body: some Sequence<UInt8>) -> Response {
            Response(status: 200, headers: [RawHeader("content-type", "application/json")], body: Array(body))
        }
        if scheme?.isCertificateCheck(raw.body) == true {
            return Response(status: 200, headers: [], body: [])
        }
        let isEvent = raw.method == "POST"
        if isEvent, let key = try scheme?.verify(raw, now: AuditTrail.now / 1_000_000),
            let body = scheme?.challengeResponse(to: raw.body, key: key)
        {
            return json(body)
        }
        let outcome: Outcome
        do {
            outcome = try await handle(raw)
        } catch {
            throw (error as? ActorError)?.publicForm ?? .internalError
        }
        guard isEvent, let message = outcome.message else {
            return outcome.response ?? json(#"{"ignored":true}"#.utf8)
        }
        // Hash the event ID, so that the deduplication key has a fixed length.
        let event = AccessToken.digest(of: "\(name)\0\(message.eventID)").hex
        let options = MessageOptions(deduplicationKey: WebhookEventKey.prefix + event.prefix(32))
        // Use a one-off session identity, so that the cluster can resend the request after a failover. The
        // sequence number is the blob count plus 1, which lets the actor detect a lost upload.
        let session = SessionID(high: .random(in: 1 ... .max), low: .random(in: 1 ... .max))
        var request = ActorRequest(
            target: ActorAddress(kind: kind, key: message.key),
            operation: .send(queue: queue, body: message.body, options: options),
            identity: .session(session, sequence: UInt64(message.blobs.count + 1), acknowledged: 0))
        request.context = RequestContext(name: WebhookEventKey.senderPrefix + name)
        // Delete the uploaded blobs if the message was not enqueued. `abort` ignores published blobs.
        defer {
            for (blob, _) in message.blobs {
                _ = submit(ActorRequest(target: request.target, operation: .blob(.abort(id: blob.id)))) { _ in
                }
            }
        }
        let origin = BlobWrite.Origin.webhook(
            holder: session.description, queue: queue, eventKey: options.deduplicationKey ?? "")
        try await upload(message.blobs, from: origin, before: request, submit)
        guard case .accepted(let id) = try await request.reply(from: submit) else { throw .internalError }
        return outcome.response ?? json(#"{"id":\#(id)}"#.utf8)
    }

    /// Uploads a message's blobs. Stops early if the actor replies that the webhook event is a duplicate.
    private func upload(
        _ blobs: [BlobContent], from origin: BlobWrite.Origin, before message: ActorRequest,
        _ submit: ActorRequest.Submit
    ) async throws(ActorError) {
        for (blob, bytes) in blobs {
            var part = BlobWrite(blob, from: origin)
            repeat {
                part.advance(to: Array(bytes[part.end...].prefix(BlobWrite.nodePartBytes)))
                var request = ActorRequest(target: message.target, operation: .blob(.write(part)))
                request.context = message.context
                if case .accepted = try await request.reply(from: submit) { return }
            } while !part.isLast
        }
    }

    /// Returns an error if the request sends to a queue that is reserved for this webhook. Callers with the
    /// `operate` scope are exempt.
    func rejection(of request: ActorRequest, from caller: Caller) -> ActorError? {
        switch request.operation {
        case .send(queue, _, _), .request(queue, _, _, _):
            guard request.target.kind == kind, !acceptsClients, !caller.scopes.contains(.operate) else {
                return nil
            }
            return ActorError(
                .forbidden, "queue \"\(queue)\" accepts messages only from the webhook \(path) and operators")
        default: return nil
        }
    }
}

extension GatewayContext {
    /// Throws a retryable error if the deployment is on hold, because a webhook's handler can call services
    /// (D310). A node that has not opened its data yet cannot tell, and could not queue the event either.
    func admitWebhook() throws(ActorError) {
        let problem: ActorError? = service.healthProblem
        let isStarting: Bool = problem?.is(.notMember) == true || problem == .startingInCluster
        guard isStarting || backups.isOnHold else { return }
        throw ActorError(
            .nodeUnavailable, "the deployment is starting or on hold; send the event again later")
    }
}

extension GatewayConfiguration {
    func webhook(_ name: String, of kind: String) -> WebhookRoute? {
        webhooks().first { $0.kind.name == kind && $0.name == name }
    }

    func requireWebhook(_ name: String, of kind: String) throws(HTTPRoute.Rejection) {
        guard webhook(name, of: kind) == nil else { return }
        let message: String = "kind \"\(kind.prefix(64))\" declares no webhook \"\(name.prefix(64))\""
        throw HTTPRoute.Rejection(error: ActorError(.routeNotFound, message))
    }
}

extension GatewayResponse {
    init(_ response: WebhookRoute.Response) {
        self.init(status: HTTPResponseStatus(statusCode: response.status), body: response.body)
        contentType = response.headers.first { $0.name == "content-type" }?.value ?? "text/plain"
        headers = response.headers.filter { $0.name != "content-type" }.map { ($0.name, $0.value) }
        // Disable content sniffing, because a verification response echoes text from the URL and shares its
        // origin with the inspector.
        headers.append(("x-content-type-options", "nosniff"))
    }
}
