import CApusVFS
import Synchronization

/// Reads state stores without waiting.
///
/// A *miss* is a read that needs the disk, a closed file, or a lock that another thread holds. It fails with
/// a transient error, and leaves the state store unchanged.
package enum CachedReads {
    /// Runs `body`, and returns its result unless one of its reads has missed. Calls do not nest.
    @inline(__always)
    package static func attempt<Value>(_ body: () -> Value) -> Value? {
        apus_cached_reads_begin()
        let value = body()
        let isCached = apus_cached_reads_end()
        return isCached ? value : nil
    }

    /// Whether the calling thread's attempt has missed. Its errors are then no evidence of damage.
    static var hasMissed: Bool { apus_cached_reads_have_missed() }

    /// Throws if the calling thread is in `attempt`.
    static func checkMayWait() throws(StoreError) {
        let isRejected = apus_cached_reads_reject_wait()
        if isRejected { throw .io(operation: "reading", path: "a state store", reason: "it is not cached") }
    }
}

extension Mutex {
    /// Like `withLock`, for a lock whose holder may be waiting for the disk. A wait for the lock is a miss of
    /// `CachedReads`, and advances the thread's `ReadClock`.
    @inline(__always)
    func withDiskLock<Result: Sendable>(
        _ body: (inout sending Value) throws(StoreError) -> Result
    ) throws(StoreError) -> Result {
        let result: Result? = try withLockIfAvailable { (value) throws(StoreError) in try body(&value) }
        if let result { return result }
        try CachedReads.checkMayWait()
        apus_read_clock_start()
        return try withLock { (value) throws(StoreError) in
            apus_read_clock_stop()
            return try body(&value)
        }
    }
}
