import ApusProtocol
import Synchronization

/// Obtains a socket's access token from `accessTokenProvider`, and renews it before it expires.
///
/// If a renewal fails, the node closes the socket when the token expires, and the client reconnects with a
/// new token.
final class LinkToken: Sendable {
    private struct State {
        var token: String?
        var expiry: ContinuousClock.Instant?
        var renewal: Task<Void, Never>?
        var isStopped = false
    }

    /// The frame ID for token renewals. It cannot collide with request IDs, which start at 1.
    private static let frameID: UInt64 = 0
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
        state.withLock { $0.token = token }
    }

    /// Sends the current token to the node, which responds with the token's remaining lifetime.
    func sendCurrentToken() { if let current { send(.renewToken(id: Self.frameID, token: current)) } }

    func handle(_ frame: ServerFrame) {
        switch frame {
        case .welcome: sendCurrentToken()
        case .reply(Self.frameID, .document(let document)):
            state.withLock { $0.expiry = document["expiresInMs"]?.integer.map { .now + .milliseconds($0) } }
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
        state.withLock { state in
            guard !state.isStopped, let remaining = state.expiry.map({ $0 - .now }),
                remaining > Self.remainingLifetimeMin
            else { return }
            state.renewal = Task {
                do {
                    try await Task.sleep(for: max(remaining / 2, remaining - Self.renewalLeadTimeMax))
                    try await load()
                    sendCurrentToken()
                } catch { scheduleRenewal() }
            }
        }
    }
}
