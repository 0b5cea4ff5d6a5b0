/// Computes the timeouts of a connection, which depend on its current activity.
///
/// Times are durations since any fixed instant. `ConnectionTimer` keeps a timer for `nextDeadline` and calls
/// `check` when it fires, so individual messages need no timers.
package struct ConnectionDeadlines: Sendable {
    package struct Settings: Hashable, Sendable {
        /// The time allowed for a connection's first byte, and for a WebSocket's `hello`.
        package var handshake: Duration = .seconds(10)
        /// How long a client may be idle after sending only part of a message.
        package var partialMessage: Duration = .seconds(30)
        /// The idle timeout between HTTP requests. It exceeds the 600 s for which load balancers keep idle
        /// connections, so that they never reuse a connection that the node is closing.
        package var keepAlive: Duration = .seconds(650)
        /// The idle time before a WebSocket is pinged. It is below the 60 s idle timeout of common proxies.
        package var ping: Duration = .seconds(25)
        /// The time allowed for the response to a ping.
        package var pong: Duration = .seconds(60)
        /// The idle time before a keep-alive comment is written to an event stream.
        package var heartbeat: Duration = .seconds(20)
        /// The timeout for a write that makes no progress.
        package var stalledWrite: Duration = .seconds(60)
        package init() {}
    }

    package enum Activity: Hashable, Sendable {
        /// Waiting for the first byte, or for `hello` after an upgrade.
        case handshake
        /// Reading an HTTP request head. Partial progress does not extend the deadline.
        case partialHead
        case partialMessage
        /// The node is processing a request, so the client is expected to be silent.
        case answering
        case betweenRequests
        /// Streaming a response.
        case streaming
        /// An open WebSocket between messages.
        case open
        /// A WebSocket that is waiting for the pong to its last ping.
        case pinged
    }

    package enum CheckResult: Hashable, Sendable {
        case wait
        case ping
        case close(CloseReason)
    }

    private let settings: Settings
    package private(set) var activity = Activity.handshake
    /// Replaces `Settings.heartbeat` for the current event stream.
    package var requestedHeartbeat: Duration?
    private var timerStart: Duration
    private var writePendingSince: Duration?

    package init(settings: Settings, now: Duration) {
        self.settings = settings
        timerStart = now
    }

    /// Records activity. Progress within a message restarts its deadline, so slow uploads can complete.
    package mutating func record(_ activity: Activity, now: Duration) {
        // Do not restart the deadline during a handshake or a request head. Otherwise a client could extend
        // it forever by sending one byte at a time.
        guard !(self.activity == activity && (activity == .handshake || activity == .partialHead)) else {
            return
        }
        self.activity = activity
        timerStart = now
    }

    /// Restarts the handshake deadline after a WebSocket upgrade, so that the client has time to send
    /// `hello`.
    package mutating func recordUpgrade(now: Duration) {
        activity = .handshake
        timerStart = now
    }

    /// Records whether any output still waits to be written to the socket.
    package mutating func setWriteState(pending: Bool, now: @autoclosure () -> Duration) {
        writePendingSince = pending ? writePendingSince ?? now() : nil
    }

    /// Records that part of the pending output was written.
    package mutating func recordWriteProgress(now: Duration) {
        if writePendingSince != nil { writePendingSince = now }
    }

    /// The earliest deadline, at which the caller must call `check(now:)`.
    package var nextDeadline: Duration {
        let moment = timerStart + currentTimeout
        guard let writePendingSince else { return moment }
        return min(moment, writePendingSince + settings.stalledWrite)
    }

    private var currentTimeout: Duration {
        switch activity {
        case .handshake: settings.handshake
        case .partialHead, .partialMessage: settings.partialMessage
        case .betweenRequests, .answering: settings.keepAlive
        case .streaming: requestedHeartbeat ?? settings.heartbeat
        case .open: settings.ping
        case .pinged: settings.pong
        }
    }

    /// Returns the action that is due at `now`.
    package mutating func check(now: Duration) -> CheckResult {
        if let pendingSince = writePendingSince, now >= pendingSince + settings.stalledWrite {
            return .close(.notReading)
        }
        guard now >= timerStart + currentTimeout else { return .wait }
        switch activity {
        case .handshake: return .close(.handshakeTimedOut)
        case .partialHead, .partialMessage: return .close(.partialMessage)
        case .betweenRequests: return .close(.idle)
        case .pinged: return .close(.noPong)
        case .answering:
            timerStart = now
            return .wait
        case .streaming:
            timerStart = now
            return .ping
        case .open:
            record(.pinged, now: now)
            return .ping
        }
    }
}
