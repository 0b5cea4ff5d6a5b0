import Apus
import ByteCoding
import ClientProtocol
import MailboxCore
import PartitionStore
import TimeAndChance
import WorkflowCore

/// Commands of people. Each is one record, which also notes who gave it.
extension LiveActor {
    func steer(_ steering: Steering, _ request: ShardRequest) {
        touch()
        defer { if isHeld, phase == .awake { leaveHeld() } }
        if answerIfKnown(request) { return }
        do {
            switch steering.command {
            case .park: park(steering, request)
            case .release: try release(steering, request)
            case .recover: try recover(steering, request)
            case .pause: try pause(steering, request)
            case .resume: try resume(steering, request)
            case .cancel(let undoing): try cancel(steering, request, undoing: undoing)
            case .rewind(let step, let isPreview):
                try rewind(steering, request, to: step, isPreview: isPreview)
            case .readImage(let piece): try readImage(piece, request)
            case .restore(let piece, let source): try restore(piece, from: source, steering, request)
            case .unschedule(let name): unschedule(steering, name, request)
            case .restart(let input): try restart(steering, request, input: input?.bytes)
            }
        } catch {
            shard.answerRead(request, with: .failure(publicError(error, of: steering.name)))
        }
    }

    /// Nothing is to be done.
    func answer(_ request: ShardRequest, _ why: String) {
        let outcome = SteeringOutcome(changed: false, detail: why)
        shard.answerRead(request, with: .success(.output(outcome.document)))
    }

    /// Notes what is done in the run's record.
    /// - Returns: what belongs into the same record, and the reply for when it is committed.
    func note(
        _ steering: Steering, _ request: ShardRequest, _ detail: String
    ) -> (memory: [TurnOperation], tell: () -> Void) {
        run.record.note(
            SteeringRecord(time: now.rawValue, by: steering.by, command: steering.name, outcome: detail))
        run.isChanged = true
        let reply = ActorReply.output(SteeringOutcome(changed: true, detail: detail).document)
        let memory = remember(request.request.identity, .reply(ReplyRecord.encode(reply)))
        return (memory, { request.reply(.success(reply)) })
    }

    // MARK: Parking by hand

    /// What is told of an actor that a person parks.
    static func parking(by steering: Steering, at time: Timestamp) -> Parking {
        Parking(cause: .byHand, reason: steering.describe("parked"), since: time.rawValue)
    }

    /// The command is done, or there was nothing to do: the actor is what it was, and leaves memory.
    private func leaveHeld() {
        (run.record.parking, refusal) = (nil, nil)
        phase = .departing
        shard.depart(self)
    }

    private func park(_ steering: Steering, _ request: ShardRequest) {
        if let parking = run.record.parking, !isHeld {
            return answer(request, "the actor is \(parking.statusName) already: \(parking.reason)")
        }
        let parking = run.record.parking ?? Self.parking(by: steering, at: now)
        let (memory, tell) = note(steering, request, parking.reason)
        guard isHeld else { return park(parking, memory, tell) }
        isHeld = false
        record(memory, tell)
    }

    // MARK: Releasing

    private func release(_ steering: Steering, _ request: ShardRequest) throws {
        guard run.record.parking != nil, !isHeld else {
            if let unreadable { throw unreadable }
            return answer(request, "the actor is not parked")
        }
        try refuseIfHalfRestored()
        let (memory, tell) = note(steering, request, "its code runs again")
        leaveReleased(memory, tell)
    }

    /// Ends the parking. The actor leaves memory without its code, and comes back with it.
    private func leaveReleased(_ operations: [TurnOperation], _ tell: @escaping () -> Void) {
        (run.record.parking, run.record.strikes, refusal) = (nil, [], nil)
        shard.parkedRuns.remove(timerKey)
        // Also a stalled run looks whether its code fits by now.
        run.comeAgain()
        run.isChanged = true
        record(operations, tell)
        (phase, isReleased, isHeld) = (.departing, !isHeld, false)
        whenCommitted { [self] in shard.depart(self) }
    }

    // MARK: Recovering

    private func recover(_ steering: Steering, _ request: ShardRequest) throws {
        let wasParked = run.record.parking != nil && !isHeld
        if let parking = run.record.parking, wasParked, parking.cause == .byHand {
            throw ActorError("parked", "\(parking.reason); release it first", group: "actor")
        }
        if let unreadable, !wasParked { throw unreadable }
        let recovery = try recovery(by: steering.by)
        guard recovery != nil || wasParked else {
            return answer(request, "the run is \(run.record.status.name), there is nothing to recover")
        }
        let told = note(steering, request, Self.describe(recovery, wasParked: wasParked))
        var operations = told.memory
        if let recovery { operations += apply(recovery) }
        if isParked { return leaveReleased(operations, told.tell) }
        shard.parkedRuns.remove(timerKey)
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
                message: "\(person.isEmpty ? "somebody" : person) gave the step fresh attempts")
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
        let release = wasParked ? ["its code runs again"] : []
        guard let recovery else { return release.joined() }
        let places = recovery.reopened.prefix(5).map { "\"\($0)\"" }.joined(separator: ", ")
        let what =
            if recovery.isRollback {
                "\(places) is undone with fresh attempts"
            } else if places.isEmpty {
                "the run's code goes over its history again"
            } else {
                "the run goes on at \(places) with fresh attempts"
            }
        return (release + [what]).joined(separator: "; ")
    }
}

extension Steering {
    /// Who has done what to something, and why.
    func describe(_ deed: String) -> String {
        "\(by.isEmpty ? "somebody" : by) has \(deed) it" + (reason.isEmpty ? "" : ": \(reason)")
    }
}
