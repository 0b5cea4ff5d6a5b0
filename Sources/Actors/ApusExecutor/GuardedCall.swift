import ApusBase
import ApusProtocol
import ApusStorage
import CApusTraps
import Synchronization

/// Runs one call of user code on a dedicated thread, so that a trap or a hang does not affect the caller.
package final class GuardedCall<Value: Sendable>: Sendable {
    private let result = Mutex<Value?>(nil)
    /// The address of the thread's `apus_actor_thread`, which is never freed.
    private let thread = Atomic<UInt>(0)
    private let completionSignal = Parker()

    /// Runs `body` and waits for its result. Returns nil if it traps or exceeds `limit`.
    /// - Throws: `.overloaded` if the system cannot start a thread.
    package static func run(
        within limit: Duration, _ body: @escaping @Sendable () -> Value
    ) throws(ActorError) -> Value? {
        let call = GuardedCall()
        let isStarted: Bool = SystemThread.startIfPossible(name: "apus-guarded") { call.perform(body) }
        guard isStarted else { throw .overloaded }
        return call.wait(limit.wholeMicroseconds)
    }

    private func perform(_ body: () -> Value) {
        guard let thread = apus_thread_register() else { return }
        apus_thread_keep_reserve(thread)
        self.thread.store(UInt(bitPattern: thread), ordering: .releasing)
        thread.pointee.visit = 1
        let value = body()
        thread.pointee.visit = 0
        result.withLock { $0 = value }
        apus_thread_retire(thread)
        completionSignal.unpark()
    }

    /// Waits for the result. It polls for traps, because a signal handler cannot signal a condition variable.
    private func wait(_ micros: Int64) -> Value? {
        let deadline = RunningClock.shared.micros + UInt64(clamping: micros)
        while true {
            completionSignal.park(micros: 1_000)
            if let value = result.withLock({ $0 }) { return value }
            let thread = UnsafeMutablePointer<apus_actor_thread>(
                bitPattern: thread.load(ordering: .acquiring))
            if let thread, apus_thread_has_trapped(thread) { return nil }
            if RunningClock.shared.micros > deadline { return nil }
        }
    }
}
