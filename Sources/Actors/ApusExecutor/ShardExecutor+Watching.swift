import ApusBase
import CApusTraps
import Foundation
import Synchronization

/// The settings and callbacks that the watchdog uses for one shard.
package struct WatchdogHooks: Sendable {
    /// How long user code may block a thread before a warning is logged, in microseconds.
    var blockedWarningMicros: UInt64
    var warn: @Sendable (String) -> Void
    /// Calls back with true once all appended records are committed, or with false if an epoch ends first.
    var whenCommitted: @Sendable (@escaping @Sendable (Bool) -> Void) -> Void
    /// Terminates the process with the signal of a fatal trap.
    package var endProcess: @Sendable (Int32) -> Void = { ShardWatchdog.endProcess($0) }
    /// How long the whole shard may be blocked before the process aborts, in microseconds.
    var blockedMicrosMax: UInt64

    package init(
        blockedWarningMicros: UInt64, warn: @escaping @Sendable (String) -> Void,
        whenCommitted: @escaping @Sendable (@escaping @Sendable (Bool) -> Void) -> Void,
        blockedMicrosMax: UInt64 = 60_000_000
    ) {
        self.blockedWarningMicros = blockedWarningMicros
        self.warn = warn
        self.whenCommitted = whenCommitted
        self.blockedMicrosMax = blockedMicrosMax
    }
}

/// The watchdog's last observation of a shard. Only the watchdog thread accesses it.
struct WatchedShard {
    var ownerCounter: UInt64 = 0
    var progress: UInt64 = 0
    var unchangedSince: UInt64 = 0
    var reportedCalls: Set<UInt64> = []
    /// The number of threads lost to traps.
    var trapCount = 0
    /// Deadlock detection for the owning thread while it is blocked in runtime code.
    var deadlockCheck = SuspectedDeadlock()
    /// When this shard's evidence of memory growth expires, if there is any.
    var growthExpiry: UInt64?
}

/// Detects trapped and blocked threads. `ShardWatchdog` polls each executor from the watchdog thread.
extension ShardExecutor {
    /// The maximum number of a shard's detached threads. At this limit or that of the `ThreadBudget`, user
    /// code that blocks also stalls the shard until a detached thread returns.
    static let detachedThreadsMax = 512
    /// The number of threads that timed-out steps and actions may block before their actor is quarantined.
    package static let overdueThreadsMax: Int = 8
    /// The number of trapped threads at which the process exits, because only a restart frees their memory.
    static let trapsMax = 1_024
    /// The warning to log if the epoch ended before the record of a trap was committed. The partition's next
    /// owner may not know about that trap.
    private static let uncommittedStrikeWarning =
        """
        the process is exiting with uncommitted records; this failure may not count toward the actor's \
        quarantine
        """
    /// How long runtime code may block after a trap before a deadlock is suspected, in microseconds.
    private static let blockedAfterTrapMax: UInt64 = 10_000_000

    /// Polls the shard, and detaches its thread if user code has trapped or has run since the last poll.
    /// - Returns: whether the shard is busy, so that the next poll should follow soon.
    func pollForBlockedThreads(_ now: UInt64) -> Bool {
        spareThreads.freeEndedThreads { ownerThread.load(ordering: .acquiring) }
        checkDetachedThreads(now)
        let isGrowthPossible = checkMemoryGrowth(now)
        checkOverdueTasks(now)
        let number = ownerCounter.load(ordering: .acquiring)
        // Treat the first poll as progress, because there is no earlier observation to compare with.
        let isUnchanged =
            number == watchdogState.ownerCounter && progress == watchdogState.progress
            && watchdogState.unchangedSince != 0
        if !isUnchanged || isWaiting {
            (watchdogState.ownerCounter, watchdogState.progress, watchdogState.unchangedSince) = (
                number, progress, now
            )
            watchdogState.deadlockCheck = SuspectedDeadlock()
            blockedSince.store(0, ordering: .relaxed)
        }
        if number & 1 == 1 {
            let hasTrapped = owningThread.map { apus_thread_has_trapped($0) } ?? false
            if isUnchanged || hasTrapped, !detach(number, hasTrapped: hasTrapped, now) { reportBlocked(now) }
            return true
        }
        guard isUnchanged, !isWaiting else { return !isWaiting || isGrowthPossible }
        if now - watchdogState.unchangedSince > Self.blockedAfterTrapMax, let thread = owningThread {
            _ = watchdogState.deadlockCheck.examine(thread, initialTrapCount: initialTrapCount, now: now)
        }
        reportBlocked(now)
        return true
    }

    /// The longest time for which user code has waited for its current read, in microseconds.
    package var pendingReadMicros: UInt64 {
        detachedThreads.withLock { $0.values.map(\.pendingReadMicros).max() ?? 0 }
    }

    private var owningThread: UnsafeMutablePointer<apus_actor_thread>? {
        UnsafeMutablePointer(bitPattern: ownerThread.load(ordering: .acquiring))
    }

    /// Marks the node as unhealthy once the shard has been blocked too long with no thread to take over, and
    /// later ends the process (D35).
    private func reportBlocked(_ now: UInt64) {
        if let watchdogHooks, now - watchdogState.unchangedSince > watchdogHooks.blockedMicrosMax {
            watchdogHooks.warn("\(name) is still blocked; the process is exiting")
            watchdogHooks.endProcess(SIGABRT)
        }
        guard now - watchdogState.unchangedSince >= watchdogHooks?.blockedWarningMicros ?? .max,
            blockedSince.load(ordering: .relaxed) == 0
        else { return }
        blockedSince.store(watchdogState.unchangedSince, ordering: .relaxed)
        watchdogHooks?.warn("\(name) is blocked; its actors cannot run")
    }

    /// Transfers the executor to a spare thread, if the user code call `number` is still running.
    /// - Returns: false if the shard stays blocked because it cannot get another thread.
    private func detach(_ number: UInt64, hasTrapped: Bool, _ now: UInt64) -> Bool {
        guard hasTrapped || detachedThreads.withLock({ $0.count }) < Self.detachedThreadsMax else {
            return false
        }
        guard let spare = spareThreads.take() else {
            // No spare thread is available. Start one, and detach at the next poll.
            return spareThreads.start(name: name, replacesTrappedThread: hasTrapped) { [self] in
                runThread(SpareThread(hasOwnership: false))
            }
        }
        let userCode = detachedThreads.withLock { detachedThreads -> (any UserCode)? in
            guard
                ownerCounter.compareExchange(
                    expected: number, desired: number &+ 1, ordering: .acquiringAndReleasing
                )
                .exchanged, let thread = owningThread, let currentCall
            else { return nil }
            detachedThreads[number] = DetachedThread(
                thread: thread, userCode: currentCall.userCode, isTurn: currentCall.isTurn,
                place: currentCall.description, detachedAt: now,
                earlierReadMicros: DetachedThread.readMicros(of: thread))
            if let marker = thread.pointee.marker {
                let mark = currentCall.userCode.exitMark
                _ = apus_marker_replace(
                    marker, mark | UInt64(APUS_CODE_RUNNING), mark | UInt64(APUS_CODE_BLOCKING))
            }
            return currentCall.userCode
        }
        guard let userCode else {
            spareThreads.add(spare)
            return true
        }
        spare.hasOwnership.store(true, ordering: .releasing)
        spare.parker.unpark()
        post { userCode.didDetach() }
        return true
    }

    /// Notes in the `ExitLedger` which detached thread is filling the memory, if any.
    /// - Returns: whether any detached thread is expected to return, and so needs frequent polls.
    private func checkMemoryGrowth(_ now: UInt64) -> Bool {
        guard let exits else { return false }
        if watchdogState.growthExpiry ?? .max < now {
            watchdogState.growthExpiry = nil
            exits.withdraw(.memoryGrowth)
        }
        return detachedThreads.withLock { threads in
            guard !threads.isEmpty else { return false }
            let process = apus_memory_use_of(nil)
            for (number, detached) in threads
            where threads[number]?.memoryGrowth.isCaused(by: detached.thread, process) == true {
                let reason = "\(detached.place) was filling the memory"
                exits.note(.memoryGrowth, detached.userCode.exitMark, reason: reason)
                watchdogState.growthExpiry = now + MemoryGrowth.validityMicros
            }
            return threads.values.contains { !$0.wasAbandoned }
        }
    }

    /// Abandons the detached threads that have trapped or exceeded their time limit.
    private func checkDetachedThreads(_ now: UInt64) {
        var lost: [(DetachedThread, ThreadLoss)] = []
        var slow: [DetachedThread] = []
        detachedThreads.withLock { detachedThreads in
            for (number, detached) in detachedThreads where !detached.hasReturned {
                let held = detached.heldMicros(at: now)
                if apus_thread_has_trapped(detached.thread) {
                    // The signal handler has suspended the thread permanently.
                    detachedThreads[number] = nil
                    watchdogState.trapCount += 1
                    spareThreads.releaseShare()
                    let trap = Trap(of: detached.thread)
                    if !trap.isFatal { apus_thread_release_stack(detached.thread) }
                    lost.append((detached, .trapped(trap)))
                } else if !detached.wasAbandoned,
                    let limit = detached.userCode.blockingTimeLimit(isTurn: detached.isTurn),
                    held > UInt64(clamping: limit.wholeMicroseconds)
                {
                    let isVictim = detachedThreads[number]?.deadlockCheck.examine(
                        detached.thread, initialTrapCount: initialTrapCount, now: now)
                    if isVictim == true { continue }
                    detachedThreads[number]?.abandon()
                    lost.append((detached, .held(limit)))
                } else if !detached.wasAbandoned, held > watchdogHooks?.blockedWarningMicros ?? .max,
                    watchdogState.reportedCalls.insert(number).inserted
                {
                    slow.append(detached)
                }
            }
            watchdogState.reportedCalls.formIntersection(detachedThreads.keys)
        }
        for detached in slow {
            watchdogHooks?.warn("\(detached.place) is blocking a thread; \(name) continues on a new thread")
        }
        for (detached, loss) in lost {
            let give: @Sendable (ThreadLoss) -> Void = { [self, traps = watchdogState.trapCount] loss in
                self.reportThreadLoss(
                    in: detached.userCode, isTurn: detached.isTurn, isForgotten: detached.wasAbandoned, loss,
                    traps: traps)
            }
            guard case .trapped(let trap) = loss else {
                give(loss)
                continue
            }
            post { [self] in
                overdueTasks.noteTrap(in: detached.userCode, holdsSwiftActor: trap.holdsSwiftActor, on: self)
                if !detached.wasAbandoned { detached.userCode.didTrap() }
            }
            trap.symbolize { give(.trapped($0)) }
        }
    }

    /// Ends the process if a task stays suspended after a trap and its own cancellation (`OverdueTasks`).
    private func checkOverdueTasks(_ now: UInt64) {
        let unfinished = overdueTasks.takeUnfinished(on: self, now: now)
        guard !unfinished.isEmpty else { return }
        // Code that occupies a thread is not suspended. `abandonThreads` handles it.
        let blocking = detachedThreads.withLock { Set($0.values.map { ObjectIdentifier($0.userCode) }) }
        guard !blocking.isSuperset(of: unfinished) else { return }
        watchdogHooks?.warn(
            "code that timed out is still waiting, probably for a Swift actor in which other code trapped")
        for cause in overdueTasks.takeCauses() { cause.executor.post { cause.actor.didCauseDeadlock() } }
        apus_shards_declare_deadlock()
    }

    /// Abandons the user code that trapped during a round of a simulated shard.
    func abandonTrappedCall(_ trap: Trap, _ trapHooks: SteppedTraps) {
        let number = ownerCounter.load(ordering: .acquiring)
        guard number & 1 == 1, let currentCall else { return }
        ownerCounter.store(number &+ 1, ordering: .releasing)
        var trap = trap
        trap.isFatal = trapHooks.isFatal(currentCall.description)
        reportThreadLoss(
            in: currentCall.userCode, isTurn: currentCall.isTurn, .trapped(trap),
            traps: watchdogState.trapCount)
    }

    /// Reports a lost thread to its actor on the shard, and exits if the process cannot continue.
    /// - Parameters:
    ///   - isForgotten: whether the code was abandoned earlier, and so needs no notification.
    ///   - traps: the number of the shard's threads that have trapped.
    private func reportThreadLoss(
        in userCode: any UserCode, isTurn: Bool, isForgotten: Bool = false, _ loss: ThreadLoss, traps: Int
    ) {
        let isFull = traps >= Self.trapsMax
        if isFull {
            watchdogHooks?.warn("traps have terminated \(traps) threads of \(name); the process is exiting")
        }
        post { [self] in
            if !isForgotten { userCode.didLoseThread(loss, isTurn: isTurn) }
            guard case .trapped(let trap) = loss, trap.isFatal || isFull else { return }
            // Commit the record of the trap before exiting, so that the next process knows which actor caused
            // it.
            watchdogHooks?.whenCommitted { [self] isCommitted in
                if !isCommitted { watchdogHooks?.warn(Self.uncommittedStrikeWarning) }
                watchdogHooks?.endProcess(trap.signal)
            }
        }
    }

    /// Abandons the detached threads that are running `userCode`, typically after a timeout.
    /// - Returns: The total number of abandoned threads for that actor, or 0 if a process-wide deadlock,
    ///   rather than the actor, is blocking them.
    package func abandonThreads(_ userCode: any UserCode) -> Int {
        detachedThreads.withLock { detachedThreads in
            for (number, detached) in detachedThreads
            where detached.userCode === userCode && !detached.hasReturned {
                detachedThreads[number]?.abandon()
            }
            let overdue = detachedThreads.values.filter {
                $0.wasAbandoned && $0.userCode.blamedActor === userCode.blamedActor
            }
            if overdue.count >= Self.overdueThreadsMax,
                overdue.allSatisfy({
                    SuspectedDeadlock.applies(to: $0.thread, initialTrapCount: initialTrapCount)
                })
            {
                apus_shards_declare_deadlock()
            }
            return apus_shards_are_deadlocked() ? 0 : overdue.count
        }
    }
}
