import ApusBase
import ApusRuntime
import ApusStorage
import Foundation
import Synchronization

@testable import WorkflowTrials

/// A store in which the test controls partition ownership, read confirmations, and when records are committed
/// and applied. It applies records to a `MemoryStore`, which verifies their hash chain.
final class MovingStore: HostStore {
    enum Confirmation { case yes, no, held }

    private struct Partition {
        var epoch: Epoch?
        var lastEpoch = Epoch(rawValue: 0)
        /// Records that are appended but not committed.
        var tail: [SealedRecord] = []
        /// Records that are committed but not applied.
        var unapplied: [SealedRecord] = []
        /// Whether `.serve` was sent in this epoch.
        var isServing = false
    }

    private struct MutableState {
        var partitions: [PartitionID: Partition] = [:]
        var holdsCommits = false
        var holdsApplying = false
        var holdsServing = false
        var isReadable = true
        var firstEra: MessageEra = .zero
        var prefetcher: (any Prefetcher)?
        var onActorRead: (@Sendable (ActorAddress) -> Void)?
        var confirmation = Confirmation.yes
        var pendingConfirmations: [@Sendable (Bool) -> Void] = []
        /// The number of records appended after their epoch had ended.
        var lateAppendCount = 0
        var applyRequests: [PartitionID] = []
        var onEvents: (@Sendable ([PartitionEvent]) -> Void)?
        var onApplied: (@Sendable ([DurableMark]) -> Void)?
    }

    let base = MemoryStore()
    private let lockedState = Mutex(MutableState())
    /// Serializes state changes by the test and the shard, together with the events that each change emits.
    private let eventLock = NSRecursiveLock()

    // MARK: Test controls

    func holdCommits() { lockedState.withLock { $0.holdsCommits = true } }

    /// Commits the pending records, and stops delaying new commits.
    func resumeCommits() {
        let partitions = lockedState.withLock { live in
            live.holdsCommits = false
            return live.partitions.keys.sorted()
        }
        for partition in partitions { commit(partition) }
    }

    /// Simulates a page cache from the next epoch on. `onRead` receives each actor that the host reads.
    func setPrefetcher(_ prefetcher: any Prefetcher, onRead: @escaping @Sendable (ActorAddress) -> Void) {
        lockedState.withLock { live in
            live.prefetcher = prefetcher
            live.onActorRead = onRead
        }
    }

    func setReadable(_ isReadable: Bool) { lockedState.withLock { $0.isReadable = isReadable } }
    func holdApplying() { lockedState.withLock { $0.holdsApplying = true } }
    func holdServing() { lockedState.withLock { $0.holdsServing = true } }
    func setConfirmation(_ confirmation: Confirmation) {
        lockedState.withLock { $0.confirmation = confirmation }
    }
    var lateAppendCount: Int { lockedState.withLock { $0.lateAppendCount } }
    var pendingConfirmationCount: Int { lockedState.withLock { $0.pendingConfirmations.count } }
    var applyRequests: [PartitionID] { lockedState.withLock { $0.applyRequests } }

    func uncommittedCount(_ partition: PartitionID) -> Int {
        lockedState.withLock { $0.partitions[partition]?.tail.count ?? 0 }
    }

    /// Makes this node the owner, in a new epoch.
    /// - Parameter time: a lower bound for the time of the log's last record.
    func becomeOwner(_ partition: PartitionID, time: UInt64? = nil) {
        eventLock.lock()
        defer { eventLock.unlock() }
        let (epoch, end, notify) = lockedState.withLock { live in
            var own = live.partitions[partition] ?? Partition()
            own.lastEpoch = Epoch(rawValue: own.lastEpoch.rawValue + 1)
            own.epoch = own.lastEpoch
            own.isServing = false
            live.partitions[partition] = own
            var end = base.logEnd(of: partition)
            if let last = (own.unapplied + own.tail).last { end = LogEnd(last) }
            end.time = max(end.time, time ?? 0)
            return (own.lastEpoch, end, live.onEvents)
        }
        notify?([.lead(partition, epoch, after: end)])
    }

    /// Ends the epoch.
    /// - Parameter kept: the number of uncommitted records that survive into the next epoch. The rest are
    ///   truncated.
    func standDown(_ partition: PartitionID, keeping kept: Int = 0) {
        eventLock.lock()
        defer { eventLock.unlock() }
        let (epoch, notify) = lockedState.withLock { live in
            var own = live.partitions[partition] ?? Partition()
            own.epoch = nil
            own.tail = Array(own.tail.prefix(kept))
            live.partitions[partition] = own
            return (own.lastEpoch, live.onEvents)
        }
        notify?([.standDown(partition, epoch)])
    }

    /// Commits the first `count` pending records. If `count` is nil, commits all of them.
    func commit(_ partition: PartitionID, _ count: Int? = nil) {
        eventLock.lock()
        defer { eventLock.unlock() }
        var events: [PartitionEvent] = []
        let (notify, applies) = lockedState.withLock { live in
            guard var own = live.partitions[partition], let epoch = own.epoch else {
                return (live.onEvents, false)
            }
            let records = own.tail.prefix(count ?? .max)
            own.tail.removeFirst(records.count)
            own.unapplied += records
            if let last = records.last {
                events.append(.committed(partition, last.position))
                if !own.isServing, !live.holdsServing, last.epoch == epoch {
                    own.isServing = true
                    events.append(.serve(partition, epoch))
                }
            }
            live.partitions[partition] = own
            return (live.onEvents, !live.holdsApplying)
        }
        if applies { apply(partition) }
        if !events.isEmpty { notify?(events) }
    }

    /// Sends `.serve`, as a replica does once the epoch's first record is committed.
    func serve(_ partition: PartitionID) {
        eventLock.lock()
        defer { eventLock.unlock() }
        let (epoch, notify) = lockedState.withLock { live in
            live.partitions[partition]?.isServing = true
            return (live.partitions[partition]?.lastEpoch ?? Epoch(rawValue: 0), live.onEvents)
        }
        notify?([.serve(partition, epoch)])
    }

    /// Applies the committed records.
    func apply(_ partition: PartitionID) {
        eventLock.lock()
        defer { eventLock.unlock() }
        let (records, notify) = lockedState.withLock { live in
            let records = live.partitions[partition]?.unapplied ?? []
            live.partitions[partition]?.unapplied = []
            return (records, live.onApplied)
        }
        guard let last = records.last else { return }
        base.append(records)
        notify?([DurableMark(partition: partition, position: last.position)])
    }

    /// Responds to all pending `confirmRead` calls with `isConfirmed`.
    func completeConfirmations(_ isConfirmed: Bool) {
        let waiting = lockedState.withLock { live in
            defer { live.pendingConfirmations = [] }
            return live.pendingConfirmations
        }
        for reply in waiting { reply(isConfirmed) }
    }

    // MARK: HostStore

    var identity: StoreIdentity { base.identity }
    var firstEra: MessageEra {
        get { lockedState.withLock { $0.firstEra } }
        set { lockedState.withLock { $0.firstEra = newValue } }
    }
    var formatVersion: FormatVersion {
        get { base.formatVersion }
        set { base.formatVersion = newValue }
    }
    var backlogBytes: Int { 0 }
    var startsEmptyLogs: Bool { true }

    func start(
        onEvents: @escaping @Sendable ([PartitionEvent]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) { lockedState.withLock { $0.onEvents = onEvents } }

    func append(_ records: [SealedRecord]) {
        let commits = lockedState.withLock { live in
            var commits: [PartitionID] = []
            for record in records {
                guard live.partitions[record.partition]?.epoch == record.epoch else {
                    live.lateAppendCount += 1
                    continue
                }
                live.partitions[record.partition]?.tail.append(record)
                if !commits.contains(record.partition) { commits.append(record.partition) }
            }
            return live.holdsCommits ? [] : commits
        }
        for partition in commits { commit(partition) }
    }

    func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void) {
        let answer: Bool? = lockedState.withLock { live in
            switch live.confirmation {
            case .yes: return true
            case .no: return false
            case .held:
                live.pendingConfirmations.append(reply)
                return nil
            }
        }
        if let answer { reply(answer) }
    }

    func appliedPosition(of partition: PartitionID) -> LogPosition { base.appliedPosition(of: partition) }
    func setOnApplied(_ handler: @escaping @Sendable ([DurableMark]) -> Void) {
        lockedState.withLock { $0.onApplied = handler }
    }
    func requestApply(_ partitions: [PartitionID]) { lockedState.withLock { $0.applyRequests += partitions } }
    func actor(at address: ActorAddress, in partition: PartitionID) -> StoredActor? {
        lockedState.withLock { $0.onActorRead }?(address)
        return base.actor(at: address, in: partition)
    }
    func actor(_ id: ActorID, in partition: PartitionID) throws(StoreError) -> StoredActor? {
        let stored = try readableStore().actor(id, in: partition)
        if let stored { lockedState.withLock { $0.onActorRead }?(stored.address) }
        return stored
    }
    func items(
        of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        try readableStore().items(of: actor, in: partition, space: space)
    }
    func wakeTimes(in partition: PartitionID) throws(StoreError) -> [(id: ActorID, wakeAt: UInt64)] {
        try readableStore().wakeTimes(in: partition)
    }
    func actors(in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?) -> [StoredActor] {
        base.actors(in: partition, kind: kind, limit: limit, after: after)
    }
    func makePrefetcher() -> (any Prefetcher)? { lockedState.withLock { $0.prefetcher } }
    func close() {}

    private func readableStore() throws(StoreError) -> MemoryStore {
        guard lockedState.withLock({ $0.isReadable }) else { throw .locked(directory: "state.db") }
        return base
    }
}

extension LogEnd {
    fileprivate init(_ record: SealedRecord) {
        guard let (header, hash) = try? JournalRecord.verify(record.bytes) else {
            preconditionFailure("a record that was just sealed is whole")
        }
        self.init(epoch: header.epoch, position: header.position, hash: hash, time: header.time)
    }
}
