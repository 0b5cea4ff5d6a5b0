import ApusBase
import ApusReplicationCore
import Synchronization

/// Returns damaged state stores to service if they are readable again (D220). The applier advances it in
/// short steps.
///
/// An attempt reopens the file, verifies all its pages, and applies the missing records from the journal.
/// This ends the outage after a passing read error, and after damage to a write-ahead log.
struct DamageRecovery {
    private static let retryDelayMin: Duration = .milliseconds(250)
    static let retryDelayMax: Duration = .seconds(16)
    /// How long after a recovery new damage continues the previous delays.
    private static let relapsePeriod: Duration = .seconds(300)
    /// How long a member waits for a snapshot before it retries a store that would need a restart.
    private static let snapshotWait: Duration = .seconds(30)
    private static let pollInterval: Duration = .milliseconds(10)
    private static let pagesPerStep: Int = 1_024
    private static let recordsPerStep: Int = 1_024

    /// Receives the journal thread's reply.
    private final class JournalRead: Sendable {
        let result: Mutex<Result<[LogRecord], StoreError>?> = Mutex(nil)
    }

    private enum Stage {
        case opening
        case verifying
        /// Comparing the state store's position with the applier's.
        case catchingUp
        case reading(JournalRead, through: LogPosition, since: Duration)
        case replaying(ArraySlice<SealedRecord>)
        case needsRestart
        case recovered
    }

    private struct Attempt {
        var stage: Stage = .opening
        var dueTime: Duration
        var retryDelay: Duration
        /// A retry continues at the pages that failed, so lasting damage costs few reads.
        var nextPage: Int = 0
    }

    /// Weak, because the journal writer owns the applier.
    weak var journal: JournalWriter?
    private let isReplicated: Bool
    private let mayRequestRestart: Bool
    private let clock: @Sendable () -> Duration
    private var attempts: [PartitionID: Attempt] = [:]
    private var lastRecoveries: [PartitionID: (time: Duration, retryDelay: Duration)] = [:]

    init(_ configuration: StoreConfiguration) {
        isReplicated = configuration.isReplicated
        mayRequestRestart = configuration.mayRequestRestart
        clock = configuration.clock
    }

    var nextStepTime: Duration? { attempts.values.map(\.dueTime).min() }

    /// Performs the step that is due first, if any.
    /// - Throws: if the process must restart to use a state store again.
    mutating func advance(_ applier: Applier) throws(StoreError) {
        let stores: StateStoreSet = applier.storeSet
        guard !stores.damage.isEmpty || !attempts.isEmpty else { return }
        let start: Duration = clock()
        let candidates: Set<PartitionID> = stores.damage.acknowledgedPartitions.filter { partition in
            let store: StateStore = stores[Int(partition.rawValue)]
            guard store.mayRecover, !applier.isReceivingSnapshot(partition) else { return false }
            return mayRequestRestart || !store.isUnknownToJournal
        }
        attempts = attempts.filter { candidates.contains($0.key) }
        for partition in candidates where attempts[partition] == nil {
            attempts[partition] = firstAttempt(for: stores[Int(partition.rawValue)], at: start)
        }
        let next = attempts.min { ($0.value.dueTime, $0.key) < ($1.value.dueTime, $1.key) }
        guard let partition = next?.key, var attempt = next?.value, attempt.dueTime <= start else { return }
        let store: StateStore = stores[Int(partition.rawValue)]
        defer { stores.closeIdle() }
        do throws(StoreError) {
            attempt.stage = try step(&attempt, store, applier)
            attempt.dueTime = clock() + Self.pollInterval
        } catch {
            var workStart: Duration = start
            if case .reading(_, _, let since) = attempt.stage { workStart = since }
            attempt.stage = .opening
            attempt.retryDelay = min(attempt.retryDelay * 2, Self.retryDelayMax)
            // A failing disk can take seconds for one read, during which the other partitions wait.
            let end: Duration = clock()
            attempt.dueTime = end + max(attempt.retryDelay, (end - workStart) * 10)
        }
        switch attempt.stage {
        case .recovered:
            attempts[partition] = nil
            lastRecoveries[partition] = (start, attempt.retryDelay)
        case .needsRestart:
            throw .io(
                operation: "reading at startup", path: store.path,
                reason: "the file is readable again, and the node must restart to use it")
        default: attempts[partition] = attempt
        }
    }

    private func firstAttempt(for store: StateStore, at now: Duration) -> Attempt {
        var delay: Duration = Self.retryDelayMin
        if let last = lastRecoveries[store.partition], now - last.time < Self.relapsePeriod {
            delay = min(last.retryDelay * 2, Self.retryDelayMax)
        }
        let prefersSnapshot: Bool = isReplicated && store.isUnknownToJournal
        return Attempt(dueTime: now + (prefersSnapshot ? Self.snapshotWait : delay), retryDelay: delay)
    }

    /// Returns the next stage.
    private func step(
        _ attempt: inout Attempt, _ store: StateStore, _ applier: Applier
    ) throws(StoreError) -> Stage {
        switch attempt.stage {
        case .opening:
            try store.beginRecovery(applied: applier.appliedPosition(store.partition))
            return .verifying
        case .verifying: return try verify(store, from: &attempt.nextPage)
        case .catchingUp: return try catchUp(store, applier)
        case .reading(let read, let target, _):
            guard let result = read.result.withLock({ $0 }) else { return attempt.stage }
            let records: [SealedRecord] = try result.get().map { SealedRecord($0, in: store.partition) }
            let missing: ArraySlice<SealedRecord> = records.prefix { $0.position <= target }
            try requireChain(missing, through: target, continuing: store)
            _ = try store.withRecoveringFile { (file) throws(StoreError) in
                try file.checkpoint(emptying: true)
            }
            return .replaying(missing)
        case .replaying(let records):
            let version: FormatVersion? = applier.storeSet.markedVersion
            try store.withRecoveringFile { (file) throws(StoreError) in
                if let version { try file.raiseVersion(to: Int(version.rawValue)) }
                try file.apply(Array(records.prefix(Self.recordsPerStep)))
            }
            let rest: ArraySlice<SealedRecord> = records.dropFirst(Self.recordsPerStep)
            return rest.isEmpty ? .catchingUp : .replaying(rest)
        case .needsRestart, .recovered: return attempt.stage
        }
    }

    private func verify(_ store: StateStore, from nextPage: inout Int) throws(StoreError) -> Stage {
        let pages: Range<Int> = nextPage..<nextPage + Self.pagesPerStep
        let pageCount: Int = try store.withRecoveringFile { (file) throws(StoreError) in
            try file.verifyPages(pages)
        }
        if pageCount > pages.upperBound {
            nextPage = pages.upperBound
            return .verifying
        }
        guard store.isUnknownToJournal else { return .catchingUp }
        // Repeat the check of the next start, so that lasting damage cannot cause a restart.
        try store.withRecoveringFile { (file) throws(StoreError) in try file.checkIntegrity() }
        return .needsRestart
    }

    private func catchUp(_ store: StateStore, _ applier: Applier) throws(StoreError) -> Stage {
        guard let journal else { throw .closed }
        let target: LogPosition = applier.skipCommittedRecords(of: store.partition)
        // A single node begins its next epoch after the last applied record.
        guard isReplicated || target == journal.appendedPosition(of: store.partition) else {
            return .catchingUp
        }
        let applied: LogPosition = try store.withRecoveringFile { $0.appliedEnd.position }
        if applied == target {
            try store.finishRecovery { applier.recordRecovery(of: store.partition, at: target) }
            return .recovered
        }
        let read = JournalRead()
        journal.readRetained(after: DurableMark(partition: store.partition, position: applied)) { result in
            read.result.withLock { $0 = result }
        }
        return .reading(read, through: target, since: clock())
    }

    /// Throws unless the records form a hash chain from the state store's last record to `target`.
    private func requireChain(
        _ records: ArraySlice<SealedRecord>, through target: LogPosition, continuing store: StateStore
    ) throws(StoreError) {
        try store.withRecoveringFile { (file) throws(StoreError) in
            let previousHashes: [UInt64] = [file.appliedEnd.hash] + records.dropLast().map(\.hash)
            guard records.map(\.previousHash) == previousHashes, records.last?.position == target else {
                throw store.damage(ChainVerifier.lossDetail(after: file.appliedEnd.position))
            }
        }
    }
}
