import ApusBase
import ApusProtocol
import NIOCore
import NIOHTTP1

/// Performs one complete HTTP request according to its route. Used on the connection's event loop.
struct HTTPRouter {
    let exchange: HTTPExchange
    let connection: HTTPConnectionHandler
    private var gateway: GatewayContext { connection.gateway }
    private var call: ActorCall { ActorCall(exchange: exchange, connection: connection) }

    private func respond(_ response: GatewayResponse) { connection.respond(response) }

    func perform() {
        if exchange.isPreflight { return respond(.preflight) }
        if let mismatch = exchange.checksums?.finish() { return respond(GatewayResponse(mismatch)) }
        let awaitsKey = gateway.access.awaitKey(
            for: exchange.credentials,
            reply: connection.authCallback { _ in if connection.isPending(exchange) { route() } })
        if !awaitsKey { route() }
    }

    /// Begins the response if the delivery belongs to this request.
    func receive(_ delivery: Delivery) {
        switch delivery {
        case .part(exchange.number, let part):
            if gateway.drainTracker.hasBegun || !connection.state.isReusable { exchange.keepAlive = false }
            let body = ReplyBody(exchange, startingWith: part, service: gateway.service)
            if let permit = exchange.permit, !body.hasKnownLength {
                connection.add(.request(exchange.number), with: permit)
            }
            connection.begin(body, head: body.head, exchange)
        case .reply(exchange.number, let result): call.receive(result)
        case .document(.success(let payload)): respond(exchange.response(for: payload, gateway.configuration))
        case .document(.failure(let error)): respond(GatewayResponse(error))
        case .response(let response): respond(response)
        case .part, .reply, .event, .map, .verdict, .result, .decoded, .review: break
        }
    }

    private func route() {
        let refusal: ActorError? = connection.admission(exchange).authenticationError
        if let refusal { return respond(GatewayResponse(refusal)) }
        if exchange.isTraffic { gateway.drainTracker.recordRequest() }
        switch exchange.route {
        case .failure(let refusal): respond(GatewayResponse(refusal))
        case .success(.connect):
            let error = ActorError(
                .upgradeRequired,
                """
                this path requires WebSocket version 13 with the subprotocol \(ClientWire.subprotocol) or \
                \(ClientWire.subprotocolCBOR)
                """)
            respond(GatewayResponse(error))
        case .success(.page(let path)):
            let page = gateway.configuration.servesInspector ? InspectorPage.all[path] : nil
            respond(page.map(GatewayResponse.init) ?? GatewayResponse(HTTPRoute.notFoundRejection))
        case .success(.document(let path)):
            guard let document = gateway.configuration.documents[path] else {
                return respond(GatewayResponse(HTTPRoute.notFoundRejection))
            }
            respondInTask { _ in Payload(await document.makeBody()) }
        case .success(.actor(let address, let definition, let values)):
            call.submit(definition, to: address, values)
        case .success(.upload): exchange.upload?.sendNextPart(exchange, connection)
        case .success(.download(let download)): download.start(exchange, connection)
        case .success(.databaseUnlessActor(_, let actor)): call.submit(.describe, to: actor)
        case .success(.events(let actor, let event, let position, let other)):
            call.subscribe(
                .init(
                    id: exchange.number, actor: actor, event: event,
                    lastPosition: exchange.lastEventID ?? position),
                unlessActor: other)
        case .success(.webhook(let kind, let name)): receiveWebhook(name, of: kind)
        case .success(.admin(let match)): administer(match)
        case .success(.search), .success(.attributes): search()
        case .success(.problems(let search)): findProblems(search)
        case .success(.actorProblems(let address)): findRemedies(for: address)
        case .success(.bulkCommand): respondingToError(serveBulkCommand)
        case .success(.mcp): respondingToError(serveMCP)
        case .success(.mcpMetadata):
            let metadata = gateway.configuration.mcp?.signIn?.metadata(for: exchange.mcpHeaders)
            respond(metadata ?? GatewayResponse(HTTPRoute.notFoundRejection))
        }
    }

    /// Runs `serve`, and responds with its error if it throws.
    private func respondingToError(_ serve: () throws(ActorError) -> Void) {
        do {
            try serve()
        } catch {
            respond(GatewayResponse(error))
        }
    }

    /// Runs `body` in a task and responds with its result.
    private func respondInTask(
        _ body: @escaping @Sendable (any ActorService) async throws(ActorError) -> Payload
    ) {
        Task { [gateway, port = connection.port] in
            do throws(ActorError) {
                port.post(.document(.success(try await body(gateway.service))))
            } catch { port.post(.document(.failure(error))) }
        }
    }

    private func receiveWebhook(_ name: String, of kind: String) {
        guard let webhook = gateway.configuration.webhook(name, of: kind), let raw = exchange.raw else {
            return respond(GatewayResponse(HTTPRoute.notFoundRejection))
        }
        let methods = webhook.handlesVerification ? ["GET", "HEAD", "POST"] : ["POST"]
        guard methods.contains(exchange.method.rawValue) else {
            return respond(GatewayResponse(HTTPRoute.notAllowed(exchange.method.rawValue, methods)))
        }
        let query = raw.head.uri.drop { $0 != "?" }
        let request = raw.request(target: webhook.path + query, body: exchange.body)
        exchange.body = ByteBuffer()
        Task { [gateway, port = connection.port, reservation = exchange.reservation] in
            // The task keeps the body in memory even if the client disconnects.
            defer { withExtendedLifetime(reservation) {} }
            do throws(ActorError) {
                try gateway.admitWebhook()
                let response = try await webhook.deliver(request, submit: gateway.requestMonitor.submit)
                port.post(.response(GatewayResponse(response)))
            } catch { port.post(.response(GatewayResponse(error))) }
        }
    }

    private func serveMCP() throws(ActorError) {
        guard let server = gateway.configuration.mcp else {
            throw ActorError(.routeNotFound, "MCP is disabled; start the node with --mcp KIND")
        }
        let caller = try gateway.access.authenticate(exchange.credentials)
        if !caller.scopes.contains(.call) { try gateway.access.admit(exchange.credentials, for: .call) }
        let outcome: MCPServer.Outcome
        do {
            let body = try exchange.payload(field: "body") ?? .null
            outcome = server.handle(body, exchange.mcpHeaders, from: caller)
        } catch { outcome = .response(MCPCall().failure(.parseError, error.message)) }
        switch outcome {
        case .response(let response):
            // Count this request toward the caller's rate limit. Tool calls are counted in `submit`.
            try gateway.access.admit(exchange.credentials, for: [])
            respond(response)
        case .call(let mcpCall, var request, let timeout):
            exchange.mcpCall = mcpCall
            if request.identity == nil, request.operation.definition.idempotency != .readOnly {
                request.identity = try exchange.identity
            }
            call.submit(request, timeout: timeout)
        }
    }

    private func search() {
        respondInTask {
            [gateway, credentials = exchange.credentials, route = exchange.route] (_) throws(ActorError) in
            let access = try SearchAccess(gateway, credentials)
            guard case .success(.search(let search)) = route else { return try access.attributes() }
            return search.groupings == nil
                ? try await access.page(search).document : try await access.counts(search)
        }
    }

    private func findProblems(_ search: ActorSearch) {
        respondInTask { [gateway, credentials = exchange.credentials] (service) throws(ActorError) in
            var finder = ProblemFinder(search, try SearchAccess(gateway, credentials), service: service)
            return Payload(encoding: try await finder.find())
        }
    }

    private func findRemedies(for actor: ActorAddress) {
        respondInTask { [gateway, credentials = exchange.credentials] (service) throws(ActorError) in
            let finder = RemedyFinder(access: try SearchAccess(gateway, credentials), service: service)
            return Payload(encoding: try await finder.problems(of: actor))
        }
    }

    private func serveBulkCommand() throws(ActorError) {
        guard case .success(.bulkCommand(let name, var search)) = exchange.route else { return }
        let steering = try exchange.parseCommand(name)
        let identity = try exchange.identity
        guard steering.condition == CommandCondition() else {
            throw .badRequest("ifRun and ifMatch apply to one actor; use the actor's path")
        }
        let filter: ActorFilter = search.filter
        if filter.statuses.isEmpty { search.filter.statuses = Set(steering.listedStatuses(with: filter)) }
        search.filter.fields = ["run"]
        let credentials = exchange.credentials
        let from = connection.clientAddress
        respondInTask { [gateway, search] (_) throws(ActorError) in
            let page = try await gateway.page(search, for: steering, authenticatedBy: credentials, from: from)
            return await gateway.applyCommand(
                steering, toAllOf: page, matching: filter, as: identity, authenticatedBy: credentials,
                from: from)
        }
    }

    private func administer(_ match: AdminMatch) {
        respondingToError { () throws(ActorError) in
            let call = try AdminCall(match, exchange, connection)
            respondInTask { (_) throws(ActorError) in try await call.perform() }
        }
    }
}
