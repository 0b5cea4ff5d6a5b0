import Foundation

/// Spins briefly for new work before a thread sleeps. On a fast disk, waking two threads takes a fifth of a
/// durable step's latency. It backs off when work arrives late or the CPUs are busy.
package struct Polling {
    private static let penaltyMax = 1_024
    private let limit: Duration
    /// The number of waits that skip spinning after a spin has found no work. `skips` is the number that
    /// remain.
    private var penalty = 0
    private var skips = 0

    package init(limit: Duration) { self.limit = limit }

    /// Spins until there is work or the time limit expires. Returns immediately while backing off.
    package mutating func wait(
        clock: () -> ContinuousClock.Instant = { .now }, until hasWork: () -> Bool
    ) {
        guard skips == 0 else {
            skips -= 1
            return
        }
        let end = clock() + limit
        while clock() < end {
            if hasWork() {
                penalty = penalty * 7 / 8
                return
            }
            sched_yield()
        }
        penalty = min(2 * penalty + 1, Self.penaltyMax)
        skips = penalty
    }
}
