import ApusStorage
import CApusTraps
import Synchronization

/// A thread that is still in user code after its shard has moved to another thread.
struct DetachedThread: @unchecked Sendable {
    // `@unchecked Sendable`: the descriptor is only read, and is not freed while the thread is detached.
    let thread: UnsafeMutablePointer<apus_actor_thread>
    /// The code that the thread is running. It is retained here because the thread may never return.
    let userCode: any UserCode
    let isTurn: Bool
    /// The description of the code. The watchdog can read the actor's state only while it moves the shard.
    let place: String
    /// When the thread was detached, in microseconds of `RunningClock`.
    let detachedAt: UInt64
    /// The thread's `ReadClock` at that time.
    let earlierReadMicros: UInt64
    /// Whether the code was abandoned. If it returns after all, its result is ignored.
    private(set) var wasAbandoned = false
    /// Whether the turn has returned, and the thread is only waiting to regain the executor.
    var hasReturned: Bool = false
    var memoryGrowth: MemoryGrowth = MemoryGrowth()
    var deadlockCheck = SuspectedDeadlock()

    static func readMicros(of thread: UnsafeMutablePointer<apus_actor_thread>) -> UInt64 {
        thread.pointee.read_clock.map { ReadClock(address: $0).micros } ?? 0
    }

    /// How long the thread has waited for its current read, in microseconds.
    var pendingReadMicros: UInt64 {
        thread.pointee.read_clock.map { ReadClock(address: $0).pendingMicros } ?? 0
    }

    /// Returns how long the code has held the thread, without its waits for stored data (D232).
    func heldMicros(at now: UInt64) -> UInt64 {
        let excusedUntil =
            detachedAt + max(Self.readMicros(of: thread), earlierReadMicros) - earlierReadMicros
        return now - min(now, excusedUntil)
    }

    /// Abandons the code, whose thread loses its priority if it computes, and never runs other code (D57).
    mutating func abandon() {
        guard !wasAbandoned else { return }
        wasAbandoned = true
        apus_thread_yield_processor(thread)
    }
}

/// A standby thread that can take over a shard's executor.
final class SpareThread: Sendable {
    let parker = Parker()
    let hasOwnership: Atomic<Bool>

    init(hasOwnership: Bool) { self.hasOwnership = Atomic(hasOwnership) }
}

/// A request to regain ownership of the executor, from a detached thread whose user code has returned.
final class OwnershipClaim: Sendable {
    /// The number of the user code call during which the thread was detached.
    let callNumber: UInt64
    let parker = Parker()

    init(visit: UInt64) { self.callNumber = visit }
}
