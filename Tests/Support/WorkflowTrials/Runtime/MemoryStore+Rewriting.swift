import ApusBase
import ApusStorage
import ApusWorkflowCore
import Synchronization

@testable import ApusTesting

/// Converts stored data to the form that an earlier release wrote. Restart the host afterward.
extension MemoryStore {
    /// Replaces the value of each actor's items in `space`, and deletes an item if `transform` returns nil.
    func rewriteItems(in space: ItemSpace, _ transform: ([UInt8]) throws -> [UInt8]?) throws {
        try rewriteRows { row in row.items[space] = try row.items[space]?.compactMapValues(transform) }
    }

    func rewriteRuns(_ change: (inout RunRecord) -> Void) throws {
        try rewriteRows { row in
            guard var record = try row.stored.run.map({ try RunRecord.decode($0) }) else { return }
            change(&record)
            row.stored.run = record.encoded()
        }
    }

    private func rewriteRows(_ change: (inout Row) throws -> Void) throws {
        var partitions: [PartitionID: [ActorID: Row]] = mutableState.withLock { $0.tables.rows }
        for (partition, rows) in partitions {
            for (id, var row) in rows {
                try change(&row)
                partitions[partition]?[id] = row
            }
        }
        mutableState.withLock { [partitions] in $0.tables.rows = partitions }
    }
}
