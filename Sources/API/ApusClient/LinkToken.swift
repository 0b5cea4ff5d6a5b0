import ApusProtocol
import ApusTransport
import Synchronization

/// Obtains a socket's access token from `accessTokenProvider`, and renews it before it expires.
///
/// If a renewal fails, the node closes the socket when the token expires, and the client reconnects with a
/// new token. `RoutingCore` replaces a socket whose first token is rejected, or whose claims have changed.
final class LinkToken: Sendable {
    private struct State {
        var token: String?
        var expiry: ContinuousClock.Instant?
        var renewal: Task<Void, Never>?
        var isStopped = false
        var isWelcomed: Bool = false
        /// The failed attempts to present the first or a refreshed token, or nil if the node has accepted it.
        var failures: Int? = 0
    }

    private static let frameID: UInt64 = RoutingCore.tokenFrameID
    /// How long before its expiry a token is renewed. A short-lived token is instead renewed halfway through
    /// its remaining lifetime.
    private static let renewalLeadTimeMax = Duration.seconds(120)
    private static let remainingLifetimeMin = Duration.milliseconds(500)

    private let provider: @Sendable () async throws -> String
    private let send: @Sendable (ClientFrame) -> Void
    private let state = Mutex(State())

    init(
        provider: @escaping @Sendable () async throws -> String,
        send: @escaping @Sendable (ClientFrame) -> Void
    ) {
        self.provider = provider
        self.send = send
    }

    var current: String? { state.withLock { $0.token } }

    func load() async throws {
        let token = try await provider()
        try Task.checkCancellation()
        state.withLock { $0.token = token }
    }

    /// Sends the current token to the node, which responds with the token's remaining lifetime.
    private func sendCurrentToken() {
        guard let token = state.withLock({ $0.isWelcomed ? $0.token : nil }) else { return }
        send(.renewToken(id: Self.frameID, token: token))
    }

    /// Calls the provider now, and again with backoff until the node accepts its token.
    func refresh() {
        state.withLock { $0.failures = 0 }
        renew(after: .zero)
    }

    func handle(_ frame: ServerFrame) {
        switch frame {
        case .welcome:
            state.withLock { $0.isWelcomed = true }
            sendCurrentToken()
        case .reply(Self.frameID, .document(let document)):
            state.withLock { state in
                state.expiry = document["expiresInMs"]?.integer.map { .now + .milliseconds($0) }
                if state.renewal == nil { state.failures = nil }
            }
            scheduleRenewal()
        case .error(Self.frameID, _): scheduleRenewal()
        default: break
        }
    }

    func stop() {
        let renewal = state.withLock { state in
            state.isStopped = true
            return state.renewal.take()
        }
        renewal?.cancel()
    }

    private func scheduleRenewal() {
        let delay: Duration? = state.withLock { state in
            // A response to an earlier token must not postpone a refresh that has started since.
            guard state.renewal == nil else { return nil }
            if let failures = state.failures {
                state.failures = failures + 1
                let backoff = Backoff(minimum: .milliseconds(250), maximum: .seconds(30))
                return backoff.delay(attempts: failures + 1, jitter: .random(in: 0...1))
            }
            guard let remaining = state.expiry.map({ $0 - .now }), remaining > Self.remainingLifetimeMin
            else {
                return nil
            }
            return max(remaining / 2, remaining - Self.renewalLeadTimeMax)
        }
        if let delay { renew(after: delay) }
    }

    private func renew(after delay: Duration) {
        let previous: Task<Void, Never>? = state.withLock { state in
            guard !state.isStopped else { return nil }
            return exchange(&state.renewal, with: Task { await runRenewal(after: delay) })
        }
        previous?.cancel()
    }

    private func runRenewal(after delay: Duration) async {
        var isLoaded = true
        do {
            try await Task.sleep(for: delay)
            try await load()
        } catch {
            isLoaded = false
        }
        guard !Task.isCancelled else { return }
        state.withLock { $0.renewal = nil }
        if isLoaded {
            sendCurrentToken()
        } else {
            scheduleRenewal()
        }
    }
}
