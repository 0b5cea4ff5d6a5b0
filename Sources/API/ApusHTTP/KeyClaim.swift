import Apus

/// Reserves the step's idempotency key for one request, because a service would respond to a different
/// request under that key without executing it.
///
/// A call that ends without being executed releases the key. The next request may be its retry, with a new
/// timestamp or signature, and must then carry the same key.
struct KeyClaim {
    private let attempt: StepAttempt
    private let scope: String

    /// Returns nil if the call does not carry the step's key automatically.
    /// - Throws: `Unretryable` if the URL is invalid, or if a different request holds the key.
    init?(_ call: HTTPCall) throws(Unretryable) {
        guard let attempt = StepAttempt.current, !call.mayShareIdempotencyKey,
            call[header: "Idempotency-Key"] == nil, call.idempotencyKey != nil
        else { return nil }
        let address = try ServiceAddress(call.url)
        // Services keep keys for each caller. A login does not authenticate like the requests that follow it.
        let scheme: Substring = call[header: "Authorization"]?.split(separator: " ").dropLast().first ?? ""
        let scope: String = "\(address.server.authority) \(scheme)".lowercased()
        let hash: Int = Self.hash(of: call, to: address)
        var isClaimed: Bool = false
        attempt.updateRequests { requests in
            var holder = requests.keyHolders[scope] ?? StepAttempt.KeyHolder(requestHash: hash)
            guard holder.requestHash == hash else { return }
            holder.callCount += 1
            requests.keyHolders[scope] = holder
            isClaimed = true
        }
        guard isClaimed else {
            let refusal: Unretryable = Self.refusal(of: call)
            attempt.updateRequests { $0.refusal = refusal }
            throw refusal
        }
        self.attempt = attempt
        self.scope = scope
    }

    func release() {
        attempt.updateRequests { requests in
            requests.keyHolders[scope]?.callCount -= 1
            if requests.keyHolders[scope]?.callCount == 0 { requests.keyHolders[scope] = nil }
        }
    }

    /// Omits the headers, because a repeated request can have new credentials.
    private static func hash(of call: HTTPCall, to address: ServiceAddress) -> Int {
        var hasher = Hasher()
        hasher.combine(call.method)
        hasher.combine(address.target)
        // The unsafe buffer does not outlive the closure.
        call.body.withUnsafeBytes { hasher.combine(bytes: $0) }
        return hasher.finalize()
    }

    /// The remedy precedes the URL, because a problem's reason is abridged.
    private static func refusal(of call: HTTPCall) -> Unretryable {
        Unretryable(
            """
            a request was not sent, because a different one has used the step's idempotency key at that \
            server; give the later request its own step, or its own Idempotency-Key in `headers:` \
            (\(call.method) \(call.redactedURL))
            """, isInDoubt: true)
    }
}
