import ApusActorData
import ApusBase
import ApusStorage
import ApusWorkflowCore
import Synchronization

/// A read-only store that contains one actor at a time, and discards all records.
final class ReplayCheckStore: HostStore {
    /// Where a read ends.
    enum ReadEnd {
        case through([UInt8])
        case count(Int)
    }

    /// Reads the actor's items, starting at an identifier.
    typealias ItemReader = @Sendable (ItemSpace, [UInt8], ReadEnd) throws(StoreError) -> [StoredItem]

    let identity: StoreIdentity
    private let current: Mutex<(actor: StoredActor, items: ItemReader)?> = Mutex(nil)
    private let onEvents: Mutex<(@Sendable ([PartitionEvent]) -> Void)?> = Mutex(nil)

    init(cluster: ClusterID) throws {
        guard let ring = HashRing(partitionCount: 1, seed: (0, 0)) else {
            throw StoreError.damaged(what: "the replay check", detail: "its partition count is invalid")
        }
        identity = StoreIdentity(
            cluster: cluster, node: NodeID(rawValue: 1), store: StoreID(high: 0, low: 0),
            incarnation: Incarnation(rawValue: 1), ring: ring)
    }

    /// Replaces the store's actor with `actor` and starts `epoch`. The host then drops the previous actor and
    /// wakes the new actor.
    func serve(_ actor: StoredActor, _ items: @escaping ItemReader, in epoch: Epoch) {
        current.withLock { $0 = (actor, items) }
        let partition = PartitionID(0)
        onEvents.withLock { $0 }?([.lead(partition, epoch, after: .empty), .serve(partition, epoch)])
    }

    var backlogBytes: Int { 0 }
    var startsEmptyLogs: Bool { false }
    private var actors: [StoredActor] { current.withLock { $0.map { [$0.actor] } ?? [] } }

    func start(
        onEvents: @escaping @Sendable ([PartitionEvent]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) { self.onEvents.withLock { $0 = onEvents } }

    func append(_ records: [SealedRecord]) {}
    func requestApply(_ partitions: [PartitionID]) {}
    func setOnApplied(_ handler: @escaping @Sendable ([DurableMark]) -> Void) {}
    func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void) { reply(true) }
    func appliedPosition(of partition: PartitionID) -> LogPosition { .zero }
    func close() { onEvents.withLock { $0 = nil } }

    func actor(at address: ActorAddress, in partition: PartitionID) -> StoredActor? {
        actors.first { $0.address == address }
    }

    func actor(_ id: ActorID, in partition: PartitionID) -> StoredActor? { actors.first { $0.id == id } }
    func wakeTimes(in partition: PartitionID) -> [(id: ActorID, wakeAt: UInt64)] { actors.map { ($0.id, 0) } }

    /// Returns no actors, so that the retention scan cannot expire the actor being checked.
    func actors(in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?) -> [StoredActor] {
        []
    }

    private func reader(of actor: ActorID) -> ItemReader? {
        current.withLock { $0?.actor.id == actor ? $0?.items : nil }
    }

    func items(
        of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        try reader(of: actor)?(space, [], .count(.max)) ?? []
    }

    func items(
        from: [UInt8], through: [UInt8], of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] { try reader(of: actor)?(space, from, .through(through)) ?? [] }

    func items(
        from: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] { try reader(of: actor)?(space, from, .count(limit)) ?? [] }

    func item(
        _ id: [UInt8], of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [UInt8]? { try reader(of: actor)?(space, id, .through(id)).first?.body }
}

extension StoredActor {
    /// If the run has ended with deferred rollbacks, returns the actor as it is stored during their next
    /// retry, which replays the run (W281).
    func retryingDeferredRollbacks(_ items: ReplayCheckStore.ItemReader) throws -> StoredActor {
        guard let record = try runRecord(), record.status.hasEnded, record.rollbackRetryTime != nil else {
            return self
        }
        let entries: [HistoryEntry] = try items(.history, [], .count(.max)).map {
            try HistoryEntry.decode($0.body)
        }
        var core = RunCore(record, wake: .atOnce)
        core.load(entries.filter { $0.sequence >= record.lineage.firstSequence })
        guard Rollbacks(in: core.history).hasDeferred else { return self }
        let retry = PendingCommand(.resume(SavedStatus(of: record)), after: [])
        core.postpone(retry, at: Timestamp(rawValue: record.statusChangedAt))
        var actor: StoredActor = self
        actor.run = core.record.encoded()
        return actor
    }

    /// Returns a copy of the actor that is due immediately and is not parked, paused or stalled.
    func wakeableCopy(reopensRun: Bool = false) throws -> StoredActor {
        var record = try runRecord() ?? RunRecord(status: .pending, since: createdAt, startedAt: createdAt)
        record.parking = nil
        record.crashWakeCount = 0
        // The stored status of a run that was executing is outdated.
        let isExecuting: Bool = WakeTime(stored: wakeAt) == .interrupted && record.status == .waiting
        if record.status.isSuspended || isExecuting || reopensRun {
            record.status = .running
            record.output = nil
        }
        var actor = self
        actor.run = record.encoded()
        actor.wakeAt = WakeTime.atOnce.storedValue
        return actor
    }
}

extension StateStoreCopy {
    func reader(of actor: ActorID) -> ReplayCheckStore.ItemReader {
        { [self] space, first, end throws(StoreError) in
            switch end {
            case .count(let count): try items(of: actor, space: space, from: first, limit: count)
            case .through(let last): try items(of: actor, space: space, from: first, through: last)
            }
        }
    }
}
