import ApusBase
import Synchronization

/// A node's data directory: one journal that makes records durable, and a state store for each partition.
///
/// A record passes through four stages:
///
/// 1. The actor host or replication queues it with `append`.
/// 2. The journal thread syncs it, and reports its position to `onDurable`.
/// 3. The caller declares it committed with `commit`.
/// 4. The applier thread writes it to the state store, where reads can see it.
///
/// The store can be used from any thread. After the first journal error or failed write, it acknowledges
/// nothing more (R14). A damaged state store affects only its own partition (D100).
package final class PartitionStore: Sendable {
    let directory: String
    let currentIdentity: Mutex<StoreIdentity>
    private let logEnds: [LogEnd]
    let journalWriter: JournalWriter
    let applier: Applier
    let snapshots: SnapshotResources
    let failureLatch: FailureLatch
    let lock: DirectoryLock
    package let isStepped: Bool
    /// Whether `open` created an empty deployment, instead of opening or restoring one.
    package let isNew: Bool
    private let emptiesLogsOnClose: Bool
    let lifecycle: Mutex<Lifecycle>

    struct Lifecycle {
        /// The recovered logs for the replicas. Released when the store starts.
        var logs: [RecoveredLog]
        var isStarted = false
        var isClosed = false
    }

    init(
        directory: String, identity: StoreIdentity, ends: [LogEnd], logs: [RecoveredLog],
        journalWriter: JournalWriter,
        applier: Applier, snapshots: SnapshotResources, failureLatch: FailureLatch, lock: DirectoryLock,
        configuration: StoreConfiguration, isNew: Bool
    ) {
        self.directory = directory
        currentIdentity = Mutex(identity)
        self.logEnds = ends
        lifecycle = Mutex(Lifecycle(logs: logs))
        self.journalWriter = journalWriter
        self.applier = applier
        self.snapshots = snapshots
        self.failureLatch = failureLatch
        self.lock = lock
        isStepped = configuration.isStepped
        emptiesLogsOnClose = configuration.emptiesLogsOnClose
        self.isNew = isNew
    }

    /// Stops the threads if the store was not closed. They finish the appended work in the background.
    deinit {
        guard !isStepped, lifecycle.withLock({ $0.isStarted && !$0.isClosed }) else { return }
        journalWriter.requestStop()
        applier.requestStop()
    }

    /// The directory's identity, including the last recorded incarnation.
    package var identity: StoreIdentity { currentIdentity.withLock { $0 } }

    /// The partitions that cannot be read on this node.
    package var damage: DamageRegistry { applier.storeSet.damage }

    /// Opens a data directory: locks it, and verifies the journal. An unreplicated store also applies the
    /// records that the state stores lack. A single node increments its incarnation, and formats the
    /// directory if it is new.
    ///
    /// Pass `lock` if you already hold the directory lock. The store releases the lock when it is closed or
    /// deallocated.
    /// - Throws: `.locked`, `.readOnly`, `.full`, `.newerFormat`, `.configuration`, `.io`, or `.damaged` if
    ///   the journal is incomplete or corrupt.
    package static func open(
        _ configuration: StoreConfiguration, holding lock: DirectoryLock? = nil
    ) throws(StoreError) -> PartitionStore {
        try StoreOpener(configuration).open(holding: lock)
    }

    /// Returns the end of a partition's log as of when the store was opened. All fields are zero if the log
    /// was empty.
    package func logEnd(of partition: PartitionID) -> LogEnd { logEnds[Int(partition.rawValue)] }

    /// Starts the journal thread and the applier thread. Call it only once.
    /// - Parameters:
    ///   - onDurable: called on the journal thread after each group commit is synced, with the highest
    ///     position of each partition in it. It must return quickly, because the next commit waits for it.
    ///   - onFailure: called once, on a store thread, with the error that stopped the store. The process
    ///     should exit. Records in flight may or may not survive.
    package func start(
        onDurable: @escaping @Sendable ([DurableMark]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) {
        start(onCommit: { onDurable($0.marks) }, onFailure: onFailure)
    }

    /// Starts the journal thread and the applier thread. Call it only once.
    /// - Parameters:
    ///   - onCommit: called on the journal thread after each group commit is synced. It must return quickly,
    ///     because the next commit waits for it.
    ///   - onFailure: called once, on a store thread, with the error that stopped the store. The process
    ///     should exit. Writes in flight may or may not survive.
    package func start(
        onCommit: @escaping @Sendable (GroupCommit) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) {
        let isFirst = lifecycle.withLock { lifecycle in
            defer {
                lifecycle.isStarted = true
                lifecycle.logs = []
            }
            return !lifecycle.isStarted && !lifecycle.isClosed
        }
        // A second pair of threads would commit the same records twice.
        precondition(isFirst, "the store was started twice or after it was closed")
        failureLatch.setOnFailure(onFailure)
        journalWriter.setOnCommit(onCommit)
        if isStepped { return }
        journalWriter.start()
        applier.start()
    }

    /// Queues records for the next group commit; callable from any thread, never waits for the disk.
    /// - Precondition: each partition's records come in the order of their positions, without gaps, beginning
    ///   after `logEnd(of:)`.
    package func append(_ records: [SealedRecord]) {
        guard failureLatch.error == nil else { return }
        journalWriter.append(records)
    }

    /// Like `append`, but the records wait for up to `delay` to share the commit of later records.
    package func append(_ records: [SealedRecord], deferringUpTo delay: Duration) {
        guard failureLatch.error == nil else { return }
        journalWriter.append(records, deferringUpTo: delay)
    }

    /// Ends the wait of any deferred records.
    package func commitDeferred() { journalWriter.commitDeferred() }

    /// Ends a single node's epoch of a damaged partition, and allows the partition to recover. From now on,
    /// `append` drops the records of that epoch, because they may depend on a failed read (D100).
    package func endEpoch(_ epoch: Epoch, ofDamaged partition: PartitionID) {
        journalWriter.endEpoch(epoch, of: partition)
        damage.acknowledge(partition)
    }

    /// Marks each partition as committed up to the given position. A record is applied only when it is both
    /// committed and locally durable.
    package func commit(_ marks: [DurableMark]) { applier.commit(marks) }

    /// The size of the records that are appended but not yet applied. Callers use it for backpressure.
    package var backlogBytes: Int { applier.backlogBytes }

    /// The number of group commits since the store was opened. Each performs one fsync.
    package var commitCount: UInt64 { journalWriter.commits.load(ordering: .relaxed) }

    /// The total size of the records in all group commits.
    package var committedBytes: UInt64 { journalWriter.committedBytes.load(ordering: .relaxed) }

    /// The total duration of all group commits.
    package var commitSeconds: Double {
        Double(journalWriter.commitNanoseconds.load(ordering: .relaxed)) / 1e9
    }

    /// The number of open state stores.
    package var openTablesCount: Int { applier.storeSet.openCount }

    /// Returns the position of the last record applied to a partition's state store.
    package func appliedPosition(of partition: PartitionID) -> LogPosition {
        applier.appliedPosition(partition)
    }

    /// Returns the position up to which the state store contains all changes (D120).
    package func readablePosition(of partition: PartitionID) -> LogPosition {
        applier.readablePosition(partition)
    }

    /// Sets a callback that receives the newly applied positions. Calls for different partitions can overlap.
    package func setOnApplied(_ notify: @escaping @Sendable ([DurableMark]) -> Void) {
        applier.setOnApplied(notify)
    }

    /// Asks the applier to apply these partitions' committed records without waiting for the next interval.
    package func requestApply(_ partitions: [PartitionID]) { applier.requestApply(partitions) }

    /// Syncs all appended records, applies the committed ones, syncs the witness and unlocks the directory.
    /// Do not call it from a store callback.
    /// - Throws: `.closed` if it is already closed, or the error that stopped the store.
    package func close() throws(StoreError) {
        let (isFirst, hasThreads) = lifecycle.withLock { lifecycle in
            defer { lifecycle.isClosed = true }
            return (!lifecycle.isClosed, lifecycle.isStarted && !isStepped)
        }
        guard isFirst else { throw .closed }
        journalWriter.requestStop()
        if !hasThreads { journalWriter.run() }
        journalWriter.waitForExit()
        applier.requestStop()
        if !hasThreads { applier.run() }
        applier.waitForExit()
        let emptiesLogs: Bool = emptiesLogsOnClose && failureLatch.error == nil && !applier.disk.isLow()
        if emptiesLogs { prepareNextStart() }
        applier.storeSet.shutDown()
        snapshots.shutDown()
        applier.scanPosition.save()
        defer { lock.release() }
        try journalWriter.close(emptyingLog: emptiesLogs)
        if let error = failureLatch.error { throw error }
    }

    // MARK: Reading applied state (from any thread; throws `.closed` after closing)

    package func actor(
        at address: ActorAddress, in partition: PartitionID
    ) throws(StoreError) -> StoredActor? {
        try read(partition) { (file) throws(StoreError) in try file.actor(at: address) }
    }

    package func actor(_ id: ActorID, in partition: PartitionID) throws(StoreError) -> StoredActor? {
        try read(partition) { (file) throws(StoreError) in try file.actor(id) }
    }

    /// Like `actor(_:in:)`, but omits the state and input, which may be large.
    package func actorHeader(_ id: ActorID, in partition: PartitionID) throws(StoreError) -> StoredActor? {
        try read(partition) { (file) throws(StoreError) in try file.actor(id, withState: false) }
    }

    /// Returns the actor's items in one space, in the byte order of their identifiers.
    package func items(
        of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        try read(partition) { (file) throws(StoreError) in
            try file.items(of: actor, space: space)
        } ?? []
    }

    /// Returns an actor's items in one space, within an inclusive range of identifiers.
    package func items(
        from: [UInt8], through: [UInt8], of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        try read(partition) { (file) throws(StoreError) in
            try file.items(from: from, through: through, of: actor, space: space)
        } ?? []
    }

    /// Returns up to `limit` of an actor's items in one space, starting at the identifier `from`.
    package func items(
        from: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        try read(partition) { (file) throws(StoreError) in
            try file.items(from: from, through: [0xFF], of: actor, space: space, limit: limit)
        } ?? []
    }

    /// Returns an item's body, or nil if it does not exist.
    package func item(
        _ id: [UInt8], of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [UInt8]? {
        try read(partition) { (file) throws(StoreError) in try file.item(id, of: actor, space: space) } ?? nil
    }

    /// Returns the wake times of a partition's actors, earliest first. It reads only the index.
    package func wakeTimes(in partition: PartitionID) throws(StoreError) -> [(id: ActorID, wakeAt: UInt64)] {
        try read(partition) { (file) throws(StoreError) in try file.wakeTimes() } ?? []
    }

    /// Returns up to `limit` actors ordered by kind and key, optionally of one kind only. `after` is the last
    /// address of the previous page.
    package func actors(
        in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?
    ) throws(StoreError) -> [StoredActor] {
        try read(partition) { (file) throws(StoreError) in
            try file.actors(kind: kind, limit: limit, after: after)
        } ?? []
    }

    /// Like `actors(in:kind:limit:after:)`, but omits the state and input, which may be large.
    package func actorHeaders(
        in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?
    ) throws(StoreError) -> [StoredActor] {
        try read(partition) { (file) throws(StoreError) in
            try file.actors(kind: kind, limit: limit, after: after, withState: false)
        } ?? []
    }

    func read<Result: Sendable>(
        _ partition: PartitionID, _ body: (StateFile) throws(StoreError) -> Result?
    ) throws(StoreError) -> Result? {
        defer { applier.storeSet.closeIdle() }
        return try applier.storeSet[Int(partition.rawValue)].read(body)
    }
}
