import ApusIdentifiers
import ClientProtocol
import Logging
import TimeAndChance
import WorkflowCore

/// The end of the run's code in this life, which the code hears of by an error of its next operation.
extension LiveActor {
    /// Ends the run's code, then leaves when all is committed and applied. Code that does not end is left
    /// behind.
    func leave() {
        let onlyWaited = run.isWaiting
        run.close(isCancelled: !onlyWaited)
        let tasks = run.tasks
        whenCommitted { [self] in
            guard !tasks.isEmpty else { return log.actors.unload(self) }
            shard.timers.schedule(timerKey, at: shard.reading.wall.rawValue + Self.patienceMicros)
            Task(executorPreference: shard.executor) { [self] in
                for task in tasks { await task.value }
                shard.executor.perform { self.log.actors.unload(self) }
            }
        }
    }

    /// Leaves because the partition is handed over. An actor that is in a turn still stays, and what the turn
    /// does counts if it is committed before the epoch ends.
    func leaveInOrder() {
        guard lifecycle.isActive, turn == nil else { return }
        endActions(.moved)
        moveWaiters()
        hibernate()
    }

    /// How long the code of an actor that leaves may take to end.
    private static let patienceMicros: UInt64 = 1_000_000

    /// The code has had its time.
    func departAnyway() {
        guard case .leaving = lifecycle else { return }
        run.tasks.forEach(cancel)
        log.actors.unload(self)
    }
}
