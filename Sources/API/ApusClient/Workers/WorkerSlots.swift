import Synchronization

/// Slots that several tasks share, for example because their handlers use one GPU.
///
/// ```swift
/// let gpu = WorkerSlots(1)
/// worker.handle(embed, slots: gpu) { job, text in try model.embed(text) }
/// worker.handle(rank, slots: gpu) { job, texts in try model.rank(texts) }
/// ```
public final class WorkerSlots: Sendable {
    private struct State {
        var used: Int = 0
        /// The jobs that wait for a slot, oldest first.
        var waiters: [CheckedContinuation<Void, Never>] = []
    }

    let count: Int
    /// How many cancelled handlers of a task may keep running without a slot.
    let abandonedMax: Int
    private let state: Mutex<State> = Mutex(State())

    /// Creates slots for `count` jobs at once, from 1 to 10,000.
    public convenience init(_ count: Int) {
        // Shared slots protect a resource, which an abandoned handler would still use.
        self.init(count, abandonedMax: 0)
    }

    init(_ count: Int, abandonedMax: Int) {
        self.count = count
        self.abandonedMax = abandonedMax
    }

    var hasWaiters: Bool { state.withLock { !$0.waiters.isEmpty } }

    /// Takes a slot after all earlier callers have received one.
    func acquire() async {
        await withCheckedContinuation { waiter in
            let isFree: Bool = state.withLock { state in
                guard state.used < count else {
                    state.waiters.append(waiter)
                    return false
                }
                state.used += 1
                return true
            }
            if isFree { waiter.resume() }
        }
    }

    func release() {
        let next: CheckedContinuation<Void, Never>? = state.withLock { state in
            guard state.waiters.isEmpty else { return state.waiters.removeFirst() }
            state.used -= 1
            return nil
        }
        next?.resume()
    }
}
