import ApusClusterCore
import ApusMesh
import Dispatch
import Synchronization

/// Persists Raft writes for `ControlDriver`, in order, on a serial queue. The mesh event loop must not block
/// on disk I/O.
final class ConsensusWriter: Sendable {
    private struct WorkQueue {
        var writes: [Raft.Write] = []
        var hasFailed = false
    }

    private let workQueue = Mutex(WorkQueue())
    /// The serial queue on which all store access runs.
    private let queue = DispatchQueue(label: "apus.consensus")
    private let store: Mutex<ConsensusStore?>
    private let onPersisted: @Sendable (UInt64) -> Void
    private let onFailure: @Sendable (MemberFailure) -> Void

    /// Creates a writer that owns `store`.
    ///
    /// `onPersisted` receives the number of the latest durable write; all earlier writes are durable too.
    /// `onFailure` is called at most once, and nothing is written afterwards (R14).
    init(
        _ store: sending ConsensusStore, onPersisted: @escaping @Sendable (UInt64) -> Void,
        onFailure: @escaping @Sendable (MemberFailure) -> Void
    ) {
        self.store = Mutex(store)
        self.onPersisted = onPersisted
        self.onFailure = onFailure
    }

    func append(_ writes: [Raft.Write]) {
        let isScheduled = workQueue.withLock { workQueue in
            defer { workQueue.writes += writes }
            return !workQueue.writes.isEmpty
        }
        // Each transaction is a separate work item, so that constant writes cannot starve `perform`.
        if !isScheduled { queue.async { [self] in storeQueuedWrites() } }
    }

    /// Runs `body` on the writer's serial queue. Use it for disk I/O that must not block the mesh event loop.
    func perform(_ body: @escaping @Sendable () -> Void) { queue.async(execute: body) }

    /// Waits for pending writes and closes the store.
    func close() async {
        await withCheckedContinuation { continuation in
            queue.async { [self] in
                store.withLock { $0 = nil }
                continuation.resume()
            }
        }
    }

    /// Stores all queued writes in one transaction (D48).
    private func storeQueuedWrites() {
        let writes = workQueue.withLock { workQueue in
            let writes = exchange(&workQueue.writes, with: [])
            return workQueue.hasFailed ? [] : writes
        }
        guard let last = writes.last else { return }
        do {
            try store.withLock { store in
                guard let store else { throw ControlFailure.stopped }
                try store.apply(writes)
            }
        } catch {
            workQueue.withLock { $0.hasFailed = true }
            if error is ConsensusStoreError { onFailure(.consensus("\(error)")) }
            return
        }
        onPersisted(last.number)
    }
}
