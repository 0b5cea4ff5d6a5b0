import Apus
import ApusBase
import ApusProtocol
import Logging

/// Records when an actor was last used, and whether it is exempt from its kind's retention policy.
///
/// Most requests write nothing: the stored time is slightly in the future, and is only advanced when it has
/// passed. After a crash, an actor therefore expires a little late, and never early. Hibernation stores the
/// exact time.
final class RetentionPart: ActorPart {
    /// The last use in this activation; nil if there was none, or the kind has no policy.
    private(set) var lastUse: Timestamp?
    /// The last-use time most recently written by this activation.
    private var storedUse: Timestamp?
    /// Whether the actor is exempt; nil until this is read from storage, which most activations never need.
    private var cachedIsKept: Bool? = false

    func restore(_ host: any PartHost) { cachedIsKept = nil }

    // MARK: Last use

    func noteUse(_ host: any PartHost) {
        guard let period = host.kind.shortestRetention, host.admission.version >= .v3 else { return }
        let now = host.now
        lastUse = now
        guard storedUse.map({ $0 < now }) ?? true else { return }
        host.record([store(use: now + min(period / 16, .hours(1)))]) {}
        // An actor that is read constantly never hibernates, but its period still ends.
        if host.kind.retention.start == .endOfRun, let actor = host as? LiveActor, actor.hasRunEnded {
            actor.partition.sweeper.review(actor)
        }
    }

    /// Adds the exact time of the last use to the pending operations.
    /// - Parameter lastActivity: may be later than the last request, such as the end of a streamed reply.
    func settle(lastActivity: Timestamp, _ host: any PartHost) {
        guard let exact = lastUse.map({ max($0, lastActivity) }), exact != storedUse else { return }
        host.addToCommit([store(use: exact)])
    }

    private func store(use time: Timestamp) -> TurnOperation {
        storedUse = time
        return .put(.retention, id: RetentionItem.lastUseID, RetentionItem.encode(time.rawValue))
    }

    // MARK: Exemption

    func isKept(_ host: any PartHost) throws -> Bool {
        let isKept = try cachedIsKept ?? (host.storage.item(RetentionItem.keptID, in: .retention) != nil)
        cachedIsKept = isKept
        return isKept
    }

    /// Returns the operation that sets or removes the exemption.
    func setKept(_ isKept: Bool, _ host: any PartHost) -> TurnOperation {
        cachedIsKept = isKept
        guard isKept else { return .delete(.retention, id: RetentionItem.keptID) }
        return .put(.retention, id: RetentionItem.keptID, RetentionItem.encode(host.now.rawValue))
    }

    func requireFormat(_ host: any PartHost) throws(ActorError) {
        guard host.admission.version >= .v3 else { throw .upgradePending("keeping an actor", needs: .v3) }
    }

    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int { effects.isKept == nil ? 0 : 32 }

    func check(_ effects: TurnEffects, _ host: any TurnHost) throws(ActorError) {
        if effects.isKept != nil { try requireFormat(host) }
    }

    func apply(_ effects: TurnEffects, to turn: inout RecordableTurn, _ host: any TurnHost) {
        guard let isKept = effects.isKept, isKept != cachedIsKept else { return }
        turn.operations.append(setKept(isKept, host))
    }
}
