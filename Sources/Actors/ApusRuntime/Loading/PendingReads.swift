import ApusExecutor
import ApusStorage
import Synchronization

/// The prefetches that a shard waits for. A disk that stops responding does not block the shard, so the
/// node's health check detects it here.
final class PendingReads: Sendable {
    /// How long a prefetch may take, including its wait for a reader, before the node is unhealthy.
    static let stalledMicros: UInt64 = 30_000_000

    /// The start times, in microseconds of `RunningClock`, oldest first.
    private let startTimes: Mutex<[UInt64]> = Mutex([])

    var count: Int { startTimes.withLock { $0.count } }

    func add(startedAt time: UInt64) { startTimes.withLock { $0.append(time) } }

    func remove(startedAt time: UInt64) {
        startTimes.withLock { times in
            if let index = times.firstIndex(of: time) { times.remove(at: index) }
        }
    }

    /// Performs a read on the calling thread, and counts it as pending meanwhile.
    func track<Value>(on executor: ShardExecutor, _ read: () throws -> Value) rethrows -> Value {
        let start: UInt64 = executor.runningClock.micros
        add(startedAt: start)
        defer { remove(startedAt: start) }
        return try read()
    }

    /// Whether a prefetch, or a read by the shard's user code, has exceeded `stalledMicros`.
    func isStalled(on executor: ShardExecutor) -> Bool {
        longestWaitMicros(on: executor) > Self.stalledMicros
    }

    /// Returns the age of the oldest unfinished prefetch or read by user code; 0 if there is none.
    func longestWaitMicros(on executor: ShardExecutor) -> UInt64 {
        guard let oldest = startTimes.withLock({ $0.first }) else { return executor.pendingReadMicros }
        let now: UInt64 = executor.runningClock.micros
        return max(executor.pendingReadMicros, now - min(now, oldest))
    }
}
