import ApusBase
import ApusProtocol

/// How a `LimitQueue` starts the steps that get a slot. This is the only difference between a limit and the
/// queue of a remote task.
enum SlotDelivery: Sendable {
    /// The queue is a limit. It sends a grant to the step's partition, which runs the step.
    case grants
    /// The queue belongs to a task. It offers the step to a worker.
    case offers(WorkerPool)

    /// Decodes the kind of queue from its key, which is how messages and stored items identify a task.
    init(limitKey: String) {
        let prefix = ActorAddress.taskKeyPrefix
        if limitKey.hasPrefix(prefix) {
            self = .offers(WorkerPool(taskName: String(limitKey.dropFirst(prefix.count))))
        } else {
            self = .grants
        }
    }

    /// Whether another step can be delivered now.
    var hasCapacity: Bool {
        switch self {
        case .grants: true
        case .offers(let pool): pool.hasFreeSlot
        }
    }

    /// Whether the queue must exist even without steps.
    var isInUse: Bool {
        switch self {
        case .grants: false
        case .offers(let pool): !pool.workers.isEmpty
        }
    }

    /// Delivers a new slot to its holder, as a grant in `progress` or as an offer.
    mutating func deliver(_ holder: inout LimitEntry, at now: UInt64, progress: inout LimitQueue.Progress) {
        switch self {
        case .grants:
            holder.enteredAt = now
            progress.grants.append(holder)
        case .offers:
            // Keep `enteredAt`, because a remote step counts as waiting until a worker starts it.
            updateWorkers { $0.offer(holder, at: now) }
        }
    }

    /// Moves the workers' pending events and the expiry of their offers to `progress`.
    mutating func report(to progress: inout LimitQueue.Progress) {
        updateWorkers { pool in
            progress.workerEvents = exchange(&pool.events, with: [])
            progress.advanceAgain(by: pool.deadline)
        }
    }

    /// Applies an event to a task's workers. A limit ignores the event.
    mutating func updateWorkers(_ change: (inout WorkerPool) -> Void) {
        guard case .offers(var pool) = self else { return }
        // Release the second reference to the pool's collections, to avoid copy-on-write.
        self = .grants
        change(&pool)
        self = .offers(pool)
    }
}
