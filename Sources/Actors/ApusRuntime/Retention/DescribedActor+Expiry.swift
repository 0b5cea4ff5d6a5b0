import ApusActorCore
import ApusActorData
import ApusBase
import ApusStorage
import ApusWorkflowCore

/// Decides whether an actor may expire, by the same rules in memory and in the state store (A211).
extension DescribedActor {
    /// Returns the first reason why the actor must not expire, or nil if its run and all parts allow it.
    func expiryBlocker() throws -> ExpiryBlocker? {
        if let actor = liveActor, actor.lifecycle.isActive, !actor.isParked { actor.run.updateStatus() }
        guard let run = try runRecord() else { return ExpiryBlocker(.run) }
        let isUnusable: Bool = liveActor?.isParked == true || partition.actors.statusOverride(of: id) != nil
        if run.parking != nil || isUnusable { return ExpiryBlocker(.parked) }
        guard try isEndedOrIdle(run) else { return ExpiryBlocker(.run) }
        if run.owedRollbackCount > 0 { return ExpiryBlocker(.owedRollback) }
        for part in ActorParts.types {
            if let blocker = try part.expiryBlocker(on: self) { return blocker }
        }
        let hasWaiters: Bool = partition.actors.slot(at: address)?.queue.hasWaiters == true
        if hasWaiters || liveActor?.turnSite != nil { return .request(at: now) }
        if run.canExpire(wakingAt: wakeTime) { return nil }
        // Only declared schedules remain at this point, and their timer does not prevent expiry.
        guard let due = try scheduleTable().wakeTime, wakeTime == .at(due.rawValue) else {
            return ExpiryBlocker(.timer)
        }
        return nil
    }

    /// When the actor would wake if it were hibernated.
    var wakeTime: WakeTime {
        switch self {
        case .stored(let actor, _): return WakeTime(stored: actor.wakeAt)
        case .live(let actor): return actor.earliestWakeTime(actor.run.wakeTime(after: actor.commit.wake))
        }
    }

    /// Returns the last use, or the later progress of a waiting run. The time of the run's status is not
    /// enough, because it belongs to only one branch.
    func lastActivity(under rule: ExpiryRule, _ run: RunRecord) throws -> Timestamp? {
        let use: Timestamp? = try liveActor?.parts.retention.lastUse ?? rule.storedUse(of: id)
        guard run.status == .waiting else { return use }
        let progress: UInt64 = try entries(of: run).map(\.recordedAt).max() ?? 0
        return Timestamp(rawValue: max(progress, use?.rawValue ?? 0))
    }

    private func entries(of run: RunRecord) throws -> [HistoryEntry] {
        try liveActor?.run.history.entries ?? StoredHistory(in: storage, run.lineage).entries
    }

    /// Whether the run has ended, or waits only for new messages without a timeout.
    private func isEndedOrIdle(_ run: RunRecord) throws -> Bool {
        guard run.canExpire(wakingAt: .never), try partition.claims.pager.load(id).isEmpty else {
            return false
        }
        if run.status.hasEnded { return true }
        // A wait for room in the outbox has no history entry.
        for case (.queueSpace, _) in run.diagnosis.activities { return false }
        if case .queueSpace? = run.activity { return false }
        let handler: PathComponent = .name(MessageHandlers.scopeName)
        if run.openOperations.contains(where: { $0.path.components.contains(handler) }) { return false }
        let entries: [HistoryEntry] = try entries(of: run)
        let cancelled: Set<[PathComponent]> = BranchCancellation.cancelledBranches(entries)
        return entries.allSatisfy { $0.operation.isIdle || BranchCancellation.isInside($0, of: cancelled) }
    }
}

extension HistoryOperation {
    /// Whether an idle run can have this entry. An open operation prevents expiry unless it is listed here.
    fileprivate var isIdle: Bool {
        switch self {
        // A compensation is open from its registration. While it runs, the run has another status.
        case .loop, .next(deadline: nil, _), .rollback: true
        default: !isOpen
        }
    }
}
