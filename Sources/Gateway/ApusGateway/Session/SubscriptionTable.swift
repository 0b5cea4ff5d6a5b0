import ApusBase
import ApusProtocol

/// Tracks the subscriptions of one connection, and decides how to handle a slow reader. Performs no I/O.
package struct SubscriptionTable: Sendable {
    /// The parameters of a subscription.
    package struct SubscriptionRequest: Hashable, Sendable {
        package var id: UInt64
        package var actor: ActorAddress
        package var event: String
        /// The position of the last event that the client received.
        package var lastPosition: String?
        /// The number of times the subscription was paused. Deliveries with an older count are dropped.
        package var pauseCount = 0
    }

    private struct Subscription {
        var request: SubscriptionRequest
        /// The token of the subscription, or `nil` while it is paused.
        var token: RequestToken?
        /// The ticket of the change event whose state is being decoded.
        var decoding: UInt64?
        /// The end of the last change event in the connection's `ChangeWindow`.
        var sentMark: UInt64 = 0
    }

    package enum EventDecision: Hashable, Sendable {
        case send, drop
        /// Abandon the token, and resubscribe when `takeResumable` returns the subscription. Send the current
        /// event only if `sends` is `true`.
        case pause(RequestToken, sends: Bool)
        case close(CloseReason)
        /// The `ActorService` has ended the subscription, which is now removed.
        case end(ActorError)
    }

    private var subscriptions: [UInt64: Subscription] = [:]
    /// The subscriptions that resume when the client has read the pending output.
    private var pausedIDs: Set<UInt64> = []
    private var lastTicket: UInt64 = 0
    var window: ChangeWindow = ChangeWindow()

    package var count: Int { subscriptions.count }
    package func contains(_ id: UInt64) -> Bool { subscriptions[id] != nil }
    /// The tokens of the subscriptions that are not paused.
    package var tokens: [RequestToken] { subscriptions.values.compactMap(\.token) }

    package mutating func add(_ request: SubscriptionRequest, as token: RequestToken) {
        subscriptions[request.id] = Subscription(request: request, token: token)
    }

    /// Decides whether to send or drop an event, pause its subscription, or close the connection.
    ///
    /// `@changes` pause as soon as the client falls behind, because they can be merged and delivered later.
    /// A pause can lose other events, so they are sent for as long as they fit and the client reads (A42).
    package mutating func handleEvent(
        _ event: EventDelivery, id: UInt64, pauses: Int, _ outbound: inout OutboundBudget,
        now: @autoclosure () -> Duration
    ) -> EventDecision {
        guard let current = subscriptions[id], current.request.pauseCount == pauses, let token = current.token
        else { return .drop }
        if let ending = event.ending {
            _ = remove(id)
            return .end(ending)
        }
        let sends: Bool
        if event.event == ClientWire.changesEvent {
            sends = !outbound.isFull && !isBusy(id)
        } else {
            let isStalled: Bool = outbound.recordEvent(now: now)
            if isStalled { return .close(.slowReader) }
            sends = outbound.hasRoom(for: event.payload.bytes.count)
            // Only a retained event has a position from which its subscription can resume.
            guard event.position != nil else { return sends ? .send : .close(.slowReader) }
        }
        if sends { subscriptions[id]?.request.lastPosition = event.position }
        guard !sends || event.isPartial else { return .send }
        subscriptions[id]?.token = nil
        pausedIDs.insert(id)
        return .pause(token, sends: sends)
    }

    /// Whether the previous change is still being decoded, or is delayed by a slow link (A233).
    private func isBusy(_ id: UInt64) -> Bool {
        guard let subscription = subscriptions[id] else { return false }
        return subscription.decoding != nil || window.isBlocked(after: subscription.sentMark)
    }

    /// Records that a change is sent only after its state is decoded, and returns a ticket for `endDecoding`.
    mutating func beginDecoding(_ id: UInt64) -> UInt64 {
        lastTicket += 1
        subscriptions[id]?.decoding = lastTicket
        return lastTicket
    }

    /// Returns false if the subscription has ended in the meantime.
    mutating func endDecoding(_ id: UInt64, ticket: UInt64) -> Bool {
        guard subscriptions[id]?.decoding == ticket else { return false }
        subscriptions[id]?.decoding = nil
        return true
    }

    /// Records a change that a WebSocket sends, and returns the pings to send before and after it.
    mutating func recordChange(_ id: UInt64, bytes: Int) -> (before: UInt64?, after: UInt64?) {
        let pings = window.recordEvent(bytes: bytes)
        subscriptions[id]?.sentMark = window.sentBytes
        return pings
    }

    /// Returns the paused subscriptions, which the caller must resubscribe. Returns none while unwritten
    /// output exceeds half of its limit.
    package mutating func takeResumable(_ outbound: OutboundBudget) -> [SubscriptionRequest] {
        guard !pausedIDs.isEmpty, outbound.isLow else { return [] }
        let ready = pausedIDs.filter { !isBusy($0) }.sorted()
        pausedIDs.subtract(ready)
        return ready.compactMap { id in
            subscriptions[id]?.request.pauseCount += 1
            return subscriptions[id]?.request
        }
    }

    /// Removes a subscription. Returns the token to abandon, or `nil` if it is unknown or paused.
    package mutating func remove(_ id: UInt64) -> RequestToken? {
        pausedIDs.remove(id)
        return subscriptions.removeValue(forKey: id)?.token
    }
}
