#if SYSTEM_TIER
import ApusBase
import ApusReplicationCore
import FaultyDisk
import Synchronization

@testable import ApusStorage

/// A violation of one of the store's guarantees.
struct GuaranteeViolation: Error, CustomStringConvertible {
    var description: String
}

/// A seeded fault-injection harness that repeatedly opens a store on a faulty disk. It appends, commits,
/// truncates and transfers snapshots, and crashes at random points, including during a commit or recovery.
/// Each recovery must find all acknowledged data, and nothing that was not appended.
final class DiskHarness {
    /// Records the store's callbacks.
    final class CallbackRecorder: Sendable {
        enum StoreEvent {
            case commit(GroupCommit, isAfterFailure: Bool)
            case read(Int, after: LogPosition, [LogRecord]?)
            case installed(Int)
        }
        struct State {
            var storeEvents: [StoreEvent] = []
            var failure: StoreError?
        }
        private let state = Mutex(State())

        func commit(_ commit: GroupCommit) {
            state.withLock { $0.storeEvents.append(.commit(commit, isAfterFailure: $0.failure != nil)) }
        }
        func fail(_ error: StoreError) { state.withLock { $0.failure = error } }
        func read(_ partition: Int, after: LogPosition, _ records: [LogRecord]?) {
            state.withLock { $0.storeEvents.append(.read(partition, after: after, records)) }
        }
        func recordInstall(_ partition: Int) {
            state.withLock { $0.storeEvents.append(.installed(partition)) }
        }
        func takeEvents() -> [StoreEvent] {
            state.withLock { state in
                defer { state.storeEvents = [] }
                return state.storeEvents
            }
        }
        var failure: StoreError? { state.withLock { $0.failure } }
    }

    /// The store's simulated clock and randomness.
    final class World: Sendable {
        let now = Mutex(Duration.zero)
        let random: Mutex<SplitMix64>
        init(seed: UInt64) { random = Mutex(SplitMix64(seed: seed)) }
    }

    let seed: UInt64
    let disk = FaultyDisk()
    let world: World
    var random: SplitMix64
    var configuration: StoreConfiguration
    let partitions: Int
    var isReplicated: Bool { configuration.isReplicated }
    /// Whether the disk silently ignores syncs after the store's first restart.
    var ignoresSyncs = false
    /// Whether to erase the witness file (the last-commit marker) before flipping a bit. Only the write-ahead
    /// log's own checks can then detect the damage.
    var erasesWitness = false

    var store: PartitionStore?
    var callbacks = CallbackRecorder()
    /// The model of the durable logs: the entries recovered at the last start, plus those acknowledged since.
    var durableLogs: ModelLogs
    /// The entries that are appended but not yet acknowledged. `appendedLogs` contains `durableLogs` and
    /// these entries.
    var pendingEntries: [ModelEntry] = []
    var appendedLogs: ModelLogs
    /// The end index of each batch in `pendingEntries`.
    var batches: [(batch: UInt64, end: Int)] = []
    var nextBatch: UInt64 = 0
    var epochs: [UInt64]
    /// Partitions that are installing a snapshot and must not be appended to.
    var installingPartitions: Set<Int> = []
    var reader: SnapshotReader?
    var commitPositions: [LogPosition]
    /// The expected contents of each partition's state store at the position where it was last checked.
    var expectedStates: [ModelState]

    // Statistics.
    var stepCount = 0
    var incarnationCount = 0
    var crashCount = 0
    var faultCount = 0
    var bitFlipCount = 0
    var detectedDamageCount = 0
    var traceHash: UInt64 = 0
    var events: [String] = []
    var eventsMax = 60

    init(seed: UInt64) {
        self.seed = seed
        random = SplitMix64(seed: seed)
        world = World(seed: seed &+ 1)
        partitions = [1, 2, 4][Int.random(in: 0..<3, using: &random)]
        configuration = StoreConfiguration(directory: disk.root + "/data")
        configuration.emptiesLogsOnClose = seed.isMultiple(of: 2)
        durableLogs = ModelLogs(partitions: partitions)
        appendedLogs = durableLogs
        epochs = [UInt64](repeating: 1, count: partitions)
        commitPositions = [LogPosition](repeating: .zero, count: partitions)
        expectedStates = [ModelState](repeating: ModelState(), count: partitions)
        configure()
    }

    /// Chooses random limits, including extreme ones.
    private func configure() {
        func one(of values: [Int]) -> Int { values[Int.random(in: 0..<values.count, using: &random)] }
        configuration.partitionCount = partitions
        configuration.isReplicated = Bool.random(using: &random)
        configuration.isStepped = true
        configuration.batchBytesMax = one(of: [500, 4_000, 1 << 20])
        configuration.batchRecordsMax = one(of: [1, 3, 16_384])
        configuration.applyBytesMax = one(of: [1, 2_000, 1 << 20])
        configuration.applyRecordsMax = one(of: [1, 10, 4_096])
        configuration.journalBytesMax = one(of: [2_000, 20_000, 64 << 20])
        configuration.journalLogBytesMax = one(of: [4_096, 50_000, 16 << 20])
        configuration.walPreallocationBytes = one(of: [0, 8_192, 100_000])
        configuration.stateLogBytesMax = one(of: [0, 20_000, 1 << 20])
        configuration.snapshotChunkBytes = one(of: [4_096, 256 << 10])
        configuration.pinnedJournalBytesMax = one(of: [0, 10_000, 256 << 20])
        configuration.pinnedStateLogBytesMax = one(of: [0, 30_000, 256 << 20])
        configuration.openStateStoresMax = one(of: [1, 512])
        configuration.clock = { [world] in world.now.withLock { $0 } }
        configuration.random = { [world] in world.random.withLock { $0.next() } }
    }

    func randomBool(_ one: Int, of all: Int) -> Bool { Int.random(in: 0..<all, using: &random) < one }

    func recordEvent(_ event: String) {
        for byte in event.utf8 { traceHash = (traceHash ^ UInt64(byte)) &* 0x100_0000_01B3 }
        events.append(event)
        if events.count > eventsMax { events.removeFirst(20) }
    }

    func makeViolation(_ sentence: String) -> GuaranteeViolation {
        GuaranteeViolation(description: sentence + "\n  " + events.joined(separator: "\n  "))
    }

    // MARK: Incarnations

    /// Opens, exercises and stops the store `incarnations` times. In half of the runs, also tests recovery
    /// from a flipped bit.
    func run(incarnations: Int) throws {
        for incarnation in 0..<incarnations {
            if ignoresSyncs { disk.setIgnoresSyncs(incarnation > 0) }
            try runIncarnation()
        }
        if randomBool(1, of: 2) { try checkBitFlip() }
        recordEvent("operations \(disk.traceHash)")
    }

    /// The ways in which the harness stops a running store.
    private enum End: CaseIterable {
        /// A process crash. Writes in the operating system's cache survive.
        case process
        /// A power failure between two steps.
        case power
        /// A crash after a random number of disk operations.
        case middle
        /// A crash after an injected disk error.
        case fault
        case close
    }

    private func runIncarnation() throws {
        incarnationCount += 1
        let end = End.allCases[Int.random(in: 0..<End.allCases.count, using: &random)]
        let after = Int.random(in: 0..<[10, 60, 300][Int.random(in: 0..<3, using: &random)], using: &random)
        recordEvent("life \(incarnationCount), to end by \(end)")
        switch end {
        case .middle: disk.failAll(after: after)
        case .fault:
            let faults = FaultyDisk.Fault.allCases
            let fault = faults[Int.random(in: 0..<faults.count, using: &random)]
            recordEvent("\(fault) after \(after)")
            disk.fail(fault, after: after / 2)
        case .process, .power, .close: break
        }
        if try open() {
            for _ in 0..<Int.random(in: 5..<60, using: &random) where callbacks.failure == nil { try step() }
            if end == .close { return try close() }
        }
        if disk.hasFailed, end == .fault { faultCount += 1 }
        simulateCrash()
        callbacks = CallbackRecorder()
        guard disk.openFiles == 0 else { throw makeViolation("\(disk.openFiles) files were left open") }
        crashCount += 1
        let mayKeepPower = end == .fault || end == .middle
        if end != .process, !mayKeepPower || randomBool(2, of: 3) {
            let seed = random.next()
            recordEvent("the power fails")
            disk.crash(seed: seed)
        }
        disk.heal()
    }

    /// Opens the store. Returns false if the disk failed.
    private func open() throws -> Bool {
        let opened: PartitionStore
        do throws(StoreError) {
            opened = try PartitionStore.open(configuration)
        } catch {
            recordEvent("cannot open: \(error)".replacing(disk.root, with: ""))
            guard disk.hasFailed else { throw makeViolation("a sound disk cannot be opened: \(error)") }
            if case .damaged = error {
                throw makeViolation("a disk that fails is taken for damaged: \(error)")
            }
            return false
        }
        store = opened
        callbacks = CallbackRecorder()
        guard opened.damage.isEmpty else { throw makeViolation("false damage: \(opened.damage.reasons)") }
        try verifyRecovery(opened)
        opened.start(
            onCommit: { [callbacks] in callbacks.commit($0) },
            onFailure: { [callbacks] in callbacks.fail($0) })
        nextBatch = 0
        batches = []
        return true
    }

    /// Simulates a process crash.
    func simulateCrash() {
        if Bool.random(using: &random) { reader = nil }
        store?.abandon()
        store = nil
        reader = nil
        installingPartitions = []
    }

    private func close() throws {
        guard let store else { return }
        reader = nil
        defer { installingPartitions = [] }
        self.store = nil
        do throws(StoreError) {
            try store.close()
        } catch {
            throw makeViolation("cannot be closed: \(error)")
        }
        try processEvents()
        guard pendingEntries.isEmpty else {
            throw makeViolation("closed, and \(pendingEntries.count) entries are not durable")
        }
        recordEvent("closed")
    }

    // MARK: Steps

    func step() throws {
        guard let store else { return }
        stepCount += 1
        let hadFailed = disk.hasFailed
        switch Int.random(in: 0..<100, using: &random) {
        case ..<30: append(store)
        case ..<34: if isReplicated { truncate(store) }
        case ..<45: commit(store)
        case ..<75:
            while store.stepJournal(), randomBool(3, of: 4), callbacks.failure == nil { try processEvents() }
        case ..<88: _ = store.stepApplier(isRound: randomBool(1, of: 2))
        case ..<92: world.now.withLock { $0 += .milliseconds(Int.random(in: 0..<2_000, using: &random)) }
        case ..<95: if isReplicated { read(store) }
        case ..<96: if isReplicated { try importSnapshot(into: store) }
        case ..<97: try exportSnapshot(from: store)
        default: try checkStateStores(store)
        }
        guard store.damage.isEmpty else { throw makeViolation("false damage: \(store.damage.reasons)") }
        try processEvents()
        if let failure = callbacks.failure {
            recordEvent("stopped: \(failure)".replacing(disk.root, with: ""))
            guard disk.hasFailed else { throw makeViolation("stopped on a sound disk: \(failure)") }
            _ = (store.stepJournal(), store.stepApplier(isRound: true))
            try processEvents()
        } else if disk.hasFailed, !hadFailed, !disk.isFull, !disk.isDead {
            throw makeViolation("the disk failed, and the store continues")
        }
    }

    private func append(_ store: PartitionStore) {
        var writes: [(partition: PartitionID, write: LogWrite)] = []
        var records: [SealedRecord] = []
        for _ in 0..<Int.random(in: 1...5, using: &random) {
            let partition = Int.random(in: 0..<partitions, using: &random)
            guard !installingPartitions.contains(partition) else { continue }
            let record = makeRecord(partition, in: appendedLogs, epoch: epochs[partition])
            add(.record(partition, record))
            records.append(record.sealed)
            writes.append((PartitionID(partition), .append([record.sealed.logRecord])))
        }
        guard !records.isEmpty else { return }
        recordEvent("append \(records.map { "\($0.partition.rawValue):\($0.position.rawValue)" })")
        send(writes, records, to: store)
    }

    private func send(
        _ writes: [(partition: PartitionID, write: LogWrite)], _ records: [SealedRecord],
        to store: PartitionStore
    ) {
        guard isReplicated else { return store.append(records) }
        nextBatch += 1
        batches.append((nextBatch, pendingEntries.count))
        store.append(writes, batch: nextBatch)
    }

    func add(_ entry: ModelEntry) {
        pendingEntries.append(entry)
        appendedLogs.add(entry)
    }

    func makeRecord(_ partition: Int, in logs: ModelLogs, epoch: UInt64) -> ModelRecord {
        let log = logs.logs[partition]
        var maker = LogMaker(partition, end: log.end)
        maker.epoch = epoch
        let size = [3, 40, 900, 6_000][Int.random(in: 0..<4, using: &random)]
        let bytes = [UInt8](repeating: UInt8.random(in: .min ... .max, using: &random), count: size)
        var alive: [UInt64] = []
        for record in log.records.suffix(12) {
            if case .create = record.operations.first { alive.append(record.end.position.rawValue) }
            if record.operations.contains(.destroy) { alive.removeAll { $0 == record.actor } }
        }
        let actor = randomBool(2, of: 3) ? alive.randomElement(using: &random) : nil
        let id: [UInt8] = [UInt8.random(in: 0..<3, using: &random)]
        let operations: [TurnOperation] =
            if actor == nil {
                [.create(address("A", "\(log.end.position.next.rawValue)"), time: 1), .set(.state, bytes)]
            } else if randomBool(1, of: 5) {
                [.destroy]
            } else {
                [
                    .set(.state, bytes),
                    randomBool(1, of: 3) ? .delete(.history, id: id) : .put(.history, id: id, bytes),
                ]
            }
        let sealed = maker.turn(actor, operations)
        return ModelRecord(sealed: sealed, end: maker.end, actor: actor, operations: operations)
    }

    /// Simulates a new owner with a shorter log: adopts its epoch and truncates uncommitted records.
    private func truncate(_ store: PartitionStore) {
        let partition = Int.random(in: 0..<partitions, using: &random)
        guard !installingPartitions.contains(partition) else { return }
        let end = appendedLogs.logs[partition].end.position.rawValue
        let position = LogPosition(
            rawValue: UInt64.random(in: commitPositions[partition].rawValue...end, using: &random))
        epochs[partition] += 1
        let epoch = Epoch(rawValue: epochs[partition])
        recordEvent("adopt \(epochs[partition]) and cut \(partition) after \(position.rawValue) of \(end)")
        add(.adopt(partition, epoch))
        add(.truncate(partition, position))
        let id = PartitionID(partition)
        send([(id, .adopt(epoch)), (id, .truncate(after: position))], [], to: store)
    }

    /// Commits a random prefix of the durable records.
    private func commit(_ store: PartitionStore) {
        var marks: [DurableMark] = []
        for partition in 0..<partitions where !installingPartitions.contains(partition) {
            // Do not commit records that a pending truncation removes.
            let kept = min(durableLogs.logs[partition].records.count, survivingDurableCount(partition))
            guard kept > Int(commitPositions[partition].rawValue), randomBool(2, of: 3) else { continue }
            commitPositions[partition].rawValue =
                UInt64.random(in: commitPositions[partition].rawValue...UInt64(kept), using: &random)
            marks.append(DurableMark(partition: PartitionID(partition), position: commitPositions[partition]))
        }
        recordEvent("commit \(marks.map { "\($0.partition.rawValue):\($0.position.rawValue)" })")
        store.commit(marks)
        if randomBool(1, of: 2) { store.requestApply(marks.map(\.partition)) }
    }

    private func survivingDurableCount(_ partition: Int) -> Int {
        var kept = Int.max
        for case .truncate(partition, let position) in pendingEntries {
            kept = min(kept, Int(position.rawValue))
        }
        return kept
    }
}
#endif
