import ApusBase
import Synchronization

/// Measures the time in which the process ran, for the time limits of user code (D56).
///
/// The watchdog announces when it will tick next. Any time beyond that is a pause, as with SIGSTOP or a
/// frozen virtual machine. A thread that reads the clock before the late tick already sees the pause.
package final class RunningClock: Sendable {
    static let shared: RunningClock = RunningClock(SystemClock())
    /// How late a tick may be without counting as a pause, in microseconds.
    static let toleranceMicros: UInt64 = 50_000

    private let source: any HostClock
    private let nextTickLimit: Mutex<UInt64> = Mutex(.max)
    private let pastPauses: Atomic<UInt64> = Atomic(0)

    init(_ source: any HostClock) { self.source = source }

    /// The running time in microseconds, from an arbitrary origin.
    var micros: UInt64 { nextTickLimit.withLock { min(source.reading().monotonic, $0) - pauseBaseline } }

    /// The total of the pauses up to the last tick, in microseconds. Reading it takes no lock.
    var pauseBaseline: UInt64 { pastPauses.load(ordering: .relaxed) }

    /// Returns how long the process has been paused since `pauseBaseline` had the given value.
    func pausedMicros(since baseline: UInt64) -> UInt64 {
        nextTickLimit.withLock { pauseBaseline + (max(source.reading().monotonic, $0) - $0) - baseline }
    }

    /// Confirms that the process is running, and announces the next tick.
    func tick(nextWithinMicros interval: UInt64) {
        nextTickLimit.withLock { limit in
            let now = source.reading().monotonic
            pastPauses.add(max(now, limit) - limit, ordering: .relaxed)
            limit = now + interval + Self.toleranceMicros
        }
    }

    /// Sleeps until the process has run for `duration`.
    func sleep(for duration: Duration) async throws {
        let end = Duration.microseconds(micros) + duration
        while case let left = end - .microseconds(micros), left > .zero { try await Task.sleep(for: left) }
    }
}
