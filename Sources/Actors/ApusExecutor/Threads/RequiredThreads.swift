import ApusBase
import Logging

/// The threads without which a node's process cannot work.
package struct RequiredThreads {
    /// The main thread, the journal, the applier, the log, two monitors, a canceller and two of Dispatch.
    private static let fixedCount: Int = 9
    /// The room for threads that start later: the concurrency pool, signals, hooks and type checks.
    private static let onDemandCount: Int = 7
    /// The room for a member's mesh, consensus log, snapshots and disk probe.
    private static let memberCount: Int = 4

    private let startupCount: Int
    private let reservedCount: Int

    package init(shardCount: Int, eventLoopCount: Int, isMember: Bool) {
        startupCount = Self.fixedCount + shardCount + eventLoopCount
        reservedCount = startupCount + Self.onDemandCount + (isMember ? Self.memberCount : 0)
    }

    /// Keeps optional threads from using the room of these threads. Call it before the node starts.
    package func reserve(logger: Logger) throws(SetupError) { try reserve(in: .shared, logger: logger) }

    func reserve(in budget: ThreadBudget, logger: Logger) throws(SetupError) {
        let advisedLimit: Int = reservedCount + ThreadBudget.roomMin
        let advice: String = """
            the limit of \(budget.systemLimit) threads is too low; raise `ulimit -u` or `pids.max` to at \
            least \(advisedLimit), or lower --shards, --client-threads or NIO_SINGLETON_GROUP_LOOP_COUNT
            """
        guard budget.systemLimit >= startupCount else { throw SetupError(advice) }
        if budget.systemLimit < advisedLimit { logger.warning("\(advice)") }
        budget.reserve(reservedCount)
    }
}
