import Apus
import ApusActorCore
import ApusBase
import ApusStorage
import ApusWorkflowCore

/// Computes when the hibernated actors of one kind in one partition expire.
struct ExpiryRule: Sendable {
    let kind: any ActorKindDefinition
    /// When usage tracking began for this kind. No actor's retention period starts earlier.
    let trackingStart: UInt64
    let partition: PartitionID
    let store: any HostStore

    private var policy: RetentionPolicy { kind.retention }

    /// The lists of all actors that the policy can delete, each with the period that follows an entry's time.
    var lists: [(list: SweepList, period: Duration)] {
        RunRecord.expiringStatuses.compactMap { status in
            if policy.start == .endOfRun, let period = policy.period(after: status) {
                return (.endOfRun(kind: kind.name, status), period)
            }
            return period(for: status).map { (.lastUse(kind: kind.name, status), $0) }
        }
    }

    /// Returns when the actor expires, in microseconds since 1970, or nil if it cannot expire in its current
    /// state.
    /// - Parameter horizon: The time up to which the result must be exact. A later result may be only a lower
    ///   bound, which saves storage reads.
    /// - Parameter keptForEvents: Called if only unread webhook events prevent the expiry.
    func expiry(
        of actor: StoredActor, exactUntil horizon: UInt64 = .max, keptForEvents: () -> Void
    ) throws -> UInt64? {
        guard let expiry = try endOfPeriod(of: actor, exactUntil: horizon) else { return nil }
        guard expiry <= horizon else { return expiry }
        guard let run = try actor.runRecord(), try !hasPendingWork(actor, run) else { return nil }
        let storage = StoredMailbox(StoredItems(store: store, actor: actor.id, partition: partition))
        var release: UInt64? = 0
        try storage.forEachMessage { message in
            release = kind.expiryOfUnreadMessages([message], of: run).map { max($0, release ?? 0) }
            return release != nil
        }
        guard let release else {
            keptForEvents()
            return nil
        }
        return max(expiry, release)
    }

    /// Like `expiry`, but ignores pending work and unread messages.
    func endOfPeriod(of actor: StoredActor, exactUntil horizon: UInt64) throws -> UInt64? {
        guard let run = try actor.runRecord(), run.canExpire(wakingAt: WakeTime(stored: actor.wakeAt)),
            let period = period(for: run.status)
        else { return nil }
        func end(after time: UInt64) -> UInt64 { (Timestamp(rawValue: time) + period).rawValue }
        var expiry = end(after: max(trackingStart, actor.createdAt, run.statusChangedAt))
        guard expiry <= horizon else { return expiry }
        for item in try store.items(of: actor.id, in: partition, space: .retention) {
            guard item.id == RetentionItem.lastUseID else { return nil }
            guard policy.fixedExpiry(of: run) == nil else { continue }
            expiry = max(expiry, end(after: try RetentionItem.decode(item.body)))
        }
        return expiry
    }

    private func period(for status: StoredRunStatus) -> Duration? {
        policy.period(after: status) ?? policy.idle
    }

    private func hasPendingWork(_ actor: StoredActor, _ run: RunRecord) throws -> Bool {
        // Check for connections, because connected clients use an actor without waking it.
        let marker = TurnOperation.itemID(actor.id.rawValue)
        if try store.item(marker, of: .partition, in: partition, space: .connectedActor) != nil {
            return true
        }
        let undelivered = AttentionReason.undelivered.itemID
        if try store.item(undelivered, of: actor.id, in: partition, space: .attention) != nil { return true }
        guard run.status.hasEnded else {
            return try store.history(of: actor.id, in: partition, run.lineage).contains(where: \.awaitsResult)
        }
        // A wake time can come from a schedule or from an expiring stream. Only a schedule counts as pending
        // work.
        guard actor.wakeAt != nil else { return false }
        return try store.schedules(of: actor.id, in: partition).wakeTime != nil
    }
}

extension RetentionPolicy {
    fileprivate func period(after outcome: StoredRunStatus) -> Duration? {
        switch outcome {
        case .completed: completed
        case .failed: failed
        case .cancelled: cancelled
        default: nil
        }
    }

    /// Returns the expiry time of an ended run if the policy counts from the end of the run, and nil
    /// otherwise.
    func fixedExpiry(of run: RunRecord) -> Timestamp? {
        start == .endOfRun
            ? period(after: run.status).map { Timestamp(rawValue: run.statusChangedAt) + $0 } : nil
    }
}

extension ActorKindDefinition {
    /// Returns the time by which all unread webhook events have exceeded their queues' retention periods, or
    /// nil if an event is in a queue without such a period.
    ///
    /// The actor must be kept until then, because providers do not resend acknowledged events.
    /// The same holds for the messages that other actors sent after the run had failed.
    func expiryOfUnreadMessages(_ messages: some Sequence<QueuedMessage>, of run: RunRecord) -> UInt64? {
        var expiry: UInt64 = 0
        for message in messages {
            let awaitsRecovery = run.status == .failed && message.enqueuedAt > run.statusChangedAt
            guard message.isWebhookEvent || awaitsRecovery else { continue }
            let queue = storedNames.queue(message.queue)
            guard !deadLetters.contains(queue) else { continue }
            guard let period = queues[queue]?.rules.retention else { return nil }
            expiry = max(expiry, (Timestamp(rawValue: message.enqueuedAt) + period).rawValue)
        }
        return expiry
    }
}

extension HistoryEntry {
    /// Whether the entry is a pending call or step, which makes progress without client activity.
    fileprivate var awaitsResult: Bool {
        switch operation {
        case .call(_, _, .waiting), .step(.started, _, _, _), .step(.retrying, _, _, _),
            .step(.leased, _, _, _):
            true
        default: false
        }
    }
}
