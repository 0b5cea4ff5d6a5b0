import Apus
import ApusActorData
import ApusBase
import ApusStorage
import ApusWorkflowCore

/// Computes when the retention periods of one kind's actors in one partition end.
struct ExpiryRule: Sendable {
    let kind: any ActorKindDefinition
    /// When usage tracking began for this kind. No actor's retention period starts earlier.
    let trackingStart: UInt64
    let partition: PartitionID
    let store: any HostStore

    private var policy: RetentionPolicy { kind.retention }

    /// Whether the lists lack actors that can expire. They omit a waiting run whose actor has a timer.
    var hasUnlistedActors: Bool { policy.idle != nil && !kind.declaredSchedules.isEmpty }

    /// The lists of all actors that the policy can delete, each with the period that follows an entry's time.
    var lists: [(list: SweepList, period: Duration)] {
        RunRecord.expiringStatuses.compactMap { status in
            if policy.start == .endOfRun, let period = policy.period(after: status) {
                return (.endOfRun(kind: kind.name, status), period)
            }
            return period(for: status).map { (.lastUse(kind: kind.name, status), $0) }
        }
    }

    /// Returns when an actor's period ends, or nil if the policy has no period for the status of its run.
    func endOfPeriod(createdAt: UInt64, run: RunRecord, use: Timestamp?) -> UInt64? {
        guard RunRecord.expiringStatuses.contains(run.status), let period = period(for: run.status) else {
            return nil
        }
        var start = Timestamp(rawValue: max(trackingStart, createdAt, run.statusChangedAt))
        if let use, policy.fixedExpiry(of: run) == nil { start = max(start, use) }
        return (start + period).rawValue
    }

    /// Returns a lower bound of a stored actor's expiry, or nil if the actor is no candidate.
    /// - Parameter horizon: A result after this time may ignore the last use, which saves a read.
    func earliestExpiry(of actor: StoredActor, exactUntil horizon: UInt64) throws -> UInt64? {
        var wake = WakeTime(stored: actor.wakeAt)
        if hasUnlistedActors, case .at = wake { wake = .never }
        guard let run = try actor.runRecord(), run.canExpire(wakingAt: wake),
            let earliest = endOfPeriod(createdAt: actor.createdAt, run: run, use: nil)
        else { return nil }
        guard earliest <= horizon else { return earliest }
        return endOfPeriod(createdAt: actor.createdAt, run: run, use: try storedUse(of: actor.id))
    }

    func storedUse(of actor: ActorID) throws -> Timestamp? {
        let item = try store.item(RetentionItem.lastUseID, of: actor, in: partition, space: .retention)
        return try item.map { Timestamp(rawValue: try RetentionItem.decode($0)) }
    }

    private func period(for status: StoredRunStatus) -> Duration? {
        policy.period(after: status) ?? policy.idle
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
