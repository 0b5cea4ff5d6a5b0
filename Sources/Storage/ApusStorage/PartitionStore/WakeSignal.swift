import Dispatch

/// Wakes one thread. A signal that arrives while the thread is awake makes its next wait return immediately.
final class WakeSignal: Sendable {
    private let semaphore = DispatchSemaphore(value: 0)

    func signal() { semaphore.signal() }

    /// Waits for a signal or the timeout.
    func wait(atMost duration: Duration?) {
        guard let duration else { return semaphore.wait() }
        let (seconds, attoseconds) = duration.components
        let nanoseconds = Int(clamping: seconds) * 1_000_000_000 + Int(attoseconds / 1_000_000_000)
        _ = semaphore.wait(timeout: .now() + .nanoseconds(max(0, nanoseconds)))
    }
}
