import ApusBase
import Synchronization

/// Measures the time in which the process ran, for the time limits of user code, SQL and peers (D56).
///
/// The watchdog announces when it will tick next. Any time beyond that is a pause, as with SIGSTOP or a
/// frozen virtual machine. A thread that reads the clock before the late tick already sees the pause.
package final class RunningClock: Sendable {
    package static let shared: RunningClock = RunningClock { [origin = ContinuousClock.now] in
        UInt64((ContinuousClock.now - origin).wholeMicroseconds) + 1
    }
    /// How late a tick may be without counting as a pause, in microseconds.
    package static let toleranceMicros: UInt64 = 50_000

    private let source: @Sendable () -> UInt64
    private let nextTickLimit: Mutex<UInt64> = Mutex(.max)
    private let pastPauses: Atomic<UInt64> = Atomic(0)

    /// - Parameter source: Returns the microseconds of a monotonic clock that includes system suspend.
    package init(source: @escaping @Sendable () -> UInt64) { self.source = source }

    /// The running time in microseconds, from an arbitrary origin.
    package var micros: UInt64 { nextTickLimit.withLock { min(source(), $0) - pauseBaseline } }

    /// The total of the pauses up to the last tick, in microseconds. Reading it takes no lock.
    package var pauseBaseline: UInt64 { pastPauses.load(ordering: .relaxed) }

    /// Returns how long the process has been paused since `pauseBaseline` had the given value.
    package func pausedMicros(since baseline: UInt64) -> UInt64 {
        nextTickLimit.withLock { pauseBaseline + (max(source(), $0) - $0) - baseline }
    }

    /// Returns the value that `micros` has after `duration`. This takes no lock.
    package func deadline(after duration: Duration) -> UInt64 {
        let pauses = pauseBaseline
        return source() - pauses + UInt64(clamping: duration.wholeMicroseconds)
    }

    /// Returns whether `micros` has reached a deadline. This takes no lock until the deadline may be due.
    package func hasReached(_ due: UInt64) -> Bool { deadline(after: .zero) >= due && micros >= due }

    /// Confirms that the process is running, and announces the next tick.
    package func tick(nextWithinMicros interval: UInt64) {
        nextTickLimit.withLock { limit in
            let now = source()
            pastPauses.add(max(now, limit) - limit, ordering: .relaxed)
            limit = now + interval + Self.toleranceMicros
        }
    }

    /// Sleeps until the process has run for `duration`.
    package func sleep(for duration: Duration) async throws {
        let end = Duration.microseconds(micros) + duration
        while case let left = end - .microseconds(micros), left > .zero { try await Task.sleep(for: left) }
    }
}
