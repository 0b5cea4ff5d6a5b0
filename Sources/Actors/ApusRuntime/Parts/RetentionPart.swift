import Apus
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage

/// Records when an actor was last used, and whether it is exempt from its kind's retention policy.
///
/// Most requests write nothing: the stored time is slightly in the future, and is only advanced when it has
/// passed. After a crash, an actor therefore expires a little late, and never early. Hibernation stores the
/// exact time.
final class RetentionPart: ActorPart {
    /// When the actor was last used in this activation. Nil if it is unused or has no retention policy.
    private(set) var lastUse: Timestamp?
    /// The last-use time most recently written by this activation.
    private var storedUse: Timestamp?
    /// Caches whether the actor is exempt from retention. Loaded lazily, because few activations need it.
    private var cachedIsExempt: Bool? = false

    func restore(_ host: any PartHost) { cachedIsExempt = nil }

    // MARK: Last use

    /// Notes a request, which may write no record of its own.
    func markUsed(_ host: any PartHost) {
        if let operation = noteUse(host) { host.record([operation]) {} }
    }

    /// Notes the start or the end of an action from any caller. The time joins the actor's next record.
    func markUsedByAction(_ host: any PartHost) {
        if let operation = noteUse(host) { host.addToCommit([operation]) }
    }

    /// Stores the exact time at once, because a command can unload the actor without a hibernation.
    func markUsedByCommand(_ host: any PartHost) {
        _ = noteUse(host)
        if let lastUse { host.record([store(use: lastUse)]) {} }
    }

    /// Returns the operation that advances the stored time, if that time has passed.
    private func noteUse(_ host: any PartHost) -> TurnOperation? {
        guard let period = host.kind.shortestRetention else { return nil }
        let now = host.now
        lastUse = now
        guard storedUse.map({ $0 < now }) ?? true else { return nil }
        // Schedule the expiry now instead of at hibernation, because an actor that is read constantly never
        // hibernates.
        if host.kind.retention.start == .endOfRun, let actor = host as? LiveActor, actor.hasRunEnded {
            actor.partition.walker.expiry.schedule(actor)
        }
        return store(use: now + min(period / 16, .hours(1)))
    }

    /// Adds the actor's exact last-use time to its next record.
    func storeLastUse(_ host: any PartHost) {
        if let lastUse, lastUse != storedUse { host.addToCommit([store(use: lastUse)]) }
    }

    private func store(use time: Timestamp) -> TurnOperation {
        storedUse = time
        return .put(.retention, id: RetentionItem.lastUseID, RetentionItem.encode(time.rawValue))
    }

    // MARK: Exemption

    func isExempt(_ host: any PartHost) throws -> Bool {
        let isKept =
            try cachedIsExempt ?? (host.storage.item(RetentionItem.exemptionID, in: .retention) != nil)
        cachedIsExempt = isKept
        return isKept
    }

    /// Returns the operation that sets or removes the exemption.
    func setExempt(_ isKept: Bool, _ host: any PartHost) -> TurnOperation {
        cachedIsExempt = isKept
        guard isKept else { return .delete(.retention, id: RetentionItem.exemptionID) }
        return .put(.retention, id: RetentionItem.exemptionID, RetentionItem.encode(host.now.rawValue))
    }

    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int {
        effects.isRetentionExempt == nil ? 0 : 32
    }

    func apply(_ effects: TurnEffects, to turn: inout RecordableTurn, _ host: any TurnHost) {
        guard let isKept = effects.isRetentionExempt, isKept != cachedIsExempt else { return }
        turn.operations.append(setExempt(isKept, host))
    }

    static func expiryBlocker(on actor: DescribedActor) throws -> ExpiryBlocker? {
        try actor.isRetentionExempt() ? ExpiryBlocker(.kept) : nil
    }
}

extension ActorRequest.Operation {
    /// Whether the operation counts as a use of the actor. Reading its schema or exporting it does not.
    var renewsRetention: Bool {
        guard case .database(let request) = self else { return true }
        return request.command != .describe && request.command != .read
    }
}
