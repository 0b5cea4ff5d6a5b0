import Foundation
import Synchronization

/// Bounds the threads that shards use in addition to their own, for all shards of the process.
final class ThreadBudget: Sendable {
    static let shared: ThreadBudget = ThreadBudget(systemLimit: systemLimit)
    /// The budget if the system's limit is high.
    static let threadsMax: Int = 1_024

    let limit: Int
    private let usedCount: Atomic<Int> = Atomic(0)

    /// Creates a budget that leaves half of the system's limit to the node's other threads and to libraries.
    init(systemLimit: Int) { limit = min(Self.threadsMax, systemLimit / 2) }

    /// The lower of the thread limits of the process's cgroup and of its user.
    private static var systemLimit: Int {
        let cgroupLimit = ProcessMemory().threadLimit
        #if canImport(Glibc)
        var userLimit = rlimit()
        if getrlimit(__rlimit_resource_t(__RLIMIT_NPROC.rawValue), &userLimit) == 0 {
            return min(cgroupLimit, Int(clamping: userLimit.rlim_cur))
        }
        #endif
        return cgroupLimit
    }

    /// Starts a thread, unless the budget is used up or the system refuses.
    /// - Parameter mayExceedLimit: whether to start the thread even if the budget is used up.
    /// - Returns: whether the thread was started.
    func startThread(name: String, mayExceedLimit: Bool, _ body: @escaping @Sendable () -> Void) -> Bool {
        let isWithinLimit = usedCount.add(1, ordering: .relaxed).newValue <= limit
        let isStarted = (isWithinLimit || mayExceedLimit) && Thread.startIfPossible(name: name, body)
        if !isStarted { release() }
        return isStarted
    }

    /// Returns the share of a thread that has ended or trapped. `ShardExecutor.trapsMax` bounds the latter.
    func release() { usedCount.subtract(1, ordering: .relaxed) }
}
