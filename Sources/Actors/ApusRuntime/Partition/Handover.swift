import Apus
import ApusBase
import ApusExecutor

/// A command that controls the graceful handover of a partition to a new owner.
package enum HandoverRequest: Sendable {
    /// Starts the handover, and calls the closure when the actors are unloaded and their records are
    /// committed. The closure is not called if the epoch ends first.
    case begin(@Sendable () -> Void)
    /// Registers a closure that receives the grace period that running steps and actions need, whenever it
    /// changes. Valid only after `begin`.
    case watchDelay(@Sendable (Duration) -> Void)
    /// Unloads the actors once no action with changes is running, and interrupts all other work.
    case insist
    case cancel
}

/// Hands over a partition gracefully (`docs/internals/decisions/0016-planned-ownership-handover.md`).
///
/// First, new asynchronous actions are held back while those with changes finish. Steps continue meanwhile,
/// because an action may wait for one. Next, new steps are blocked while running steps and actions finish and
/// turns continue. Then new requests are queued and the actors hibernate, so that the next owner does not
/// treat their runs as crashed (W13). Once those records are committed, the epoch can end with no writes in
/// doubt.
final class Handover {
    /// The time that running steps get after the last action with changes has ended.
    private static let stepGracePeriod: Duration = .seconds(5)

    private unowned let partition: OwnedPartition
    private var onDone: (@Sendable () -> Void)?
    private var workingActors = WorkingActors()
    private var delayWatcher: (report: @Sendable (Duration) -> Void, last: Duration)?
    /// The grace period that actions with changes have needed, including that of the steps after them.
    private var actionDelay: Duration = .zero
    private var isInsisting: Bool = false

    init(_ partition: OwnedPartition) { self.partition = partition }

    private var isDraining: Bool { onDone != nil && partition.isServing }
    private var elapsed: Duration {
        partition.actionHold.start.map { partition.now(partition.shard.reading).since($0) } ?? .zero
    }

    func handle(_ request: HandoverRequest) {
        switch request {
        case .begin(let done):
            guard onDone == nil else { return }
            guard partition.isServing else { return done() }
            onDone = done
            partition.actionHold.begin()
            partition.defersSteps = partition.actionHold.timeForChangedActions() == nil
            partition.shard.partitions.pendingHandovers.insert(partition.id)
        case .watchDelay(let report): if onDone != nil { delayWatcher = (report, .zero) }
        case .insist:
            guard isDraining else { return }
            // An action can make its first change just before the grace period ends. If it does not finish
            // in time, the handover is cancelled and begins again.
            isInsisting = true
            let hasChangedActions: Bool = partition.actionHold.timeForChangedActions() != nil
            if !hasChangedActions || elapsed + Self.stepGracePeriod > StepAttempt.handoverDelayMax {
                unloadActors()
            }
        case .cancel: cancel()
        }
    }

    private func cancel() {
        delayWatcher = nil
        actionDelay = .zero
        isInsisting = false
        guard exchange(&onDone, with: nil) != nil else { return }
        allowSteps()
        if !partition.shard.gracefulStop.holdsActions { partition.actionHold.release() }
        if partition.phase == .handingOver { partition.resume() }
    }

    private func allowSteps() {
        partition.defersSteps = false
        for actor in partition.actors.sortedActors {
            actor.run.beginPostponedSteps()
            // Rearm the actor's timer, which ignored schedules while steps were blocked.
            if actor.lifecycle.isActive { actor.armTimer() }
        }
    }

    /// Unloads the actors once their running work has finished. Called at the end of each round.
    /// - Returns: Whether the handover is still waiting for running work.
    func advance() -> Bool {
        guard isDraining else { return false }
        if let time = partition.actionHold.timeForChangedActions() {
            awaitActions(for: time)
            return true
        }
        if !partition.defersSteps {
            partition.defersSteps = true
            actionDelay = elapsed + Self.stepGracePeriod
        }
        if isInsisting || workingActors.haveFinished(among: { partition.actors.sortedActors }) {
            unloadActors()
            return false
        }
        reportDelay()
        return true
    }

    private func awaitActions(for time: Duration) {
        actionDelay = time + Self.stepGracePeriod
        reportDelay()
        guard partition.defersSteps else { return }
        partition.defersSteps = false
        let partition: OwnedPartition = partition
        partition.shard.post { if !partition.defersSteps { partition.handover.allowSteps() } }
    }

    private func reportDelay() {
        let delay: Duration = max(actionDelay, workingActors.requestedDelay)
        guard let (report, last) = delayWatcher, delay != last else { return }
        delayWatcher = (report, delay)
        report(delay)
    }

    private func unloadActors() {
        let partition = partition
        partition.phase = .handingOver
        partition.defersSteps = true
        partition.actionHold.dropStoredRequests()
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
