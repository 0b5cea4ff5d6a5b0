import Apus
import ByteCoding
import ClientProtocol
import PartitionStore
import WorkflowCore

/// Runs that people let stand still, go on, or end.
extension LiveActor {
    // MARK: Pausing

    func pause(_ steering: Steering, _ request: ShardRequest) throws {
        guard try admit(.pause, request) != nil else { return }
        try takeHold()
        interruptSteps()
        run.pause(steering.describe("paused"), at: now)
        let (memory, tell) = note(steering, request, "the run was paused")
        record(memory, tell)
        closeRun()
        touch()
        arm()
    }

    /// Whether the node was started to let such runs stand still, and nobody has steered this one since.
    var mustStandStill: Bool {
        let kinds = shard.settings.pausedKinds
        guard kinds.contains(address.kind.name) || kinds.contains("*"), shard.settings.rehearsal == nil else {
            return false
        }
        let last = run.record.steering.last
        return last.map { $0.command == "pause" || $0.time < shard.time.startedAt.rawValue } ?? true
    }

    func pauseAtStart() {
        let why = "the node was started with --pause"
        run.pause(why, at: now)
        run.note(SteeringRecord(time: now.rawValue, by: "", command: "pause", outcome: why))
        record([]) {}
        closeRun()
        arm()
    }

    func resume(_ steering: Steering, _ request: ShardRequest) throws {
        guard try admit(.resume, request) != nil else { return }
        try takeHold(needsCode: true)
        run.resume(at: now)
        let (memory, tell) = note(steering, request, "the run was resumed")
        goOn(memory, tell)
    }

    // MARK: Cancelling

    func cancel(_ steering: Steering, _ request: ShardRequest, undoing: Bool) throws {
        if let parent = request.parent, parent.actor != run.record.parent?.actor {
            return answer(request, "the run was not started by \(steering.by)")
        }
        // Another run cannot repeat its cancellation, so the call waits until the actor is released.
        if request.isKeptCall, !lifecycle.isCommandOnly, let parking = run.record.parking,
            !run.record.status.hasEnded
        {
            return refuseParked(request, .parked(address, parking))
        }
        let command: RunCore.Command =
            request.isKeptCall ? .cancelByRun(undoing: undoing) : .cancel(undoing: undoing)
        guard let verdict = try admit(command, request) else { return }
        let isUndone = verdict == .undoFirst
        try takeHold(needsCode: isUndone && !request.isKeptCall)
        interruptSteps(isFinal: true)
        let interrupted = clause(for: InterruptedSteps(in: run.history.entries))
        let (operations, tellSenders) = releaseAllMessages(Self.runEndedError)
        guard isUndone else {
            let (memory, tell) = note(steering, request, "the run was cancelled" + interrupted)
            closeRun()
            run.end(.cancelled, nil, at: now)
            return recordEnd(operations + memory) {
                tell()
                tellSenders()
            }
        }
        run.cancelUndoing(steering.describe("cancelled"), at: now)
        let (memory, tell) = note(
            steering, request, "the run will be rolled back and then cancelled" + interrupted)
        log.actors.stalled.remove(id)
        goOn(operations + memory) {
            tell()
            tellSenders()
        }
    }
}
