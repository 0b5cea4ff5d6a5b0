import ApusBase
import Synchronization

/// Shortens starts and takeovers whose data is not in the page cache.
extension PartitionStore {
    /// The time after which a closing store starts no further checkpoint, so that a stop stays short.
    private static let checkpointTimeMax: Duration = .seconds(5)

    /// Reads the data that a new owner of the partition loads before it serves requests.
    package func readAheadForTakeover(of partition: PartitionID) {
        applier.storeSet[Int(partition.rawValue)].readAheadForTakeover()
        applier.storeSet.closeIdle()
    }

    /// Empties the write-ahead logs of the state stores, which the next start would otherwise read in full
    /// (D241). A log that remains, for lack of time or after an error, is recovered as after a crash.
    /// Then saves the page ledgers (D270).
    func prepareNextStart() {
        let deadline: Duration = applier.clock() + Self.checkpointTimeMax
        try? applier.workers.forEach(applier.storeSet.stores.filter { $0.logFileBytes > 0 }) {
            [applier] store in
            guard applier.clock() < deadline else { return }
            try? store.emptyLog()
            applier.storeSet.closeIdle()
        }
        try? applier.workers.forEach(applier.storeSet.stores) { [applier] store in
            guard applier.clock() < deadline else { return }
            store.contents.withLock { store.closeAndSaveLedger(&$0) }
        }
    }
}

extension StateStore {
    /// The spaces of the partition's own items that a new owner loads.
    private static let takeoverSpaces: [ItemSpace] = [
        .completion, .outbox, .inbox, .call, .connectedActor, .retention, .claim, .limit, .hold, .schedule,
    ]
    /// Bounds the reads for a long backlog.
    private static let takeoverRowsMax: Int = 4_096

    /// Fills the page cache for a new owner, whose own reads report any error.
    func readAheadForTakeover() {
        _ = try? read { (file) throws(StoreError) -> Void? in
            _ = try file.detachedDatabase()
            return try file.mappingErrors { () throws(SQLiteError) in
                let spaces: String = Self.takeoverSpaces.map { String($0.rawValue) }.joined(separator: ",")
                try file.connection.execute(
                    """
                    SELECT body FROM item WHERE actor = 0 AND space IN (\(spaces))
                        LIMIT \(Self.takeoverRowsMax);
                    SELECT count(*) FROM actor WHERE wake IS NOT NULL
                    """)
            }
        }
    }

    fileprivate func emptyLog() throws(StoreError) {
        // The negative limit cancels any snapshot or migration, which would suspend the checkpoint.
        _ = try checkpoint(heldLogBytesMax: -1)
        _ = try read { (file) throws(StoreError) in try file.checkpoint(emptying: true) }
    }
}
