import ApusBase
import ApusProtocol
import Logging
import Synchronization

/// Downloads a URL, and throws unless the response has status 200.
package typealias KeySetDownload = @Sendable (_ url: String) async throws -> [UInt8]

/// Downloads and caches the signing keys of an identity provider for `TrustedIssuers`. The cached keys remain
/// in use while the provider is unreachable. It is thread-safe.
final class RemoteKeySet: Sendable {
    private struct Waiter {
        var algorithm: String
        var keyID: String?
        /// Whether the key ID is known, but its key did not verify the signature.
        var isRecheck: Bool
        var completion: @Sendable () -> Void
    }

    private struct State {
        var keys: [SigningKey] = []
        var isReachable = false
        var waiters: [Waiter] = []
        var nextRecheck: ContinuousClock.Instant = .now
        var skippedKeys: [String] = []
    }

    private static let waitersMax = 20_000

    private let url: String
    /// The configured issuer, which a discovery document must confirm.
    private let issuer: String?
    private let algorithms: [String]
    private let download: KeySetDownload
    private let logger: Logger
    private let recheckInterval: Duration
    private let state = Mutex(State())
    private let reloadRequests: AsyncStream<Void>.Continuation

    init(
        url: String, issuer: String?, algorithms: [String], timing: TrustedIssuers.Timing, logger: Logger,
        download: @escaping KeySetDownload
    ) {
        self.url = url
        self.algorithms = algorithms
        self.download = download
        self.logger = logger
        let (stream, requests) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
        self.issuer = issuer
        self.reloadRequests = requests
        recheckInterval = timing.recheckInterval
        requests.yield()
        Task { [weak self] in
            var timer: Task<Void, any Error>?
            for await _ in stream {
                timer?.cancel()
                guard let isReachable = await self?.reload() else { break }
                timer = Task {
                    try await Task.sleep(for: isReachable ? timing.refreshInterval : timing.retryInterval)
                    requests.yield()
                }
                // Rate-limit downloads, because anyone can trigger one with an unknown key ID.
                try? await Task.sleep(for: timing.intervalMin)
            }
            timer?.cancel()
        }
    }

    deinit { reloadRequests.finish() }

    var keys: [SigningKey] { state.withLock { $0.keys } }
    /// Whether the last download succeeded.
    var isReachable: Bool { state.withLock { $0.isReachable } }
    /// Whether an invalid signature may trigger a download now. This detects a provider that replaced a key
    /// without changing its ID.
    var mayRecheck: Bool { state.withLock { $0.isReachable && $0.nextRecheck <= .now } }

    /// Requests a download of the key set. Calls `completion` as soon as the token's key is available, or at
    /// the latest when that download ends.
    func reload(for token: SignedToken, completion: @escaping @Sendable () -> Void) {
        let isRecheck = keys.contains { $0.matches(algorithm: token.algorithm, keyID: token.keyID) }
        let waiter = Waiter(
            algorithm: token.algorithm, keyID: token.keyID, isRecheck: isRecheck, completion: completion)
        let isWaiting = state.withLock { state in
            guard state.waiters.count < Self.waitersMax else { return false }
            state.waiters.append(waiter)
            return true
        }
        if isWaiting {
            reloadRequests.yield()
        } else {
            completion()
        }
    }

    /// Downloads the key set and notifies the waiters. Returns whether the download succeeded.
    private func reload() async -> Bool {
        let earlier = state.withLock { $0.waiters.count }
        let loaded = await load()
        let served = state.withLock { state in
            state.keys = loaded ?? state.keys
            state.isReachable = loaded != nil
            var served = [Waiter]()
            var waiting = [Waiter]()
            for (index, waiter) in state.waiters.enumerated() {
                let hasKey = state.keys.contains {
                    $0.matches(algorithm: waiter.algorithm, keyID: waiter.keyID)
                }
                let isSatisfiedByKey = hasKey && !waiter.isRecheck
                if index < earlier || isSatisfiedByKey {
                    served.append(waiter)
                } else {
                    waiting.append(waiter)
                }
            }
            state.waiters = waiting
            if served.contains(where: \.isRecheck) { state.nextRecheck = .now + recheckInterval }
            return served
        }
        for waiter in served { waiter.completion() }
        return loaded != nil
    }

    private func load() async -> [SigningKey]? {
        do {
            var skipped: [String] = []
            let keys = SigningKey.keys(inSet: try await downloadKeySet(), algorithms: algorithms) {
                skipped.append($0)
            }
            guard let keys else {
                throw SetupError("the response is not a JSON object with \"keys\" or \"jwks_uri\"")
            }
            let names = algorithms.joined(separator: ", ")
            if keys.isEmpty {
                logger.warning(
                    "the key set at \(url.redactedAsURL) has no key for \(names); check --jwt-algorithm")
            } else if state.withLock({ exchange(&$0.skippedKeys, with: skipped) }) != skipped,
                !skipped.isEmpty
            {
                logger.notice(
                    "skipped the keys \(skipped) at \(url.redactedAsURL), which are not valid for \(names)")
            }
            return keys
        } catch {
            logger.error("cannot load the JWT key set from \(url.redactedAsURL): \(error)")
            return nil
        }
    }

    /// Downloads the key set, either directly or through an OpenID Connect discovery document.
    private func downloadKeySet() async throws -> [UInt8] {
        let document = try await download(url)
        let discovery: [String: Payload] = Payload(document).members ?? [:]
        guard let location = discovery["jwks_uri"]?.string else { return document }
        // Keep using the keys, because every token's `iss` is still compared with the configured issuer. The
        // document of a provider with several tenants has a placeholder.
        if let issuer, let named = discovery["issuer"]?.string, named != issuer, !named.contains("{") {
            logger.error(
                """
                the discovery document at \(url.redactedAsURL) has the issuer "\(named.prefix(200))", \
                but the node accepts only tokens from "\(issuer)"; correct --oidc-issuer or --jwt-issuer
                """)
        }
        try Self.check(url: location, allowsLoopback: !url.lowercased().hasPrefix("https://"))
        return try await download(location)
    }

    /// Throws unless the URL uses HTTPS, or is a loopback URL and `allowsLoopback` is true.
    static func check(url: String, allowsLoopback: Bool = true) throws(SetupError) {
        let text = url.lowercased()
        let isLoopback = ["http://127.0.0.1", "http://localhost", "http://[::1]"].contains { prefix in
            text.hasPrefix(prefix)
                && text.dropFirst(prefix.count).prefix { $0 != "/" }.allSatisfy { $0 == ":" || $0.isNumber }
        }
        let isAllowedLoopback = isLoopback && allowsLoopback
        guard text.hasPrefix("https://") || isAllowedLoopback else {
            throw SetupError(
                "the key set URL \"\(url.redactedAsURL)\" must use https, unless its host is localhost")
        }
    }
}
