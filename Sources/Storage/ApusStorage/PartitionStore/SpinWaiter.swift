import Foundation

/// Busy-waits briefly for new work before a thread sleeps. On a fast disk, thread wake-ups would otherwise
/// account for a fifth of a durable step's latency. Spinning becomes less frequent when it does not find
/// work.
package struct SpinWaiter {
    private static let backoffMax = 1_024
    private let spinTimeout: Duration
    /// The number of waits that skip spinning after a spin has found no work. It doubles after each
    /// unsuccessful spin, and decreases after each successful one.
    private var backoff = 0
    private var remainingSkips = 0

    package init(limit: Duration) { self.spinTimeout = limit }

    /// Spins until there is work or the time limit expires. Returns immediately while backing off.
    package mutating func wait(
        clock: () -> ContinuousClock.Instant = { .now }, until hasWork: () -> Bool
    ) {
        guard remainingSkips == 0 else {
            remainingSkips -= 1
            return
        }
        let end = clock() + spinTimeout
        while clock() < end {
            if hasWork() {
                backoff = backoff * 7 / 8
                return
            }
            sched_yield()
        }
        backoff = min(2 * backoff + 1, Self.backoffMax)
        remainingSkips = backoff
    }
}
