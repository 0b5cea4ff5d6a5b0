import Apus
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import DequeModule
import Logging

/// An actor in memory. It connects its parts and its run to the shard, runs one turn at a time, and writes
/// their changes as records. A feature belongs in an `ActorPart`, and a change of the lifecycle in an
/// `ActorProcedure`.
///
/// `@unchecked Sendable`: the mutable state is used only by the thread that runs its shard.
final class LiveActor: @unchecked Sendable {
    let shard: Shard
    let partition: OwnedPartition
    let slot: ActorSlot
    let address: ActorAddress
    let kind: any ActorKindDefinition
    /// The kind's options, cached because every step reads them.
    let options: ActorOptions
    let parts: ActorParts
    let runState: RunState
    let createdAt: UInt64
    var id: ActorID
    /// The user's code and state; a `ParkedInstance` until it is loaded, and while the actor is parked.
    var instance: any ActorInstance

    /// Identifies the code that the current turn runs, such as an action or a hook; nil between turns.
    var turnSite: TurnSite?
    var turnCaller: TurnCaller?
    /// The pending calls from the run and from actions into the runtime.
    var calls = OpenSet<OpenCall>()

    /// The pending changes for the actor's next record.
    #if !DEBUG
    @exclusivity(unchecked)
    #endif
    var commit: ActorCommit
    var lastPosition = LogPosition.zero
    /// The latest log position whose commit this actor has awaited. It may be another actor's record.
    var awaitedPosition = LogPosition.zero

    /// Caches whether the run has any history entries. Computed lazily by `rejectsMessages`.
    var hasRunHistory: Bool?
    var lastActivity: UInt64
    /// The deadline of the actor's timer, or nil if no timer is set.
    var armedDeadline: UInt64?

    /// Initializes a new actor, which `Activation.create` completes.
    init(
        creating address: ActorAddress, kind: any ActorKindDefinition, input: [UInt8]?, shard: Shard,
        in partition: OwnedPartition
    ) {
        self.address = address
        self.kind = kind
        options = shard.settings.fitting(kind.options)
        self.shard = shard
        self.partition = partition
        slot = ActorSlot(address, .active(.enabled))
        instance = ParkedInstance.uncreated
        parts = ActorParts(
            StoredPages(shard.store, partition.id), among: shard.openDatabases,
            isSimulated: shard.settings.steppedSeed != nil, connections: kind.connectionRules,
            usesSecureDelete: options.secureDelete)
        let now = partition.now(shard.reading)
        id = .partition
        createdAt = now.rawValue
        runState = RunState(RunCore(startedAt: now), input: input)
        commit = ActorCommit(creating: runState.shared.core.record)
        lastActivity = shard.reading.wall.rawValue
    }

    /// Initializes a stored actor, which `Activation.load` completes.
    init(
        restoring stored: StoredActor, kind: any ActorKindDefinition, shard: Shard,
        in partition: OwnedPartition,
        parkedAs parking: Parking? = nil
    ) throws(WireError) {
        address = stored.address
        self.kind = kind
        options = shard.settings.fitting(kind.options)
        self.shard = shard
        self.partition = partition
        id = stored.id
        createdAt = stored.createdAt
        lastActivity = shard.reading.wall.rawValue
        let record =
            try stored.runRecord()
            ?? RunRecord(status: .pending, since: stored.createdAt, startedAt: stored.createdAt)
        commit = ActorCommit(after: stored, record)
        runState = RunState(RunCore(record, wake: commit.wake), input: stored.input)
        let rejection = record.parking == nil ? parking.map { ActorError.parked(stored.address, $0) } : nil
        slot = ActorSlot(address, .active(rejection == nil ? .enabled : .commandOnly(rejection)))
        parts = ActorParts(
            StoredPages(shard.store, partition.id), among: shard.openDatabases,
            isSimulated: shard.settings.steppedSeed != nil, connections: kind.connectionRules,
            usesSecureDelete: options.secureDelete)
        parts.database.pages.setActorID(stored.id)
        instance = ParkedInstance(state: stored.state ?? [], refusal: .codeTrapped)
    }

    var activation: Activation { Activation(actor: self) }
    var deactivation: Deactivation { Deactivation(actor: self) }
    var wakeRetry: WakeRetry { WakeRetry(actor: self) }
    var faults: CodeFaults { CodeFaults(actor: self) }

    // MARK: Status

    var now: Timestamp { partition.now(shard.reading) }
    var input: [UInt8]? { run.input }
    /// Whether the first record is written. Until then, the actor has no ID and its creation can fail.
    var isCreated: Bool { id != .partition }

    var lifecycle: Lifecycle {
        get {
            assert(shard.isOnShard)
            return slot.lifecycle
        }
        _modify {
            assert(shard.isOnShard)
            yield &slot.lifecycle
        }
    }

    /// Whether user code is disabled in this activation.
    var isParked: Bool { lifecycle.rejectsCode }
    /// Why user code is disabled, if an operator parked the actor or it is quarantined.
    var explicitParking: Parking? { run.record.parking }
    /// Like `explicitParking`, but also set if this process cannot use some of the actor's data.
    var parking: Parking? { explicitParking ?? partition.actors.statusOverride(of: id) }

    /// Whether the actor is idle and can hibernate.
    var canHibernate: Bool {
        lifecycle.isActive && turnSite == nil && !slot.queue.hasUnidentifiedSenders
            && (run.isStopped || run.isWaiting) && !run.isSearchingQueues && !run.isRetryingRollbacks
            && partition.committedPosition >= max(lastPosition, awaitedPosition) && !parts.isBusy(at: now)
    }

    /// Whether a change of owner would interrupt running code.
    var isRunningUserCode: Bool {
        lifecycle.isActive
            && (turnSite != nil || run.runningAttemptCount > 0 || !parts.actions.runningActions.isEmpty
                || parts.streaming.hasUnstartedReply)
    }

    /// Returns a globally unique run ID, built from the cluster, the actor and the restart count.
    static func runName(
        _ store: StoreIdentity, _ address: ActorAddress, _ id: ActorID, _ lineage: RunLineage = RunLineage()
    ) -> [UInt8] {
        lineage.runName(of: id, at: address, in: store.cluster)
    }
}
