import Apus
import ApusActorCore
import ApusBase
import ApusStorage
import ApusWorkflowCore

/// Finds the actors that need an operator's attention for a given reason, such as dead letters or an open
/// approval.
struct AttentionFilter: Sendable {
    let reason: AttentionReason
    let kinds: [String: any ActorKindDefinition]
    let now: Timestamp

    func actors(of name: String, in index: any PartitionIndex) throws(StoreError) -> Set<ActorID> {
        guard reason.isDerivedFromQueues else {
            return Set(try index.postings(in: .attention(reason.itemID, of: name)).map(\.actor))
        }
        // The index has no term for these reasons, because they depend on the declarations of the queues.
        guard let kind = kinds[name], !kind.queues.isEmpty else { return [] }
        var found: Set<ActorID> = []
        try index.forEachMailbox(of: name, kind, at: now) { actor, queues in
            if kind.needsAttention(for: reason, queues) { found.insert(actor) }
        }
        return found
    }

    func matches(_ actor: DescribedActor) throws -> Bool {
        if reason.isDerivedFromQueues {
            guard let kind = kinds[actor.address.kind.name] else { return false }
            return kind.needsAttention(for: reason, try actor.queueSummaries())
        }
        if case .live(let live) = actor, reason == .owedRollback {
            return live.run.record.owedRollbackCount > 0
        }
        if case .live(let live) = actor, reason == .failedSchedule {
            return live.parts.schedules.table.statuses.hasFailure
        }
        if case .live(let live) = actor, reason == .setAsideValues {
            return SetAsideValues.exist(in: live.instance.encodedState)
        }
        if case .live(let live) = actor, reason == .undelivered {
            return try live.parts.outbox.needsAttention(live)
        }
        if case .live(let live) = actor, let known = live.parts.attributes.attention {
            return known.contains(reason)
        }
        return try actor.store.item(reason.itemID, of: actor.id, in: actor.partition.id, space: .attention)
            != nil
    }
}
