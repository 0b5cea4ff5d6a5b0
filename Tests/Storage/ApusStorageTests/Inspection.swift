import ApusBase
import CApusSQLite

@testable import ApusStorage

// Accessors that only tests need.

extension ActorDatabase {
    /// Whether a transaction has begun and still needs `commit()` or `rollback()`, even if an error has
    /// aborted it.
    var isInTransaction: Bool {
        if case .idle = phase { false } else { true }
    }

    /// Compacts the database in its own transaction, because VACUUM cannot run inside another.
    func vacuum(at moment: TransactionContext) throws(DatabaseError) -> DatabaseChange? {
        begin(at: moment)
        defer { rollback() }
        let connection = try ensureConnection()
        try connection.perform("VACUUM")
        return try commitCapturedPages(connection)
    }

    /// Whether some commits have not been applied to the page source yet. Until they are, this object must
    /// stay in memory.
    var hasUnappliedCommits: Bool { pages?.hasUnappliedCommits ?? false }
}

extension DatabaseLimits {
    /// Creates the default limits, except for the given values.
    init(
        databaseBytesMax: Int? = nil, changedBytesMax: Int? = nil, resultRowsMax: Int? = nil,
        resultBytesMax: Int? = nil, valueBytesMax: Int? = nil,
        statementTime: Duration? = DatabaseLimits().statementTimeout, memoryBytesMax: Int? = nil
    ) {
        self.init()
        if let databaseBytesMax { self.databaseBytesMax = databaseBytesMax }
        if let changedBytesMax { self.changedBytesMax = changedBytesMax }
        if let resultRowsMax { self.resultRowsMax = resultRowsMax }
        if let resultBytesMax { self.resultBytesMax = resultBytesMax }
        if let valueBytesMax { self.valueBytesMax = valueBytesMax }
        if let memoryBytesMax { self.memoryBytesMax = memoryBytesMax }
        statementTimeout = statementTime
    }
}

extension SQLiteError {
    /// Whether the file is corrupt or is not a database.
    var isCorrupt: Bool { code == SQLITE_CORRUPT || code == SQLITE_NOTADB }

    /// Whether a constraint, such as a unique key, was violated.
    var isConstraintViolation: Bool { code == SQLITE_CONSTRAINT }
}

extension PartitionStore {
    /// Returns up to `limit` actors whose wake time is at or before `time`, earliest first.
    func dueActors(in partition: PartitionID, through time: UInt64, limit: Int) throws -> [DueActor] {
        try applier.storeSet[Int(partition.rawValue)].read { (file) throws(StoreError) in
            try file.dueActors(through: time, limit: limit)
        } ?? []
    }

    func nextWake(in partition: PartitionID) throws -> UInt64? { try wakeTimes(in: partition).first?.wakeAt }

    /// Retains a partition's records after `position`, so that a replica can catch up from the journal.
    func pinJournal(of partition: PartitionID, after position: LogPosition) -> JournalPin {
        snapshots.pins.pin(partition, after: position)
    }

    /// Performs the next queued snapshot read or write.
    /// - Returns: whether there was any work.
    func stepSnapshots() -> Bool {
        snapshots.queue.step()
    }
}

typealias DueActor = (id: ActorID, address: ActorAddress, wakeAt: UInt64)

extension StateFile {
    func dueActors(through time: UInt64, limit: Int) throws(StoreError) -> [DueActor] {
        var due: [DueActor] = []
        for (id, wakeAt) in try wakeTimes().filter({ $0.wakeAt <= time }).prefix(limit) {
            if let stored = try actor(id) { due.append((id, stored.address, wakeAt)) }
        }
        return due
    }

    func nextWake() throws(StoreError) -> UInt64? { try wakeTimes().first?.wakeAt }
}
