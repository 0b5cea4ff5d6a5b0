/// The timeouts of connections between nodes. They expire long before the kernel's TCP timeouts.
package struct DeadlineSettings: Hashable, Sendable {
    /// The timeout for name resolution and the TCP connection.
    package var connect: Duration = .seconds(3)
    /// The timeout for the TLS and mesh handshakes.
    package var handshake: Duration = .seconds(5)
    /// The idle time after which the peer is pinged.
    package var idle: Duration = .seconds(2)
    /// How long to wait for data after a ping before closing the connection.
    package var pong: Duration = .seconds(3)
    /// How long pending writes may make no progress before the connection is closed.
    package var writeProgress: Duration = .seconds(10)
    /// How long to wait for the peer to close after a close frame.
    package var close: Duration = .seconds(1)
}

/// Tracks the timeouts of one connection.
///
/// Times are `Duration` values since an arbitrary origin. Reads and writes only move deadlines later, so the
/// caller need not reschedule its timer for them. If the timer fires early, the caller sets it again from
/// `nextDeadline`.
struct LinkDeadlines: Hashable, Sendable {
    enum Phase: Hashable, Sendable {
        case connecting, handshaking, open, closing
    }

    enum CheckResult: Hashable, Sendable {
        case wait
        case ping
        case close(LinkCloseReason)
    }

    private let settings: DeadlineSettings
    private var phase: Phase
    private var timerStart: Duration
    private var isAwaitingPong = false
    private var writingSince: Duration?
    private var isReadingPaused = false

    init(_ settings: DeadlineSettings, _ phase: Phase, now: Duration) {
        self.settings = settings
        self.phase = phase
        timerStart = now
    }

    mutating func enter(_ phase: Phase, now: Duration) {
        self.phase = phase
        timerStart = now
    }

    /// Resets the idle timer after data arrives on an open connection. Does nothing during the handshake,
    /// which a slow peer could otherwise prolong forever.
    mutating func recordRead(now: Duration) {
        guard phase == .open else { return }
        timerStart = now
        isAwaitingPong = false
    }

    /// Suspends or resumes the idle timeout. The timeout does not apply while reading is paused, because no
    /// data from the peer can arrive.
    mutating func setReadingPaused(_ isPaused: Bool, now: Duration) {
        isReadingPaused = isPaused
        timerStart = now
        isAwaitingPong = false
    }

    /// Records write progress. `isDone` is true if no bytes remain in flight.
    mutating func recordWrite(isDone: Bool, now: Duration) { writingSince = isDone ? nil : now }

    mutating func writingBegan(now: Duration) { writingSince = writingSince ?? now }

    /// Starts the pong timeout for a ping that the caller sends now.
    mutating func expectPong(now: Duration) {
        isAwaitingPong = true
        timerStart = now
    }

    var nextDeadline: Duration {
        guard let writingSince, phase == .open else { return phaseDeadline }
        return min(phaseDeadline, writingSince + settings.writeProgress)
    }

    private var phaseDeadline: Duration {
        switch phase {
        case .connecting: timerStart + settings.connect
        case .handshaking: timerStart + settings.handshake
        case .closing: timerStart + settings.close
        case .open: timerStart + (isAwaitingPong ? settings.pong : settings.idle)
        }
    }

    mutating func check(now: Duration) -> CheckResult {
        if phase == .open, let writingSince, now >= writingSince + settings.writeProgress {
            return .close(.notReading)
        }
        guard now >= phaseDeadline else { return .wait }
        switch phase {
        case .connecting: return .close(.connectTimedOut)
        case .handshaking: return .close(.handshakeTimedOut)
        case .closing: return .close(.closeTimedOut)
        case .open:
            timerStart = now
            if isReadingPaused { return .wait }
            if isAwaitingPong { return .close(.noPong) }
            isAwaitingPong = true
            return .ping
        }
    }
}
