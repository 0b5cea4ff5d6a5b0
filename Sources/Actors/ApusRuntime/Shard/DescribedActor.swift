import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// An actor, in memory or in the state store, that can be described without waking it.
enum DescribedActor {
    case live(LiveActor)
    case stored(StoredActor, OwnedPartition)

    func description(in shard: Shard) throws -> Payload {
        switch self {
        case .live(let actor):
            // A client that has seen the run waiting must find it at the same place after a crash.
            actor.recordProgress()
            // Bulk deletion relies on this value, so a failed read must fail the description.
            _ = try actor.parts.retention.isKept(actor)
            return ActorDescription.of(actor)
        case .stored(let actor, let partition):
            return try ActorDescription.of(
                actor, messages: shard.store.items(of: actor.id, in: partition.id, space: .message),
                undelivered: shard.store.items(of: actor.id, in: partition.id, space: .undelivered),
                shard.store.schedules(of: actor.id, in: partition.id),
                parking: partition.actors.unreadable[actor.id],
                attributes: shard.store.attributeItem(of: actor.id, in: partition.id),
                retention: RetentionStatus(of: actor, in: partition))
        }
    }

    /// Returns the recent firings of the actor's schedules.
    func firings(in shard: Shard) throws -> Payload {
        switch self {
        case .live(let actor):
            return ScheduleDescription.firings(actor.parts.schedules.table, of: actor.address)
        case .stored(let actor, let partition):
            let table = try shard.store.schedules(of: actor.id, in: partition.id)
            return ScheduleDescription.firings(table, of: actor.address)
        }
    }

    func savedRun(in shard: Shard) throws -> SavedRun {
        switch self {
        case .live(let actor):
            let stored = StoredActor(
                id: actor.id, address: actor.address, createdAt: actor.createdAt,
                state: actor.instance.encodedState, run: actor.run.record.encoded(), input: actor.input,
                wakeAt: nil)
            return SavedRun(stored, actor.run.entriesIfInterrupted, shard.store.identity.cluster)
        case .stored(let actor, let partition):
            let lineage = try actor.runRecord()?.lineage ?? RunLineage()
            let entries = try shard.store.history(of: actor.id, in: partition.id, lineage)
            return SavedRun(actor, entries, shard.store.identity.cluster)
        }
    }

    /// - Parameter isPrevious: whether to return the history of the previous run instead.
    func history(in shard: Shard, isPrevious: Bool = false) throws -> Payload {
        switch self {
        case .live(let actor):
            actor.recordProgress()
            let lineage = isPrevious ? actor.run.record.lineage.ofPrevious : actor.run.record.lineage
            var entries = isPrevious ? actor.run.previousEntries : actor.run.history.entries
            // An actor whose run has ended wakes without its history.
            if isPrevious
                ? entries == nil : actor.run.record.status.hasEnded && actor.run.history.entryCount == 0
            {
                entries = try shard.store.history(
                    of: actor.id, in: actor.partition.id, actor.run.record.lineage, isPrevious: isPrevious)
            }
            return ActorDescription.history(
                of: actor.address, actor.id, lineage, entries ?? [], actor.run.record.steering,
                in: shard.store.identity)
        case .stored(let actor, let partition):
            let run = try actor.runRecord()
            let lineage = run?.lineage ?? RunLineage()
            let entries = try shard.store.history(
                of: actor.id, in: partition.id, lineage, isPrevious: isPrevious)
            return ActorDescription.history(
                of: actor.address, actor.id, isPrevious ? lineage.ofPrevious : lineage, entries,
                run?.steering ?? [],
                in: shard.store.identity)
        }
    }
}
