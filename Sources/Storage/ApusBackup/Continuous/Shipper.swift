import ApusBase
import ApusReplicationCore
import ApusStorage
import Foundation

/// Uploads committed records in rounds, and schedules base backups. Used only by the background task of
/// `ContinuousBackup`.
struct Shipper {
    /// The records of the next segment.
    private struct Batch {
        /// The consecutive records of each partition. No array is empty.
        var records: [Int: [SealedRecord]] = [:]
        /// The bytes that the segment can still take.
        var freeBytes: Int = Shipper.segmentBytes

        var usedBytes: Int { Shipper.segmentBytes - freeBytes }
        var isFull: Bool { freeBytes <= 0 }
        /// The time of the oldest record, or nil if the batch is empty.
        var oldestTime: UInt64? { records.values.compactMap(\.first?.time).min() }
    }

    /// A file that waits to be written.
    private struct Upload {
        var file: String
        var bytes: [UInt8]
        /// The segment's name, or nil for a generation file.
        var segment: Segment.Name?
    }

    /// The target size of a segment. If a segment reaches it, the next round starts immediately.
    private static let segmentBytes: Int = 64 << 20
    /// The size of one read from the journal, whose thread cannot commit while it reads.
    private static let journalReadBytesMax: Int = 256 << 10
    /// The least amount of shipped records that causes early base backups.
    private static let earlyBaseLogBytesMin: Int = 1 << 30
    private static let basePublishingInterval: Duration = .seconds(60)
    /// The number of failed rounds of base backups after which the retry delay stops doubling.
    private static let baseFailuresMax: Int = 8
    private static let uploadIntervalsPerHeartbeat: Double = 2.5
    private static let uploadIntervalsPerFolderCheck: Int = 30

    private let backup: ContinuousBackup
    private let timeline: Timeline
    private let heartbeats: AsyncStream<HeartbeatWriter.Request>.Continuation
    /// The shipping progress of each partition. Files that are queued in `uploads` already count as shipped.
    private var entries: [Int: Generation.Entry] = [:]
    /// The files to write, in order. A failed upload is repeated unchanged.
    private var uploads: [Upload] = []
    /// The final entries that the next generation records.
    private var ended: [Int: Generation.Entry] = [:]
    private var generation: (name: Generation.Name, contents: Generation)?
    private var needsGeneration: Bool = false
    /// The last record of each partition in the current generation's segments.
    private var logEnds: [Int: (position: UInt64, hash: UInt64)] = [:]
    private var sequence: UInt64 = 0
    /// The latest timestamp used in a file name. It keeps file names increasing if the clock moves backward.
    private var lastFileTime: UInt64 = 0
    private var baseRound: BaseBackupRound?
    /// The earliest time to start the next round of base backups.
    private var basesDue: ContinuousClock.Instant = .now
    /// The next time to publish the finished base backups of a round that is still running.
    private var publishingDue: ContinuousClock.Instant = .now
    private var baseFailures: Int = 0
    private var bytesSinceBases: Int = 0
    /// The time of the newest segment, or the end of the newest generation with data that has to expire.
    /// Retention keeps that data until every base backup is more than `Timeline.skewMax` newer.
    private var expiringDataTime: UInt64 = 0
    private var nextFolderCheck: ContinuousClock.Instant = .now
    /// The time of the next heartbeat, or nil if no heartbeat has announced the current generation yet.
    private var nextHeartbeat: ContinuousClock.Instant?
    /// The clocks at the start of the current generation.
    private var generationClock: ContinuousBackup.Reading = (0, 0)

    init(_ backup: ContinuousBackup, heartbeats: AsyncStream<HeartbeatWriter.Request>.Continuation) {
        self.heartbeats = heartbeats
        self.backup = backup
        timeline = backup.timeline
    }

    /// Ships the committed records, starts any base backups in `tasks`, and publishes the progress.
    /// - Returns: Whether more records are waiting.
    mutating func performRound(in tasks: inout DiscardingTaskGroup) async throws -> Bool {
        // Finish the uploads of a failed round first.
        try await uploadQueuedFiles()
        try await prepareFolderIfDue()
        let start = ContinuousClock.now
        let clock = backup.clock()
        let served = backup.tap.servedPartitions
        let now = clock.now
        let isFinishing = backup.isFinishing
        try await updateEntries(for: served, now: now)
        collectBaseBackups()
        let hasMoreRecords = try await queueSegment(served, clock: clock)
        try await uploadQueuedFiles()
        if let generation { backup.shipped = (generation.name, entries) }
        startBaseBackups(now: now, in: &tasks)
        // Shipped records can be restored only onto a base backup.
        let hasAllBases = entries.values.allSatisfy { $0.base != nil }
        if hasAllBases {
            let completeAt = entries.values.map(\.completeAt).reduce(now, min)
            let lag: Duration = .microseconds(now - completeAt)
            let reachedPositions = hasMoreRecords ? nil : served
            backup.didShip(reachedPositions, asOf: start - lag)
        }
        let isHeartbeatDue = nextHeartbeat.map { $0 <= start } ?? true
        if isHeartbeatDue || backup.awaitsHeartbeat {
            let isFullyShipped = hasAllBases && !hasMoreRecords
            let heartbeat = makeHeartbeat(at: now, isFinal: isFinishing && isFullyShipped)
            heartbeats.yield(.init(heartbeat: heartbeat, roundStart: start))
            nextHeartbeat = start + backup.settings.uploadInterval * Self.uploadIntervalsPerHeartbeat
        }
        return hasMoreRecords
    }

    /// Describes the uploaded progress. A node without partitions has only a final heartbeat.
    /// Returns nil before the first generation.
    private func makeHeartbeat(at now: UInt64, isFinal: Bool) -> Heartbeat? {
        guard let name = generation?.name else { return nil }
        guard isFinal || !entries.isEmpty else { return nil }
        return Heartbeat(
            time: now, generation: name.time, processStart: backup.startedAt,
            retention: UInt64(backup.settings.retention.wholeMicroseconds), isFinal: isFinal,
            marks: entries.mapValues(\.mark))
    }

    /// Writes the queued files in order. After an error, the remaining files stay queued.
    private mutating func uploadQueuedFiles() async throws {
        while let next = uploads.first {
            try Task.checkCancellation()
            try await timeline.write(next.bytes, to: next.file)
            uploads.removeFirst()
            backup.didUpload(next.segment, bytes: next.bytes.count)
        }
    }

    /// Creates the folder on first use, and recreates the timeline if the folder was emptied or replaced.
    /// This needs a periodic check, because uploads to an emptied folder still succeed.
    private mutating func prepareFolderIfDue() async throws {
        guard nextFolderCheck <= .now else { return }
        try await restartIfGenerationWasDeleted()
        var needsMarker: Bool = true
        if generation == nil {
            try await timeline.store.create()
            try await timeline.store.requireMatchingKey()
            // The first marker determines the folder's key. Beside other backups, a timeline begins only with
            // its first partition, so that a restored cluster that never serves does not supersede them.
            needsMarker = try await !timeline.store.hasBackups()
        }
        if needsMarker { try await writeMarkerIfMissing(now: backup.clock().now) }
        nextFolderCheck = .now + backup.settings.uploadInterval * Self.uploadIntervalsPerFolderCheck
    }

    private func writeMarkerIfMissing(now: UInt64) async throws {
        guard try await timeline.marker() == nil else { return }
        // New base backups can replace the files of an emptied folder before any other check sees it.
        if generation != nil { reportDeletion(of: timeline.markerFile) }
        let first: UInt64? = try await timeline.generations().first?.time
        try await timeline.write(Timeline.Marker(startedAt: first ?? now))
    }

    /// Forgets all progress if the current generation's file is gone, so that shipping starts again.
    private mutating func restartIfGenerationWasDeleted() async throws {
        guard let name = generation?.name, !entries.isEmpty else { return }
        let firstByte = try await timeline.store.read(timeline.file(name), range: 0..<1)
        guard firstByte == nil else { return }
        backup.didFindGap("its files were deleted")
        reportDeletion(of: timeline.file(name))
        generation = nil
        entries = [:]
    }

    private func reportDeletion(of file: String) {
        backup.alert("files of the continuous backup were deleted", detail: timeline.store.path(file))
    }

    /// Stops shipping partitions that the node no longer serves, and starts shipping newly acquired
    /// partitions from where their previous owners stopped. A new epoch counts as a release and an
    /// acquisition. Either change needs a new generation.
    private mutating func updateEntries(for served: [Int: RecordTap.Ownership], now: UInt64) async throws {
        // A single node is the only owner of its partitions, so all of its entries have epoch 0.
        let isMember = backup.store.identity.role == .member
        func epoch(_ ownership: RecordTap.Ownership) -> UInt64 { isMember ? ownership.epoch.rawValue : 0 }
        for (partition, entry) in entries where served[partition].map(epoch) != entry.epoch {
            entries[partition] = nil
            ended[partition] = entry
            needsGeneration = true
        }
        let acquired = served.filter { entries[$0.key] == nil }
        guard !acquired.isEmpty else { return }
        if generation == nil { try await writeMarkerIfMissing(now: now) }
        let progress = try await timeline.progress(of: Set(acquired.keys))
        lastFileTime = max(lastFileTime, progress.lastFileTime)
        needsGeneration = true
        for (partition, ownership) in acquired {
            // A log that was empty needs no copy, because its records alone restore it.
            let emptyBase = ownership.wasEmpty ? Generation.Base(time: now) : nil
            let unshipped = Generation.Entry.atLogStart(epoch: epoch(ownership), base: emptyBase)
            var entry = progress.entries[partition] ?? unshipped
            entry.epoch = epoch(ownership)
            // Without a base backup, earlier records are useless, so skip them.
            if entry.base == nil { entry.beginGap(resumingAfter: ownership.commitPosition, isFork: false) }
            entries[partition] = entry
        }
    }

    /// Queues the next segment for upload, preceded by a new generation file if one is needed.
    /// - Returns: Whether the segment is full.
    private mutating func queueSegment(
        _ served: [Int: RecordTap.Ownership], clock: ContinuousBackup.Reading
    ) async throws -> Bool {
        let batch = try await collectRecords(of: served)
        lastFileTime = max(lastFileTime, clock.now)
        // A generation lists the positions before its first segment, so the entries advance afterward.
        try queueGenerationIfNeeded(clock: clock)
        advanceEntries(past: batch, served: served, now: clock.now)

        // An idle round uploads no segment.
        guard let generation, let start = batch.oldestTime,
            let completeAt = entries.values.map(\.completeAt).min()
        else { return false }
        let next = Segment(completeAt: completeAt, logEnds: logEnds, batches: Array(batch.records.values))
        let name = Segment.Name(
            generation: generation.name, sequence: sequence, start: start, end: lastFileTime)
        uploads.append(Upload(file: timeline.file(name), bytes: next.encoded(), segment: name))
        sequence += 1
        expiringDataTime = lastFileTime
        bytesSinceBases += batch.usedBytes
        return batch.isFull
    }

    /// Reads the unshipped records, starting with the partition that is furthest behind. Begins a gap for
    /// each partition whose log does not continue the shipped records, unless its epoch has ended meanwhile.
    private mutating func collectRecords(of served: [Int: RecordTap.Ownership]) async throws -> Batch {
        var batch = Batch()
        var gaps = 0
        for (partition, entry) in entries.sorted(by: { $0.value.completeAt < $1.value.completeAt }) {
            guard !batch.isFull else { break }
            guard let ownership = served[partition], ownership.commitPosition.rawValue != entry.position
            else { continue }
            let records = await takeRecords(
                of: partition, after: entry.position, through: ownership.commitPosition,
                freeBytes: &batch.freeBytes)
            if let first = records.first, entry.isContinued(byRecordAfter: first.previousHash) {
                batch.records[partition] = records
            } else if backup.tap.ownership(of: partition)?.epoch == ownership.epoch {
                // The node still owns the partition, so its log was either trimmed or has diverged.
                let hasOtherRecords = !records.isEmpty
                let isBehindBackup = ownership.commitPosition.rawValue < entry.position
                let isFork = hasOtherRecords || isBehindBackup
                ended[partition] = entry
                entries[partition]?.beginGap(resumingAfter: ownership.commitPosition, isFork: isFork)
                needsGeneration = true
                gaps += 1
            }
        }
        // Stop here during shutdown. A closing store returns no records, which would be misreported as a gap.
        try Task.checkCancellation()
        if gaps > 0 { backup.didFindGap("the journal cannot continue \(gaps) partitions") }
        return batch
    }

    /// Counts the records of `batch` as shipped, and frees their buffers. A partition that has no further
    /// committed records becomes complete as of `now`.
    private mutating func advanceEntries(past batch: Batch, served: [Int: RecordTap.Ownership], now: UInt64) {
        for (partition, var entry) in entries {
            if let last = batch.records[partition]?.last {
                entry.position = last.position.rawValue
                entry.hash = last.hash
                logEnds[partition] = (position: entry.position, hash: last.hash)
                entry.completeAt = max(entry.completeAt, last.time)
                lastFileTime = max(lastFileTime, last.time)
            }
            // Discard buffered records that were already read from the journal or skipped by a gap.
            backup.tap.discard(partition, through: entry.position)
            let isCaughtUp = entry.position == served[partition]?.commitPosition.rawValue
            if isCaughtUp { entry.completeAt = now }
            entries[partition] = entry
        }
    }

    /// Takes the consecutive records after `position` from the buffer, or reads them from the journal.
    /// Subtracts their size from `freeBytes`, which the last read can make negative. Stops early when no
    /// bytes are free, or when neither source has the next record.
    private func takeRecords(
        of partition: Int, after position: UInt64, through end: LogPosition, freeBytes: inout Int
    ) async -> [SealedRecord] {
        var records = [SealedRecord]()
        var last = LogPosition(rawValue: position)
        while last < end, freeBytes > 0 {
            var next = backup.tap.take(partition, after: last.rawValue, through: end)
            if next.isEmpty {
                next = await readJournal(of: PartitionID(partition), after: last, through: end)
            }
            guard next.first?.position == last.next, let newest = next.last else { break }
            freeBytes -= next.reduce(0) { $0 + $1.bytes.count }
            last = newest.position
            // Avoid a copy in the usual case of a single read.
            if records.isEmpty {
                records = next
            } else {
                records += next
            }
        }
        return records
    }

    /// Reads the next few records. Returns none if the journal no longer has them, or the store is closing.
    private func readJournal(
        of partition: PartitionID, after position: LogPosition, through end: LogPosition
    ) async -> [SealedRecord] {
        let records: [LogRecord]? = await withCheckedContinuation { continuation in
            backup.store.readLog(of: partition, after: position, bytesMax: Self.journalReadBytesMax) {
                continuation.resume(returning: $0)
            }
        }
        guard let records else { return [] }
        return records.map { SealedRecord($0, in: partition) }.filter { $0.position <= end }
    }

    /// Starts a generation and queues its file, if anything that a generation records has changed.
    private mutating func queueGenerationIfNeeded(clock: ContinuousBackup.Reading) throws {
        let identity = backup.store.identity
        let (manifest, mapVersion) = backup.refreshManifest()
        var next = Generation(manifest: manifest, version: identity.markedVersion?.rawValue, entries: entries)
        next.ended = ended
        next.mapVersion = mapVersion
        next.clock = Generation.Clock(processStart: backup.startedAt, systemTime: clock.system)
        // A node without partitions leaves it to the owners to record clocks and metadata.
        if !entries.isEmpty {
            // Record each step of the system clock, so that a restore can convert its times (D68).
            if hasSystemClockJumped(clock) || hasMetadataChanged(in: next) { needsGeneration = true }
        }
        if needsGeneration { try startGeneration(next, on: identity.node.rawValue, clock: clock) }
    }

    /// Queues the file of `next`, and makes it the generation of all further segments and heartbeats.
    private mutating func startGeneration(
        _ next: Generation, on node: UInt64, clock: ContinuousBackup.Reading
    ) throws {
        // The name must be unique, even if the clock has not advanced.
        lastFileTime += 1
        let name = Generation.Name(time: lastFileTime, node: node)
        uploads.append(Upload(file: timeline.file(name), bytes: Array(try JSONEncoder().encode(next))))
        if leavesDataToExpire(before: next) { expiringDataTime = name.time }
        ended = [:]
        generationClock = clock
        nextHeartbeat = nil
        generation = (name, next)
        needsGeneration = false
        logEnds = [:]
        sequence = 0
    }

    /// Whether the current generation has segments, or base files that `next` does not list. After a restart
    /// or a change of ownership, a generation of another process may have them.
    private func leavesDataToExpire(before next: Generation) -> Bool {
        guard let current = generation?.contents, sequence == 0 else { return true }
        let hasSamePartitions: Bool = current.entries.mapValues(\.epoch) == next.entries.mapValues(\.epoch)
        return !hasSamePartitions || !Set(next.files).isSuperset(of: current.files)
    }

    /// Whether the offset between the clocks differs from the one that the current generation predicts.
    private func hasSystemClockJumped(_ clock: ContinuousBackup.Reading) -> Bool {
        let initialOffset = Int64(generationClock.system) - Int64(generationClock.now)
        let elapsed = Int64(clock.now) - Int64(generationClock.now)
        let expectedOffset = Generation.Clock.offset(initialOffset, after: elapsed)
        let offset = Int64(clock.system) - Int64(clock.now)
        return (offset - expectedOffset).magnitude > Generation.Clock.toleranceMicros
    }

    private func hasMetadataChanged(in next: Generation) -> Bool {
        guard let current = generation?.contents else { return false }
        return current.version != next.version
            || current.manifest.accessTokens != next.manifest.accessTokens
            || current.manifest.settings != next.manifest.settings
    }

    // MARK: Base backups

    /// Starts a round for the partitions whose base backups are missing, damaged or old, or for all if
    /// the log has grown large. Does nothing during another round, or during the delay after a failed one.
    private mutating func startBaseBackups(now: UInt64, in tasks: inout DiscardingTaskGroup) {
        guard baseRound == nil, basesDue <= .now else { return }
        let interval = UInt64(backup.settings.baseInterval.wholeMicroseconds)
        // Take base backups early if the log has grown large, to limit how much a restore must replay.
        let baseBytes = entries.values.compactMap(\.base?.part?.bytes).reduce(0, +)
        let hasManyRecordsToReplay = bytesSinceBases > max(Self.earlyBaseLogBytesMin, baseBytes)
        let isAnyBaseOld = entries.values.contains {
            $0.hasRecordsAfterBase && $0.hasBase(agedAtLeast: interval, at: now)
        }
        let repair = backup.takeRepair()
        // The damage can be in the current generation, so a repair always starts another.
        if repair != nil { needsGeneration = true }
        let damaged = repair?.partitions ?? []
        let selected = entries.filter { partition, entry in
            if entry.base == nil || damaged.contains(partition) || hasManyRecordsToReplay { return true }
            if let base = entry.base, delaysExpiry(base, at: now) { return true }
            // Include partitions that will be due soon, so that they share one round and one generation.
            return isAnyBaseOld && entry.hasBase(agedAtLeast: interval / 2, at: now)
        }
        guard !selected.isEmpty else { return }
        if hasManyRecordsToReplay || isAnyBaseOld { bytesSinceBases = 0 }
        let round = BaseBackupRound(backup)
        baseRound = round
        publishingDue = .now + Self.basePublishingInterval
        tasks.addTask { await round.run(selected, replacing: repair?.files ?? []) }
    }

    /// Whether an idle partition needs a newer base backup, so that retention can delete older data. The new
    /// one reuses all files, so it leaves nothing to expire, and causes no further round.
    private func delaysExpiry(_ base: Generation.Base, at now: UInt64) -> Bool {
        let interval = UInt64(backup.settings.baseInterval.wholeMicroseconds)
        let due: UInt64 = expiringDataTime + Timeline.skewMax + interval
        return now >= due && base.time < due
    }

    /// Adds finished base backups to the entries, when their round ends and each minute until then.
    /// After a failed round, delays the next one with exponential backoff.
    private mutating func collectBaseBackups() {
        guard let baseRound else { return }
        // Read the result first, so that no base backup can finish after the last collection.
        let status = baseRound.status
        guard status != .running || publishingDue <= .now else { return }
        for (partition, new) in baseRound.takeFinished() {
            // A copy from before a change of ownership or a new gap does not belong to the current chain.
            guard var entry = entries[partition], entry.epoch == new.epoch, entry.gap == new.gap else {
                continue
            }
            entry.base = new.base
            // After a gap, the base backup supplies the hash that the next record must continue.
            if entry.position == new.base?.position { entry.hash = new.base?.hash }
            entries[partition] = entry
            needsGeneration = true
        }
        publishingDue = .now + Self.basePublishingInterval
        switch status {
        case .running: return
        case .succeeded: baseFailures = 0
        case .failed: baseFailures = min(baseFailures + 1, Self.baseFailuresMax)
        }
        let backoffFactor = (1 << baseFailures) - 1
        basesDue = .now + backup.settings.uploadInterval * backoffFactor
        self.baseRound = nil
    }
}
