import ApusExecutor

/// A command that controls the graceful handover of a partition to a new owner.
package enum HandoverRequest: Sendable {
    /// Starts the handover, and calls the closure when the actors are unloaded and their records are
    /// committed. The closure is not called if the epoch ends first.
    case begin(@Sendable () -> Void)
    /// Registers a closure that receives the grace period requested by running steps, whenever it changes.
    /// Valid only after `begin`.
    case watchDelay(@Sendable (Duration) -> Void)
    /// Unloads the actors immediately, interrupting any work that is still running.
    case insist
    case cancel
}

/// Hands over a partition gracefully (`docs/internals/decisions/0016-planned-ownership-handover.md`).
///
/// First, new steps are blocked while running steps finish and turns continue. Then new requests are queued
/// and the actors hibernate, so that the next owner does not treat their runs as crashed (W13). Once those
/// records are committed, the epoch can end with no writes in doubt.
final class Handover {
    private unowned let partition: OwnedPartition
    private var onDone: (@Sendable () -> Void)?
    private var workingActors = WorkingActors()
    private var delayWatcher: (report: @Sendable (Duration) -> Void, last: Duration)?

    init(_ partition: OwnedPartition) { self.partition = partition }

    private var defersSteps: Bool { partition.defersSteps }

    func handle(_ request: HandoverRequest) {
        switch request {
        case .begin(let done):
            guard onDone == nil else { return }
            guard partition.isServing else { return done() }
            onDone = done
            partition.defersSteps = true
            partition.shard.partitions.pendingHandovers.insert(partition.id)
        case .watchDelay(let report): if defersSteps { delayWatcher = (report, .zero) }
        case .insist:
            if partition.isServing, defersSteps { unloadActors() }
        case .cancel:
            delayWatcher = nil
            partition.defersSteps = false
            guard exchange(&onDone, with: nil) != nil else { return }
            for actor in partition.actors.sortedActors {
                actor.run.beginPostponedSteps()
                // Rearm the actor's timer, which ignored schedules during the handover.
                if actor.lifecycle.isActive { actor.armTimer() }
            }
            if partition.phase == .handingOver { partition.resume() }
        }
    }

    /// Unloads the actors once their running work has finished. Called at the end of each round.
    /// - Returns: Whether the handover is still waiting for running work.
    func advance() -> Bool {
        guard partition.isServing, defersSteps else { return false }
        if workingActors.haveFinished(among: { partition.actors.sortedActors }) {
            unloadActors()
            return false
        }
        if let (report, last) = delayWatcher, case let delay = workingActors.requestedDelay, delay != last {
            delayWatcher = (report, delay)
            report(delay)
        }
        return true
    }

    private func unloadActors() {
        let partition = partition
        partition.phase = .handingOver
        // Unload each actor in a separate job, so that a trap or a blocked hook does not delay the others.
        for actor in partition.actors.sortedActors where actor.lifecycle.isActive {
            partition.shard.executor.post {
                if partition.phase == .handingOver { actor.deactivation.unloadForHandover() }
            }
        }
        partition.shard.executor.post {
            partition.shard.whenCommitted(
                partition, .call { if partition.phase == .handingOver { partition.handover.onDone?() } })
        }
    }
}
