import ApusBase
import ApusStorage
import DequeModule
import Synchronization

/// Performs the reads of a shard's background tasks on the reader pool. They run one at a time, which leaves
/// the other readers and most of the disk's capacity to requests.
///
/// `@unchecked Sendable`: the mutable state is used only on the shard.
final class BackgroundReads: @unchecked Sendable {
    private struct Job {
        let read: @Sendable () -> Void
        /// Kept apart from `read`, so that its captured values are released on the shard.
        let complete: () -> Void
    }

    /// The unfinished reads. The first is in progress.
    private var jobs: Deque<Job> = []

    var isBusy: Bool { !jobs.isEmpty }

    /// Calls `read`, and then `completion` on the shard. The partition may have changed or moved in between.
    /// With a store in memory, both run before this method returns.
    func perform<Value: Sendable>(
        on shard: Shard, _ read: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void
    ) {
        assert(shard.isOnShard)
        guard shard.store is any StoreOnDisk, shard.settings.steppedSeed == nil else {
            completion(read())
            return
        }
        let result = Mutex<Value?>(nil)
        jobs.append(
            Job {
                let value: Value = read()
                result.withLock { $0 = value }
            } complete: {
                if let value = result.withLock({ $0 }) { completion(value) }
            })
        if jobs.count == 1 { startFirst(on: shard) }
    }

    private func startFirst(on shard: Shard) {
        guard let read = jobs.first?.read else { return }
        ReaderPool.shared.run(read, for: shard) { [self] in
            let job: Job = jobs.removeFirst()
            startFirst(on: shard)
            job.complete()
        }
    }
}

extension ReaderPool {
    /// Calls `read` on a reader, and then `completion` on the shard. A hung read makes the node unhealthy.
    func run(
        _ read: @escaping @Sendable () -> Void, for shard: Shard, completion: @escaping @Sendable () -> Void
    ) {
        let pendingReads: PendingReads = shard.partitions.pendingReads
        let start: UInt64 = shard.executor.runningClock.micros
        pendingReads.add(startedAt: start)
        run {
            read()
            pendingReads.remove(startedAt: start)
            shard.executor.post(completion)
        }
    }
}
