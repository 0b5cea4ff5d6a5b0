import ApusBase
import ApusProtocol
import NIOCore
import NIOHTTP1

/// The route handlers.
extension HTTPConnectionHandler {
    /// Returns the authentication error of a request, or `nil` if it may proceed.
    func refusal(of exchange: HTTPExchange) -> ActorError? {
        guard gateway.access.policy.requiresTokens, !gateway.access.lacksKey(for: exchange.credentials) else {
            return nil
        }
        switch exchange.route {
        case .failure, .success(.page), .success(.connect): return nil
        case .success(let route) where route.isPublic: return nil
        default: break
        }
        do throws(ActorError) { _ = try gateway.access.caller(exchange.credentials) } catch { return error }
        return nil
    }

    func perform(_ exchange: HTTPExchange) {
        if exchange.isPreflight { return answer(.preflight) }
        let resume = { [self] (_: KindDecision) in if isAnswering(exchange) { route(exchange) } }
        if gateway.access.awaitKey(for: exchange.credentials, reply: inbox.authCallback(for: self, resume)) {
            return
        }
        route(exchange)
    }

    private func route(_ exchange: HTTPExchange) {
        if let refusal = refusal(of: exchange) { return answer(HTTPAnswer(refusal)) }
        switch exchange.route {
        // Monitoring requests must not prolong draining.
        case .success(.health), .success(.readiness), .success(.status), .success(.metrics),
            .success(.cluster):
            break
        default: gateway.departure.noteRequest()
        }
        switch exchange.route {
        case .failure(let refusal): answer(HTTPAnswer(refusal))
        case .success(.connect):
            let error = ActorError(
                .upgradeRequired,
                """
                this path requires WebSocket version 13 with the subprotocol \(ClientWire.subprotocol) or \
                \(ClientWire.subprotocolCBOR)
                """)
            answer(HTTPAnswer(error))
        case .success(.page(let path)):
            let page = gateway.configuration.servesInspector ? InspectorPage.all[path] : nil
            answer(page.map(HTTPAnswer.init) ?? HTTPAnswer(HTTPRoute.notFoundRefusal))
        case .success(.document(let path)):
            guard let document = gateway.configuration.documents[path] else {
                return answer(HTTPAnswer(HTTPRoute.notFoundRefusal))
            }
            fetch { _ in Payload(await document.make()) }
        case .success(.actor(let address, let definition, let values)):
            submit(exchange, address, definition, values)
        case .success(.upload): exchange.upload?.proceed(exchange, self)
        case .success(.download(let download)): download.start(exchange, self)
        case .success(.databaseUnlessActor(_, let actor)): submit(exchange, actor, .describe)
        case .success(.events(let actor, let event, let position, let other)):
            stream(
                exchange,
                .init(
                    id: exchange.number, actor: actor, event: event, after: exchange.lastEventID ?? position),
                unlessActor: other)
        case .success(.metrics):
            fetch(needing: .read) { [gateway] _ in Payload(NodeMetric.text(await gateway.metrics())) }
        case .success(.busiest(let limit)):
            fetch(needing: .read) { Payload(encoding: await $0.busiest(limit: limit)) }
        case .success(.health), .success(.readiness), .success(.status): reportHealth(exchange)
        case .success(.whoami):
            fetch { [gateway, credentials = exchange.credentials] (_) throws(ActorError) in
                try gateway.describeCaller(credentials)
            }
        case .success(.webhook(let kind, let name)): receiveWebhook(name, of: kind, exchange)
        case .success(.cluster(.describe)):
            fetch {
                [gateway, credentials = exchange.hasForeignHost ? nil : exchange.credentials] (
                    _
                ) throws(ActorError) in
                try await gateway.describeCluster(to: credentials)
            }
        case .success(.cluster(let operation)):
            let cluster = gateway.cluster
            administer(
                exchange, "cluster \(operation.name)", isChange: operation.isChange, needs: operation.scope
            ) { (body) throws(ActorError) in try await cluster.perform(operation, body) }
        case .success(.access), .success(.backup), .success(.limits), .success(.audit): operate(exchange)
        case .success(.search), .success(.attributes): search(exchange)
        case .success(.bulkCommand): bulkCommand(exchange)
        case .success(.mcp): do { try serveMCP(exchange) } catch { answer(HTTPAnswer(error)) }
        }
    }

    /// Runs `body` in a task and responds with its result. The client needs `scope` for all actors.
    func fetch(
        needing scope: AccessScopes = [],
        _ body: @escaping @Sendable (any ActorService) async throws(ActorError) -> Payload
    ) {
        let receiver = NIOLoopBound<any DeliveryReceiver>(self, eventLoop: inbox.loop)
        guard let exchange = answering else { return }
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
        let isKnown = !exchange.hasForeignHost && (try? gateway.access.caller(exchange.credentials)) != nil
        let isLeaving = isStopping || exchange.route != .success(.status) && gateway.departure.hasBegun
        if exchange.route == .success(.readiness), !isLeaving, gateway.service.healthProblem == nil,
            !gateway.service.hasCaughtUp
        {
            return answer(HTTPAnswer(ActorError(.nodeCatchingUp, "the node's replicas are not in sync yet")))
        }
        fetch { [gateway] (_) throws(ActorError) in
            try await gateway.health(showsDetails: isKnown, isStopping: isLeaving)
        }
    }

    private func receiveWebhook(_ name: String, of kind: String, _ exchange: HTTPExchange) {
        guard let webhook = gateway.configuration.webhook(name, of: kind), let raw = exchange.raw
        else {
            let message = "kind \"\(kind.prefix(64))\" declares no webhook \"\(name.prefix(64))\""
            return answer(HTTPAnswer(ActorError(.routeNotFound, message)))
        }
        let methods = webhook.handlesVerification ? ["GET", "HEAD", "POST"] : ["POST"]
        guard methods.contains(exchange.method.rawValue) else {
            return answer(HTTPAnswer(HTTPRoute.notAllowed(exchange.method.rawValue, methods)))
        }
        let query = raw.head.uri.drop { $0 != "?" }
        let request = raw.request(target: webhook.path + query, body: exchange.body)
        let receiver = NIOLoopBound<any DeliveryReceiver>(self, eventLoop: inbox.loop)
        Task { [gateway, inbox] in
            do throws(ActorError) {
                let response = try await webhook.deliver(request, submit: gateway.requests.submit)
                inbox.post(.response(HTTPAnswer(response)), to: receiver)
            } catch { inbox.post(.response(HTTPAnswer(error)), to: receiver) }
        }
    }

    /// Ends a request whose token has expired or been revoked. The first failed check only marks the request,
    /// which gives a short request time to finish.
    func checkToken(of exchange: HTTPExchange) {
        guard refusal(of: exchange)?.is(.unauthenticated) == true else { return }
        guard exchange.hasOutlivedToken else {
            exchange.hasOutlivedToken = true
            return
        }
        exchange.abandon(at: gateway.service)
        // Close the connection, so that a late reply cannot be mistaken for the reply to the next request.
        answer(HTTPAnswer(.tokenEnded), closing: true)
    }

    private func serveMCP(_ exchange: HTTPExchange) throws(ActorError) {
        guard let server = gateway.configuration.mcp else {
            throw ActorError(.routeNotFound, "MCP is disabled; start the node with --mcp KIND")
        }
        let caller = try gateway.access.caller(exchange.credentials)
        if !caller.scopes.contains(.call) { try gateway.access.admit(exchange.credentials, for: .call) }
        let outcome: MCPServer.Outcome
        do {
            let body = try exchange.payload(field: "body") ?? .null
            outcome = server.handle(body, exchange.mcpHeaders) { caller.covers(kind: $0.name) }
        } catch { outcome = .response(MCPCall().failure(.parseError, error.message)) }
        switch outcome {
        case .response(let response):
            // Charge this request to the caller's rate limit. For a tool call, `submit` does so.
            try gateway.access.admit(exchange.credentials, for: [])
            answer(response)
        case .call(let call, var request, let timeout):
            exchange.mcpCall = call
            if request.identity == nil, request.operation.definition.repetition != .readOnly {
                request.identity = try exchange.identity
            }
            submit(request, exchange)
            guard let timeout else { return }
            context?.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(timeout)) {
                [weak self, weak exchange] in
                guard let self, let exchange, isAnswering(exchange) else { return }
                exchange.abandon(at: gateway.service)
                answer(HTTPAnswer(ActorReply.timedOut))
            }
        }
    }

    private func search(_ exchange: HTTPExchange) {
        fetch {
            [gateway, credentials = exchange.credentials, route = exchange.route] (_) throws(ActorError) in
            let access = try SearchAccess(gateway, credentials)
            guard case .success(.search(let search)) = route else { return try access.attributes() }
            return search.groupings == nil
                ? try await access.page(search).document : try await access.counts(search)
        }
    }

    private func bulkCommand(_ exchange: HTTPExchange) {
        guard case .success(.bulkCommand(let name, var search)) = exchange.route else { return }
        let (steering, identity): (Steering, RequestIdentity?)
        do throws(ActorError) {
            (steering, identity) = (try exchange.steering(name), try exchange.identity)
        } catch { return answer(HTTPAnswer(error)) }
        guard steering.condition == CommandCondition() else {
            return answer(
                HTTPAnswer(.badRequest("ifRun and ifMatch apply to one actor; use the actor's path")))
        }
        if search.filter.statuses.isEmpty { search.filter.statuses = Set(steering.usualStatuses) }
        search.filter.fields = ["run"]
        let (credentials, from) = (exchange.credentials, address)
        fetch { [gateway, search] (_) throws(ActorError) in
            let page = try await gateway.page(search, for: steering, authenticatedBy: credentials, from: from)
            return await gateway.applyCommand(
                steering, toAllOf: page, matching: search.filter, as: identity, authenticatedBy: credentials,
                from: from)
        }
    }

    /// Handles the administrative routes.
    private func operate(_ exchange: HTTPExchange) {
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
                exchange, route.name, isChange: route.isChange, needs: route.isChange ? .operate : .read
            ) {
                (body) throws(ActorError) in try await route.perform(body, identity.get(), on: service)
            }
        case .success(.audit(let limit)):
            let trail = gateway.configuration.audit
            administer(exchange, "audit", isChange: false, needs: .operate) { _ in
                trail?.last(limit) ?? Payload("{\"entries\":[]}")
            }
        default: answer(HTTPAnswer(HTTPRoute.notFoundRefusal))
        }
    }

    private func administer(
        _ exchange: HTTPExchange, _ command: String, isChange: Bool, needs scope: AccessScopes?,
        _ work: @escaping @Sendable (Payload) async throws(ActorError) -> Payload
    ) {
        let body: Payload
        do throws(ActorError) { body = try exchange.payload(field: "body") ?? .null } catch {
            return answer(HTTPAnswer(error))
        }
        let (credentials, from) = (exchange.credentials, address)
        fetch { [gateway] (_) throws(ActorError) in
            try await gateway.administer(
                command, authenticatedBy: credentials, from: from, isChange: isChange, needs: scope
            ) { () throws(ActorError) in try await work(body) }
        }
    }

    var address: String { context?.remoteAddress?.ipAddress ?? "" }
}
