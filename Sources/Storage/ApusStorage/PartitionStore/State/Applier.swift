import ApusBase
import ApusReplicationCore
import CApusSupport
import DequeModule
import Foundation
import Synchronization

/// Runs the applier thread, which applies committed records to the state stores, checkpoints and verifies
/// them, and reclaims disk space. The journal thread supplies durable records, and any thread may report
/// commits.
///
/// Most records are applied in rounds, which run every `applyInterval`. Urgent partitions are applied
/// immediately.
final class Applier: Sendable {
    private struct Progress {
        var appliedPositions: [LogPosition]
        /// Each partition's last checkpointed position, which survives a power failure.
        var syncedPositions: [LogPosition]
        /// Partitions whose state store a snapshot is about to replace. Their `syncedPositions` are invalid.
        var resettingPartitions: Set<Int> = []
        var onApplied: (@Sendable ([DurableMark]) -> Void)?
    }

    private static let closesPerHeapTrim = 16
    /// How often a long round reports its progress, so that no partition waits for the syncs of later ones.
    private static let reportInterval: Duration = .milliseconds(5)
    /// A round normally applies only some partitions. If the unapplied records exceed this size, it
    /// applies all partitions, which bounds memory use and failover time.
    private static let deferredBytesMax = 16 << 20

    /// The record limit per transaction when disk space is low. It bounds the write-ahead log.
    static let lowDiskRecordsMax = 64

    let storeSet: StateStoreSet
    let disk: DiskGauge
    private let reclaimer: Mutex<SpaceReclaimer>
    private let queue: Mutex<ApplyQueue>
    private let progress: Mutex<Progress>
    private let backlog = Atomic<Int>(0)
    /// The value of `StateStoreUsage.clock` at the end of each recent round.
    private let usageClockHistory = Mutex<Deque<UInt64>>([])
    let clock: @Sendable () -> Duration
    let workers: ParallelWork
    private let cacheMissCount: @Sendable () -> Int
    private let wakeSignal = WakeSignal()
    private let exitSemaphore = DispatchSemaphore(value: 0)
    private let failureLatch: FailureLatch
    /// Keeps the data directory locked while the applier thread or the journal thread runs, even if the store
    /// is never closed.
    private let lock: DirectoryLock
    private let journalFiles: WatchedFiles
    private let templates: StateTemplates
    private let scan: Mutex<DamageScan>
    let scanPosition: ScanPositionFile
    private let recovery: Mutex<DamageRecovery>
    let digests: DigestRequests = DigestRequests()
    private let migrations: Mutex<MigrationSchedule> = Mutex(MigrationSchedule())
    private let incoming: IncomingSnapshots
    private let interval: Duration
    private let recordsMax: Int
    private let logBytesMax: Int
    private let heldLogBytesMax: Int

    init(
        tables: StateStoreSet, applied: [LogPosition], templates: StateTemplates, incoming: IncomingSnapshots,
        disk: DiskGauge, reclaimer: SpaceReclaimer, configuration: StoreConfiguration,
        failureLatch: FailureLatch, lock: DirectoryLock, journalFiles: WatchedFiles
    ) {
        self.journalFiles = journalFiles
        self.disk = disk
        self.reclaimer = Mutex(reclaimer)
        self.lock = lock
        self.storeSet = tables
        self.templates = templates
        self.incoming = incoming
        self.failureLatch = failureLatch
        scanPosition = ScanPositionFile(directory: configuration.directory, partitionCount: tables.count)
        scan = Mutex(DamageScan(resuming: scanPosition.current))
        recovery = Mutex(DamageRecovery(configuration))
        clock = configuration.clock
        workers = configuration.workers
        cacheMissCount = configuration.cacheMissCount
        interval = configuration.applyInterval
        recordsMax = configuration.applyRecordsMax
        logBytesMax = configuration.stateLogBytesMax
        heldLogBytesMax = configuration.pinnedStateLogBytesMax
        queue = Mutex(ApplyQueue(applied: applied, urgentBytes: configuration.applyBytesMax))
        let none = [LogPosition](repeating: .zero, count: tables.count)
        progress = Mutex(Progress(appliedPositions: applied, syncedPositions: none))
    }

    // MARK: Any thread

    var template: [UInt8] { templates.current }

    /// The total size of the records that are appended but not yet applied.
    var backlogBytes: Int { backlog.load(ordering: .relaxed) }
    func addBacklog(_ bytes: Int) { backlog.add(bytes, ordering: .relaxed) }

    func add(_ entries: ArraySlice<JournalEntry>, marks: [DurableMark]) {
        for case .control(let control) in entries {
            guard case .reset = control.kind else { continue }
            // Invalidate the checkpointed position now, so that journal trimming does not rely on the old
            // state store.
            progress.withLock { _ = $0.resettingPartitions.insert(Int(control.partition.rawValue)) }
        }
        let (isUrgent, truncatedBytes) = queue.withLock { $0.add(entries, marks: marks) }
        if truncatedBytes > 0 { backlog.subtract(truncatedBytes, ordering: .relaxed) }
        if isUrgent { wakeSignal.signal() }
    }

    /// Queues recovered records that are durable but not known to be committed.
    func enqueueRecovered(_ unapplied: [[SealedRecord]]) {
        for records in unapplied {
            addBacklog(records.reduce(0) { $0 + $1.bytes.count })
            add(records.map { .record($0) }[...], marks: [])
        }
    }

    func expectTruncation(_ partition: PartitionID, after position: LogPosition) {
        queue.withLock { $0.expectTruncation(partition, after: position) }
    }

    func commit(_ marks: [DurableMark]) {
        if queue.withLock({ $0.commit(marks) }) { wakeSignal.signal() }
    }

    func requestApply(_ partitions: [PartitionID]) {
        if queue.withLock({ $0.requestApply(partitions) }) { wakeSignal.signal() }
    }

    /// Requests that these partitions be applied and checkpointed soon.
    func requestCheckpoint(_ partitions: [PartitionID]) {
        queue.withLock { $0.requestCheckpoint(partitions) }
        wakeSignal.signal()
    }

    func appliedPosition(_ partition: PartitionID) -> LogPosition {
        progress.withLock { $0.appliedPositions[Int(partition.rawValue)] }
    }

    func readablePosition(_ partition: PartitionID) -> LogPosition {
        let applied = appliedPosition(partition)
        return queue.withLock { $0.readablePosition(Int(partition.rawValue), applied: applied) }
    }

    func committedPosition(_ partition: PartitionID) -> LogPosition {
        queue.withLock { $0.committedPosition(Int(partition.rawValue)) }
    }

    /// Calls `body` with a function that returns a partition's checkpointed position.
    func withSyncedPositions<Result: Sendable>(_ body: ((PartitionID) -> LogPosition) -> Result) -> Result {
        progress.withLock { progress in
            body {
                let index = Int($0.rawValue)
                if progress.resettingPartitions.contains(index) { return .zero }
                return progress.syncedPositions[index]
            }
        }
    }

    /// The checkpointed positions of the damaged partitions that no snapshot is about to replace.
    var damagedPositions: [DurableMark] {
        progress.withLock { progress in
            storeSet.damage.reasons.keys.sorted()
                .filter { !progress.resettingPartitions.contains(Int($0.rawValue)) }
                .map { DurableMark(partition: $0, position: progress.syncedPositions[Int($0.rawValue)]) }
        }
    }

    func setJournal(_ journal: JournalWriter) { recovery.withLock { $0.journal = journal } }

    func setOnApplied(_ notify: @escaping @Sendable ([DurableMark]) -> Void) {
        progress.withLock { $0.onApplied = notify }
    }

    // MARK: Applier thread

    func start() { Thread.detach(named: "apus.apply") { [self] in run() } }

    /// Stops the thread once all committed records are applied.
    func requestStop() {
        queue.withLock { $0.isClosing = true }
        wakeSignal.signal()
    }

    func waitForExit() { exitSemaphore.wait() }

    /// For this long after a round starts, the applier yields the CPU after each partition to favor request
    /// threads. The limit keeps the applier from starving when the CPUs are busy.
    private var yieldDurationMax: Duration { interval / 10 }

    /// Whether a round may apply only some partitions. False if the backlog is large, or if disk
    /// space is low and deletions must be applied promptly.
    private var mayDefer: Bool {
        backlogBytes <= Self.deferredBytesMax && !disk.isLow(backlogBytes: backlogBytes)
    }

    /// Runs the applier thread's main loop, and unblocks `waitForExit` when the loop ends.
    func run() {
        defer { exitSemaphore.signal() }
        var nextRound = clock() + interval
        var pacer = SweepPacer(interval: interval)
        while true {
            let now = clock()
            var selection = ApplyQueue.Selection.none
            let isRound: Bool = now >= nextRound
            if isRound {
                nextRound = now + interval
                if mayDefer {
                    pacer.beginRound(of: queue.withLock { $0.advanceSweep() }, at: now)
                } else {
                    selection = .all
                }
            }
            let swept: [PartitionID] = pacer.takeDue(at: now)
            queue.withLock { _ = $0.requestApply(swept) }
            switch step(selection, isRound: isRound, yieldsUntil: isRound ? now + yieldDurationMax : nil) {
            case .worked: continue
            case .idle:
                let next = min(
                    nextRound, pacer.nextDueTime ?? nextRound,
                    reclaimer.withLock { $0.nextStepTime } ?? nextRound,
                    migrations.withLock { $0.nextStepTime } ?? nextRound,
                    recovery.withLock { $0.nextStepTime } ?? nextRound)
                wakeSignal.wait(atMost: max(.zero, next - clock()))
            case .ended: return
            }
        }
    }

    enum StepResult {
        case worked
        case idle
        case ended
    }

    /// Applies the committed records of all urgent partitions and of the partitions in `selection`, and then
    /// reclaims disk space.
    func step(_ selection: ApplyQueue.Selection, isRound: Bool, yieldsUntil: Duration? = nil) -> StepResult {
        guard failureLatch.error == nil else { return .ended }
        let lostPath: String? = isRound ? journalFiles.firstLostPath() : nil
        let (due, isClosing) = queue.withLock { queue in
            // The state stores outlast a lost journal, so they receive all committed records.
            let isLastStep: Bool = queue.isClosing || lostPath != nil
            return (queue.takeDuePartitions(isLastStep ? .all : selection), queue.isClosing)
        }
        var apply = due.apply
        if isRound { disk.measure() }
        do throws(StoreError) {
            try runRound(apply: &apply, sync: due.sync, yieldsUntil: yieldsUntil)
            if !isClosing {
                if let lostPath { throw StoreError.damaged(what: lostPath, detail: WatchedFiles.lossDetail) }
                try reclaim(isRound: isRound)
                try addChecksums(isRound: isRound)
                try recovery.withLock { (recovery) throws(StoreError) in try recovery.advance(self) }
                if isRound { try advanceScan() }
            }
        } catch {
            failureLatch.fail(error)
            return .ended
        }
        if isClosing && apply.isEmpty { return .ended }
        if isRound {
            let closed = usageClockHistory.withLock { history in
                storeSet.closeUnused(&history) { yieldCPU(until: yieldsUntil) }
            }
            // Return the freed cache memory to the operating system after closing many state stores.
            if closed >= Self.closesPerHeapTrim { apus_allocator_trim() }
        }
        return apply.isEmpty ? .idle : .worked
    }

    private func yieldCPU(until deadline: Duration?) {
        if let deadline, clock() < deadline { sched_yield() }
    }

    /// Applies and checkpoints partitions. Postponed partitions are removed from `apply`.
    private func runRound(apply: inout [Int], sync: [Int], yieldsUntil: Duration?) throws(StoreError) {
        var reportTime = clock() + Self.reportInterval
        let sync = Set(sync)
        var marks: [DurableMark] = try installSnapshots(of: apply)
        let missCount: Int? = apply.count > 2 && workers.threadCount > 1 ? cacheMissCount() : nil
        var remaining: ArraySlice<Int> = apply[...]
        while let index = remaining.popFirst() {
            let isApplied: Bool = try visit(index, mustSync: sync.contains(index), &marks)
            if !isApplied { apply.removeAll { $0 == index } }
            if !marks.isEmpty, clock() >= reportTime {
                report(exchange(&marks, with: []))
                reportTime = clock() + Self.reportInterval
            }
            if let missCount, cacheMissCount() > missCount, !disk.isLow() { break }
            yieldCPU(until: yieldsUntil)
        }
        report(marks)
        guard !remaining.isEmpty else { return }
        let postponed: [Int] = try visitInParallel(Array(remaining), sync: sync)
        apply.removeAll(where: postponed.contains)
    }

    /// Applies the rest of a round that has missed the page cache. One thread would wait for each read in
    /// turn, and thereby limit the node's writes (D242).
    /// - Returns: the postponed partitions.
    private func visitInParallel(_ partitions: [Int], sync: Set<Int>) throws(StoreError) -> [Int] {
        let postponed: [Int?] = try workers.map(partitions) { [self] (index) throws(StoreError) in
            var marks: [DurableMark] = []
            let isApplied: Bool = try visit(index, mustSync: sync.contains(index), &marks)
            report(marks)
            return isApplied ? nil : index
        }
        return postponed.compactMap { $0 }
    }

    /// Performs a round's work on one partition, and returns false if it is postponed.
    private func visit(_ index: Int, mustSync: Bool, _ marks: inout [DurableMark]) throws(StoreError) -> Bool
    {
        do throws(StoreError) {
            let isApplied: Bool = try applyRecords(of: index, mustSync: mustSync, &marks)
            guard isApplied else {
                queue.withLock { $0.postpone(index) }
                return false
            }
        } catch {
            guard case .partitionDamaged = error else { throw error }
            // The records stay in the journal, but must not slow down the other partitions.
            skipCommittedRecords(of: PartitionID(index))
        }
        reclaimer.withLock { $0.recordChange(of: index) }
        storeSet.closeIdle()
        return true
    }

    private func report(_ marks: [DurableMark]) {
        if !marks.isEmpty { progress.withLock { $0.onApplied }?(marks) }
    }

    /// Applies one partition's committed records, and appends the new positions to `marks`.
    /// - Returns: false if another program, such as `sqlite3`, has locked the file.
    private func applyRecords(
        of index: Int, mustSync: Bool, _ marks: inout [DurableMark]
    ) throws(StoreError) -> Bool {
        guard try storeSet[index].tryLockFile() else { return false }
        var logBytes = 0
        let limit = disk.isLow() ? min(recordsMax, Self.lowDiskRecordsMax) : recordsMax
        while true {
            let countMax: Int = digests.isEmpty ? limit : min(limit, serveDigest(of: index))
            let records = queue.withLock { $0.take(index, recordsMax: countMax) }
            guard let last = records.last else { break }
            defer { removeBacklog(records) }
            if limit < recordsMax, logBytes > logBytesMax {
                _ = try storeSet[index].checkpoint(heldLogBytesMax: heldLogBytesMax)
            }
            logBytes = try storeSet[index].apply(Array(records), template: template)
            progress.withLock { $0.appliedPositions[index] = last.position }
            marks.append(DurableMark(partition: PartitionID(index), position: last.position))
        }
        if logBytes > logBytesMax || mustSync {
            let synced = try storeSet[index].checkpoint(heldLogBytesMax: heldLogBytesMax)
            progress.withLock { $0.syncedPositions[index] = synced }
            disk.measure()
        }
        return true
    }

    private func removeBacklog(_ records: ArraySlice<SealedRecord>) {
        backlog.subtract(records.reduce(0) { $0 + $1.bytes.count }, ordering: .relaxed)
    }

    private func serveDigest(of index: Int) -> Int {
        digests.serve(storeSet[index], at: appliedPosition(PartitionID(index)))
    }

    private func advanceScan() throws(StoreError) {
        try scan.withLock { (scan) throws(StoreError) in
            try scan.advance(storeSet)
            scanPosition.update(from: scan)
        }
        if scanPosition.isSaveDue { scanPosition.save() }
        requestApply(digests.endRound())
    }

    /// Discards the queued, committed records of a damaged partition.
    /// - Returns: the position after which the queue continues.
    @discardableResult
    func skipCommittedRecords(of partition: PartitionID) -> LogPosition {
        queue.withLock { queue in
            removeBacklog(queue.take(Int(partition.rawValue), recordsMax: .max))
            return queue.takenPosition(Int(partition.rawValue))
        }
    }

    func isReceivingSnapshot(_ partition: PartitionID) -> Bool { incoming.isInProgress(partition) }

    /// Records the position up to which a recovered state store is applied and checkpointed.
    func recordRecovery(of partition: PartitionID, at position: LogPosition) {
        progress.withLock { progress in
            progress.appliedPositions[Int(partition.rawValue)] = position
            progress.syncedPositions[Int(partition.rawValue)] = position
        }
    }

    /// Performs one migration step in the next state store without page checksums.
    private func addChecksums(isRound: Bool) throws(StoreError) {
        guard storeSet.usesChecksums else { return }
        try migrations.withLock { (schedule) throws(StoreError) in
            if isRound { schedule.beginRound(partitionCount: storeSet.count) }
            try schedule.advance(clock: clock) { (index) throws(StoreError) in
                defer { storeSet.closeIdle() }
                return try unlessDamaged { () throws(StoreError) in
                    try storeSet[index].addChecksums(template: template, disk)
                } ?? false
            }
        }
    }

    /// Performs one reclamation step in the next partition with reclaimable space.
    private func reclaim(isRound: Bool) throws(StoreError) {
        try reclaimer.withLock { (reclaimer) throws(StoreError) in
            if isRound { reclaimer.beginRound(isDiskLow: disk.isLow()) }
            guard let due = reclaimer.nextStepTime, due <= clock() else { return }
            while let index = reclaimer.next() {
                let start = clock()
                let result = try unlessDamaged { () throws(StoreError) in
                    try storeSet[index].reclaim(disk, logBytesMax: logBytesMax)
                }
                storeSet.closeIdle()
                switch result {
                case .finished, nil: continue
                case .postponed: reclaimer.recordChange(of: index)
                case .worked:
                    disk.measure()
                    return reclaimer.didWork(on: index, from: start, to: clock())
                }
            }
        }
    }

    /// Installs the snapshots of those `partitions` whose `LogReset` entry is durable in the journal. No
    /// snapshot is reported, and no record is applied to it, before all of them are synced (D79).
    /// - Returns: the positions of the installed snapshots.
    private func installSnapshots(of partitions: [Int]) throws(StoreError) -> [DurableMark] {
        let resets: [(index: Int, reset: LogReset)] = queue.withLock { queue in
            partitions.compactMap { index in queue.pendingReset(index).map { (index, $0) } }
        }
        guard !resets.isEmpty else { return [] }
        for (index, reset) in resets {
            try storeSet[index].replace(
                from: incoming, image: reset.imageID, isEmpty: reset.mark.position == .zero)
        }
        try incoming.syncMoves(of: resets.map { PartitionID($0.index) })
        for (index, reset) in resets { finishInstall(index, reset) }
        return resets.map { DurableMark(partition: PartitionID($0.index), position: $0.reset.mark.position) }
    }

    private func finishInstall(_ index: Int, _ reset: LogReset) {
        progress.withLock { progress in
            progress.appliedPositions[index] = reset.mark.position
            progress.syncedPositions[index] = reset.mark.position
            progress.resettingPartitions.remove(index)
        }
        queue.withLock { $0.endReset(index) }
        incoming.end(PartitionID(index), .success(()))
    }
}
