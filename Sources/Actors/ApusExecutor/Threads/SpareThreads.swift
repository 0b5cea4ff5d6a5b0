import CApusTraps
import Synchronization

/// The idle threads that can take over one shard's executor.
///
/// One spare stays, so that the next transfer is fast. The others end when they have been idle for a while.
final class SpareThreads: Sendable {
    private struct State: Sendable {
        /// The most recently used thread is last.
        var idle: [SpareThread] = []
        /// The addresses of the `apus_actor_thread` values of threads that have ended.
        var ended: [UInt] = []
        var isStopped: Bool = false
    }

    private let budget: ThreadBudget
    /// The shard's share of the budget.
    private let startedCount: Atomic<Int> = Atomic(0)
    private let idleMicrosMax: UInt64
    private let state: Mutex<State> = Mutex(State())

    init(budget: ThreadBudget = .shared, idleMicrosMax: UInt64 = 10_000_000) {
        self.budget = budget
        self.idleMicrosMax = idleMicrosMax
    }

    var count: Int { state.withLock { $0.idle.count } }

    /// Starts a thread for the shard, and returns whether that was possible.
    ///
    /// A shard's first spare may exceed the budget, so that other shards cannot disable its turn timeouts. So
    /// may the replacement of a trapped thread, whose share is about to be released.
    func start(name: String, replacesTrappedThread: Bool, _ body: @escaping @Sendable () -> Void) -> Bool {
        let isFirst = startedCount.add(1, ordering: .relaxed).oldValue == 0
        let isStarted =
            replacesTrappedThread
            ? budget.startReplacement(name: name, body)
            : budget.startThread(name: name, mayExceedLimit: isFirst, body)
        if !isStarted { startedCount.subtract(1, ordering: .relaxed) }
        return isStarted
    }

    /// Returns the share of a thread that has ended or trapped.
    func releaseShare() {
        startedCount.subtract(1, ordering: .relaxed)
        budget.release()
    }

    /// Removes a spare, which the caller must either give ownership to or pass to `add`.
    func take() -> SpareThread? { state.withLock { $0.idle.popLast() } }

    func add(_ spare: SpareThread) { state.withLock { $0.idle.append(spare) } }

    /// Makes the waiting threads end.
    func stop() {
        let idle = state.withLock { state in
            state.isStopped = true
            return state.idle
        }
        for spare in idle { spare.parker.unpark() }
    }

    /// Blocks the calling thread until it owns the executor. Returns false if the thread must end instead.
    func waitForOwnership(_ spare: SpareThread) -> Bool {
        if spare.hasOwnership.exchange(false, ordering: .acquiring) { return true }
        add(spare)
        while !state.withLock({ $0.isStopped }) {
            spare.parker.park(micros: idleMicrosMax)
            if spare.hasOwnership.exchange(false, ordering: .acquiring) { return true }
            if removeIfSurplus(spare) { return false }
        }
        return false
    }

    private func removeIfSurplus(_ spare: SpareThread) -> Bool {
        state.withLock { state in
            // A spare that is not listed is about to receive ownership.
            guard state.idle.count > 1, let index = state.idle.firstIndex(where: { $0 === spare }) else {
                return false
            }
            state.idle.remove(at: index)
            return true
        }
    }

    /// Returns the budget of a thread that is ending, after `apus_thread_retire`.
    func didEnd(_ thread: UnsafeMutablePointer<apus_actor_thread>) {
        let address = UInt(bitPattern: thread)
        state.withLock { $0.ended.append(address) }
        releaseShare()
    }

    /// Frees the state of the threads that have ended. Call this on the watchdog, which may otherwise still
    /// be reading that state.
    /// - Parameter owner: the address that the executor still publishes as its owner's.
    func freeEndedThreads(except owner: () -> UInt) {
        state.withLock { state in
            guard !state.ended.isEmpty else { return }
            let published = owner()
            for address in state.ended where address != published {
                apus_thread_free(UnsafeMutablePointer(bitPattern: address))
            }
            state.ended.removeAll { $0 != published }
        }
    }
}
