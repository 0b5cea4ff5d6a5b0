import ApusProtocol

/// Authorizes the subscriptions of one WebSocket, and sends their events as `SubscriptionTable` decides.
struct WebSocketSubscriptions {
    let connection: WebSocketConnectionHandler
    private var gateway: GatewayContext { connection.gateway }

    func add(_ asked: SubscriptionTable.SubscriptionRequest) {
        let then = { if subscribe(asked, $0) { connection.append(.subscribed(id: asked.id)) } }
        connection.state.awaitsAuth = gateway.access.authorizeKind(
            of: asked.actor, about: .init(event: asked.event), connection.credentials,
            reply: connection.authCallback(then))
        if !connection.state.awaitsAuth { then(.notEvaluated) }
    }

    /// Resumes the subscriptions that were paused for a slow reader.
    func resume() { for asked in connection.session.takeResumable() { _ = subscribe(asked, .allowed) } }

    /// Subscribes to an event. If that fails, notifies the client and returns `false`.
    private func subscribe(_ asked: SubscriptionTable.SubscriptionRequest, _ verdict: KindDecision) -> Bool {
        do throws(ActorError) {
            try gateway.access.admit(
                connection.credentials, toEvents: asked.event, of: asked.actor, verdict: verdict)
            connection.session.subscriptions.add(
                asked, as: try connection.port.subscribe(asked, at: gateway.service))
            connection.credentials.markAccepted()
            return true
        } catch {
            if connection.credentials.hasExpired(by: error) {
                connection.close(.tokenExpired)
                return false
            }
            _ = connection.session.subscriptions.remove(asked.id)
            connection.append(.error(id: asked.id, error))
            return false
        }
    }

    func receive(_ event: EventDelivery, _ id: UInt64, _ pauses: Int) {
        guard let event = gateway.access.visiblePart(of: event, to: connection.credentials) else {
            return connection.close(.tokenExpired)
        }
        let frame = ServerFrame.event(id: id, name: event.event, payload: event.payload, at: event.position)
        switch connection.session.handleEvent(event, id: id, pauses: pauses) {
        case .send: connection.append(frame)
        case .pause(let token, let sends):
            gateway.service.abandon(token)
            if sends { connection.append(frame) }
        case .drop: break
        case .end(let error): connection.append(.error(id: id, error))
        case .close(let reason): connection.close(reason)
        }
    }
}
