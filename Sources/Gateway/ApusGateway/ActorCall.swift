import ApusBase
import ApusProtocol
import NIOCore

/// Passes one HTTP request to an actor, and converts the reply. Used on the connection's event loop.
struct ActorCall {
    let exchange: HTTPExchange
    let connection: HTTPConnectionHandler
    private var gateway: GatewayContext { connection.gateway }

    func submit(_ definition: OperationDefinition, to address: ActorAddress, _ values: [String: String] = [:])
    {
        do throws(ActorError) {
            let request: ActorRequest = try exchange.actorRequest(address, definition, values)
            guard case .awaitRun = request.operation else { return submit(request) }
            submit(request, timeout: try exchange.awaitTimeout(values))
        } catch { connection.respond(GatewayResponse(error)) }
    }

    /// Authorizes and submits a request. After `timeout`, abandons it and responds with `timedOut`.
    func submit(_ request: ActorRequest, timeout: Duration? = nil) {
        switch request.operation {
        case .request, .awaitRun: exchange.awaitsCompletion = true
        default: break
        }
        if let timeout {
            exchange.timer = connection.inbox.loop.assumeIsolated().scheduleTask(in: TimeAmount(timeout)) {
                [weak connection, weak exchange] in
                guard let connection, let exchange, connection.isPending(exchange) else { return }
                exchange.abandon(at: connection.gateway.service)
                connection.respond(GatewayResponse(ActorReply.timedOut))
            }
        }
        let isAuthorizing = gateway.access.authorizeKind(
            of: request.target, about: .init(request.operation), http: .init(request.operation),
            exchange.credentials, reply: connection.authCallback { submit(request, $0) })
        if !isAuthorizing { submit(request, KindDecision.notEvaluated) }
    }

    private func submit(_ request: ActorRequest, _ verdict: KindDecision) {
        guard connection.isPending(exchange) else { return }
        let port = connection.port
        let number = exchange.number
        var request = request
        request.context = RequestContext(trace: request.context?.trace ?? exchange.trace)
        if case let reply = request.operation.definition.reply,
            reply == .streamed || reply == .singleOrStreamed
        {
            exchange.channel = port.replyChannel(id: number, StreamStart(position: exchange.streamPosition))
            request.stream = exchange.channel
        }
        let permit: IssuedPermit? = IssuedPermit(request, verdict)
        if let permit, gateway.access.mayReturnLateOutput(request) {
            connection.add(.request(number), with: permit)
        } else {
            exchange.permit = permit
        }
        do throws(ActorError) {
            exchange.token = try gateway.submit(
                request, authenticatedBy: exchange.credentials, from: connection.clientAddress,
                verdict: verdict
            ) { port.post(.reply(id: number, $0)) }
        } catch { retryAsDatabaseRequest(orFailWith: error) }
    }

    func receive(_ result: Result<ActorReply, ActorError>) {
        exchange.channel.take()?.close()
        switch result.flatMap(\.readable) {
        case .success(.created(true, var description)):
            if case .success(.actor(let address, _, _)) = exchange.route {
                description = description.adding(ActorRouteParser.warnings(aboutNew: address), as: "warnings")
            }
            connection.respond(exchange.response(for: ActorReply.created(true, description)))
        case .success(let reply): connection.respond(exchange.response(for: reply))
        case .failure(let error) where error.is(.actorNotFound):
            retryAsDatabaseRequest(orFailWith: exchange.fallbackError ?? error)
        case .failure(let error): connection.respond(GatewayResponse(error))
        }
    }

    /// Describes the actor's database if the request failed with `/database` as a part of the key.
    private func retryAsDatabaseRequest(orFailWith error: ActorError) {
        guard case .success(.databaseUnlessActor(let owner, _)) = exchange.route, !exchange.isDatabaseRoute
        else { return connection.respond(GatewayResponse(error)) }
        exchange.isDatabaseRoute = true
        submit(DatabaseRequest(.describe).definition, to: owner)
    }

    /// Starts an event stream for a path that ends in `/events/{name}`. If the kind has no such event,
    /// describes the actor `other` instead, whose key includes those two path segments.
    func subscribe(_ asked: SubscriptionTable.SubscriptionRequest, unlessActor other: ActorAddress?) {
        let isAuthorizing = gateway.access.authorizeKind(
            of: asked.actor, about: .init(event: asked.event), exchange.credentials,
            reply: connection.authCallback { subscribe(asked, other, $0) })
        if !isAuthorizing { subscribe(asked, other, .notEvaluated) }
    }

    private func subscribe(
        _ asked: SubscriptionTable.SubscriptionRequest, _ other: ActorAddress?, _ verdict: KindDecision
    ) {
        guard connection.isPending(exchange) else { return }
        guard !connection.state.isStopping else { return connection.respond(GatewayResponse(.stopping)) }
        let stream = EventStream(gateway, authenticatedBy: exchange.credentials, port: connection.port)
        do throws(ActorError) {
            try gateway.access.admit(
                exchange.credentials, toEvents: asked.event, of: asked.actor, verdict: verdict)
            if let permit = IssuedPermit(asked, verdict) {
                connection.add(.subscription(asked.id), with: permit)
            }
            try stream.subscribe(asked)
        } catch {
            connection.review?.remove(.subscription(asked.id))
            guard error.group == "event", let other else { return connection.respond(GatewayResponse(error)) }
            exchange.fallbackError = error
            return submit(.describe, to: other)
        }
        connection.begin(stream, head: GatewayResponse.eventStreamHead(for: exchange), exchange)
    }
}
