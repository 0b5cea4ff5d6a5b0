import ApusProtocol
import NIOCore

/// An open-ended response that delivers an actor's events as server-sent events.
///
/// An `HTTPConnectionHandler` owns the stream and writes its buffered output, on the connection's event loop.
final class EventStream: StreamedBody {
    /// An empty server-sent events comment line, which keeps proxies from closing an idle connection.
    static let keepAliveComment = ByteBuffer(string: ":\n\n")

    private let gateway: GatewayContext
    let credentials: ClientAuth
    private let port: DeliveryPort
    private var subscriptions = SubscriptionTable()
    private var outbound: OutboundBudget
    private var output = ByteBuffer()
    private var outputEventCount = 0

    init(_ gateway: GatewayContext, authenticatedBy credentials: ClientAuth, port: DeliveryPort) {
        self.gateway = gateway
        self.credentials = credentials
        self.port = port
        outbound = OutboundBudget(limits: gateway.configuration.session)
    }

    func subscribe(_ asked: SubscriptionTable.SubscriptionRequest) throws(ActorError) {
        subscriptions.add(asked, as: try port.subscribe(asked, at: gateway.service))
    }

    var acceptsComment: Bool { true }
    var hasKnownLength: Bool { false }
    var bufferBytes: Int { 0 }
    var hasFullChunk: Bool { output.readableBytes >= OutboundBudget.chunkBytes }

    /// Does not send the error to the client. The client reconnects after the stream ends, and that request
    /// fails if the cause persists.
    func fail(with error: ActorError) -> Bool { true }

    /// Cancels the subscription.
    func end() {
        for token in subscriptions.tokens { gateway.service.abandon(token) }
        subscriptions = SubscriptionTable()
    }

    /// Buffers an event for the client, subject to backpressure. If the actor host has ended the subscription
    /// and the cause persists, the client receives an error when it reconnects.
    func receive(_ delivery: Delivery) -> BodyEnd? {
        if case .decoded(let id, let ticket, let event) = delivery {
            if subscriptions.endDecoding(id, ticket: ticket) { append(event) }
        }
        guard case .event(let id, let pauses, let event) = delivery else { return nil }
        switch subscriptions.handleEvent(event, id: id, pauses: pauses, &outbound, now: port.loop.uptime) {
        case .send: return present(event, id)
        case .pause(let token, let sends):
            gateway.service.abandon(token)
            if sends { return present(event, id) }
        case .drop: break
        case .end: return .over(nil)
        case .close: return .tooSlow
        }
        return nil
    }

    private func present(_ event: EventDelivery, _ id: UInt64) -> BodyEnd? {
        guard event.event == ClientWire.changesEvent else {
            append(event)
            return nil
        }
        guard let view = try? CallerView(of: credentials, at: gateway) else { return .over(nil) }
        if let ready = view.present(event, id: id, in: &subscriptions, to: port) { append(ready) }
        return nil
    }

    private func append(_ event: EventDelivery) {
        let before = output.readableBytes
        output.writeEvent(json: event.payload.bytes, id: event.position)
        outbound.recordWrite(bytes: output.readableBytes - before)
        outputEventCount += 1
    }

    /// Removes and returns the buffered bytes and the number of events that they contain (`units`). Returns
    /// `nil` if nothing is buffered.
    func takeOutput() -> (bytes: ByteBuffer, units: Int)? {
        guard outputEventCount > 0 else { return nil }
        defer {
            output = ByteBuffer()
            outputEventCount = 0
        }
        return (output, outputEventCount)
    }

    /// Records that output has reached the socket, and resumes a paused subscription.
    /// - Returns: `false` if resubscribing fails.
    func didWrite(bytes: Int, units: Int) -> Bool {
        outbound.recordFlush(bytes: bytes, frames: units)
        for asked in subscriptions.takeResumable(outbound) {
            do throws(ActorError) { try subscribe(asked) } catch { return false }
        }
        return true
    }

    /// Whether all buffered output has been written to the socket.
    var isWritten: Bool { outbound.pendingFrames == 0 }
}
