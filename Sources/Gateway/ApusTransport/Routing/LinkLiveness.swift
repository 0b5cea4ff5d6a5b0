/// Decides when to ping a connection, and when to treat it as lost.
///
/// Only silence counts: any received byte restarts both timeouts, however long a message takes (A63).
struct LinkLiveness {
    struct Timeouts {
        /// The silence after which the client sends a ping.
        var ping: Duration
        /// The further silence after which the connection is lost.
        var response: Duration
    }

    private(set) var lastContactAt: Duration
    private(set) var pingedAt: Duration?
    /// Whether nothing has arrived since the client last sent a request or a subscription.
    var awaitsResponse: Bool = false
    /// Whether the network may have changed since the last contact. A suspect connection gets no requests.
    var isSuspect: Bool = false

    init(contactAt time: Duration) { lastContactAt = time }

    mutating func recordPing(at now: Duration) { pingedAt = now }

    /// The time of the next ping, or the time at which the pending ping expires.
    func deadline(_ timeouts: Timeouts) -> Duration {
        guard let pingedAt else { return lastContactAt + timeouts.ping }
        return pingedAt + timeouts.response
    }
}
