import ApusStorage
import CApusTraps
import Foundation
import Synchronization

/// The process-wide watchdog. Its thread polls every `ShardExecutor`, and moves a shard to a new thread when
/// user code blocks or traps. See `UserCode` for the whole mechanism.
///
/// It polls less often while all shards are idle, so that an idle node uses almost no CPU.
final class ShardWatchdog: Sendable {
    static let shared = ShardWatchdog()

    private struct WatchList: Sendable {
        var executors: [ShardExecutor] = []
        var isStarted = false
    }

    private let watchList = Mutex(WatchList())
    private let isPollingSlowly = Atomic<Bool>(false)

    /// The polling interval in milliseconds. A thread is detached if two polls find it in the same call.
    private static let pollMillis: Int32 = 10
    private static let idlePollMillis: Int32 = 200

    func add(_ executor: ShardExecutor) {
        let mustStart = watchList.withLock { watched in
            watched.executors.append(executor)
            defer { watched.isStarted = true }
            return !watched.isStarted
        }
        if apus_traps_install() { apus_traps_monitor() }
        guard mustStart else { return }
        // Create these now, before memory can be corrupted or a thread's priority can be lowered.
        _ = LogQueue.shared
        _ = Canceller.shared
        SystemThread.start(name: "apus-watch") { [self] in run() }
    }

    /// Wakes the watchdog early, because a shard has become busy.
    func wakeEarly() {
        guard isPollingSlowly.load(ordering: .relaxed), isPollingSlowly.exchange(false, ordering: .relaxed)
        else { return }
        apus_traps_ring()
    }

    /// Writes the queued log lines, and terminates the process with a signal.
    static func endProcess(_ signal: Int32) {
        LogQueue.shared.flush()
        apus_traps_end_process(signal)
    }

    /// The exit status after a deadlock: `EX_SOFTWARE` of sysexits(3).
    private static let deadlockStatus: Int32 = 70

    /// Exits the process once every shard has committed its records, including the record of the trap. If a
    /// shard is blocked, the deadline set by `apus_shards_declare_deadlock` ends the process instead.
    private static func exitWhenCommitted(_ executors: ArraySlice<ShardExecutor>) {
        guard let executor = executors.first else {
            LogQueue.shared.flush()
            _exit(deadlockStatus)
        }
        executor.post {
            executor.watchdogHooks?.whenCommitted { _ in exitWhenCommitted(executors.dropFirst()) }
        }
    }

    private func run() {
        var (isExiting, wasWoken) = (false, false)
        while true {
            let now = RunningClock.shared.micros
            let executors = watchList.withLock { watched in
                watched.executors.removeAll(where: \.isStopped)
                return watched.executors
            }
            // Poll once more after an early wake, which limits such wakes to one in each `pollMillis`.
            var isBusy = wasWoken
            for executor in executors where executor.pollForBlockedThreads(now) { isBusy = true }
            for trap in Canceller.shared.takeTraps() {
                trap.symbolize {
                    executors.first?.watchdogHooks?.warn(
                        "a task cancellation handler trapped: \($0.description)")
                }
            }
            if !isExiting, apus_shards_are_deadlocked(), !Trap.isSymbolizing {
                isExiting = true
                Self.exitWhenCommitted(executors[...])
            }
            isPollingSlowly.store(!isBusy, ordering: .relaxed)
            let millis = isBusy ? Self.pollMillis : Self.idlePollMillis
            RunningClock.shared.tick(nextWithinMicros: UInt64(millis) * 1_000)
            apus_traps_wait(millis)
            wasWoken = !isBusy && !isPollingSlowly.load(ordering: .relaxed)
        }
    }
}
