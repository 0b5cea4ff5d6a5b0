import ApusBase
import ApusRuntime
import ApusStorage
import Synchronization

/// A store that can delay its commit and apply notifications until the test releases them.
final class HeldStore: HostStore {
    enum ReadKind: Equatable {
        case actor(ActorAddress)
        case items(ItemSpace)
    }

    private struct State {
        var failingRead: ReadKind?
        var failedReadCount = 0
        var heldEvents: [PartitionEvent] = []
        var deferredRecords: [SealedRecord] = []
        var commitCount: Int = 0
        var storableCount: Int = .max
        var holdsDurable = false
        var holdsApplied = false
        var isLowOnDisk = false
        var formatVersion = FormatVersion.current
        var onEvents: (@Sendable ([PartitionEvent]) -> Void)?
        var onApplied: (@Sendable ([DurableMark]) -> Void)?
    }

    let base: MemoryStore
    private let state = Mutex(State())

    /// If true, deferred records wait without a time limit. Use this only with a host that has no threads.
    let hasSingleJournal: Bool

    init(_ base: MemoryStore = MemoryStore(), hasSingleJournal: Bool = false) {
        self.base = base
        self.hasSingleJournal = hasSingleJournal
    }

    var commitCount: Int { state.withLock { $0.commitCount } }
    var hasDeferredRecords: Bool { state.withLock { !$0.deferredRecords.isEmpty } }

    func setLowOnDisk(_ isLow: Bool) { state.withLock { $0.isLowOnDisk = isLow } }
    /// Stores only `count` further records, like a replica that has received a part of a commit.
    func loseRecords(after count: Int) { state.withLock { $0.storableCount = count } }
    func holdDurable() { state.withLock { $0.holdsDurable = true } }
    func holdApplied() { state.withLock { $0.holdsApplied = true } }

    /// Makes the given kind of read fail with a temporary error. Pass nil to let all reads succeed again.
    func failReads(of read: ReadKind?) { state.withLock { $0.failingRead = read } }
    var failedReadCount: Int { state.withLock { $0.failedReadCount } }

    private func throwIfFailing(_ read: ReadKind) throws(StoreError) {
        guard state.withLock({ $0.failingRead == read }) else { return }
        state.withLock { $0.failedReadCount += 1 }
        throw .locked(directory: "held")
    }

    /// The number of delayed commit notifications.
    var heldCommitCount: Int { state.withLock { $0.heldEvents.count } }

    /// Sends the first `count` delayed commit notifications. If `count` is nil, sends all of them and stops
    /// delaying.
    func releaseDurable(_ count: Int? = nil) {
        let (marks, notify) = state.withLock { held in
            let marks = Array(held.heldEvents.prefix(count ?? .max))
            held.heldEvents.removeFirst(marks.count)
            if count == nil { held.holdsDurable = false }
            return (marks, held.onEvents)
        }
        for mark in marks { notify?([mark]) }
    }

    /// Sends all delayed commit notifications in one batch, as after a slow fsync, and stops delaying.
    func releaseDurableAtOnce() {
        let (marks, notify) = state.withLock { held in
            held.holdsDurable = false
            return (exchange(&held.heldEvents, with: []), held.onEvents)
        }
        notify?(marks)
    }

    func releaseApplied() {
        let notify = state.withLock { held in
            held.holdsApplied = false
            return held.onApplied
        }
        for partition in 0..<identity.ring.partitionCount {
            let id = PartitionID(partition)
            notify?([DurableMark(partition: id, position: base.appliedPosition(of: id))])
        }
    }

    // MARK: HostStore

    var identity: StoreIdentity { base.identity }
    var formatVersion: FormatVersion {
        get { state.withLock { $0.formatVersion } }
        set { state.withLock { $0.formatVersion = newValue } }
    }
    func isLowOnDisk(_ partition: PartitionID) -> Bool { state.withLock { $0.isLowOnDisk } }
    var backlogBytes: Int { base.backlogBytes }
    var startsEmptyLogs: Bool { base.startsEmptyLogs }

    func start(
        onEvents: @escaping @Sendable ([PartitionEvent]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) {
        state.withLock { $0.onEvents = onEvents }
        base.start(
            onEvents: { [weak self] events in
                let isHeld = self?.state.withLock { held in
                    if held.holdsDurable { held.heldEvents += events }
                    return held.holdsDurable
                }
                if isHeld == false { onEvents(events) }
            }, onFailure: onFailure)
    }

    func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void) {
        base.confirmRead(partition, reply)
    }

    func setOnApplied(_ handler: @escaping @Sendable ([DurableMark]) -> Void) {
        state.withLock { $0.onApplied = handler }
        base.setOnApplied { [weak self] marks in
            let isHeld = self?.state.withLock { $0.holdsApplied }
            if isHeld == false { handler(marks) }
        }
    }

    func appliedPosition(of partition: PartitionID) -> LogPosition {
        state.withLock { held in
            guard held.holdsApplied else { return nil }
            return LogPosition.zero
        } ?? base.appliedPosition(of: partition)
    }

    func append(_ records: [SealedRecord]) {
        let stored: [SealedRecord] = state.withLock { held in
            held.commitCount += 1
            let storable = records.prefix(held.storableCount)
            held.storableCount -= storable.count
            return exchange(&held.deferredRecords, with: []) + storable
        }
        base.append(stored)
    }

    func appendDeferred(_ records: [SealedRecord]) { state.withLock { $0.deferredRecords += records } }
    func commitDeferred() { if hasDeferredRecords { append([]) } }
    func requestApply(_ partitions: [PartitionID]) { base.requestApply(partitions) }
    func actor(at address: ActorAddress, in partition: PartitionID) throws(StoreError) -> StoredActor? {
        try throwIfFailing(.actor(address))
        return base.actor(at: address, in: partition)
    }
    func actor(_ id: ActorID, in partition: PartitionID) -> StoredActor? { base.actor(id, in: partition) }
    func items(
        of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        try throwIfFailing(.items(space))
        return base.items(of: actor, in: partition, space: space)
    }
    func wakeTimes(in partition: PartitionID) -> [(id: ActorID, wakeAt: UInt64)] {
        base.wakeTimes(in: partition)
    }
    func actors(in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?) -> [StoredActor] {
        base.actors(in: partition, kind: kind, limit: limit, after: after)
    }
    func close() {}
}
