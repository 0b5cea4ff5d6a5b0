import CGuests
import Synchronization
import TimeAndChance

/// Looks after the shards of the process: one whose thread is held by users' code gets another thread.
///
/// It looks often while there is work, and seldom while all shards wait, so that a node at rest costs
/// nothing.
final class GuestWatch: Sendable {
    static let shared = GuestWatch()

    private struct Watched: Sendable {
        var executors: [ShardExecutor] = []
        var isStarted = false
    }

    private let watched = Mutex(Watched())
    private let isDozing = Atomic<Bool>(false)

    /// Milliseconds between two looks; a guest loses the seat at the second one that sees it there.
    private static let pause: Int32 = 10
    private static let longPause: Int32 = 200

    func add(_ executor: ShardExecutor) {
        let mustStart = watched.withLock { watched in
            watched.executors.append(executor)
            defer { watched.isStarted = true }
            return !watched.isStarted
        }
        guard mustStart else { return }
        apus_guests_install()
        Thread.start(name: "apus-watch") { [self] in run() }
    }

    /// Somebody waits for a shard whose thread is with users' code.
    func hurry() {
        guard isDozing.load(ordering: .relaxed), isDozing.exchange(false, ordering: .relaxed) else { return }
        apus_guests_ring()
    }

    private func run() {
        while true {
            let now = SystemClock.awake
            let executors = watched.withLock { watched in
                watched.executors.removeAll(where: \.isStopped)
                return watched.executors
            }
            var isBusy = false
            for executor in executors where executor.look(now) { isBusy = true }
            for trap in Canceller.shared.takeTraps() {
                executors.first?.reports?.tell(
                    "a task cancellation handler trapped: \(trap.description)")
            }
            isDozing.store(!isBusy, ordering: .relaxed)
            apus_guests_wait(isBusy ? Self.pause : Self.longPause)
        }
    }
}
