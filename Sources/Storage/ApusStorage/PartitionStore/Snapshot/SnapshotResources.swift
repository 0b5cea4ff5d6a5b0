import DequeModule
import Dispatch
import Synchronization

/// The resources that all of a store's snapshots share.
struct SnapshotResources: Sendable {
    let queue: SnapshotQueue
    let pins: JournalPins
    let incoming: IncomingSnapshots
    let chunkBytes: Int
    let random: @Sendable () -> UInt64

    /// Completes all pending requests. Call it after the state stores are closed.
    func shutDown() {
        // Drain twice, because the last chunk of a snapshot queues a directory sync.
        for _ in 0..<2 { queue.drain() }
        incoming.failAll()
    }

    /// Returns a random, nonzero snapshot identifier.
    func makeSnapshotID() -> UInt64 { max(1, random()) }
}

/// A serial queue for snapshot I/O. Jobs normally run on a background thread. If
/// `StoreConfiguration.isStepped` is set, the caller runs each job with `step()` instead.
final class SnapshotQueue: Sendable {
    private let dispatchQueue: DispatchQueue?
    private let pendingJobs = Mutex<Deque<@Sendable () -> Void>>([])
    private let isAbandoned = Atomic<Bool>(false)

    init(isStepped: Bool) { dispatchQueue = isStepped ? nil : DispatchQueue(label: "apus.snapshots") }

    func async(_ piece: @escaping @Sendable () -> Void) {
        if let dispatchQueue { return dispatchQueue.async(execute: piece) }
        guard !isAbandoned.load(ordering: .relaxed) else { return }
        pendingJobs.withLock { $0.append(piece) }
    }

    /// Runs the next queued job, and returns false if there was none.
    func step() -> Bool {
        guard let piece = pendingJobs.withLock({ $0.popFirst() }) else { return false }
        piece()
        return true
    }

    /// Waits until all queued work has finished.
    func drain() {
        dispatchQueue?.sync {}
        while step() {}
    }

    /// In stepped mode, discards all queued jobs and any that are submitted later.
    func abandon() {
        isAbandoned.store(true, ordering: .relaxed)
        let forgotten = pendingJobs.withLock { waiting in
            defer { waiting = [] }
            return waiting
        }
        withExtendedLifetime(forgotten) {}
    }
}
