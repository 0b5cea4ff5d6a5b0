import Apus
import ApusProtocol

/// Stops a shard in three stages: waits for running actions, waits for running steps, and then records the
/// status of every run.
final class GracefulStop {
    /// Whether new asynchronous actions are held back.
    private(set) var holdsActions: Bool = false
    /// Whether new steps are prevented from starting. Turns still run.
    private(set) var defersSteps = false
    /// Whether the shard rejects new work.
    var isStopping = false
    private var workingActors = WorkingActors(awaitsUnchangedActions: false)
    private var onStepsEnded: (@Sendable () -> Void)?

    /// Holds back new asynchronous actions, and returns the time from the first call that the running ones
    /// need. An action without changes gets `gracePeriod`.
    func holdActions(on shard: Shard, gracePeriod: Duration) -> Duration {
        holdsActions = true
        var needed: Duration = .zero
        for partition in shard.partitions.values {
            let hold: ActionHold = partition.actionHold
            hold.begin()
            if hold.hasRunningActions { needed = max(needed, gracePeriod) }
            // An action's own timeout must end it, so that the cause of its interruption is stored.
            if let time = hold.timeForChangedActions() { needed = max(needed, time + .seconds(1)) }
        }
        return min(needed, StepAttempt.handoverDelayMax)
    }

    /// Blocks new steps. `done` is called once, when running steps finish or `stopWaitingForSteps` is called.
    func endSteps(_ done: @escaping @Sendable () -> Void) {
        defersSteps = true
        onStepsEnded = done
    }

    /// Checks whether all running steps have finished. Called at the end of each round.
    func advance(_ live: LiveActors) {
        if onStepsEnded != nil, workingActors.haveFinished(among: { live.values }) { stopWaitingForSteps() }
    }

    /// The longest grace period that any running step has requested.
    var requestedDelay: Duration { workingActors.requestedDelay }

    func stopWaitingForSteps() { exchange(&onStepsEnded, with: nil)?() }

    /// Records the status of every run, so that the next start does not treat the stop as a crash.
    func recordRunStatuses(of shard: Shard) {
        isStopping = true
        for actor in shard.liveActors.values.sorted(by: { $0.address < $1.address })
        where actor.lifecycle.isActive {
            if actor.isCreated {
                actor.deactivation.recordWaits()
            } else {
                actor.whenOutsideTurn { if actor.lifecycle.isActive { actor.deactivation.recordWaits() } }
            }
            // Let a running turn finish first. It is still recorded if it ends before the store closes.
            actor.whenOutsideTurn { actor.run.close() }
            actor.parts.stop(with: .stopping, actor)
        }
        for actor in shard.liveActors.values where actor.parts.actions.destroyer != nil {
            actor.parts.stop(with: .stopping, actor)
        }
        for slot in shard.partitions.values.flatMap(\.actors.allSlots).sorted(by: { $0.address < $1.address })
        {
            slot.queue.failSenders(.stopping, isPending: { _ in true })
            slot.queue.endRun(.failure(.stopping))
            slot.queue.failUnstarted(.stoppingBeforeStart)
            for work in exchange(&slot.queue.afterUnload, with: []) { work() }
        }
        for partition in shard.partitions.values {
            partition.actionHold.rejectAll(with: .stoppingBeforeStart)
            partition.loader.end()
            partition.outbox.abandonReplies()
        }
    }
}
