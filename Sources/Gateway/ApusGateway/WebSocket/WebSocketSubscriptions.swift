import ApusProtocol

/// Authorizes the subscriptions of one WebSocket, and sends their events as `SubscriptionTable` decides.
struct WebSocketSubscriptions {
    let connection: WebSocketConnectionHandler
    private var gateway: GatewayContext { connection.gateway }

    func add(_ asked: SubscriptionTable.SubscriptionRequest) {
        let then = { admit(asked, $0) }
        connection.state.awaitsAuth = gateway.access.authorizeKind(
            of: asked.actor, about: .init(event: asked.event), connection.credentials,
            reply: connection.authCallback(then))
        if !connection.state.awaitsAuth { then(.notEvaluated) }
    }

    /// Resumes the subscriptions that were paused for a slow reader.
    func resume() {
        for asked in connection.session.takeResumable() {
            do {
                try subscribe(asked)
            } catch {
                end(asked.id, with: error)
            }
        }
    }

    private func admit(_ asked: SubscriptionTable.SubscriptionRequest, _ verdict: KindDecision) {
        do throws(ActorError) {
            try gateway.access.admit(
                connection.credentials, toEvents: asked.event, of: asked.actor, verdict: verdict)
            if let permit = IssuedPermit(asked, verdict) {
                connection.add(.subscription(asked.id), with: permit)
            }
            try subscribe(asked)
            connection.credentials.markAccepted()
            connection.append(.subscribed(id: asked.id))
        } catch {
            if connection.credentials.hasExpired(by: error) {
                connection.close(.tokenExpired)
            } else {
                end(asked.id, with: error)
            }
        }
    }

    private func subscribe(_ asked: SubscriptionTable.SubscriptionRequest) throws(ActorError) {
        let token = try connection.port.subscribe(asked, at: gateway.service)
        connection.session.subscriptions.add(asked, as: token)
    }

    func end(_ id: UInt64, with error: ActorError) {
        if let token = connection.session.subscriptions.remove(id) { gateway.service.abandon(token) }
        connection.review?.remove(.subscription(id))
        connection.append(.error(id: id, error))
    }

    func receive(_ event: EventDelivery, _ id: UInt64, _ pauses: Int) {
        switch connection.session.handleEvent(
            event, id: id, pauses: pauses, now: connection.inbox.loop.uptime)
        {
        case .send: present(event, id)
        case .pause(let token, let sends):
            gateway.service.abandon(token)
            if sends { present(event, id) }
        case .drop: break
        case .end(let error): end(id, with: error)
        case .close(let reason): connection.close(reason)
        }
    }

    private func present(_ event: EventDelivery, _ id: UInt64) {
        guard event.event == ClientWire.changesEvent else {
            send(event, id)
            return
        }
        guard let view = try? CallerView(of: connection.credentials, at: gateway) else {
            connection.close(.tokenExpired)
            return
        }
        let ready = view.present(event, id: id, in: &connection.session.subscriptions, to: connection.port)
        if let ready { sendChange(ready, id) }
    }

    func receive(decoded event: EventDelivery, _ id: UInt64, ticket: UInt64) {
        if connection.session.subscriptions.endDecoding(id, ticket: ticket) { sendChange(event, id) }
    }

    func receive(pong payload: [UInt8]) {
        connection.session.subscriptions.window.recordPong(UInt64(String(decoding: payload, as: UTF8.self)))
        resume()
    }

    private func sendChange(_ event: EventDelivery, _ id: UInt64) {
        let pings = connection.session.subscriptions.recordChange(id, bytes: event.payload.bytes.count)
        if let mark = pings.before { connection.appendPing(Array(String(mark).utf8)) }
        send(event, id)
        if let mark = pings.after { connection.appendPing(Array(String(mark).utf8)) }
    }

    private func send(_ event: EventDelivery, _ id: UInt64) {
        connection.append(.event(id: id, name: event.event, payload: event.payload, at: event.position))
    }
}
