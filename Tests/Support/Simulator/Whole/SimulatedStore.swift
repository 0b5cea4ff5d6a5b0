import ApusActorCore
import ApusBase
import ApusExecutor
import ApusRuntime
import ApusStorage

/// Replaces `ReplicationDriver` as a simulated host's store. It buffers writes until the simulation collects
/// them, and reads from the machine's disk.
///
/// `@unchecked Sendable`: the simulation is single-threaded.
final class SimulatedStore: HostStore, @unchecked Sendable {
    let identity: StoreIdentity
    private unowned let machine: SimulatedMachine
    /// The real store that serves reads, or nil unless `WholePlan.hasFiles` is set.
    private var base: PartitionStore?
    private(set) var records: [SealedRecord] = []
    private(set) var reads: [(partition: PartitionID, reply: @Sendable (Bool) -> Void)] = []
    /// Whether the host is waiting for records to be applied.
    var wantsApply = false
    /// Whether the process has stopped. Further writes are dropped.
    var isDead = false
    private(set) var onEvents: (@Sendable ([PartitionEvent]) -> Void)?
    private(set) var onApplied: (@Sendable ([DurableMark]) -> Void)?

    init(_ identity: StoreIdentity, on machine: SimulatedMachine) {
        self.identity = identity
        self.machine = machine
        base = machine.files?.store
    }

    var hasPendingWork: Bool { !records.isEmpty || !reads.isEmpty }

    func takeRecords() -> [SealedRecord] {
        defer { records = [] }
        return records
    }

    func takeReads() -> [(partition: PartitionID, reply: @Sendable (Bool) -> Void)] {
        defer { reads = [] }
        return reads
    }

    func shutDown() {
        isDead = true
        base = nil
        (records, reads) = ([], [])
        (onEvents, onApplied) = (nil, nil)
    }

    // MARK: HostStore

    var backlogBytes: Int { base?.backlogBytes ?? 0 }
    var startsEmptyLogs: Bool { true }

    func start(
        onEvents: @escaping @Sendable ([PartitionEvent]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) { self.onEvents = onEvents }

    func append(_ records: [SealedRecord]) { if !isDead { self.records += records } }

    func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void) {
        if isDead { reply(false) } else { reads.append((partition, reply)) }
    }

    func setOnApplied(_ handler: @escaping @Sendable ([DurableMark]) -> Void) {
        if let base { base.setOnApplied(handler) } else { onApplied = handler }
    }

    func requestApply(_ partitions: [PartitionID]) {
        base?.requestApply(partitions)
        wantsApply = true
    }

    /// Marks all records up to these positions as committed.
    func commit(_ marks: [DurableMark]) { base?.commit(marks) }
    func close() {}

    private func partitionRows(_ partition: PartitionID) -> PartitionRows {
        isDead ? PartitionRows() : machine.disk.partitions[Int(partition.rawValue)].rows ?? PartitionRows()
    }

    func readablePosition(of partition: PartitionID) -> LogPosition {
        base?.readablePosition(of: partition) ?? appliedPosition(of: partition)
    }

    func appliedPosition(of partition: PartitionID) -> LogPosition {
        base?.appliedPosition(of: partition)
            ?? machine.disk.partitions[Int(partition.rawValue)].appliedPosition
    }

    func actor(at address: ActorAddress, in partition: PartitionID) throws(StoreError) -> StoredActor? {
        if let base { return try base.actor(at: address, in: partition) }
        return partitionRows(partition).row(at: address)?.materializedActor
    }

    func actor(_ id: ActorID, in partition: PartitionID) throws(StoreError) -> StoredActor? {
        if let base { return try base.actor(id, in: partition) }
        return partitionRows(partition).rows[id]?.materializedActor
    }

    func items(
        of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        if let base { return try base.items(of: actor, in: partition, space: space) }
        return StoredItem.sorted(partitionRows(partition).items(of: actor, space))
    }

    func wakeTimes(in partition: PartitionID) throws(StoreError) -> [(id: ActorID, wakeAt: UInt64)] {
        if let base { return try base.wakeTimes(in: partition) }
        let due = partitionRows(partition).rows.values.compactMap { row in
            row.stored.wakeAt.map { (id: row.stored.id, wakeAt: $0) }
        }
        return due.sorted { ($0.wakeAt, $0.id) < ($1.wakeAt, $1.id) }
    }

    func actors(
        in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?
    ) throws(StoreError) -> [StoredActor] {
        if let base { return try base.actors(in: partition, kind: kind, limit: limit, after: after) }
        let all = partitionRows(partition).rows.values.map(\.materializedActor).sorted {
            $0.address < $1.address
        }
        let fitting = all.filter { stored in
            (kind.map { stored.address.kind.name == $0 } ?? true)
                && (after.map { stored.address > $0 } ?? true)
        }
        return Array(fitting.prefix(limit))
    }
}

/// Replaces `MeshCarrier`. It buffers message batches until the simulation sends them.
///
/// `@unchecked Sendable`: the simulation is single-threaded.
final class SimulatedCarrier: PartitionCarrier, @unchecked Sendable {
    private(set) var outgoing: [(batch: MessageBatch, done: @Sendable (BatchResult) -> Void)] = []
    /// The batches in flight, with their destinations and completion handlers.
    var pendingBatches: [UInt64: (machine: Int, done: @Sendable (BatchResult) -> Void)] = [:]
    var nextID: UInt64
    var isDead = false

    init(process: Int) { nextID = UInt64(process) << 32 }

    func sendBatch(_ batch: MessageBatch, _ done: @escaping @Sendable (BatchResult) -> Void) {
        if !isDead { outgoing.append((batch, done)) }
    }

    func takeOutgoing() -> [(batch: MessageBatch, done: @Sendable (BatchResult) -> Void)] {
        defer { outgoing = [] }
        return outgoing
    }

    func shutDown() {
        isDead = true
        (outgoing, pendingBatches) = ([], [:])
    }
}

/// A machine's clocks, which the simulation sets.
///
/// `@unchecked Sendable`: the simulation is single-threaded.
final class SimulatedClock: HostClock, @unchecked Sendable {
    /// The true wall-clock time at the start of the simulation.
    static let start: UInt64 = 1_700_000_000_000_000
    /// This machine's wall-clock time at the start of the simulation.
    let start: UInt64
    var now: UInt64 = 0
    /// The wall-clock offset that the `clockJump` fault has injected.
    var offsetMicros: Int64 = 0
    var isRealTime: Bool { false }

    init(start: UInt64) { self.start = start }

    func reading() -> ClockReading {
        ClockReading(
            wall: Timestamp(rawValue: UInt64(Int64(start + now) + offsetMicros)), monotonic: now)
    }
}
