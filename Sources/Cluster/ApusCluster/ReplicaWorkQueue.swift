import ApusBase
import ApusMesh
import ApusReplicationCore
import ApusStorage
import Synchronization

/// Passes work from other threads to the `ReplicaLoop`: records from the shards, and results from the
/// journal. Work accumulates until the loop takes it, so one wake-up handles many items.
final class ReplicaWorkQueue: Sendable {
    /// The work that has been queued since the last call to `take()`.
    struct Content {
        var records: [SealedRecord] = []
        var recordBytes = 0
        var reads: [(partition: PartitionID, reply: @Sendable (Bool) -> Void)] = []
        /// The number of the latest journal batch that was synced, or 0 if none was synced since the last
        /// `take()`.
        var persistedBatch: UInt64 = 0
        var storeEvents: [(partition: PartitionID, event: ReplicaEvent)] = []
    }

    private struct State {
        var content = Content()
        var isPosted = false
        var isClosed = false
    }

    private let state = Mutex(State())
    private let loop: EventLoop
    private let listener = Mutex<Listener?>(nil)

    /// Boxes the wake-up callback. A closure stored directly in a `Mutex` is wrapped in another reabstraction
    /// thunk on every access.
    private struct Listener: Sendable {
        var wake: @Sendable () -> Void
    }

    init(on loop: EventLoop) { self.loop = loop }

    /// Sets the callback that runs on the loop when work is pending.
    func listen(_ wake: @escaping @Sendable () -> Void) {
        listener.withLock { $0 = Listener(wake: wake) }
    }

    /// The number of records that the host has appended since startup.
    let recordsTotal = Atomic<UInt64>(0)
    let recordBytesTotal = Atomic<UInt64>(0)

    var recordBytes: Int { state.withLock { $0.content.recordBytes } }

    func append(_ records: [SealedRecord]) {
        let bytes = records.reduce(0) { $0 + $1.bytes.count }
        recordsTotal.add(UInt64(records.count), ordering: .relaxed)
        recordBytesTotal.add(UInt64(bytes), ordering: .relaxed)
        enqueue { content in
            content.records += records
            content.recordBytes += bytes
        }
    }

    func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void) {
        if !enqueue({ $0.reads.append((partition, reply)) }) { reply(false) }
    }

    func batchPersisted(_ batch: UInt64, runsIdleLoop: Bool) {
        enqueue(runsIdleLoop: runsIdleLoop) { $0.persistedBatch = batch }
    }

    func storeResponded(_ partition: PartitionID, _ event: ReplicaEvent) {
        enqueue { $0.storeEvents.append((partition, event)) }
    }

    func take() -> Content {
        state.withLock { state in
            defer {
                state.content = Content()
                state.isPosted = false
            }
            return state.content
        }
    }

    /// Closes the queue. Discards the queued work, fails the queued reads, and rejects further work.
    func close() {
        let reads = state.withLock { state in
            state.isClosed = true
            defer { state.content = Content() }
            return state.content.reads
        }
        for read in reads { read.reply(false) }
    }

    /// Adds work and wakes the loop if necessary. Returns false if the queue is closed.
    /// - Parameter runsIdleLoop: Whether the calling thread does the work itself if the loop is idle.
    @discardableResult
    private func enqueue(runsIdleLoop: Bool = false, _ body: (inout Content) -> Void) -> Bool {
        let (isTaken, mustWake) = state.withLock { state in
            guard !state.isClosed else { return (false, false) }
            body(&state.content)
            defer { state.isPosted = true }
            return (true, !state.isPosted)
        }
        guard mustWake else { return isTaken }
        let wake: @Sendable () -> Void = { [self] in listener.withLock { $0 }?.wake() }
        if runsIdleLoop { loop.perform(wake) } else { loop.post(wake) }
        return isTaken
    }
}
