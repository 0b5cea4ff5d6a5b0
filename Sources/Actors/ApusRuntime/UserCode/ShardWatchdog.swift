import ApusBase
import CApusTraps
import Synchronization

#if canImport(Glibc)
import Glibc
#elseif canImport(Darwin)
import Darwin
#endif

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
        if apus_guests_install() { apus_guests_monitor() }
        guard mustStart else { return }
        Thread.start(name: "apus-watch") { [self] in run() }
    }

    /// Wakes the watchdog early, because work is waiting for a shard that is running user code.
    func wakeEarly() {
        guard isPollingSlowly.load(ordering: .relaxed), isPollingSlowly.exchange(false, ordering: .relaxed)
        else { return }
        apus_guests_ring()
    }

    /// The exit status after a deadlock: `EX_SOFTWARE` of sysexits(3).
    private static let deadlockStatus: Int32 = 70

    /// Exits the process once every shard has committed its records, including the record of the trap. If a
    /// shard is blocked, the deadline set by `apus_guests_declare_deadlock` ends the process instead.
    private static func exitWhenCommitted(_ executors: ArraySlice<ShardExecutor>) {
        guard let executor = executors.first else { _exit(deadlockStatus) }
        executor.post {
            executor.watchdogHooks?.whenCommitted { _ in exitWhenCommitted(executors.dropFirst()) }
        }
    }

    private func run() {
        var isExiting = false
        while true {
            let now = SystemClock.uptimeMicros
            let executors = watchList.withLock { watched in
                watched.executors.removeAll(where: \.isStopped)
                return watched.executors
            }
            var isBusy = false
            for executor in executors where executor.pollForBlockedThreads(now) { isBusy = true }
            for trap in Canceller.shared.takeTraps() {
                trap.symbolize {
                    executors.first?.watchdogHooks?.warn(
                        "a task cancellation handler trapped: \($0.description)")
                }
            }
            if !isExiting, apus_guests_are_deadlocked(), !Trap.isSymbolizing {
                isExiting = true
                Self.exitWhenCommitted(executors[...])
            }
            isPollingSlowly.store(!isBusy, ordering: .relaxed)
            apus_guests_wait(isBusy ? Self.pollMillis : Self.idlePollMillis)
        }
    }
}
