/// Tracks a connection's output that has not been written to the socket yet.
///
/// When the budget is full, the connection starts no more requests. Events cannot be slowed down in this way,
/// so they may exceed the budget for as long as the socket keeps accepting output (A42).
package struct OutboundBudget: Sendable {
    /// The size at which a connection offers its output to the socket without waiting for the end of a batch.
    /// Apart from this much, `pendingBytes` is therefore output that the socket has refused.
    static let chunkBytes: Int = 256 << 10

    private let limits: SessionLimits
    package private(set) var pendingBytes = 0
    package private(set) var pendingFrames = 0
    /// When an event first found the budget full. Any progress of the socket resets it.
    private var fullSince: Duration?

    package init(limits: SessionLimits) { self.limits = limits }

    package var isFull: Bool {
        pendingBytes >= limits.pendingBytesMax || pendingFrames >= limits.pendingFramesMax
    }
    /// Whether unwritten output is at most half of its limit. Paused reading resumes only at this level, so
    /// that it does not pause again immediately.
    package var isLow: Bool {
        pendingBytes <= limits.pendingBytesMax / 2 && pendingFrames <= limits.pendingFramesMax / 2
    }

    /// Returns whether more output fits. Any size fits until the budget is full.
    package func hasRoom(for bytes: Int) -> Bool { !isFull || pendingBytes + bytes <= limits.burstBytesMax }

    /// Records the arrival of an event, and returns whether the socket has long refused a full budget.
    mutating func recordEvent(now: () -> Duration) -> Bool {
        guard isFull else { return false }
        let time: Duration = now()
        let since: Duration = fullSince ?? time
        fullSince = since
        return time - since >= limits.stallMax
    }

    package mutating func recordWrite(bytes: Int) {
        pendingBytes += bytes
        pendingFrames += 1
    }

    /// Records that frames were written to the socket.
    package mutating func recordFlush(bytes: Int, frames: Int) {
        if frames > 0 { fullSince = nil }
        pendingBytes = max(0, pendingBytes - bytes)
        pendingFrames = max(0, pendingFrames - frames)
    }
}
