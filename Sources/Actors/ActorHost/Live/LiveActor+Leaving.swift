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
        closeRun(isCancelled: !onlyWaited)
        let tasks = code.tasks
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
        cancelRun()
        log.actors.unload(self)
    }

    /// Lets nothing more of the run happen in this life: every wait and later operation throws (W45).
    /// - Parameter isCancelled: not needed where the code does nothing but wait for its operations.
    func closeRun(isCancelled: Bool = true) {
        guard !run.isClosed else { return }
        end(run.close())
        if isCancelled { cancelRun() }
    }

    private func cancelRun() {
        for task in code.tasks { shard.cancel(task) }
    }

    /// Whether the code is left where it is: it takes the error that ends it for one of its steps, and would
    /// try again for ever.
    func leavesBehind() -> Bool {
        guard run.isClosed else { return false }
        code.callsAfterEnd += 1
        // Each branch may ask once more in good faith.
        let countMax = Self.callsAfterEndMax + code.branches.count
        guard code.callsAfterEnd > countMax else { return false }
        code.isLeft = true
        if code.callsAfterEnd == countMax + 1, shard.live.stubbornKinds.insert(address.kind.name).inserted {
            shard.logger.warning(
                """
                the run of \(address) caught the error that suspends it, so actors of this kind cannot \
                hibernate while they wait; catch `StepFailure` instead of all errors
                """)
        }
        if lifecycle.isLeaving { departAnyway() }
        // Its next code waits for the end of this one, which never comes.
        if code.isReplayAwaited {
            whenFree { [self] in if code.isReplayAwaited, !isRunEnded { comeAgain() } }
        }
        return true
    }

    static let callsAfterEndMax = 16
}
