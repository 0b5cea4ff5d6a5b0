import ApusBase
import ApusProtocol
import NIOCore

/// Decides whether an HTTP request may proceed, by its credentials, its size and the node's buffer budget.
struct HTTPAdmission {
    let exchange: HTTPExchange
    let connection: HTTPConnectionHandler
    private var gateway: GatewayContext { connection.gateway }

    /// The authentication error of the request, or `nil` if it may proceed.
    var authenticationError: ActorError? {
        guard gateway.access.policy.requiresTokens, !gateway.access.lacksKey(for: exchange.credentials) else {
            return nil
        }
        switch exchange.route {
        case .failure, .success(.page), .success(.connect): return nil
        case .success(let route) where route.isPublic: return nil
        default: break
        }
        do throws(ActorError) { _ = try gateway.access.authenticate(exchange.credentials) } catch {
            return error
        }
        return nil
    }

    /// Reserves memory for the request's head, or returns the response that rejects the request.
    func admitHead() -> GatewayResponse? {
        if connection.isExcess, exchange.isTraffic {
            return .connectionLimitReached(gateway.configuration.connectionsMax)
        }
        if let rejection = rejection(ofBodyBytes: exchange.declaredBytes ?? 0, after: 0) { return rejection }
        guard exchange.reserveForHead(in: gateway.buffers) else { return GatewayResponse(.buffersFull) }
        // If the client waits for `100 Continue`, reject an invalid request before it sends the body.
        guard exchange.expectsContinue, case .failure(let rejection) = exchange.route else { return nil }
        return GatewayResponse(rejection)
    }

    /// Reserves memory for the next part of the body, or returns the response that rejects the request.
    func admitPart(bytes: Int) -> GatewayResponse? {
        let before: Int = exchange.body.readableBytes
        if let rejection = rejection(ofBodyBytes: before + bytes, after: before) { return rejection }
        let fits: Bool = exchange.reserve(bodyBytes: before + bytes, in: gateway.buffers)
        return fits ? nil : GatewayResponse(.buffersFull)
    }

    /// Checks a body that is declared to have, or has grown to, `bytes`. Only an authenticated request with a
    /// valid route may have more than a small body.
    private func rejection(ofBodyBytes bytes: Int, after before: Int) -> GatewayResponse? {
        let becomesLarge: Bool = before <= BufferBudget.smallBytesMax && bytes > BufferBudget.smallBytesMax
        let isTooLarge: Bool = bytes > exchange.bodyBytesMax
        guard becomesLarge || isTooLarge else { return nil }
        if case .failure(let rejection) = exchange.route { return GatewayResponse(rejection) }
        if let error = authenticationError { return GatewayResponse(error) }
        return isTooLarge ? GatewayResponse(.tooLarge("the body", limit: exchange.bodyBytesMax)) : nil
    }

    /// Fails a pending request whose token has expired or been revoked. The request fails on the second
    /// periodic check that rejects the token, so that a short request can still finish.
    func checkToken() {
        guard authenticationError?.is(.unauthenticated) == true else { return }
        guard Swift.exchange(&exchange.hasOutlivedToken, with: true) else { return }
        exchange.abandon(at: gateway.service)
        // Close the connection, so that a late reply cannot be mistaken for the reply to the next request.
        connection.respond(GatewayResponse(.tokenInvalidated), closing: true)
    }

    /// Submits the request of a job for a blob route, with the same checks as `apus:job-blob`.
    func submit(
        _ job: JobRequest, to address: ActorAddress,
        reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) {
        var request = ActorRequest(target: address, operation: .job(job))
        request.context = RequestContext(trace: exchange.trace)
        do throws(ActorError) {
            _ = try gateway.submit(
                request, authenticatedBy: exchange.credentials, from: connection.clientAddress,
                verdict: .notEvaluated, reply: reply)
        } catch {
            reply(.failure(error))
        }
    }

    /// Authorizes a blob upload or download as a whole, and passes the result to `then`. The actor requests
    /// for its individual chunks are not checked again.
    func authorize(
        _ operation: AccessRequest.Operation, at address: ActorAddress,
        then: @escaping (Result<Caller, ActorError>) -> Void
    ) {
        let access = gateway.access
        let credentials = exchange.credentials
        let admit = { (verdict: KindDecision) in
            then(
                Result { () throws(ActorError) in
                    try access.admit(
                        credentials, for: .call, at: address, operation: operation, verdict: verdict)
                })
        }
        let authorize = { (_: KindDecision) in
            let reply = connection.authCallback(admit)
            if !access.authorizeKind(of: address, about: operation, credentials, reply: reply) {
                admit(.notEvaluated)
            }
        }
        if !access.awaitKey(for: credentials, reply: connection.authCallback(authorize)) {
            authorize(.notEvaluated)
        }
    }
}
