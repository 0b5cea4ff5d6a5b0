import Apus
import ApusActorData
import ApusBase
import ApusStorage

/// Derives the search attributes of actors that were stored before their kind declared them.
///
/// The backfill processes each partition that the node starts serving. It decodes states on a background
/// thread without waking actors, so no hooks run. It stores no progress, because the index shows which actors
/// remain.
final class AttributeBackfill: BackgroundTask {
    static let purpose: String = "index the attributes in"

    private unowned let partition: OwnedPartition
    var nextScan: UInt64?

    init(_ partition: OwnedPartition) { self.partition = partition }

    private var limits: BackfillLimits? { partition.shard.partitions.walks.backfillLimits }
    var ownReaders: ReaderQuota? { limits?.reader }

    func requestScan() { if limits != nil { nextScan = 0 } }

    func begin() -> AttributeScan? {
        nextScan = nil
        guard let limits, partition.shard.store.appliedPosition(of: partition.id) > .zero else { return nil }
        return AttributeScan(of: partition, within: limits)
    }

    func access(for derived: AttributeScan.DerivedAttributes) -> ActorAccess? { .changes(derived.actor.id) }

    func visit(_ derived: AttributeScan.DerivedAttributes) throws {
        let id: ActorID = derived.actor.id
        // Do not skip loaded actors: they lack attributes if they were loaded before the format upgrade.
        if let actor = partition.actors[id] {
            guard !actor.isParked, !derived.hasTrapped else { return }
            let isSafe: Bool = actor.instance.encodedState == derived.actor.state
            if actor.parts.attributes.refresh(actor, hasNewState: isSafe) { actor.record([]) {} }
            return
        }
        // Skip an actor whose state has changed since it was read. The turn that changed it stored newer
        // attributes.
        guard let stored = try partition.shard.store.actor(id, in: partition.id),
            stored.state == derived.actor.state, !stored.isTombstone
        else { return }
        let record: TurnBody = ActorCommit.record(of: id, nil, [AttributePart.operation(derived.record)])
        _ = partition.shard.append(record, to: partition)
    }
}
