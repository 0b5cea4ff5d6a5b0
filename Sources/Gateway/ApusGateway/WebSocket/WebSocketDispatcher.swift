import ApusProtocol
import NIOCore

/// Executes the directives of a WebSocket's `ClientSession` in the order of the client's frames. It handles
/// the connection's token, and passes requests and subscriptions on.
struct WebSocketDispatcher {
    let connection: WebSocketConnectionHandler
    private var access: AccessGate { connection.gateway.access }

    /// Performs a frame, or holds it while an earlier frame waits or its reply has no room.
    func receive(_ frame: ClientFrame, bytes: Int) {
        let frame: ClientFrame = connection.gateway.configuration.kindAliases.resolve(frame)
        let isHeld = connection.state.hold(frame, bytes: bytes, hasRoom: connection.session.mayReceive(frame))
        if !isHeld { perform(frame, bytes: bytes) }
    }

    /// Performs the held frames that need not wait any longer. Returns whether there were any.
    @discardableResult
    func performHeldFrames() -> Bool {
        var didPerform: Bool = false
        while let held = connection.state.takeHeldFrame(hasRoom: { connection.session.mayReceive($0) }) {
            perform(held.frame, bytes: held.bytes)
            didPerform = true
        }
        return didPerform
    }

    func receive(_ delivery: Delivery) {
        switch delivery {
        case .reply(let id, let result): connection.requests.receive(result, for: id)
        case .part(let id, let part): connection.requests.receive(part, for: id)
        case .map(let id, let result): connection.requests.receiveMap(result, for: id)
        case .event(let id, let pauses, let event): connection.subscriptions.receive(event, id, pauses)
        case .decoded(let id, let ticket, let event):
            connection.subscriptions.receive(decoded: event, id, ticket: ticket)
        case .verdict(let verdict, let then):
            connection.state.awaitsAuth = false
            then.value(verdict)
            performHeldFrames()
            connection.reserveInput()
        case .document, .response, .result, .review: break
        }
    }

    private func perform(_ frame: ClientFrame, bytes: Int) {
        switch frame {
        case .hello(_, _, let token) where !connection.session.hasReceivedHello:
            connection.credentials.setToken(token)
            // Validate the token now, so that its expiry closes the connection even if no request is sent.
            awaitKey(for: connection.credentials) { connection.credentials.markAccepted(ifValidAt: access) }
        case .renewToken(let id, let token) where connection.session.hasReceivedHello:
            var renewed: ClientAuth = connection.credentials
            renewed.setToken(token)
            return awaitKey(for: renewed) {
                connection.append(access.renew(&connection.credentials, as: renewed, id: id))
                connection.review?.checkAll()
            }
        case .cancel(let id): connection.requests.release(id)
        case .unsubscribe(let id): connection.review?.remove(.subscription(id))
        default: break
        }
        switch connection.session.receive(frame, bytes: bytes) {
        case .nothing: break
        case .send(let frame): connection.append(frame)
        case .submit(let id, let request): connection.requests.submit(request, id: id, frame, bytes: bytes)
        case .subscribe(let asked): connection.subscriptions.add(asked)
        case .abandon(let token): connection.gateway.service.abandon(token)
        case .map(let id, let after, let waitMillis):
            connection.requests.requestMap(.map(after: after, waitMillis: waitMillis), id: id)
        case .close(let reason): connection.close(reason)
        }
    }

    private func awaitKey(for credentials: ClientAuth, then: @escaping () -> Void) {
        connection.state.awaitsAuth = access.awaitKey(
            for: credentials, reply: connection.authCallback { _ in then() })
        if !connection.state.awaitsAuth { then() }
    }
}
