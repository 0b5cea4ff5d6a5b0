import CApusTraps

/// Detects a thread that is blocked on a lock held by a trapped thread, so that its actor is not blamed.
///
/// A trapped thread never releases its locks. `apus_traps_monitor` detects this for locks that record their
/// owner. For others, such as semaphores and dispatch queues, any indefinite wait after a trap is assumed to
/// be a deadlock. If that is wrong, the wait recurs after the restart with no preceding trap, and the actor
/// is quarantined.
struct SuspectedDeadlock {
    /// How long a thread must stay blocked to confirm a deadlock. A shorter wait may be ordinary contention.
    private static let confirmationMicros: UInt64 = 2_000_000

    private var suspectedAt: UInt64?

    /// Examines a thread that has exceeded its time limit, and ends the process if a deadlock is confirmed.
    /// - Parameter initialTrapCount: the number of traps in the process when the shard was created.
    /// - Returns: whether the thread may be waiting for a lock that a trapped thread holds.
    mutating func examine(
        _ thread: UnsafePointer<apus_actor_thread>, initialTrapCount: UInt64, now: UInt64
    ) -> Bool {
        if apus_shards_are_deadlocked() { return true }
        guard Self.applies(to: thread, initialTrapCount: initialTrapCount) else {
            suspectedAt = nil
            return false
        }
        let start = suspectedAt ?? now
        suspectedAt = start
        if now - start >= Self.confirmationMicros { apus_shards_declare_deadlock() }
        return true
    }

    static func applies(to thread: UnsafePointer<apus_actor_thread>, initialTrapCount: UInt64) -> Bool {
        apus_traps_count() > initialTrapCount && apus_thread_waits_indefinitely(thread)
    }
}
