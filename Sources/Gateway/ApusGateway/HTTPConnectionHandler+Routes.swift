import ApusBase
import ApusProtocol
import NIOCore
import NIOHTTP1

/// The route handlers.
extension HTTPConnectionHandler {
    /// Returns the authentication error of a request, or `nil` if it may proceed.
    func authenticationError(for exchange: HTTPExchange) -> ActorError? {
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

    func perform(_ exchange: HTTPExchange) {
        if exchange.isPreflight { return respond(.preflight) }
        let awaitsKey = gateway.access.awaitKey(
            for: exchange.credentials,
            reply: inbox.authCallback(for: self) { _ in if self.isPending(exchange) { self.route(exchange) } }
        )
        if !awaitsKey { route(exchange) }
    }

    private func route(_ exchange: HTTPExchange) {
        if let refusal = authenticationError(for: exchange) { return respond(GatewayResponse(refusal)) }
        switch exchange.route {
        // Do not count health, metrics or cluster requests as traffic. They would delay a graceful shutdown.
        case .success(.health), .success(.readiness), .success(.status), .success(.metrics),
            .success(.cluster):
            break
        default: gateway.drainTracker.recordRequest()
        }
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
            ActorCall(exchange, on: self).submit(definition, to: address, values)
        case .success(.upload): exchange.upload?.sendNextPart(exchange, self)
        case .success(.download(let download)): download.start(exchange, self)
        case .success(.databaseUnlessActor(_, let actor)):
            ActorCall(exchange, on: self).submit(.describe, to: actor)
        case .success(.events(let actor, let event, let position, let other)):
            ActorCall(exchange, on: self).subscribe(
                .init(
                    id: exchange.number, actor: actor, event: event,
                    lastPosition: exchange.lastEventID ?? position),
                unlessActor: other)
        case .success(.metrics):
            respondInTask(needing: .read) { [gateway] _ in
                Payload(NodeMetric.prometheusText(await gateway.metrics()))
            }
        case .success(.busiest(let limit)):
            respondInTask(needing: .read) { Payload(encoding: await $0.busiest(limit: limit)) }
        case .success(.health), .success(.readiness), .success(.status): reportHealth(exchange)
        case .success(.whoami):
            respondInTask { [gateway, credentials = exchange.credentials] (_) throws(ActorError) in
                try gateway.describeCaller(credentials)
            }
        case .success(.webhook(let kind, let name)): receiveWebhook(name, of: kind, exchange)
        case .success(.cluster(.describe)):
            respondInTask {
                [gateway, credentials = exchange.hasForeignHost ? nil : exchange.credentials] (
                    _
                ) throws(ActorError) in
                try await gateway.describeCluster(to: credentials)
            }
        case .success(.cluster(let operation)):
            let cluster = gateway.cluster
            administer(
                exchange, "cluster \(operation.name)", isChange: operation.isAudited, needs: operation.scope
            ) { (body) throws(ActorError) in try await cluster.perform(operation, body) }
        case .success(.access), .success(.backup), .success(.limits), .success(.audit):
            serveAdminRoute(exchange)
        case .success(.search), .success(.attributes): search(exchange)
        case .success(.bulkCommand): serveBulkCommand(exchange)
        case .success(.mcp): do { try serveMCP(exchange) } catch { respond(GatewayResponse(error)) }
        }
    }

    /// Runs `body` in a task and responds with its result. If `scope` is not empty, the caller must have that
    /// scope for all actors, or the request is rejected.
    func respondInTask(
        needing scope: AccessScopes = [],
        _ body: @escaping @Sendable (any ActorService) async throws(ActorError) -> Payload
    ) {
        let receiver = NIOLoopBound<any DeliveryReceiver>(self, eventLoop: inbox.loop)
        guard let exchange = pendingExchange else { return }
        Task {
            [inbox, service = gateway.service, access = gateway.access, credentials = exchange.credentials] in
            let result: Result<Payload, ActorError>
            do throws(ActorError) {
                if !scope.isEmpty { try access.admit(credentials, for: scope) }
                result = .success(try await body(service))
            } catch { result = .failure(error) }
            inbox.post(.document(result), to: receiver)
        }
    }

    private func reportHealth(_ exchange: HTTPExchange) {
        let isKnown =
            !exchange.hasForeignHost && (try? gateway.access.authenticate(exchange.credentials)) != nil
        let isLeaving = isStopping || exchange.route != .success(.status) && gateway.drainTracker.hasBegun
        if exchange.route == .success(.readiness), !isLeaving, gateway.service.healthProblem == nil,
            !gateway.service.hasCaughtUp
        {
            let advice: String? = isKnown ? gateway.service.bootstrapAdvice : nil
            let message: String = advice ?? "the node's replicas are not in sync yet"
            return respond(GatewayResponse(ActorError(.nodeCatchingUp, message)))
        }
        respondInTask { [gateway] (_) throws(ActorError) in
            try await gateway.health(showsDetails: isKnown, isStopping: isLeaving)
        }
    }

    private func receiveWebhook(_ name: String, of kind: String, _ exchange: HTTPExchange) {
        guard let webhook = gateway.configuration.webhook(name, of: kind), let raw = exchange.raw else {
            return respond(GatewayResponse(HTTPRoute.notFoundRejection))
        }
        let methods = webhook.handlesVerification ? ["GET", "HEAD", "POST"] : ["POST"]
        guard methods.contains(exchange.method.rawValue) else {
            return respond(GatewayResponse(HTTPRoute.notAllowed(exchange.method.rawValue, methods)))
        }
        let query = raw.head.uri.drop { $0 != "?" }
        let request = raw.request(target: webhook.path + query, body: exchange.body)
        let receiver = NIOLoopBound<any DeliveryReceiver>(self, eventLoop: inbox.loop)
        exchange.body = ByteBuffer()
        Task { [gateway, inbox, reservation = exchange.reservation] in
            // The task keeps the body in memory even if the client disconnects.
            defer { withExtendedLifetime(reservation) {} }
            do throws(ActorError) {
                let response = try await webhook.deliver(request, submit: gateway.requestMonitor.submit)
                inbox.post(.response(GatewayResponse(response)), to: receiver)
            } catch { inbox.post(.response(GatewayResponse(error)), to: receiver) }
        }
    }

    /// Fails a pending request whose token has expired or been revoked. The request fails on the second
    /// periodic check that rejects the token, so that a short request can still finish.
    func checkToken(of exchange: HTTPExchange) {
        guard authenticationError(for: exchange)?.is(.unauthenticated) == true else { return }
        guard exchange.hasOutlivedToken else {
            exchange.hasOutlivedToken = true
            return
        }
        exchange.abandon(at: gateway.service)
        // Close the connection, so that a late reply cannot be mistaken for the reply to the next request.
        respond(GatewayResponse(.tokenInvalidated), closing: true)
    }

    private func serveMCP(_ exchange: HTTPExchange) throws(ActorError) {
        guard let server = gateway.configuration.mcp else {
            throw ActorError(.routeNotFound, "MCP is disabled; start the node with --mcp KIND")
        }
        let caller = try gateway.access.authenticate(exchange.credentials)
        if !caller.scopes.contains(.call) { try gateway.access.admit(exchange.credentials, for: .call) }
        let outcome: MCPServer.Outcome
        do {
            let body = try exchange.payload(field: "body") ?? .null
            outcome = server.handle(body, exchange.mcpHeaders) { caller.covers(kind: $0.name) }
        } catch { outcome = .response(MCPCall().failure(.parseError, error.message)) }
        switch outcome {
        case .response(let response):
            // Count this request toward the caller's rate limit. Tool calls are counted in `submit`.
            try gateway.access.admit(exchange.credentials, for: [])
            respond(response)
        case .call(let call, var request, let timeout):
            exchange.mcpCall = call
            if request.identity == nil, request.operation.definition.idempotency != .readOnly {
                request.identity = try exchange.identity
            }
            ActorCall(exchange, on: self).submit(request, timeout: timeout)
        }
    }

    private func search(_ exchange: HTTPExchange) {
        respondInTask {
            [gateway, credentials = exchange.credentials, route = exchange.route] (_) throws(ActorError) in
            let access = try SearchAccess(gateway, credentials)
            guard case .success(.search(let search)) = route else { return try access.attributes() }
            return search.groupings == nil
                ? try await access.page(search).document : try await access.counts(search)
        }
    }

    private func serveBulkCommand(_ exchange: HTTPExchange) {
        guard case .success(.bulkCommand(let name, var search)) = exchange.route else { return }
        let (steering, identity): (Steering, RequestIdentity?)
        do throws(ActorError) {
            (steering, identity) = (try exchange.parseCommand(name), try exchange.identity)
        } catch { return respond(GatewayResponse(error)) }
        guard steering.condition == CommandCondition() else {
            return respond(
                GatewayResponse(.badRequest("ifRun and ifMatch apply to one actor; use the actor's path")))
        }
        if search.filter.statuses.isEmpty { search.filter.statuses = Set(steering.usualStatuses) }
        search.filter.fields = ["run"]
        let (credentials, from) = (exchange.credentials, clientAddress)
        respondInTask { [gateway, search] (_) throws(ActorError) in
            let page = try await gateway.page(search, for: steering, authenticatedBy: credentials, from: from)
            return await gateway.applyCommand(
                steering, toAllOf: page, matching: search.filter, as: identity, authenticatedBy: credentials,
                from: from)
        }
    }

    private func serveAdminRoute(_ exchange: HTTPExchange) {
        switch exchange.route {
        case .success(.access(let operation)):
            let access = gateway.access
            administer(exchange, "tokens \(operation.name)", isChange: operation != .list, needs: .cluster) {
                (body) throws(ActorError) in try await access.perform(operation, body)
            }
        case .success(.backup(let operation)):
            let backups = gateway.backups
            administer(exchange, "backup", isChange: operation == .hold, needs: .cluster) {
                (body) throws(ActorError) in try await backups.perform(operation, session: body)
            }
        case .success(.limits(let route)):
            let service = gateway.service
            let identity = Result { () throws(ActorError) in try exchange.identity }
            administer(
                exchange, route.name, isChange: route.isMutating, needs: route.isMutating ? .operate : .read
            ) {
                (body) throws(ActorError) in try await route.perform(body, identity.get(), on: service)
            }
        case .success(.audit(let limit)):
            let trail = gateway.configuration.audit
            administer(exchange, "audit", isChange: false, needs: .operate) { _ in
                trail?.lastEntries(limit) ?? Payload("{\"entries\":[]}")
            }
        default: respond(GatewayResponse(HTTPRoute.notFoundRejection))
        }
    }

    private func administer(
        _ exchange: HTTPExchange, _ command: String, isChange: Bool, needs scope: AccessScopes?,
        _ work: @escaping @Sendable (Payload) async throws(ActorError) -> Payload
    ) {
        let body: Payload
        do throws(ActorError) { body = try exchange.payload(field: "body") ?? .null } catch {
            return respond(GatewayResponse(error))
        }
        let (credentials, from) = (exchange.credentials, clientAddress)
        respondInTask { [gateway] (_) throws(ActorError) in
            try await gateway.administer(
                command, authenticatedBy: credentials, from: from, isChange: isChange, needs: scope
            ) { () throws(ActorError) in try await work(body) }
        }
    }

    var clientAddress: String { context?.remoteAddress?.ipAddress ?? "" }
}
