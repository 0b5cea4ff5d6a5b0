import ApusBase
import ApusReplicationCore
import ApusStorage
import FaultyDisk

/// A machine's real `PartitionStore` and its files on a `FaultyDisk`.
final class MachineFiles {
    /// The progress that the running store has reported.
    ///
    /// `@unchecked Sendable`: the simulation is single-threaded.
    final class StoreProgress: @unchecked Sendable {
        /// The last batch that is durable.
        var batch: UInt64 = 0
    }

    let disk = FaultyDisk()
    var store: PartitionStore?
    var progress = StoreProgress()
    /// The writes that were not yet confirmed durable when the previous process stopped, split into single
    /// records. Reopening the store shows which ones survived.
    var unconfirmedWrites: [(partition: PartitionID, write: LogWrite)] = []
    /// Each partition's applied position when the store was opened.
    var appliedPositions: [LogPosition] = []

    init(isLying: Bool) { disk.setIgnoresSyncs(isLying) }

    func saveUnconfirmed(_ batches: [(batch: UInt64, writes: [(partition: PartitionID, write: LogWrite)])]) {
        unconfirmedWrites = batches.flatMap(\.writes).flatMap { partition, write in
            guard case .append(let records) = write else { return [(partition: partition, write: write)] }
            return records.map { (partition: partition, write: LogWrite.append([$0])) }
        }
    }
}
