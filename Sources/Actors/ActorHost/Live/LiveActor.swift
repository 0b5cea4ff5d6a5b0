import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import DequeModule
import Logging
import MailboxCore
import PartitionStore
import ScheduleCore
import TimeAndChance
import WorkflowCore

/// An actor in memory: its typed instance, its run, its queues, and who waits for it.
///
/// Sound to share: constants aside, everything is touched only by the thread that has the seat of its shard.
final class LiveActor: @unchecked Sendable {
    /// A cycle while the actor is in memory; a shard lives as long as its process.
    let shard: Shard
    /// The kind's options, read once.
    let options: ActorOptions
    let address: ActorAddress
    /// The epoch of the partition that it lives in.
    let log: OwnedPartition
    var partition: PartitionID { log.id }
    let kind: any ActorKindDefinition
    var instance: any ActorInstance
    let parts: ActorParts
    let slot: ActorSlot
    var input: [UInt8]? { run.input }
    var id: ActorID
    var createdAt: UInt64
    var lastPosition = LogPosition.zero
    /// The synchronous code of users that runs now. Whatever else would enter such code of this actor waits
    /// for its end, which may take a while: the shard's other actors go on meanwhile.
    var turn: TurnPlace?
    /// Who asked for that turn.
    var turnCaller: TurnCaller?

    let runState: RunState
    /// The next record.
    #if !DEBUG
    @exclusivity(unchecked)
    #endif
    var commit: ActorCommit

    /// Whether the run has left a history; nil: not known yet. See `refusesMessages`.
    var hasWorked: Bool?
    /// Calls of the run and of actions that have not returned.
    var calls = OpenSet<OpenCall>()

    var lastActivity: UInt64
    var armed: UInt64?

    /// An actor that is about to be created.
    init(
        creating address: ActorAddress, kind: any ActorKindDefinition, input: [UInt8]?, shard: Shard,
        in log: OwnedPartition
    ) {
        self.address = address
        self.kind = kind
        options = kind.options
        self.shard = shard
        self.log = log
        slot = ActorSlot(address, .active(.enabled))
        // Until it is created.
        instance = ParkedInstance(state: [], refusal: .codeTrapped)
        parts = ActorParts(
            StoredPages(shard.store, log.id), among: shard.openDatabases,
            isSimulated: shard.settings.steppedSeed != nil)
        let now = log.now(shard.reading)
        id = .partition
        createdAt = now.rawValue
        runState = RunState(RunCore(startedAt: now), input: input)
        commit = ActorCommit(creating: runState.core.record)
        lastActivity = shard.reading.wall.rawValue
    }

    /// An actor from storage; `load` is to follow.
    init(
        restoring stored: StoredActor, kind: any ActorKindDefinition, shard: Shard, in log: OwnedPartition,
        holding hold: Parking? = nil
    ) throws(WireError) {
        address = stored.address
        self.kind = kind
        options = kind.options
        self.shard = shard
        self.log = log
        id = stored.id
        createdAt = stored.createdAt
        lastActivity = shard.reading.wall.rawValue
        let record =
            try stored.runRecord()
            ?? RunRecord(status: .pending, since: stored.createdAt, startedAt: stored.createdAt)
        commit = ActorCommit(after: stored, record)
        runState = RunState(RunCore(record, wake: commit.wake), input: stored.input)
        let rejection = record.parking == nil ? hold.map { ActorError.parked(stored.address, $0) } : nil
        slot = ActorSlot(address, .active(rejection == nil ? .enabled : .commandOnly(rejection)))
        parts = ActorParts(
            StoredPages(shard.store, log.id), among: shard.openDatabases,
            isSimulated: shard.settings.steppedSeed != nil)
        parts.database.pages.name(stored.id)
        // Until the actor is loaded.
        instance = ParkedInstance(state: stored.state ?? [], refusal: .codeTrapped)
    }

    /// Reads everything of an actor that storage has.
    func load(_ stored: StoredActor) throws {
        if shard.store.formatVersion < .v2 { commit.storedFeature = try storedFeature(stored) }
        loadInstance(stored)
        if !hasRunEnded { try run.loadHistory() }
        try parts.restore(self)
    }

    /// Finds the version 2 formats that an earlier release has stored in a version 1 cluster.
    private func storedFeature(_ stored: StoredActor) throws -> RecordAdmission.Feature? {
        if try stored.stateEdits.count > 0 || pages.pageCount() > 0
            || !shard.store.items(of: id, in: partition, space: .schedule).isEmpty
        {
            return .storage
        }
        let history = try shard.store.items(of: id, in: partition, space: .history)
        let operations = history.map { TurnOperation.put(.history, id: $0.id, $0.body) }
        let all = operations + [.set(.run, stored.run ?? [])]
        return all.contains { RecordAdmission.format(of: $0) != nil } ? .runs : nil
    }

    var now: Timestamp { log.now(shard.reading) }

    /// Identifies a run globally: by its cluster, its actor, and how often it was restarted.
    static func runName(
        _ store: StoreIdentity, _ address: ActorAddress, _ id: ActorID, _ life: RunLife = RunLife()
    ) -> [UInt8] {
        var writer = ByteWriter(capacity: 96)
        writer.fixed(store.cluster.high)
        writer.fixed(store.cluster.low)
        writer.string(address.description)
        writer.varint(life.origin ?? id.rawValue)
        // What begins anew is another run for all that it calls.
        if life.restarts > 0 { writer.varint(life.restarts) }
        return writer.bytes
    }

    func touch() { lastActivity = shard.reading.wall.rawValue }

    var lifecycle: Lifecycle {
        get { slot.lifecycle }
        _modify { yield &slot.lifecycle }
    }

    /// Calls `body` when the actor has ended its current turn or, if it is leaving, has left memory.
    func whenGone(_ body: @escaping () -> Void) {
        if lifecycle.isActive { whenFree(body) } else { slot.queue.afterUnload.append(body) }
    }
}
