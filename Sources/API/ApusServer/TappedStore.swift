import ApusBackup
import ApusBase
import ApusExecutor
import ApusRuntime
import ApusStorage
import Logging
import Synchronization

/// Wraps a store and forwards the actor host's records and partition ownership changes to the continuous
/// backup. A node without a continuous backup does not use this wrapper.
final class TappedStore: StoreOnDisk {
    let base: PartitionStore
    private let store: any StoreOnDisk
    private let tap: RecordTap
    private let backup: ContinuousBackup
    private let flushTimeout: Duration

    private init(_ store: any StoreOnDisk, _ backup: ContinuousBackup, _ flushTimeout: Duration) {
        base = store.base
        self.store = store
        tap = backup.tap
        self.backup = backup
        self.flushTimeout = flushTimeout
    }

    static func wrapping(
        _ store: any StoreOnDisk, for backup: ContinuousBackup?, flushTimeout: Duration
    ) -> any HostStore {
        guard let backup else { return store }
        return TappedStore(store, backup, flushTimeout)
    }

    var backlogBytes: Int { store.backlogBytes }
    var lostPartitions: [PartitionID] { store.lostPartitions }
    var startsEmptyLogs: Bool { store.startsEmptyLogs }
    var formatVersion: FormatVersion { store.formatVersion }
    var firstEra: MessageEra { store.firstEra }
    func isLowOnDisk(_ partition: PartitionID) -> Bool { store.isLowOnDisk(partition) }

    func finishBackup() { backup.finish(within: flushTimeout) }

    /// Ships the last records first. The host closes its store after its last commit.
    func close() throws(StoreError) {
        finishBackup()
        try store.close()
    }

    func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void) {
        store.confirmRead(partition, reply)
    }

    func append(_ records: [SealedRecord]) {
        tap.append(records)
        store.append(records)
    }

    var hasSingleJournal: Bool { store.hasSingleJournal }
    func commitDeferred() { store.commitDeferred() }

    func appendDeferred(_ records: [SealedRecord]) {
        tap.append(records)
        store.appendDeferred(records)
    }

    func start(
        onEvents: @escaping @Sendable ([PartitionEvent]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) {
        store.start(
            onEvents: { [tap] events in
                for event in events {
                    switch event {
                    case .lead(let partition, let epoch, let end):
                        tap.beginEpoch(partition, epoch: epoch, after: end.position)
                    case .serve(let partition, let epoch): tap.serve(partition, epoch: epoch)
                    case .standDown(let partition, let epoch): tap.endOwnership(partition, epoch: epoch)
                    case .committed(let partition, let position): tap.commit(partition, through: position)
                    }
                }
                onEvents(events)
            }, onFailure: onFailure)
    }
}

extension NodeConfiguration {
    func continuousBackup(of store: PartitionStore, origin: [UInt8], logger: Logger) -> ContinuousBackup? {
        backup.map { [clock] in
            let steady = Mutex(SteadyClock(clock.reading()))
            return ContinuousBackup(
                $0, store: store, directory: dataDirectory, origin: origin, logger: logger
            ) {
                steady.withLock { steady in
                    let reading = clock.reading()
                    return (steady.smooth(reading).wall.rawValue, reading.wall.rawValue)
                }
            }
        }
    }

    /// How long a graceful stop waits for the continuous backup to upload its pending records.
    var backupTimeout: Duration { min(stopTimeout, .seconds(5)) }
}
