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
        var runs: [Int: [SealedRecord]] = [:]
        /// The bytes that the segment can still take.
        var room: Int = Shipper.segmentBytes
    }

    /// The target size of a segment. If a segment reaches it, the next round starts immediately.
    private static let segmentBytes: Int = 64 << 20

    private let backup: ContinuousBackup
    private let timeline: Timeline
    /// The shipping progress of each partition. Files that are queued in `uploads` already count as shipped.
    private var entries: [Int: Generation.Entry] = [:]
    /// The files to write, in order. A failed upload is repeated unchanged.
    private var uploads: [(file: String, bytes: [UInt8], segment: Segment.Name?)] = []
    /// The final entries that the next generation records.
    private var ended: [Int: Generation.Entry] = [:]
    private var generation: (name: Generation.Name, contents: Generation)?
    private var needsGeneration: Bool = false
    private var segment: Segment = Segment()
    private var sequence: UInt64 = 0
    /// The latest timestamp used in a file name. It keeps file names increasing if the clock moves backward.
    private var lastTime: UInt64 = 0
    private var baseRound: BaseBackupRound?
    /// The earliest time to start the next round of base backups. During a round, it is instead the next time
    /// to publish the base backups that have finished.
    private var basesDue: ContinuousClock.Instant = .now
    private var baseFailures: Int = 0
    private var bytesSinceBases: Int = 0
    private var nextFolderCheck: ContinuousClock.Instant = .now
    private var nextHeartbeat: ContinuousClock.Instant = .now
    /// The clocks at the start of the current generation.
    private var generationClock: ContinuousBackup.Reading = (0, 0)

    init(_ backup: ContinuousBackup) {
        self.backup = backup
        timeline = backup.timeline
    }

    /// Ships the committed records.
    /// - Returns: Whether more records are waiting.
    mutating func performRound(_ tasks: inout DiscardingTaskGroup) async throws -> Bool {
        try await upload()
        try await checkFolder()
        let start = ContinuousClock.now
        let clock = backup.clock()
        let served = backup.tap.servedPartitions
        let now = clock.now
        let isFinal = backup.isFinishing
        try await adopt(served, now: now)
        collectBaseBackups()
        let isFull = try await queueSegment(served, clock: clock)
        try await upload()
        if let generation { backup.shipped = (generation.name, entries) }
        startBaseBackups(now: now, &tasks)
        let hasAllBases = entries.values.allSatisfy { $0.base != nil }
        if hasAllBases {
            let completeAt = entries.values.map(\.completeAt).reduce(now, min)
            backup.didShip(isFull ? nil : served, asOf: start - .microseconds(now - completeAt))
        }
        if nextHeartbeat <= start || backup.awaitsHeartbeat {
            try await sendHeartbeat(at: now, isFinal: isFinal && hasAllBases && !isFull)
            nextHeartbeat = start + backup.settings.uploadInterval * 2.5
            backup.didSendHeartbeat(asOf: start)
        }
        return isFull
    }

    /// Replaces the node's heartbeat file. A node without partitions writes only its final heartbeat.
    private func sendHeartbeat(at now: UInt64, isFinal: Bool) async throws {
        guard let (name, contents) = generation, contents.hasHeartbeats else { return }
        guard isFinal || !entries.isEmpty else { return }
        let heartbeat = Heartbeat(
            time: now, generation: name.time, processStart: backup.startedAt,
            retention: UInt64(backup.settings.retention.wholeMicroseconds), isFinal: isFinal,
            marks: entries.mapValues(\.mark))
        try await timeline.write(
            Array(JSONEncoder().encode(heartbeat)), to: timeline.heartbeatFile(of: name.node))
    }

    /// Writes the queued files in order. After an error, the remaining files stay queued.
    private mutating func upload() async throws {
        while let (file, bytes, segment) = uploads.first {
            try Task.checkCancellation()
            try await timeline.write(bytes, to: file)
            uploads.removeFirst()
            backup.didUpload(segment, bytes: bytes.count)
        }
    }

    /// Creates the timeline on first use, and recreates it if the backup folder was emptied or replaced. This
    /// needs a periodic check, because uploads to an emptied folder still succeed.
    private mutating func checkFolder() async throws {
        guard nextFolderCheck <= .now else { return }
        try await restartIfGenerationWasDeleted()
        if generation == nil {
            try await timeline.store.create()
            try await timeline.store.requireMatchingKey()
        }
        let marker = try await timeline.marker()
        if marker == nil {
            // New base backups can replace the files of an emptied folder before any other check sees it.
            if generation != nil { reportDeletion(of: timeline.markerFile) }
            let first = try await timeline.generations().first?.time
            try await timeline.write(Timeline.Marker(startedAt: first ?? backup.clock().now))
        }
        nextFolderCheck = .now + backup.settings.uploadInterval * 30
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
        backup.alert("files of the continuous backup were deleted", timeline.store.path(file))
    }

    /// Stops shipping partitions that the node no longer serves, and starts shipping newly acquired
    /// partitions from where their previous owners stopped.
    private mutating func adopt(_ served: [Int: RecordTap.Ownership], now: UInt64) async throws {
        let isMember = backup.store.identity.role == .member
        func epoch(_ own: RecordTap.Ownership) -> UInt64 { isMember ? own.epoch.rawValue : 0 }
        for (partition, entry) in entries where served[partition].map(epoch) != entry.epoch {
            entries[partition] = nil
            ended[partition] = entry
            needsGeneration = true
        }
        let new = served.filter { entries[$0.key] == nil }
        guard !new.isEmpty else { return }
        let progress = try await timeline.progress(of: Set(new.keys))
        lastTime = max(lastTime, progress.time)
        needsGeneration = true
        for (partition, own) in new {
            // A log that was empty needs no copy, because its records alone restore it.
            let emptyBase = own.wasEmpty ? Generation.Base(time: now) : nil
            let unshipped = Generation.Entry(epoch: 0, base: emptyBase, position: 0, hash: 0, completeAt: 0)
            var entry = progress.entries[partition] ?? unshipped
            entry.epoch = epoch(own)
            if entry.base == nil { entry.beginGap(resumingAfter: own.commitPosition, isFork: false) }
            entries[partition] = entry
        }
    }

    /// Queues the next segment for upload, preceded by a new generation file if one is needed.
    /// - Returns: Whether the segment is full.
    private mutating func queueSegment(
        _ served: [Int: RecordTap.Ownership], clock: ContinuousBackup.Reading
    ) async throws -> Bool {
        let batch = try await collectRecords(of: served)
        lastTime = max(lastTime, clock.now)
        // A generation lists the positions before its first segment, so the entries advance afterward.
        try queueGeneration(clock: clock)
        advanceEntries(past: batch, served: served, now: clock.now)

        guard let generation, let start = batch.runs.values.map({ $0[0].time }).min() else { return false }
        var next = segment
        next.batches = Array(batch.runs.values)
        next.completeAt = entries.values.map(\.completeAt).min() ?? 0
        let name = Segment.Name(generation: generation.name, sequence: sequence, start: start, end: lastTime)
        uploads.append((timeline.file(name), next.encoded(), name))
        sequence += 1
        bytesSinceBases += Self.segmentBytes - batch.room
        return batch.room <= 0
    }

    /// Reads the unshipped records, starting with the partition that is furthest behind. Begins a gap for
    /// each partition whose log does not continue the shipped records.
    private mutating func collectRecords(of served: [Int: RecordTap.Ownership]) async throws -> Batch {
        var batch = Batch()
        var gaps = 0
        for (partition, entry) in entries.sorted(by: { $0.value.completeAt < $1.value.completeAt }) {
            guard batch.room > 0 else { break }
            guard let own = served[partition], own.commitPosition.rawValue != entry.position else { continue }
            let run = await records(
                of: partition, after: entry.position, through: own.commitPosition, room: &batch.room)
            if let first = run.first, entry.hash == nil || entry.hash == first.previousHash {
                batch.runs[partition] = run
            } else if backup.tap.ownership(of: partition)?.epoch == own.epoch {
                // The node still owns the partition, so its log was either trimmed or has diverged.
                let isFork = !run.isEmpty || own.commitPosition.rawValue < entry.position
                ended[partition] = entry
                entries[partition]?.beginGap(resumingAfter: own.commitPosition, isFork: isFork)
                needsGeneration = true
                gaps += 1
            }
        }
        // Stop here during shutdown. A closing store returns no records, which would be misreported as a gap.
        try Task.checkCancellation()
        if gaps > 0 { backup.didFindGap("the journal cannot continue \(gaps) partitions") }
        return batch
    }

    /// Counts the records of `batch` as shipped.
    private mutating func advanceEntries(past batch: Batch, served: [Int: RecordTap.Ownership], now: UInt64) {
        for (partition, var entry) in entries {
            if let last = batch.runs[partition]?.last {
                entry.position = last.position.rawValue
                entry.hash = last.hash
                segment.logEnds[partition] = (last.position.rawValue, last.hash)
                entry.completeAt = max(entry.completeAt, last.time)
                lastTime = max(lastTime, last.time)
            }
            // Discard buffered records that were already read from the journal or skipped by a gap.
            _ = backup.tap.take(partition, after: entry.position, through: .zero)
            if entry.position == served[partition]?.commitPosition.rawValue { entry.completeAt = now }
            entries[partition] = entry
        }
    }

    /// Returns the consecutive records after `position`, from memory or from the journal. Subtracts their
    /// size from `room`, and stops when `room` is used up.
    private func records(
        of partition: Int, after position: UInt64, through end: LogPosition, room: inout Int
    ) async -> [SealedRecord] {
        var run = [SealedRecord]()
        var last = LogPosition(rawValue: position)
        let id = PartitionID(partition)
        while last < end, room > 0 {
            var next = backup.tap.take(partition, after: last.rawValue, through: end)
            if next.isEmpty {
                // Keep each read small, because the journal thread cannot commit while it reads.
                let read: [LogRecord]? = await withCheckedContinuation { continuation in
                    backup.store.readLog(of: id, after: last, bytesMax: 256 << 10) {
                        continuation.resume(returning: $0)
                    }
                }
                next = (read ?? []).map { SealedRecord($0, in: id) }.filter { $0.position <= end }
            }
            guard next.first?.position == last.next, let newest = next.last else { break }
            room -= next.reduce(0) { $0 + $1.bytes.count }
            last = newest.position
            if run.isEmpty {
                run = next
            } else {
                run += next
            }
        }
        return run
    }

    /// Starts a generation and queues its file, if anything that a generation records has changed.
    private mutating func queueGeneration(clock: ContinuousBackup.Reading) throws {
        let identity = backup.store.identity
        let (manifest, mapVersion) = backup.manifest()
        var next = Generation(manifest: manifest, version: identity.markedVersion?.rawValue, entries: entries)
        if next.hasHeartbeats {
            next.ended = ended
            next.mapVersion = mapVersion
            next.clock = Generation.Clock(processStart: backup.startedAt, systemTime: clock.system)
            // Record each step of the system clock, so that a restore can convert its times (D68).
            if !entries.isEmpty, hasSystemClockJumped(clock) { needsGeneration = true }
        }
        if !entries.isEmpty, hasMetadataChanged(in: next) {
            needsGeneration = true
        }
        guard needsGeneration else { return }
        lastTime += 1
        let name = Generation.Name(time: lastTime, node: identity.node.rawValue)
        uploads.append((timeline.file(name), Array(try JSONEncoder().encode(next)), nil))
        ended = [:]
        generationClock = clock
        // Make a heartbeat overdue, so that the current round announces the generation.
        nextHeartbeat = .now - .seconds(3_600)
        generation = (name, next)
        needsGeneration = false
        segment = Segment()
        sequence = 0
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

    /// Starts a round for the partitions whose base backups are missing, damaged or old.
    private mutating func startBaseBackups(now: UInt64, _ tasks: inout DiscardingTaskGroup) {
        guard baseRound == nil, basesDue <= .now else { return }
        let interval = UInt64(backup.settings.baseInterval.wholeMicroseconds)
        func age(_ entry: Generation.Entry) -> UInt64 { now - min(now, entry.base?.time ?? now) }
        // Take base backups early if the log has grown large, to limit how much a restore must replay.
        let baseBytes = entries.values.compactMap(\.base?.part?.bytes).reduce(0, +)
        let hasManyRecordsToReplay = bytesSinceBases > max(1 << 30, baseBytes)
        let isDue = entries.values.contains { entry in
            let basePosition = entry.base?.position ?? 0
            return entry.position > basePosition && age(entry) >= interval
        }
        let repair = backup.takeRepair()
        if repair != nil { needsGeneration = true }
        let damaged = repair?.partitions ?? []
        let selected = entries.filter { partition, entry in
            if entry.base == nil || damaged.contains(partition) || hasManyRecordsToReplay { return true }
            // Include partitions that will be due soon, so that they share one round and one generation.
            return isDue && age(entry) >= interval / 2
        }
        guard !selected.isEmpty else { return }
        if hasManyRecordsToReplay || isDue { bytesSinceBases = 0 }
        let round = BaseBackupRound(backup)
        baseRound = round
        basesDue = .now + .seconds(60)
        tasks.addTask { await round.run(selected, replacing: repair?.files ?? []) }
    }

    /// Adds finished base backups to the entries, when their round ends and each minute until then.
    private mutating func collectBaseBackups() {
        guard let baseRound else { return }
        // Read the result first, so that no base backup can finish after the last collection.
        let succeeded = baseRound.succeeded
        guard succeeded != nil || basesDue <= .now else { return }
        for (partition, new) in baseRound.takeFinished() {
            // A copy from before a change of ownership or a new gap does not belong to the current chain.
            guard var entry = entries[partition], entry.epoch == new.epoch, entry.gap == new.gap else {
                continue
            }
            entry.base = new.base
            if entry.position == new.base?.position { entry.hash = new.base?.hash }
            entries[partition] = entry
            needsGeneration = true
        }
        basesDue = .now + .seconds(60)
        guard let succeeded else { return }
        baseFailures = succeeded ? 0 : min(baseFailures + 1, 8)
        let backoffFactor = (1 << baseFailures) - 1
        basesDue = .now + backup.settings.uploadInterval * backoffFactor
        self.baseRound = nil
    }
}
