import ApusBase
import ApusExecutor
import ApusStorage
import DequeModule
import Synchronization

/// The partitions that a shard owns. Creates an `OwnedPartition` for each epoch, and drops it afterwards.
final class PartitionTable {
    /// The number of actors that `didApply` may unload before it yields to the next round.
    private static let unloadsPerRound: UInt64 = 128

    private let executor: ShardExecutor
    /// The partitions, indexed by their numbers.
    private var byID: [OwnedPartition?] = []
    /// The unprocessed events. Storing them here instead of on the stack preserves them if user code traps or
    /// blocks the thread.
    private var events = Deque<PartitionEvent>()
    /// The partition whose committed output is being released.
    private var partitionWithOutput: OwnedPartition?
    /// Partitions whose handover waits for running steps.
    var pendingHandovers: Set<PartitionID> = []
    /// The number of partitions that are not serving yet plus the number of overdue actors not yet woken. Any
    /// thread may read it.
    let pendingStartCount = Atomic<Int>(0)
    let pendingReads: PendingReads = PendingReads()
    var onServing: (PartitionID) -> Void = { _ in }
    var discardedInputThrottle: LogThrottle = LogThrottle(every: .seconds(1))
    var readFailureThrottle = LogThrottle(every: .seconds(10))
    var lowDiskThrottle = LogThrottle(every: .seconds(60))
    let walks: WalkPacer = WalkPacer()
    /// Set once, before the shard starts.
    var nodeHold: NodeHold = NodeHold()

    init(on executor: ShardExecutor) { self.executor = executor }

    subscript(id: PartitionID) -> OwnedPartition? {
        assert(executor.isOnShard)
        return Int(id.rawValue) < byID.count ? byID[Int(id.rawValue)] : nil
    }
    var values: some Sequence<OwnedPartition> {
        assert(executor.isOnShard)
        return byID.lazy.compactMap { $0 }
    }
    var servedIDs: [PartitionID] { values.compactMap { $0.isServing ? $0.id : nil } }
    var timerCount: Int { values.reduce(0) { $0 + $1.timers.count } }
    var hasUnprocessedWork: Bool { !events.isEmpty || partitionWithOutput != nil }

    func handle(_ arrived: [PartitionEvent], on shard: Shard) {
        assert(executor.isOnShard)
        performReleases()
        events.append(contentsOf: arrived)
        while let event = events.popFirst() {
            switch event {
            case .standDown(let id, let epoch):
                if let partition = self[id], partition.epoch <= epoch { remove(id) }
            case .lead where shard.isStopping: pendingStartCount.subtract(1, ordering: .relaxed)
            case .lead(let id, let epoch, let end):
                while byID.count <= Int(id.rawValue) { byID.append(nil) }
                remove(id)
                byID[Int(id.rawValue)] = OwnedPartition(id: id, end: end, epoch: epoch, shard: shard)
                self[id]?.readAhead()
            case .serve(let id, let epoch):
                if let partition = self[id], partition.epoch == epoch { partition.serve() }
            case .committed(let id, let position):
                guard let partition = self[id] else { continue }
                partition.commit(position, shard.reading)
                partitionWithOutput = partition
                performReleases()
            }
        }
    }

    private func remove(_ id: PartitionID) {
        let partition = byID[Int(id.rawValue)].take()
        partition?.endEpoch()
    }

    /// Releases the responses, events and effects whose records are committed (R17).
    private func performReleases() {
        while let partition = partitionWithOutput {
            while let release = partition.popReleased() { release.perform() }
            if !partition.shard.courier.busyPartitions.isEmpty { partition.outbox.didCommit() }
            if partitionWithOutput === partition { partitionWithOutput = nil }
        }
    }

    /// Notifies each partition in `marks` of the log position that the state store has applied. This can
    /// unload thousands of actors, so the work may span several event loop rounds. A partition may then
    /// receive positions out of order, which is safe.
    func didApply(_ marks: ArraySlice<DurableMark>, on shard: Shard) {
        var marks = marks
        let limit = shard.counters.hibernations + Self.unloadsPerRound
        while shard.counters.hibernations < limit, let mark = marks.popFirst() {
            self[mark.partition]?.didApply(through: mark.position)
        }
        guard !marks.isEmpty else { return }
        shard.executor.postToNextRound { [marks] in shard.partitions.didApply(marks, on: shard) }
    }

    func continueHandovers() {
        for id in pendingHandovers.sorted() where self[id]?.handover.advance() != true {
            pendingHandovers.remove(id)
        }
    }
}
