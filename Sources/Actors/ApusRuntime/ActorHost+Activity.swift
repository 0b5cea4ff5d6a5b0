import ApusBase
import ApusExecutor
import Synchronization

/// A snapshot of a host's work in progress. Tests use it to wait until the host is idle before they advance
/// its clock.
package struct HostActivity: Sendable {
    package var isBusy = false
    /// The address of one busy actor, for diagnostics.
    package var busyActor: String?
    /// A description of one running step, for diagnostics.
    package var runningStep: String?
    /// The number of running step attempts.
    package var runningAttemptCount = 0
    /// Whether a worker is running a remote step.
    package var hasLeasedJobs: Bool = false
    /// Whether any message between actors is in transit.
    package var hasMessagesInFlight = false
    /// The total number of records, requests and step attempts. A change indicates progress.
    package var progressCount: UInt64 = 0
    /// The earliest timer deadline, in microseconds since 1970.
    package var nextDeadline: UInt64?

    package init() {}

    /// Merges the activity of another host or shard.
    package mutating func add(_ other: HostActivity) {
        isBusy = isBusy || other.isBusy
        busyActor = busyActor ?? other.busyActor
        runningStep = runningStep ?? other.runningStep
        runningAttemptCount += other.runningAttemptCount
        hasMessagesInFlight = hasMessagesInFlight || other.hasMessagesInFlight
        hasLeasedJobs = hasLeasedJobs || other.hasLeasedJobs
        progressCount += other.progressCount
        nextDeadline = [nextDeadline, other.nextDeadline].compactMap { $0 }.min()
    }

    /// Returns whether the host has no work other than exactly `sleeping` running step attempts. Tests pass
    /// the number of attempts that they are delaying.
    package func isQuiescent(exceptAttempts sleeping: Int) -> Bool {
        !isBusy && runningAttemptCount == sleeping
    }
}

extension ActorHost {
    package func activity() async -> HostActivity {
        var all = HostActivity()
        for shard in shards { all.add(await shard.executor.run { shard.activity }) }
        return all
    }
}

extension Shard {
    fileprivate var activity: HostActivity {
        var activity = HostActivity()
        let actors = liveActors.values
        let busy = actors.first { !$0.isQuiescent }
        activity.busyActor = busy.map { "\($0.address)" }
        activity.nextDeadline = timers.nextDeadline()
        let isDue =
            min(activity.nextDeadline ?? .max, partitions.walks.nextDueTime)
            <= time.clock.reading().wall.rawValue
        let isStarting = partitions.pendingStartCount.load(ordering: .relaxed) > 0
        let isLoading = partitions.values.contains { $0.loader.isBusy }
        activity.isBusy =
            busy != nil || isLoading || isDue || isStarting || partitions.hasUnprocessedWork
            || partitions.values.contains { $0.dispatcher.isBusy || $0.walker.isStepping }
        activity.runningStep = actors.lazy.flatMap(\.run.runningSteps).first?
            .describe(isTurn: false)
        activity.runningAttemptCount = actors.reduce(0) { $0 + $1.run.runningAttemptCount }
        activity.hasMessagesInFlight = courier.busyPartitions.contains {
            partitions[$0]?.outbox.hasUnacknowledgedMessages == true
        }
        activity.hasLeasedJobs = partitions.values.contains { $0.leases.hasLeases }
        activity.progressCount = counters.records + counters.requests + counters.steps
        return activity
    }
}

extension LiveActor {
    /// Whether the actor has no work in progress other than running step attempts.
    fileprivate var isQuiescent: Bool {
        lifecycle.isActive && turnSite == nil && slot.queue.afterTurn.isEmpty && parts.actions.isIdle
            && (run.isStopped || run.isQuiescent)
    }
}
