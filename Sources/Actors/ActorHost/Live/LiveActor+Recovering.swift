import Apus
import ByteCoding
import ClientProtocol
import MailboxCore
import PartitionStore
import TimeAndChance
import WorkflowCore

/// Lets a run go on that has failed or stalled.
extension LiveActor {
    func recover(_ steering: Steering, _ request: ShardRequest) throws {
        let wasParked = run.record.parking != nil && !lifecycle.isCommandOnly
        if let parking = run.record.parking, wasParked, parking.cause == .byHand {
            throw ActorError("parked", "\(parking.reason); release it first", group: "actor")
        }
        if let unreadable, !wasParked { throw unreadable }
        let recovery = try recovery(by: steering.by)
        guard recovery != nil || wasParked else {
            return answer(request, "the run is \(run.record.status.name) and does not need recovery")
        }
        let told = note(steering, request, Self.describe(recovery, wasParked: wasParked))
        var operations = told.memory
        if let recovery { operations += apply(recovery) }
        if isParked { return leaveReleased(operations, told.tell) }
        log.actors.stalled.remove(id)
        goOn(operations, told.tell)
    }

    /// What lets the run go on; nil if it has neither failed nor stalled.
    private func recovery(by person: String) throws -> RunRecovery? {
        guard run.record.status == .failed || run.record.status == .stalled else { return nil }
        try loadHistory()
        let time = now.rawValue
        guard run.record.status == .failed else {
            let pardon = FailureRecord(
                type: "Recovered",
                message: "\(person.isEmpty ? "an operator" : person) reset the step's attempts")
            return run.history.forgivingCrashes(at: time, type: RunCore.processDied, by: pardon)
        }
        do throws(RecoveryRefusal) {
            return try run.history.recovery(
                at: time,
                isFailure: { reply in
                    if case .failure? = try? ReplyRecord.decode(reply) { true } else { false }
                }, isQueued: { mailbox.holds($0) })
        } catch {
            throw ActorError("not_recoverable", error.description, group: "actor")
        }
    }

    /// An actor whose run has ended wakes without its history.
    func loadHistory() throws {
        guard run.history.entryCount == 0 else { return }
        run.history.restore(all: try shard.store.history(of: id, in: partition, run.record.life))
    }

    /// Changes history, queues and status.
    func apply(_ recovery: RunRecovery) -> [TurnOperation] {
        run.apply(recovery, at: now)
        for number in recovery.retaken { mailbox.remove(number) }
        return recovery.changed.map(TurnOperation.init)
            + recovery.deleted.sorted().map { .delete(.history, id: TurnOperation.itemID($0)) }
            + recovery.retaken.sorted().map { .delete(.message, id: TurnOperation.itemID($0)) }
    }

    private static func describe(_ recovery: RunRecovery?, wasParked: Bool) -> String {
        let release = wasParked ? ["the actor was released"] : []
        guard let recovery else { return release.joined() }
        let places = recovery.reopened.prefix(5).map { "\"\($0)\"" }.joined(separator: ", ")
        let what =
            if recovery.isRollback {
                "the rollback of \(places) will be retried"
            } else if places.isEmpty {
                "the run will replay its history"
            } else {
                "the run will retry \(places)"
            }
        return (release + [what]).joined(separator: "; ")
    }
}
