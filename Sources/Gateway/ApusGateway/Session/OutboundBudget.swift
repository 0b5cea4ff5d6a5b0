/// Tracks a connection's output that has not been written to the socket yet.
///
/// When the budget is full, the connection stops reading requests, which limits the number of replies. Events
/// cannot be slowed down in this way, so an event that arrives while the budget is full closes the connection
/// (A42).
package struct OutboundBudget: Sendable {
    private let limits: SessionLimits
    package private(set) var pendingBytes = 0
    package private(set) var pendingFrames = 0

    package init(limits: SessionLimits) { self.limits = limits }

    package var isFull: Bool {
        pendingBytes >= limits.pendingBytesMax || pendingFrames >= limits.pendingFramesMax
    }
    /// Whether unwritten output is at most half of its limit. Paused reading resumes only at this level, so
    /// that it does not pause again immediately.
    package var isLow: Bool {
        pendingBytes <= limits.pendingBytesMax / 2 && pendingFrames <= limits.pendingFramesMax / 2
    }

    package mutating func recordWrite(bytes: Int) {
        pendingBytes += bytes
        pendingFrames += 1
    }

    /// Records that frames were written to the socket.
    package mutating func recordFlush(bytes: Int, frames: Int) {
        pendingBytes = max(0, pendingBytes - bytes)
        pendingFrames = max(0, pendingFrames - frames)
    }
}
