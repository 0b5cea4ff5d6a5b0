/// Computes a process's health from its sync latency, event loop delay, backlog, damage and free disk space
/// (D34, D35).
///
/// Responding to probes does not prove that the disk works, so syncs are timed by the code that waits for
/// them. A process whose disk stalls stops sending heartbeats, and is treated as failed.
package struct HealthMeter: Sendable {
    /// How long writes can wait without any completed sync before the disk counts as stalled, and the process
    /// stops sending heartbeats.
    package static let stallThreshold = Duration.seconds(3)
    /// The latency thresholds for health levels 1 to 8.
    static let latencyThresholds: [Duration] = [50, 100, 200, 300, 400, 500, 1_000, 2_000].map {
        .milliseconds($0)
    }
    /// Each sync moves the average by `1 / smoothingDivisor` of the difference, so that one slow sync has
    /// little effect.
    static let smoothingDivisor = 8

    /// The divisor by which the average sync latency decays in each idle tick. The decay is fast enough that
    /// a single slow sync does not keep the node unhealthy for `SessionTable.unhealthyTicks`.
    static let idleDecayDivisor = 200

    /// The period over which the event loop's delay is averaged. Each tick is weighted by its length,
    /// so the many short ticks between two pauses do not hide the pauses. Longer delays count as this long.
    static let loopDelayWindow: Duration = .seconds(2)
    static let tickInterval: Duration = .milliseconds(50)
    /// The number of ticks without a sync after which a disk that appears slow is probed.
    static let probeTicks: Int = 5

    /// The backlog at which a node stops accepting work.
    package static let backlogBytesMax = 512 << 20

    /// The number of relapses at which the disk counts as failing (D225).
    package static let failingRelapseCount: Int = 2
    /// How long after the last relapse all of them are forgotten: one hour.
    static let damageMemoryTicks: Int = 72_000
    /// The score of a disk that is failing or low on space. The node is marked as slow if most other nodes
    /// are not slow.
    static let failingDiskScore: Int = Int(SlowNodeDetector.slowScore) + 2

    private var relapseCount: Int = 0
    private var forgottenRelapseCount: Int = 0
    private var ticksSinceRelapse: Int = 0
    private var averageSyncLatency = Duration.zero
    private var averageLoopDelay = Duration.zero
    private var pendingSyncAge: Duration?
    private var timeSinceLastSync: Duration?
    private var idleTicks: Int = 0
    /// The size of the records that wait to be synced, replicated or applied.
    package private(set) var backlogBytes = 0
    /// Whether the free disk space is below the reserve. Like a slow node, the node then yields its
    /// partitions, and leaves the in-sync sets that have enough other replicas (D430).
    package var isLowOnDisk: Bool = false

    package init() {}

    /// Records the latency of a completed sync.
    package mutating func recordSync(latency duration: Duration) {
        averageSyncLatency += (duration - averageSyncLatency) / Self.smoothingDivisor
        idleTicks = 0
    }

    /// Records how often damage has returned to a partition that this process had repaired.
    package mutating func recordDamage(relapseCount total: Int) {
        guard total > relapseCount else { return }
        relapseCount = total
        ticksSinceRelapse = 0
    }

    /// Whether damage keeps returning, so that another repair on this disk is unlikely to last.
    package var isDiskFailing: Bool { relapseCount - forgottenRelapseCount >= Self.failingRelapseCount }

    /// Records the measurements of one tick.
    ///
    /// - Parameters:
    ///   - late: How late the event loop's timer fired.
    ///   - waiting: The age of the oldest pending sync, or nil if there is none.
    ///   - sinceLastSync: The time since the journal last completed a sync, or nil if it has completed none.
    ///   - backlogBytes: The size of the records that wait to be synced, replicated or applied.
    package mutating func tick(
        late: Duration, waiting: Duration?, sinceLastSync: Duration? = nil, backlogBytes: Int = 0
    ) {
        timeSinceLastSync = sinceLastSync
        self.backlogBytes = backlogBytes
        ticksSinceRelapse += 1
        if ticksSinceRelapse >= Self.damageMemoryTicks { forgottenRelapseCount = relapseCount }
        let delay: Duration = min(max(late, .zero), Self.loopDelayWindow)
        averageLoopDelay +=
            (delay - averageLoopDelay) * min(1, (delay + Self.tickInterval) / Self.loopDelayWindow)
        idleTicks = waiting == nil ? idleTicks + 1 : 0
        self.pendingSyncAge = waiting
        if waiting == nil { averageSyncLatency -= averageSyncLatency / Self.idleDecayDivisor }
    }

    /// The health score, from 0 (healthy) to 8.
    package var health: UInt8 {
        let longest = max(averageSyncLatency, averageLoopDelay, pendingSyncAge ?? .zero)
        let slowness = Self.latencyThresholds.count(where: { longest >= $0 })
        let fullness = min(
            Self.latencyThresholds.count, backlogBytes * Self.latencyThresholds.count / Self.backlogBytesMax)
        return UInt8(max(slowness, fullness, isDiskFailing || isLowOnDisk ? Self.failingDiskScore : 0))
    }

    /// Returns whether to measure the disk with an extra sync, because it may be slow and is idle.
    package func needsProbe(isMarkedSlow: Bool) -> Bool {
        idleTicks >= Self.probeTicks && (isMarkedSlow || averageSyncLatency >= Self.latencyThresholds[1])
    }

    /// Whether the disk makes no progress. After a burst, a write waits for many syncs, so its age alone
    /// shows only that the disk is slow.
    package var isStalled: Bool {
        guard let pendingSyncAge, pendingSyncAge >= Self.stallThreshold else { return false }
        guard let timeSinceLastSync else { return true }
        return timeSinceLastSync >= Self.stallThreshold
    }
}
