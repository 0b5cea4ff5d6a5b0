import ApusBase
import ApusReplicationCore

/// Commits, reads and trims journal rows. It owns the journal database, the witness and the row being built.
/// `JournalWriter` uses it on the journal thread only.
struct JournalRows {
    /// The size limit of the row cache. It matches the amount of replication data that can be in flight to
    /// one node.
    private static let rowCacheBytesMax = 48 << 20
    private static let rowCacheIdleTimeout = Duration.seconds(1)
    private static let damageResponseInterval: Duration = .seconds(10)
    /// Keeps a row of rewritten records well below SQLite's size limit.
    private static let rewriteBytesMax: Int = 512 << 20

    let journal: JournalDatabase
    private let witness: WitnessFile
    let applier: Applier
    private let pins: JournalPins
    private let configuration: StoreConfiguration
    private var builder: BatchBuilder
    private(set) var retention: Retention
    private(set) var index: LogIndex
    let rowCache = RowCache(bytesMax: Self.rowCacheBytesMax)
    var now: Duration { configuration.clock() }
    private var sequence: UInt64
    private var hash: UInt64
    private var oldestSequence: UInt64
    private var isTrimming = false
    private var nextWitnessSync: Duration
    private var nextSyncRequest = Duration.zero
    private var summaryFile: SummaryFile
    private var nextDamageResponse: Duration = .zero
    /// The damage that recovery has tolerated, if any.
    let initialDamage: String?

    init(
        recovered: RecoveredJournal, witness: WitnessFile, applier: Applier, pins: JournalPins,
        configuration: StoreConfiguration
    ) {
        journal = recovered.database
        retention = recovered.retention
        index = recovered.index
        sequence = recovered.sequence
        hash = recovered.hash
        oldestSequence = recovered.oldestSequence
        summaryFile = SummaryFile(path: recovered.summaryPath, neededThrough: recovered.lastDamagedRow)
        initialDamage = recovered.lastDamagedRow.map { "row \($0) has a wrong checksum" }
        self.witness = witness
        self.applier = applier
        self.pins = pins
        self.configuration = configuration
        builder = BatchBuilder(
            partitionCount: applier.storeSet.count, bytesMax: configuration.batchBytesMax,
            entriesMax: configuration.batchRecordsMax)
        nextWitnessSync = configuration.clock() + configuration.witnessInterval
        if initialDamage != nil { checkpointAllPartitions() }
    }

    /// Commits as many entries from `start` as fit in one row.
    /// - Returns: the index after the last committed entry, and each partition's new durable position.
    mutating func commit(
        _ entries: [JournalEntry], from start: Int
    ) throws(StoreError) -> (end: Int, marks: [DurableMark]) {
        builder.removeAll()
        var end = start
        while end < entries.count, builder.add(entries[end]) {
            index.add(entries[end], sequence: sequence + 1)
            end += 1
        }
        let marks = builder.marks
        let old = try trim()
        if let old { oldestSequence = old + 1 }
        let header = builder.seal(sequence: sequence + 1, oldest: oldestSequence, previousHash: hash)
        try journal.append(builder.row, sequence: header.sequence, deletingThrough: old)
        sequence = header.sequence
        hash = BatchHeader.hash(ofRow: builder.row)
        try witness.write(Witness(sequence: sequence, hash: hash))
        retention.add(
            sequence: sequence, bytes: builder.row.count, marks: builder.marks, cuts: builder.truncations,
            others: builder.epochPartitions)
        return (end, marks)
    }

    /// Performs maintenance that can wait until after a commit is acknowledged.
    /// - Returns: whether any work was done.
    @discardableResult
    mutating func performMaintenance() throws(StoreError) -> Bool {
        let mustCheckpoint = journal.walBytes > configuration.journalLogBytesMax
        if mustCheckpoint { try journal.checkpoint() }
        let mustPrepare = journal.needsPreallocation
        if mustPrepare { try journal.preallocateWAL() }
        let mustSync = witness.isUnsynced && configuration.clock() >= nextWitnessSync
        if mustSync { try syncWitness() }
        if !witness.isUnsynced, isSummaryOutdated, now >= summaryFile.nextWriteAt { writeSummary() }
        rowCache.performMaintenance(after: Self.rowCacheIdleTimeout, now: now)
        // Do not report an incomplete checkpoint as work done, because the caller would retry it in a busy
        // loop.
        let isCopied = mustCheckpoint && journal.walBytes <= configuration.journalLogBytesMax
        return isCopied || mustPrepare || mustSync
    }

    /// The delay after which an idle thread should call `performMaintenance()`, or nil if nothing is due.
    var maintenanceInterval: Duration? {
        if witness.isUnsynced || isSummaryOutdated { return configuration.witnessInterval }
        return rowCache.isEmpty ? nil : Self.rowCacheIdleTimeout
    }

    mutating func syncWitness() throws(StoreError) {
        try witness.sync()
        nextWitnessSync = configuration.clock() + configuration.witnessInterval
    }

    private var isSummaryOutdated: Bool {
        configuration.isReplicated && summaryFile.sequence < sequence
    }

    mutating func writeSummary() {
        guard isSummaryOutdated else { return }
        let summary = JournalSummary(sequence: sequence, hash: hash, entries: index.summary)
        summaryFile.write(summary, oldestSequence: oldestSequence, now: now)
    }

    /// Lets a replicated store continue after a failed read, and returns a description of the damage (D211).
    /// The applier has the unapplied records in memory, and the reader can use a snapshot instead.
    mutating func tolerate(_ error: StoreError) throws(StoreError) -> String {
        guard configuration.isReplicated else { throw error }
        if case .io(_, _, let reason) = error { return reason }
        guard case .damaged(_, let detail) = error else { throw error }
        // Make the next start independent of the row. Readers may run into it again and again.
        guard now >= nextDamageResponse else { return detail }
        nextDamageResponse = now + Self.damageResponseInterval
        checkpointAllPartitions()
        summaryFile.protect(through: sequence)
        writeSummary()
        // SQLite would drop all commits after a damaged frame of the write-ahead log.
        try journal.truncateWAL()
        return detail
    }

    /// The state stores have the only readable copy of a damaged row's records, so they must be synced.
    private func checkpointAllPartitions() {
        applier.requestCheckpoint((0..<applier.storeSet.count).map { PartitionID($0) })
    }

    /// Selects old rows to delete with the next commit. Returns the sequence number of the last such row, or
    /// nil if there is none.
    ///
    /// Trimming starts when the journal exceeds `journalBytesMax`, and stops at half that size. To keep
    /// commits short, each commit deletes only about twice as many bytes as it writes.
    private mutating func trim() throws(StoreError) -> UInt64? {
        let target = configuration.journalBytesMax / 2
        if retention.bytes > configuration.journalBytesMax { isTrimming = true }
        guard isTrimming else { return nil }
        let targetBytes = max(target, retention.bytes - 2 * builder.row.count - 1)
        breakPins()
        try rewriteDamagedRecords()
        let oldestPinned = pins.oldestPinned
        let gone = applier.withSyncedPositions { synced in
            Self.trim(&retention, to: targetBytes) { min(synced($0), oldestPinned[$0] ?? synced($0)) }
        }
        if retention.bytes <= target { isTrimming = false }
        guard let last = gone.last?.last else {
            let now = configuration.clock()
            if now >= nextSyncRequest {
                nextSyncRequest = now + .milliseconds(100)
                applier.requestCheckpoint(
                    applier.withSyncedPositions {
                        retention.partitionsToCheckpoint(target: target, synced: $0)
                    })
                try rewriteUncommittedRecords()
            }
            return nil
        }
        let partitions = Set(gone.flatMap { $0.endPositions.keys }).sorted()
        for control in index.trim(through: last, of: partitions, carryingTo: sequence + 1) {
            builder.addIgnoringLimit(.control(control))
        }
        return last
    }

    /// Moves uncommitted records from the oldest rows into the next row, so that the old rows can be deleted.
    ///
    /// A node that no longer replicates a partition never learns whether its last records were committed. It
    /// must keep them, because its partition map may be out of date. The new row contains a truncation
    /// followed by the same records, so the partition's log does not change.
    private mutating func rewriteUncommittedRecords() throws(StoreError) {
        // Skip the rewrite if more than a quarter of the journal is unapplied, because it would free little
        // space.
        guard configuration.isReplicated, let oldest = retention.groups.first,
            applier.backlogBytes <= retention.bytes / 4
        else { return }
        for (partition, end) in oldest.endPositions.sorted(by: { $0.key < $1.key }) {
            let committed = applier.committedPosition(partition)
            guard committed < end, !builder.hasPosition(of: partition),
                let records = try records(of: partition, after: committed, bytesMax: .max)
            else { continue }
            rewrite(records, of: partition, after: committed)
        }
    }

    /// Moves the records that one damaged state store may lack into the next row, so that the old rows can be
    /// deleted. They may be the last copy, and a restart applies them if the damage was temporary (D100).
    private mutating func rewriteDamagedRecords() throws(StoreError) {
        guard exceedsPinLimit, let oldest = retention.groups.first else { return }
        let damaged: [DurableMark] = applier.damagedPositions
        guard let synced = damaged.first(where: oldest.extends), !builder.hasPosition(of: synced.partition)
        else { return }
        let retained: [Retention.RowGroup] = retention.groups.filter { damaged.contains(where: $0.extends) }
        let bytes: Int = retained.reduce(0) { $0 + $1.bytes }
        // The rewrite must free more than it writes, and fit on the disk. Otherwise the journal grows, until
        // the disk reserve rejects writes.
        guard bytes <= min(retention.bytes / 2, applier.disk.freeBytes / 3, Self.rewriteBytesMax) else {
            return
        }
        let records: [LogRecord] = try records(after: synced, in: retained)
        if let first = records.first?.mark.position {
            rewrite(records, of: synced.partition, after: LogPosition(rawValue: first.rawValue - 1))
        }
        retention.release(synced.partition)
    }

    private mutating func rewrite(_ records: [LogRecord], of partition: PartitionID, after base: LogPosition)
    {
        let entries: [JournalEntry] =
            [JournalEntry.control(ControlEntry(partition: partition, kind: .truncate(after: base)))]
            + records.map { .record(SealedRecord($0, in: partition)) }
        for entry in entries {
            builder.addIgnoringLimit(entry)
            index.add(entry, sequence: sequence + 1)
        }
    }

    private var exceedsPinLimit: Bool {
        retention.bytes > configuration.journalBytesMax + configuration.pinnedJournalBytesMax
    }

    /// Revokes the `JournalPin`s that retain the oldest rows if the journal exceeds `journalBytesMax` by more
    /// than `pinnedJournalBytesMax`.
    private func breakPins() {
        guard exceedsPinLimit, let oldest = retention.groups.first else { return }
        pins.breakPins(keeping: oldest.endPositions)
    }

    private static func trim(
        _ retention: inout Retention, to targetBytes: Int, _ synced: (PartitionID) -> LogPosition
    ) -> [Retention.RowGroup] {
        var gone: [Retention.RowGroup] = []
        while retention.bytes > targetBytes, let run = retention.trim(synced: synced) { gone.append(run) }
        return gone
    }
}
