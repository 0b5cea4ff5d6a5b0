import ApusBase
import ApusReplicationCore
import ApusStorage
import Foundation

/// Uploads committed records in rounds, and schedules base backups. Used only by the background task of
/// `ContinuousBackup`.
struct Shipper {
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
        let isComplete = entries.values.allSatisfy { $0.base != nil }
        let oldest = min(now, entries.values.map(\.completeAt).min() ?? now)
        if isComplete { backup.didShip(isFull ? nil : served, asOf: start - .microseconds(now - oldest)) }
        if nextHeartbeat <= start || backup.awaitsHeartbeat {
            try await sendHeartbeat(at: now, isFinal: isFinal && isComplete && !isFull)
            nextHeartbeat = start + backup.settings.uploadInterval * 2.5
            backup.didSendHeartbeat(asOf: start)
        }
        return isFull
    }

    private func sendHeartbeat(at now: UInt64, isFinal: Bool) async throws {
        guard let (name, contents) = generation, contents.hasHeartbeats, isFinal || !entries.isEmpty else {
            return
        }
        let heartbeat = Heartbeat(
            time: now, generation: name.time, processStart: backup.startedAt,
            retention: UInt64(backup.settings.retention.wholeMicroseconds), isFinal: isFinal,
            marks: entries.mapValues(\.mark))
        try await timeline.write(
            Array(JSONEncoder().encode(heartbeat)), to: timeline.heartbeatFile(of: name.node))
    }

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
        if let name = generation?.name, !entries.isEmpty,
            try await timeline.store.read(timeline.file(name), range: 0..<1) == nil
        {
            backup.didFindGap("its files were deleted")
            reportDeletion(of: timeline.file(name))
            generation = nil
            entries = [:]
        }
        if generation == nil {
            try await timeline.store.create()
            try await timeline.store.requireMatchingKey()
        }
        if try await timeline.marker() == nil {
            // New base backups can replace the files of an emptied folder before any other check sees it.
            if generation != nil { reportDeletion(of: timeline.markerFile) }
            let first = try await timeline.generations().first?.time
            try await timeline.write(Timeline.Marker(startedAt: first ?? backup.clock().now))
        }
        nextFolderCheck = .now + backup.settings.uploadInterval * 30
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
            var entry =
                progress.entries[partition]
                ?? Generation.Entry(
                    epoch: 0, base: own.wasEmpty ? .init(time: now) : nil, position: 0, hash: 0, completeAt: 0
                )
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
        let now = clock.now
        var runs = [Int: [SealedRecord]]()
        var room = Self.segmentBytes
        var gaps = 0
        for (partition, entry) in entries.sorted(by: { $0.value.completeAt < $1.value.completeAt }) {
            guard let own = served[partition], own.commitPosition.rawValue != entry.position, room > 0 else {
                continue
            }
            let run = await records(
                of: partition, after: entry.position, through: own.commitPosition, room: &room)
            if let first = run.first, first.previousHash == entry.hash ?? first.previousHash {
                runs[partition] = run
            } else if backup.tap.ownership(of: partition)?.epoch == own.epoch {
                let isFork = !run.isEmpty || own.commitPosition.rawValue < entry.position
                ended[partition] = entry
                entries[partition]?.beginGap(resumingAfter: own.commitPosition, isFork: isFork)
                needsGeneration = true
                gaps = gaps + 1
            }
        }
        // Stop here during shutdown. A closing store returns no records, which would be misreported as a gap.
        try Task.checkCancellation()
        if gaps > 0 { backup.didFindGap("the journal cannot continue \(gaps) partitions") }
        lastTime = max(lastTime, now)
        try queueGeneration(clock: clock)
        for (partition, var entry) in entries {
            if let last = runs[partition]?.last {
                entry.position = last.position.rawValue
                entry.hash = last.hash
                segment.logEnds[partition] = (last.position.rawValue, last.hash)
                (entry.completeAt, lastTime) = (max(entry.completeAt, last.time), max(lastTime, last.time))
            }
            // Discard buffered records that were already read from the journal or skipped by a gap.
            _ = backup.tap.take(partition, after: entry.position, through: .zero)
            if entry.position == served[partition]?.commitPosition.rawValue { entry.completeAt = now }
            entries[partition] = entry
        }
        guard let generation, let start = runs.values.map({ $0[0].time }).min() else { return false }
        var next = segment
        (next.batches, next.completeAt) = (Array(runs.values), entries.values.map(\.completeAt).min() ?? 0)
        let name = Segment.Name(generation: generation.name, sequence: sequence, start: start, end: lastTime)
        uploads.append((timeline.file(name), next.encoded(), name))
        sequence += 1
        bytesSinceBases += Self.segmentBytes - room
        return room <= 0
    }

    /// Returns the consecutive records after `position`, from memory or from the journal. Subtracts their
    /// size from `room`, and stops when `room` is used up.
    private func records(
        of partition: Int, after position: UInt64, through end: LogPosition, room: inout Int
    ) async -> [SealedRecord] {
        var run = [SealedRecord]()
        var last = LogPosition(rawValue: position)
        var id = PartitionID(partition)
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
            if run.isEmpty { run = next } else { run += next }
        }
        return run
    }

    private mutating func queueGeneration(clock: ContinuousBackup.Reading) throws {
        let (identity, (manifest, mapVersion)) = (backup.store.identity, backup.manifest())
        var next = Generation(manifest: manifest, version: identity.markedVersion?.rawValue, entries: entries)
        if next.hasHeartbeats {
            next.ended = ended
            next.mapVersion = mapVersion
            next.clock = Generation.Clock(processStart: backup.startedAt, systemTime: clock.system)
            // Record each step of the system clock, so that a restore can convert its times (D68).
            let old = generationClock
            let expected = Generation.Clock.offset(
                Int64(old.system) - Int64(old.now), after: Int64(clock.now) - Int64(old.now))
            let step = (Int64(clock.system) - Int64(clock.now) - expected).magnitude
            if step > Generation.Clock.toleranceMicros, !entries.isEmpty { needsGeneration = true }
        }
        if let old = generation?.contents, !entries.isEmpty,
            old.version != next.version || old.manifest.accessTokens != next.manifest.accessTokens
                || old.manifest.settings != next.manifest.settings
        {
            needsGeneration = true
        }
        guard needsGeneration else { return }
        lastTime += 1
        let name = Generation.Name(time: lastTime, node: identity.node.rawValue)
        uploads.append((timeline.file(name), Array(try JSONEncoder().encode(next)), nil))
        ended = [:]
        generationClock = clock
        nextHeartbeat = .now - .seconds(3_600)
        generation = (name, next)
        needsGeneration = false
        segment = Segment()
        sequence = 0
    }

    // MARK: Base backups

    private mutating func startBaseBackups(now: UInt64, _ tasks: inout DiscardingTaskGroup) {
        guard baseRound == nil, basesDue <= .now else { return }
        let interval = UInt64(backup.settings.baseInterval.wholeMicroseconds)
        func age(_ entry: Generation.Entry) -> UInt64 { now - min(now, entry.base?.time ?? now) }
        // Take base backups early if the log has grown large, to limit how much a restore must replay.
        let hasManyRecordsToReplay =
            bytesSinceBases > max(1 << 30, entries.values.reduce(0) { $0 + ($1.base?.part?.bytes ?? 0) })
        let isDue = entries.values.contains { $0.position > $0.base?.position ?? 0 && age($0) >= interval }
        let repair = backup.takeRepair()
        if repair != nil { needsGeneration = true }
        let selected = entries.filter {
            $1.base == nil || repair?.partitions.contains($0) == true || hasManyRecordsToReplay
                || isDue && age($1) >= interval / 2
        }
        guard !selected.isEmpty else { return }
        if hasManyRecordsToReplay || isDue { bytesSinceBases = 0 }
        let round = BaseBackupRound(backup)
        baseRound = round
        basesDue = .now + .seconds(60)
        tasks.addTask { await round.run(selected, replacing: repair?.files ?? []) }
    }

    private mutating func collectBaseBackups() {
        let succeeded = baseRound?.succeeded
        guard let baseRound, succeeded != nil || basesDue <= .now else { return }
        for (partition, new) in baseRound.takeFinished() {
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
        (self.baseRound, basesDue) = (nil, .now + backup.settings.uploadInterval * ((1 << baseFailures) - 1))
    }
}
