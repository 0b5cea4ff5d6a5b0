import ApusBase
import ApusReplicationCore
import Foundation
import Synchronization

/// Runs the journal thread, which performs group commits: entries appended during one sync go into the next
/// row. Any thread may append or request a read. Simulations call `step()` instead of starting the thread.
final class JournalWriter: Sendable {
    fileprivate struct WorkQueue {
        var entries: [JournalEntry] = []
        /// For each queued batch of replica writes, its ID and its end index in `entries`.
        var batches: [(batch: UInt64, end: Int)] = []
        /// The last position appended, by partition.
        var endPositions: [LogPosition]
        var reads: [ReadRequest] = []
        var retainedReads: [RetainedRead] = []
        /// The last ended epoch of each partition that a single node has stopped serving.
        var endedEpochs: [PartitionID: Epoch]?
        /// When `entries` must be committed, or nil if any queued work cannot wait.
        var deferredUntil: ContinuousClock.Instant?
        /// Whether the writer has stopped and serves no more reads.
        var isStopped = false
        var isAsleep = false
        var isClosing = false
    }

    /// A read request. It is queued because only the journal thread may access the journal.
    struct ReadRequest: Sendable {
        var partition: PartitionID
        var position: LogPosition
        var bytesMax: Int
        var reply: @Sendable ([LogRecord]?) -> Void
        /// Whether the result starts after the last deleted or unreadable record, provided that a checkpoint
        /// includes that record or the state store is damaged.
        var skipsLostRecords: Bool = false
    }

    fileprivate struct RetainedRead: Sendable {
        var start: DurableMark
        var reply: @Sendable (Result<[LogRecord], StoreError>) -> Void
    }

    private let workQueue: Mutex<WorkQueue>
    /// State that only the journal thread, or the caller of `step()`, accesses.
    private struct ThreadState {
        var writer: JournalRows
        /// Entries taken from the work queue. Those before `nextIndex` are committed.
        var dequeuedEntries: [JournalEntry] = []
        var nextIndex = 0
        /// For each dequeued batch of replica writes, its ID and its end index in `dequeuedEntries`.
        var batches: [(batch: UInt64, end: Int)] = []
        var lastDurableBatch: UInt64 = 0
        var onCommit: (@Sendable (GroupCommit) -> Void)?
    }
    private let threadState: Mutex<ThreadState?>
    private let applier: Applier
    private let failureLatch: FailureLatch
    let toleratedDamage: Mutex<String?>
    private let isPollingEnabled: Bool
    private let wakeSignal = WakeSignal()
    private let exitSemaphore = DispatchSemaphore(value: 0)

    init(
        writer: sending JournalRows, ends: [LogPosition], applier: Applier,
        failureLatch: FailureLatch, polls: Bool
    ) {
        self.isPollingEnabled = polls
        toleratedDamage = Mutex(writer.initialDamage)
        threadState = Mutex(ThreadState(writer: writer))
        workQueue = Mutex(WorkQueue(endPositions: ends))
        self.applier = applier
        self.failureLatch = failureLatch
    }

    /// Queues the records. Never waits for the disk.
    /// - Parameter delay: How long the records may wait to share the commit of later records.
    func append(_ records: [SealedRecord], deferringUpTo delay: Duration? = nil) {
        applier.addBacklog(records.reduce(0) { $0 + $1.bytes.count })
        let mustWake = workQueue.withLock { workQueue in
            workQueue.limitDeferral(to: delay)
            if let ended = workQueue.endedEpochs {
                let droppedBytes: Int = workQueue.add(records, after: ended)
                applier.addBacklog(-droppedBytes)
            } else {
                for record in records { workQueue.add(record) }
            }
            defer { workQueue.isAsleep = false }
            return workQueue.isAsleep
        }
        if mustWake { wakeSignal.signal() }
    }

    /// Ends the wait of any deferred records.
    func commitDeferred() {
        let hasDeferredRecords: Bool = workQueue.withLock { $0.deferredUntil != nil }
        if hasDeferredRecords { append([]) }
    }

    /// Makes `append` drop a partition's records of this and earlier epochs from now on.
    func endEpoch(_ epoch: Epoch, of partition: PartitionID) {
        workQueue.withLock { workQueue in
            var ended: [PartitionID: Epoch] = workQueue.endedEpochs ?? [:]
            ended[partition] = epoch
            workQueue.endedEpochs = ended
        }
    }

    func appendedPosition(of partition: PartitionID) -> LogPosition {
        workQueue.withLock { $0.endPositions[Int(partition.rawValue)] }
    }

    /// Queues one batch of replica writes, and returns whether the caller must call `wake()`.
    func enqueue(_ entries: [JournalEntry], batch: UInt64) -> Bool {
        var bytes = 0
        for entry in entries {
            switch entry {
            case .record(let record):
                bytes += record.bytes.count
            case .control(let control):
                guard case .truncate(let position) = control.kind else { continue }
                // Notify the applier of the truncation now. Otherwise, the caller could commit a later
                // position first, and the applier would apply the records that are being removed.
                applier.expectTruncation(control.partition, after: position)
            }
        }
        applier.addBacklog(bytes)
        return workQueue.withLock { workQueue in
            for entry in entries {
                switch entry {
                case .record(let record): workQueue.add(record)
                case .control(let control): workQueue.add(control)
                }
            }
            workQueue.batches.append((batch, workQueue.entries.count))
            defer { workQueue.isAsleep = false }
            return workQueue.isAsleep
        }
    }

    func wake() { wakeSignal.signal() }

    /// Queues a reset of a partition's log, after all entries appended so far.
    /// - Returns: false if the writer has stopped.
    func append(_ reset: ControlEntry) -> Bool { enqueueUnlessStopped { $0.add(reset) } }

    /// Queues a read. The journal thread performs it between two commits and calls its `reply`.
    func read(_ read: ReadRequest) { if !enqueueUnlessStopped({ $0.reads.append(read) }) { read.reply(nil) } }

    /// Queues a read of all retained records after `start`. It needs no index, and an error does not stop the
    /// store. `reply` is not called if the writer stops.
    func readRetained(
        after start: DurableMark, reply: @escaping @Sendable (Result<[LogRecord], StoreError>) -> Void
    ) {
        _ = enqueueUnlessStopped { $0.retainedReads.append(RetainedRead(start: start, reply: reply)) }
    }

    private func enqueueUnlessStopped(_ add: (inout WorkQueue) -> Void) -> Bool {
        let (mustWake, isEnded) = workQueue.withLock { workQueue in
            if workQueue.isStopped { return (false, true) }
            workQueue.deferredUntil = nil
            add(&workQueue)
            defer { workQueue.isAsleep = false }
            return (workQueue.isAsleep, false)
        }
        if mustWake { wakeSignal.signal() }
        return !isEnded
    }

    /// Completes all pending reads with nil.
    private func cancelReads() {
        let reads = workQueue.withLock { workQueue in
            defer { workQueue.reads = [] }
            workQueue.isStopped = true
            return workQueue.reads
        }
        for read in reads { read.reply(nil) }
    }

    /// The number of group commits since the store was opened.
    let commits = Atomic<UInt64>(0)
    /// The total duration of all group commits.
    let commitNanoseconds = Atomic<UInt64>(0)
    /// The total size of all committed records.
    let committedBytes = Atomic<UInt64>(0)

    func setOnCommit(_ onCommit: @escaping @Sendable (GroupCommit) -> Void) {
        threadState.withLock { $0?.onCommit = onCommit }
    }

    func start() { Thread.detach(named: "apus.journal") { [self] in run() } }

    /// Stops the thread once all appended entries are committed.
    func requestStop() {
        workQueue.withLock { $0.isClosing = true }
        wakeSignal.signal()
    }

    func waitForExit() { exitSemaphore.wait() }

    /// The thread's main loop. `waitForExit` returns when it exits.
    func run() {
        defer { exitSemaphore.signal() }
        var polling = isPollingEnabled ? SpinWaiter(limit: .microseconds(100)) : nil
        while true {
            switch step() {
            case .worked: continue
            case .idle(let wait):
                polling?.wait { workQueue.withLock { !$0.isAsleep } }
                wakeSignal.wait(atMost: wait)
            case .ended: return
            }
        }
    }

    enum StepResult {
        case worked
        /// No work is pending. Call `step()` again when work is queued, or after the given delay if it is not
        /// nil.
        case idle(Duration?)
        case ended
    }

    /// Performs one unit of work: a read, a group commit, or idle maintenance.
    func step() -> StepResult {
        let step = threadState.withLock { work -> StepResult in
            guard work != nil, failureLatch.error == nil else { return .ended }
            do throws(StoreError) {
                return try self.step(&work!)
            } catch {
                failureLatch.fail(error)
                return .ended
            }
        }
        if case .ended = step { cancelReads() }
        return step
    }

    private func step(_ work: inout ThreadState) throws(StoreError) -> StepResult {
        if work.nextIndex < work.dequeuedEntries.count {
            try commit(&work)
            return .worked
        }
        work.dequeuedEntries.removeAll(keepingCapacity: work.dequeuedEntries.capacity < 65_536)
        work.nextIndex = 0
        let deferral: Duration? = workQueue.withLock { $0.sleepIfDeferred() }
        if let deferral { return .idle(deferral) }
        let (isClosing, read, retainedRead) = workQueue.withLock { workQueue in
            workQueue.deferredUntil = nil
            swap(&workQueue.entries, &work.dequeuedEntries)
            work.batches = workQueue.batches
            workQueue.batches.removeAll()
            let read = workQueue.reads.isEmpty ? nil : workQueue.reads.removeFirst()
            let retainedRead: RetainedRead? = read == nil ? workQueue.retainedReads.popLast() : nil
            workQueue.isAsleep = work.dequeuedEntries.isEmpty && read == nil && retainedRead == nil
            return (workQueue.isClosing, read, retainedRead)
        }
        if let retainedRead {
            serve(retainedRead, work.writer)
            return .worked
        }
        // Serve only one read per step, so that a queue of reads does not delay the next commit.
        if let read {
            try serveRead(read, &work.writer)
            return .worked
        }
        if !work.dequeuedEntries.isEmpty {
            try commit(&work)
            return .worked
        }
        if isClosing { return .ended }
        if try work.writer.performMaintenance() { return .worked }
        return .idle(work.writer.maintenanceInterval)
    }

    private func commit(_ work: inout ThreadState) throws(StoreError) {
        let start = work.nextIndex
        let begun = DispatchTime.now().uptimeNanoseconds
        let (end, marks) = try work.writer.commit(work.dequeuedEntries, from: start)
        work.nextIndex = end
        commits.add(1, ordering: .relaxed)
        var bytes = 0
        for case .record(let record) in work.dequeuedEntries[start..<end] { bytes += record.bytes.count }
        committedBytes.add(UInt64(bytes), ordering: .relaxed)
        commitNanoseconds.add(DispatchTime.now().uptimeNanoseconds - begun, ordering: .relaxed)
        applier.add(work.dequeuedEntries[start..<end], marks: marks)
        work.lastDurableBatch = work.batches.last { $0.end <= end }?.batch ?? work.lastDurableBatch
        work.onCommit?(GroupCommit(marks: marks, batch: work.lastDurableBatch))
        try work.writer.performMaintenance()
    }

    private func serveRead(_ read: ReadRequest, _ writer: inout JournalRows) throws(StoreError) {
        do throws(StoreError) {
            if read.skipsLostRecords {
                read.reply(try writer.remainingRecords(of: read.partition))
            } else {
                read.reply(
                    try writer.records(of: read.partition, after: read.position, bytesMax: read.bytesMax))
            }
        } catch {
            // Every read must get a reply, even if the error stops the store.
            defer { read.reply(nil) }
            let detail = try writer.tolerate(error)
            toleratedDamage.withLock { $0 = detail }
        }
    }

    private func serve(_ read: RetainedRead, _ writer: JournalRows) {
        do throws(StoreError) {
            read.reply(.success(try writer.records(after: read.start, in: writer.retention.groups)))
        } catch {
            read.reply(.failure(error))
        }
    }

    /// Syncs the witness and closes the journal. Call after the thread has ended.
    func close(emptyingLog: Bool) throws(StoreError) {
        try threadState.withLock { (work) throws(StoreError) in
            defer { work = nil }
            try work?.writer.syncWitness()
            if failureLatch.error == nil { work?.writer.writeSummary() }
            // After a failure, the log still has its commits.
            if emptyingLog { try? work?.writer.journal.truncateWAL() }
        }
    }

    /// Simulates a crash: releases the files without invoking any callback.
    func abandon() {
        threadState.withLock { $0 = nil }
        workQueue.withLock { workQueue in
            workQueue.isStopped = true
            workQueue.reads = []
            workQueue.entries = []
        }
    }
}

extension JournalWriter.WorkQueue {
    /// Prepares for records that may wait for `delay`, if it is not nil. They never postpone earlier work.
    fileprivate mutating func limitDeferral(to delay: Duration?) {
        guard let delay else {
            deferredUntil = nil
            return
        }
        if entries.isEmpty, reads.isEmpty, retainedReads.isEmpty { deferredUntil = .now + delay }
    }

    /// If all queued work can still wait, marks the thread as asleep and returns the remaining time.
    fileprivate mutating func sleepIfDeferred() -> Duration? {
        guard let deferredUntil, !isClosing else { return nil }
        let remaining: Duration = deferredUntil - .now
        guard remaining > .zero else { return nil }
        isAsleep = true
        return remaining
    }

    /// Adds the records of later epochs, and returns the size of the others.
    fileprivate mutating func add(_ records: [SealedRecord], after ended: [PartitionID: Epoch]) -> Int {
        var droppedBytes: Int = 0
        for record in records {
            if let epoch = ended[record.partition], record.epoch <= epoch {
                droppedBytes += record.bytes.count
            } else {
                add(record)
            }
        }
        return droppedBytes
    }

    fileprivate mutating func add(_ record: SealedRecord) {
        let index = Int(record.partition.rawValue)
        // Fail fast on a gap or duplicate, which would otherwise surface as corruption at the next start
        // (D17).
        precondition(
            record.position == endPositions[index].next,
            """
            record \(record.position.rawValue) of partition \(index) appended after record \
            \(endPositions[index].rawValue)
            """)
        endPositions[index] = record.position
        entries.append(.record(record))
    }

    fileprivate mutating func add(_ control: ControlEntry) {
        if case .truncate(let position) = control.kind {
            let index = Int(control.partition.rawValue)
            // Truncating beyond the end of the log would make recovery report the journal as corrupt.
            precondition(
                position <= endPositions[index],
                """
                partition \(index) truncated after record \(position.rawValue) of \
                \(endPositions[index].rawValue)
                """
            )
            endPositions[index] = position
        }
        if case .reset(let reset) = control.kind {
            endPositions[Int(control.partition.rawValue)] = reset.mark.position
        }
        entries.append(.control(control))
    }
}
