import ApusClusterCore
import ApusReplicationCore

/// The plan of one simulation: the cluster's size and its fault rates. Times are in virtual microseconds.
package struct SimulationSettings: Hashable, Sendable {
    package var seed: UInt64
    package var machineCount = 3
    /// Whether all machines start as one cluster. Otherwise the script must bootstrap one.
    package var isBootstrapped = true
    /// The number of zones, to which the machines belong in turn.
    package var zoneCount: Int = 1
    /// The number of nodes for which a new cluster waits. More than 1 requires `measuresHealth`.
    package var bootstrapNodeCount: Int = 1
    /// Whether processes report their health, and the cluster uses format version 5 to mark slow nodes.
    package var measuresHealth: Bool = false
    package var voterCount = 3
    package var replicaCount = 2
    package var inSyncMin: Int = 1
    /// The period in which every partition must complete a call, although a fault lasts. It requires
    /// `recordsHistory`.
    package var progressPeriod: Range<UInt64>?
    package var partitionCount = 8
    package var clientCount = 4
    /// The length of the fault phase, after which all faults are healed and the cluster must converge.
    package var faultyMicros: UInt64 = 12_000_000
    /// How long convergence may take.
    package var healMicros: UInt64 = 60_000_000
    package var faults = FaultRates()
    /// Scripted events. Their times must be within the fault phase.
    package var script: [ScriptedEvent] = []
    package var extremes = Extremes()
    /// Whether a simulated operator also declares nodes down, quickly and sometimes wrongly.
    package var hasOperator = true
    /// The plan for real hosts and actors, or nil to simulate only counters.
    package var whole: WholePlan?
    /// Set by `addStorageFaults()`.
    package var storage: StoragePlan?
    /// Set by `lifeCycle(seed:)`.
    package var lifeCycle: LifeCyclePlan?
    /// The sequence numbers of the faults to inject, or nil to inject all faults. Shrinking uses this to skip
    /// faults.
    package var keptFaults: Set<Int>?
    /// Whether to record an event log.
    package var isTracing = false
    /// Whether to record each client's calls and results.
    package var recordsHistory = false
    /// The rule to disable, if any.
    package var disabledRule: BrokenRule?

    package init(seed: UInt64) { self.seed = seed }
}

/// Mean virtual microseconds between two faults of a kind; 0 for never.
package struct FaultRates: Hashable, Sendable {
    package var crash: UInt64 = 2_500_000
    package var wipe: UInt64 = 4_000_000
    package var image: UInt64 = 2_000_000
    package var rollback: UInt64 = 2_000_000
    package var pause: UInt64 = 3_000_000
    package var cut: UInt64 = 2_000_000
    package var reset: UInt64 = 2_000_000
    package var slowDisk: UInt64 = 4_000_000
    package var falseAlarm: UInt64 = 5_000_000
    package var election: UInt64 = 4_000_000
    package var trim: UInt64 = 1_000_000
    package var setBack: UInt64 = 1_500_000
    package var leave: UInt64 = 4_000_000
    package var drain: UInt64 = 5_000_000
    /// The mean interval between wall-clock jumps. Applies only to whole-node simulations.
    package var clockJump: UInt64 = 0
    /// The faults of storage plans.
    package var damagedStore: UInt64 = 0
    package var readError: UInt64 = 0
    package var damagedRow: UInt64 = 0
    package var damagedJournal: UInt64 = 0
    package var lowSpace: UInt64 = 0
    package var forcedPromotion: UInt64 = 0

    package init() {}
}

/// Network behavior, and limits that are set low to exercise rare code paths.
package struct Extremes: Hashable, Sendable {
    /// The byte limit for one append. `windowBytesMax` limits the data in flight to one replica, and
    /// `tailBytesMax` limits the in-memory log tail.
    package var appendBytesMax = 1_000
    package var windowBytesMax = 4_000
    package var tailBytesMax = 2_000
    package var expandAfterMicros: UInt64 = 300_000
    /// The Raft log size that triggers a snapshot and compaction.
    package var compactionBytes = 4 << 20
    package var snapshotChunkBytes = 256 << 10
    package var retainedEntries = 1024
    /// The percentage of packets that are delayed.
    package var latePercent: UInt64 = 2
    package var lateMicrosMax: UInt64 = 30_000
    /// The percentage of map responses that are lost.
    package var lostMapPercent: UInt64 = 0
    /// The percentage of replication frames that are delivered twice.
    package var repeatedPercent: UInt64 = 0
    /// Whether a machine without a process refuses connections instead of ignoring them.
    package var refusesConnections = true
    /// The number of ticks that the controller waits for a down node before it moves the node's replicas. A
    /// node that returns counts as stable after `stableTicks`.
    package var awaitTicks: UInt64 = 40
    package var stableTicks: UInt64 = 40
    /// The number of ticks after which a node that sends no heartbeats and is unreachable is declared down.
    /// `silentTicks` applies if the node is still reachable.
    package var unreachableTicks: UInt64 = 40
    package var silentTicks: UInt64 = 120
    package var breakerPercent = 20
    /// The share of a counter client's attempts that go to a random machine instead of the owner.
    package var misroutedPercent: UInt64 = 5
    /// The interval between Raft heartbeats. Production uses 3.
    package var raftHeartbeatTicks: Int = 1
    /// The planner's limits on concurrent moves, which are lower than in production to prolong each move.
    package var moveLimits: Planner.Limits = Planner.Limits()
    /// Whether the controller knows the replicas' log ends.
    package var reportsLogs = true

    package init() {}
}

/// A failure that a simulation detected.
package struct Violation: Error, CustomStringConvertible, Sendable {
    package var description: String
    /// The preceding events, if tracing is enabled.
    package var trace: [String] = []
    /// The sequence numbers of the injected faults, as used in `keptFaults`.
    package var faults: [Int] = []

    package init(_ description: String) { self.description = description }
}

/// A completed client call and its result.
package struct SimulatedOperation: Hashable, Sendable {
    package var client: Int
    package var partition: Int
    package var isRead: Bool
    package var calledAt: UInt64
    package var returnedAt: UInt64
    package var result: UInt64
}

/// The statistics of one simulation run.
package struct SimulationReport: Hashable, Sendable {
    package var seed: UInt64
    package var virtualMicros: UInt64 = 0
    package var events = 0
    package var acknowledgedCount = 0
    package var commits = 0
    package var promotions = 0
    package var removedCopyCount: Int = 0
    package var removedNodeCount: Int = 0
    package var setAsideCount: Int = 0
    package var savedTailCount: Int = 0
    /// The number of partition handovers that were started.
    package var handovers = 0
    /// The number of times the controller declared a node down.
    package var nodeDownCount = 0
    package var faults: [String: Int] = [:]
    /// The number of calls to the mock service. `lateEffects` counts those from deposed owners, and `records`
    /// counts committed turns.
    package var effects = 0
    /// The number of redirects that whole-node clients followed.
    package var redirects = 0
    package var timeoutCount = 0
    /// The longest response time, excluding requests that wait for a workflow.
    package var responseMicrosMax: UInt64 = 0
    /// The number of writes that failed because the partition's owner could not commit them.
    package var failedCommitCount = 0
    /// The start and end times of each client's calls, if `recordsHistory` is set.
    package var callTimes: [Int: [ClosedRange<UInt64>]] = [:]
    /// The time at which each machine's first failover completed. A failover is complete when the machine is
    /// marked down and removed from all in-sync sets, and every partition has an owner.
    package var failoverEnds: [Int: UInt64] = [:]
    /// The changes of the partition map, if `measuresHealth` is set.
    package var placementChanges: [PlacementChange] = []
    /// The time of the last map in which an owned partition lacked a replica, if `measuresHealth` is set.
    package var lastUnderReplicatedAt: UInt64 = 0
    package var lateEffects = 0
    /// The number of jobs that workers have started.
    package var jobs: Int = 0
    package var records = 0
    /// The number of traps in actor code.
    package var traps = 0
    package var trapErrorCount = 0
    package var trapExitCount = 0
    /// A hash of the run's events. Runs with the same seed and settings must produce the same hash.
    package var traceHash: UInt64 = 0
    /// The event log, if tracing is enabled.
    package var trace: [String] = []
    /// The completed calls in response order, if `recordsHistory` is set.
    package var history: [SimulatedOperation] = []
}
