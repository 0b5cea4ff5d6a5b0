import Foundation
import Synchronization

/// Bounds the threads that shards use in addition to their own, for all shards of the process.
package final class ThreadBudget: Sendable {
    package static let shared: ThreadBudget = ThreadBudget(systemLimit: systemLimit)
    /// The budget if the system's limit is high.
    static let threadsMax: Int = 1_024
    /// The threads that are allowed at any limit, so that traps and timeouts can still be isolated.
    static let roomMin: Int = 2

    let systemLimit: Int
    /// The number of threads that fit beside the `RequiredThreads`.
    private let room: Atomic<Int> = Atomic(.max)
    private let usedCount: Atomic<Int> = Atomic(0)

    init(systemLimit: Int) { self.systemLimit = systemLimit }

    /// The budget, which leaves at least half of the system's limit to other threads.
    package var limit: Int { min(Self.threadsMax, systemLimit / 2, room.load(ordering: .relaxed)) }

    /// Keeps `count` threads of the system's limit out of the budget.
    func reserve(_ count: Int) { room.store(max(Self.roomMin, systemLimit - count), ordering: .relaxed) }

    /// The lower of the thread limits of the process's cgroup and of its user. Root has no user limit.
    private static var systemLimit: Int {
        let cgroupLimit = ProcessMemory().threadLimit
        #if canImport(Glibc)
        var userLimit = rlimit()
        if getuid() != 0, getrlimit(__rlimit_resource_t(__RLIMIT_NPROC.rawValue), &userLimit) == 0 {
            return min(cgroupLimit, Int(clamping: userLimit.rlim_cur))
        }
        #endif
        return cgroupLimit
    }

    /// Starts a thread, unless the budget is used up or the system refuses.
    /// - Parameter mayExceedLimit: whether the thread may exceed the budget, if unreserved room remains.
    /// - Returns: whether the thread was started.
    package func startThread(
        name: String, mayExceedLimit: Bool, _ body: @escaping @Sendable () -> Void
    ) -> Bool {
        let countMax: Int = mayExceedLimit ? room.load(ordering: .relaxed) : limit
        let isAllowed = usedCount.add(1, ordering: .relaxed).newValue <= countMax
        let isStarted = isAllowed && SystemThread.startIfPossible(name: name, body)
        if !isStarted { release() }
        return isStarted
    }

    /// Starts the replacement of a trapped thread. It may use reserved room, because its shard needs it.
    func startReplacement(name: String, _ body: @escaping @Sendable () -> Void) -> Bool {
        let isStarted = SystemThread.startIfPossible(name: name, body)
        if isStarted { usedCount.add(1, ordering: .relaxed) }
        return isStarted
    }

    /// Returns the share of a thread that has ended or trapped. `ShardExecutor.trapsMax` bounds the latter.
    package func release() { usedCount.subtract(1, ordering: .relaxed) }
}
