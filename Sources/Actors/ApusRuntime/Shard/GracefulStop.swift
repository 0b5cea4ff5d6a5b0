import ApusProtocol

/// Stops a shard in two stages: waits for running steps, and then records the status of every run.
final class GracefulStop {
    /// Whether new steps are prevented from starting. Turns still run.
    private(set) var defersSteps = false
    /// Whether the shard rejects new work.
    var isStopping = false
    private var workingActors = WorkingActors()
    private var onStepsEnded: (@Sendable () -> Void)?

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
        for slot in shard.partitions.values.flatMap(\.actors.allSlots).sorted(by: { $0.address < $1.address })
        {
            slot.queue.failSenders(.stopping, isPending: { _ in true })
            slot.queue.endRun(.failure(.stopping))
            slot.queue.failUnstarted(.stoppingBeforeStart)
            for work in exchange(&slot.queue.afterUnload, with: []) { work() }
        }
        for partition in shard.partitions.values {
            partition.loader.end()
            partition.outbox.abandonReplies()
        }
    }
}
