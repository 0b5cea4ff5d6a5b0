import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Applies the events of a run to its actor, its partition and the shard's metrics.
struct RunEventHandler {
    let actor: LiveActor

    /// Whether storage still has the `running` status and immediate wake time that a command such as `resume`
    /// wrote. They can be stale, because no record is written when a replay reaches an existing wait.
    private var isStoredAsResumed: Bool {
        actor.commit.wake == .atOnce && actor.commit.run.status == .running
            && !actor.commit.run.recentCommands.isEmpty
    }

    func handle(_ event: RunEvent) {
        let shard = actor.shard
        let partition = actor.partition
        switch event {
        case .attemptStarted:
            shard.counters.steps += 1
            actor.touch()
        case .attemptEnded(let micros):
            let kind = actor.address.kind.name
            shard.counters.stepDurations[kind, default: LatencyHistogram()].observe(micros: micros)
            shard.settings.latencyObserver?(.steps, kind, micros)
        case .attemptFailed: shard.counters.stepFailures += 1
        case .jobFailed(let task): shard.counters.countFailure(ofTask: task)
        case .descriptionChanged: partition.observersIfUsed?.markChanged(of: actor.address)
        case .retrying(let message, let metadata) where actor.logsSteps:
            shard.logger.warning("\(message)", metadata: metadata)
        case .retrying(let message, let metadata):
            shard.retryLogThrottle.logIfDue(shard.reading.monotonic) { others in
                let suffix = others > 0 ? " (\(others) similar messages suppressed)" : ""
                shard.logger.warning("\(message)\(suffix)", metadata: metadata)
            }
        case .attemptAbandoned(let step): actor.faults.abandon(step)
        case .threadLost(let reason): actor.whenOutsideTurn { actor.faults.addStrike(reason) }
        case .waitBegan:
            actor.run.removeUnreachedClaims()
            partition.observersIfUsed?.markChanged(of: actor.address)
            actor.touch()
            actor.run.markWaiting(at: actor.lastActivity)
            // If the run was resumed after a crash or by a command, record that it is now waiting. Otherwise
            // the next restart would wake it or count another crash.
            if actor.run.record.crashWakeCount > 0 || isStoredAsResumed, actor.run.isWaiting, actor.isAwake {
                actor.deactivation.recordWaits()
            }
        case .catchUpReady: actor.timerFired()
        case .requestsReady: partition.dispatcher.unblock(actor.slot)
        case .stalled(let cause):
            partition.actors.stalledRuns.insert(actor.id)
            partition.calls.childRollbacks.runStopped(at: actor.address)
            if let cause { actor.deferUntilUpgrade(after: cause) { $0.resumesRun = true } }
        case .restarted:
            actor.hasRunHistory = nil
            fallthrough
        case .unstalled: partition.actors.stalledRuns.remove(actor.id)
        case .ended(let record):
            // A command may have reopened the run during the commit. Its waiters then wait for the new end.
            if actor.hasRunEnded { partition.actors.runEnded(record, at: actor.address) }
            shard.logger.debug("the run of \(actor.address) ended: \(record.status)")
            shard.counters.runsEnded += 1
            if record.status == .failed { shard.counters.runsFailed += 1 }
            if record.status == .cancelled { shard.counters.runsCancelled += 1 }
            guard actor.hasRunEnded, actor.slot.queue.senderCount > 0 else { return }
            actor.slot.queue.failSenders(.runEnded)
        case .retryEnded:
            partition.calls.childRollbacks.runStopped(at: actor.address)
            Destruction(actor: actor).reportOwedRollbacks()
        case .childrenEnded: partition.calls.childRollbacks.runStopped(at: actor.address)
        case .hookAwaitsUpgrade(let error): actor.deactivation.discard(because: error)
        case .readFailed: actor.deactivation.discard(because: .storeUnavailable)
        case .codeAbandoned(let isFirstCall):
            if isFirstCall, shard.liveActors.nonHibernatingKinds.insert(actor.address.kind.name).inserted {
                shard.logger.warning(
                    """
                    the run of \(actor.address) caught the error that suspends it, so actors of this kind \
                    cannot hibernate while they wait; catch `StepFailure` instead of all errors
                    """)
            }
            actor.deactivation.abandonTasks()
        case .needsReactivation: actor.deactivation.reload()
        }
    }
}
