import ApusBase
import ApusProtocol

/// A series of tokens from the client's provider that nodes have rejected.
struct TokenRejections {
    let startedAt: Duration
    var count: Int = 0
    /// The earliest time at which the provider is called again.
    var retryAt: Duration = .zero
}

/// Replaces connections whose token is unusable. Each new connection calls the token provider.
extension RoutingCore {
    /// The frame ID with which a provider's token is presented. Request IDs start at 1.
    package static let tokenFrameID: UInt64 = 0
    private static let tokenDelayMax: Duration = .seconds(5)
    /// How long a stream or a wait without a timeout outlasts rejected tokens.
    private static let tokenWaitMax: Duration = .seconds(60)

    mutating func tokenAccepted(on id: ClientLinkID, _ now: Duration, _ effects: inout [Effect]) {
        if links[id]?.token == .refreshing { links[id]?.avoidUntil = nil }
        links[id]?.token = .accepted
        tokenRejections = nil
        updateStatus(now, &effects)
        dispatchWaiting(now, &effects)
        pollMap(now, &effects)
    }

    mutating func tokenFailed(
        _ error: ActorError, on id: ClientLinkID, _ now: Duration, _ effects: inout [Effect]
    ) {
        if error.is(.forbidden) {
            // The token has other claims, which need a new connection.
            drop(id, retryAt: nil, now, &effects)
        } else if error.is(.unauthenticated), links[id]?.token == .unconfirmed {
            tokenRejected(error, on: id, now, &effects)
        }
    }

    private mutating func tokenRejected(
        _ error: ActorError, on id: ClientLinkID, _ now: Duration, _ effects: inout [Effect]
    ) {
        var rejections = tokenRejections ?? TokenRejections(startedAt: now)
        rejections.count += 1
        var backoff = settings.backoff
        backoff.maximum = min(backoff.maximum, Self.tokenDelayMax)
        let jitter = Double.random(in: 0...1, using: &random)
        rejections.retryAt = now + backoff.delay(attempts: rejections.count, jitter: jitter)
        tokenRejections = rejections
        drop(id, retryAt: nil, now, &effects)

        let hasWaitedTooLong = now - rejections.startedAt >= Self.tokenWaitMax
        for waiting in waitingIDs.sorted() {
            guard let request = ledger.pending[waiting] else { continue }
            request.report(.interrupted(error), &effects)
            // A call that a lost connection interrupted may have executed, so it keeps waiting.
            let isNewCall = request.deadline != nil && request.connectionLosses == 0
            let hasFailed = isNewCall ? rejections.count > 1 : hasWaitedTooLong
            if hasFailed, request.event == nil { abandon(waiting, .actor(error), now: now, &effects) }
        }
    }

    /// Delays new requests until their connection has the provider's latest token, for a limited time.
    mutating func awaitRefreshedTokens(_ now: Duration) {
        tokenRejections?.retryAt = now
        for (id, link) in links where link.token == .accepted || link.token == .refreshing {
            links[id]?.token = .refreshing
            links[id]?.avoidUntil = now + settings.probeInterval
        }
    }
}
