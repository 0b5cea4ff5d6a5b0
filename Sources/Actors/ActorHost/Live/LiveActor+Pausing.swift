import Apus
import ByteCoding
import ClientProtocol
import PartitionStore
import WorkflowCore

/// Runs that people let stand still, go on, or end.
extension LiveActor {
    // MARK: Pausing

    func pause(_ steering: Steering, _ request: ShardRequest) throws {
        guard !run.record.status.hasEnded, !run.record.status.standsStill else {
            return answer(request, "the run is \(run.record.status.name), there is nothing to pause")
        }
        try refuseDuringOnlyAttempt()
        try takeHold()
        interruptSteps()
        run.pause(steering.describe("paused"), at: now)
        let (memory, tell) = note(steering, request, "the run stands still")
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
        return last.map { $0.command == "pause" || $0.time < shard.startedAt.rawValue } ?? true
    }

    func pauseAtStart() {
        let why = "the node was started with --pause"
        run.pause(why, at: now)
        run.record.note(SteeringRecord(time: now.rawValue, by: "", command: "pause", outcome: why))
        record([]) {}
        closeRun()
        arm()
    }

    func resume(_ steering: Steering, _ request: ShardRequest) throws {
        guard run.record.status == .paused else {
            return answer(request, "the run is \(run.record.status.name), and not paused")
        }
        try takeHold(needsCode: true)
        run.resume(at: now)
        let (memory, tell) = note(steering, request, "the run goes on")
        goOn(memory, tell)
    }

    // MARK: Cancelling

    func cancel(_ steering: Steering, _ request: ShardRequest, undoing: Bool) throws {
        guard !run.record.status.hasEnded else {
            return answer(request, "the run is \(run.record.status.name) already")
        }
        // One that stands still in the middle of its undoing can at least be ended.
        guard run.unwinding == nil && run.record.failure == nil || run.record.status.standsStill && !undoing
        else {
            return answer(request, "the run has failed, and is undone already")
        }
        let isUndone = undoing && !run.history.rollbacks(under: .root).isEmpty
        guard !isUndone || run.record.status != .stalled else {
            throw ActorError(
                "not_recoverable",
                "the run is stalled, so its code cannot undo anything: \(run.record.detail)",
                group: "actor")
        }
        try takeHold(needsCode: isUndone)
        interruptSteps()
        let (operations, tellSenders) = releaseAllMessages(Self.runEndedError)
        guard isUndone else {
            let (memory, tell) = note(steering, request, "the run is cancelled")
            closeRun()
            run.end(.cancelled, nil, at: now)
            return recordEnd(operations + memory) {
                tell()
                tellSenders()
            }
        }
        run.cancelUndoing(steering.describe("cancelled"), at: now)
        let (memory, tell) = note(steering, request, "what the run has done is undone, then it is cancelled")
        goOn(operations + memory) {
            tell()
            tellSenders()
        }
    }

    // MARK: Both

    /// What may be tried only once is not cut off.
    func refuseDuringOnlyAttempt() throws(ActorError) {
        guard let step = run.onlyAttempt else { return }
        throw ActorError(
            "not_pausable",
            """
            the step "\(step)" is under way and may be tried only once; give the command \
            when the step has ended
            """, group: "actor")
    }

    /// An actor that was fetched for this command alone is none that is parked.
    /// - Parameter needsCode: the command lets the run's code go on.
    func takeHold(needsCode: Bool = false) throws {
        if isHeld {
            (run.record.parking, refusal) = (nil, nil)
        } else if let parking = run.record.parking {
            throw ActorError.parked(address, parking)
        } else if needsCode, let refusal {
            throw refusal
        }
    }

    /// Lets the run's code go over its history, and on from there.
    func goOn(_ operations: [TurnOperation], _ tell: @escaping () -> Void) {
        run.comeAgain()
        record(operations, tell)
        // One that was fetched for the command leaves memory, and comes back with its code.
        guard !isHeld else { return }
        replayRun()
        arm()
    }
}
