import Apus
import ApusActorCore
import ApusBase
import ApusStorage

/// Finds the actors that need an operator's attention for a given reason, such as dead letters or an open
/// approval.
struct AttentionFilter: Sendable {
    let reason: AttentionReason
    let kinds: [String: any ActorKindDefinition]
    let now: Timestamp

    func actors(of name: String, in index: any PartitionIndex) throws(StoreError) -> Set<ActorID> {
        guard reason == .deadLetters else {
            return Set(try index.postings(in: .attention(reason.itemID, of: name)).map(\.actor))
        }
        // Scan the messages, because only the kind's code declares which queues hold dead letters. The index
        // has no term for them.
        guard let kind = kinds[name], !kind.queues.isEmpty else { return [] }
        var found: Set<ActorID> = []
        try index.forEachMessage(of: name) { actor, bytes in
            guard !found.contains(actor), let message = try? QueuedMessage.decode(bytes) else { return }
            if kind.deadLetters.contains(message.queue), !kind.hasExpired(message, at: now) {
                found.insert(actor)
            }
        }
        return found
    }

    func matches(_ actor: DescribedActor) throws -> Bool {
        guard reason != .deadLetters else {
            let kind = kinds[actor.address.kind.name]
            return try actor.mailbox().counts.contains { $1 > 0 && kind?.deadLetters.contains($0) == true }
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
