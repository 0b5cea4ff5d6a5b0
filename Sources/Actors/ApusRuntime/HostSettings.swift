import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusTracing
import Logging

/// The limits and options of an `ActorHost`.
package struct HostSettings: Sendable {
    /// The number of threads that run actors. Each partition belongs to one shard.
    package var shards: Int
    /// The number of actors that a shard keeps in memory before it hibernates idle ones early.
    package var liveActorsMax: Int
    /// The maximum total size of unapplied records. Above it, new requests fail with `node.overloaded`.
    package var backlogBytesMax: Int
    /// The maximum number of requests per actor that wait for their queued message to complete.
    package var waitersMax: Int
    /// The maximum number of requests and subscriptions that wait for a partition to start serving. Further
    /// ones fail with `node.overloaded`.
    package var deferredRequestsMax: Int
    /// The maximum number of concurrent step attempts, divided evenly among the shards. Further steps wait on
    /// disk.
    package var runningStepsMax = 10_000
    /// The maximum number of steps that wait for a limit or for node capacity, divided evenly among the
    /// shards. Beyond that, new actors are rejected with `node.overloaded`.
    package var waitingStepsMax = 5_000_000
    /// The number of waiting steps that a shard, and its limits, keep in memory. Further steps are only on
    /// disk, which doubles their cost. The default has room for the widest join.
    package var residentWaitersMax: Int = 10_000
    /// How long the lease of a remote step lasts without a request from its worker. A worker must start an
    /// offered job within a third of this time.
    package var leasePeriod: Duration = .seconds(30)
    /// The process's memory limit; nil for none. New actors are rejected above 90% of it. See `fit`.
    package var memoryBytesMax: Int?
    /// Whether `memoryBytesMax` is the container's limit, which can change while the node runs.
    package var followsMemoryLimit: Bool = false
    /// The source of memory measurements, which tests replace.
    package var memory = ProcessMemory()
    /// Admits the loads of actors. `ActorHost` sets it if there is a memory limit.
    var loadBudget: LoadBudget?
    /// Attributes exits of the process to actors; nil for a host without a data directory.
    package var exits: ExitLedger?
    /// The clock whose pauses extend the timeouts of user code. `ActorHost` sets it if time is real.
    var runningClock: RunningClock?
    /// Overrides every kind's idle time before hibernation.
    package var idleOverride: Duration?

    /// How long user code may block a shard's thread before this is logged.
    package var blockedThreadThreshold: Duration
    /// The size up to which a queue accepts messages from other actors beyond its capacity. Further messages
    /// return to their senders.
    package var queueBacklogBytesMax: Int = 10 << 30
    /// The lower maximum that applies while a node that stores the actor is low on disk space.
    package var lowDiskQueueBytesMax: Int = 64 << 20
    /// The size of the messages that an actor keeps in memory. A larger mailbox is paged.
    package var queueWindowBytesMax: Int = 1 << 20
    /// The number of an actor's deduplication and idempotency keys above which they leave memory.
    package var loadedKeysMax: Int = 16_384
    /// How long a message waits while it would add to a full outbox or to a full backlog of steps. It is then
    /// delivered anyway, because draining them may depend on later messages of its stream.
    package var blockedStreamTimeout: Duration
    /// The memory for unacknowledged messages to other actors, divided evenly among the shards. Further
    /// messages are only on disk.
    package var outboxMemoryBytesMax: Int = 64 << 20
    /// How long a graceful stop waits for running steps before it cancels them.
    package var stepStopTimeout: Duration
    /// The kinds whose runs this host pauses until an operator resumes them; `*` matches all kinds.
    package var pausedKinds: Set<String> = []
    /// Whether one shard and the journal of a single node busy-poll, which trades CPU time for latency.
    package var usesBusyPolling: Bool = false
    /// Whether to install process-wide signal handlers, so that a trap in user code affects only its actor.
    package var handlesTraps = true
    /// Whether the host follows a forward step of the system clock at once. This is only for development,
    /// because a wrong clock then fires timers and deletes actors early (D43).
    package var adoptsClockSteps: Bool = false
    /// The clock that detects such steps. The host sets it, unless its time is simulated.
    var adoptingClock: AdoptingClock?
    /// Whether the host changes the process-wide settings of the memory allocator.
    package var tunesAllocator = true
    /// The minimum interval between change notifications for an observed actor.
    package var observerThrottleInterval: Duration = .milliseconds(100)
    /// The number of database pages per record in a large migration or import. A change is split into several
    /// records only if it has more than eight times this many pages.
    package var stagedPagesPerRecord = 256
    /// If set, the shards have no threads. The owner calls `ActorHost.step` from one thread, and all
    /// randomness derives from this seed.
    package var steppedSeed: UInt64?
    /// Enables trap containment in a host without threads.
    package var steppedTraps: SteppedTraps?
    /// If set, runs replay their history without executing new operations, and report incompatibilities here.
    package var replayCheck: ReplayFindings?
    /// If set, each run is replayed before every new operation to detect nondeterminism. The closure receives
    /// a description of each difference found.
    package var replayAudit: (@Sendable (_ finding: String) -> Void)?
    /// The level of a warning about a probable mistake in user code. Tests raise it to `.error`.
    package var workflowWarningLevel: Logger.Level = .warning
    /// Whether all stored data was written by the current code rather than an earlier deployment. Only tests
    /// set this.
    package var isFirstProgram: Bool = false
    /// A test hook that runs before each step attempt. If it throws, the step's body is skipped.
    package var beforeEffect: (@Sendable () async throws -> Void)?
    /// A test hook that returns the closure to run instead of a remote task's workers.
    package var taskReplacement: (@Sendable (_ task: String) -> RemoteJob.Replacement?)?
    /// The tracer that was installed when the settings were created; nil if there is none.
    package var tracer = TraceSpan.installedTracer
    /// Receives the duration of each step attempt and each sampled commit, on the shard's thread.
    package var latencyObserver: LatencyMetric.Observer?
    /// Receives the decisions that committed turns have recorded with `Turn.audit`.
    package var audit: (@Sendable (_ decision: String, _ person: String, ActorAddress) -> Void)?
    /// Whether all stored data counts as uncached, so that every load uses a reader. Only tests set this.
    package var simulatesColdCache: Bool = false
    /// The enforced invariants. Only tests change this.
    package var rules = HostRules.all

    package init(
        shards: Int = 2, liveActorsMax: Int = 50_000, backlogBytesMax: Int = 512 << 20,
        waitersMax: Int = 10_000, arrivalsMax: Int = 1_000,
        idleOverride: Duration? = nil, blockedLimit: Duration = .seconds(3),
        blockedStreamTimeout: Duration = .seconds(60), stepStopTimeout: Duration = .seconds(5)
    ) {
        self.shards = max(1, shards)
        self.liveActorsMax = max(1, liveActorsMax)
        self.backlogBytesMax = backlogBytesMax
        self.waitersMax = waitersMax
        self.deferredRequestsMax = arrivalsMax
        self.idleOverride = idleOverride
        self.blockedThreadThreshold = blockedLimit
        self.blockedStreamTimeout = blockedStreamTimeout
        self.stepStopTimeout = stepStopTimeout
    }
}

/// Cumulative counters of one shard.
struct HostCounters: Sendable {
    var records: UInt64 = 0
    var requests: UInt64 = 0
    var wakes: UInt64 = 0
    var creations: UInt64 = 0
    var expirations: UInt64 = 0
    var hibernations: UInt64 = 0
    /// Scheduled actions that have started.
    var firings: UInt64 = 0
    var steps: UInt64 = 0
    var stepFailures: UInt64 = 0
    var answersCompleted: UInt64 = 0
    var answersFailed: UInt64 = 0
    var approvalsRequested: UInt64 = 0
    var models: ModelCounters = .init()
    var deadLetters: UInt64 = 0
    var repliesRepeated: UInt64 = 0
    var runsEnded: UInt64 = 0
    var runsFailed: UInt64 = 0
    var runsCancelled: UInt64 = 0
    var quarantines: UInt64 = 0
    /// Messages and call results sent to other actors.
    var messagesSent: UInt64 = 0
    var messagesReceived: UInt64 = 0
    /// Messages that were returned as undeliverable.
    var messagesUndelivered: UInt64 = 0
    /// Call results and returned messages that were dropped because they no longer had a recipient.
    var answersDropped: UInt64 = 0
    /// Findings of message streams that prove that a partition's log has lost committed records.
    var provenLosses: UInt64 = 0
    /// Step attempt durations, by actor kind.
    var stepDurations: [String: LatencyHistogram] = [:]
    var commitDurations = LatencyHistogram()
    /// Failed jobs, by task.
    private(set) var jobFailures: [String: UInt64] = [:]

    /// Workflows can compute task names, so the failures of further tasks share one label.
    private static let countedTasksMax: Int = 1_000

    mutating func countFailure(ofTask task: String) {
        let hasRoom = jobFailures[task] != nil || jobFailures.count < Self.countedTasksMax
        jobFailures[hasRoom ? task : "(other)", default: 0] += 1
    }
}
