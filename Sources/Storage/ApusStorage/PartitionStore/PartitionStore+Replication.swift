import ApusBase
import ApusReplicationCore
import Synchronization

/// Operations for replicated logs: recovery, batched writes, epoch adoption and truncation.
extension PartitionStore {
    /// Returns a partition's log as recovered from the journal.
    /// - Precondition: `StoreConfiguration.isReplicated` is set, and the store has not started.
    package func recoveredLog(of partition: PartitionID) -> RecoveredLog {
        lifecycle.withLock { lifecycle in
            // Starting the store releases the recovered logs.
            precondition(
                !lifecycle.isStarted && !lifecycle.logs.isEmpty,
                "replication must begin before the store starts")
            return lifecycle.logs[Int(partition.rawValue)]
        }
    }

    /// Queues a batch of replica writes in order. It can be called from any thread and does not block on the
    /// disk.
    ///
    /// A crash may preserve only a prefix of the batch. The batch is reported as durable only after all of
    /// its writes are synced.
    /// - Parameters:
    ///   - writes: At least one write. A truncation must not remove committed records, and must be appended
    ///     before any later position is committed.
    ///   - batch: The batch number, increasing from 1.
    package func append(_ writes: [(partition: PartitionID, write: LogWrite)], batch: UInt64) {
        if enqueue(writes, batch: batch) { wakeJournal() }
    }

    package func wakeJournal() { journalWriter.wake() }

    /// Like `append(_:batch:)`, but does not wake the journal thread.
    /// - Returns: whether the caller must call `wakeJournal()`.
    package func enqueue(_ writes: [(partition: PartitionID, write: LogWrite)], batch: UInt64) -> Bool {
        // An empty batch causes no commit, so it would never be reported as durable.
        precondition(!writes.isEmpty, "batch \(batch) is empty")
        guard failureLatch.error == nil else { return false }
        var entries: [JournalEntry] = []
        entries.reserveCapacity(writes.count)
        for (partition, write) in writes {
            switch write {
            case .adopt(let epoch):
                entries.append(.control(ControlEntry(partition: partition, kind: .adopt(epoch))))
            case .truncate(let position):
                let cut = ControlEntry(partition: partition, kind: .truncate(after: position))
                entries.append(.control(cut))
            case .append(let records):
                for record in records { entries.append(.record(SealedRecord(record, in: partition))) }
            }
        }
        return journalWriter.enqueue(entries, batch: batch)
    }

    /// Describes the damage in the journal that was tolerated since the last call, if any (D211).
    package func takeJournalDamage() -> String? { journalWriter.toleratedDamage.withLock { $0.take() } }

    /// Reads durable records from the journal for a lagging replica. It can be called from any thread.
    /// - Parameters:
    ///   - partition: the partition to read.
    ///   - position: the position before the first requested record.
    ///   - bytesMax: the size limit. The first record is returned even if it is larger.
    ///   - reply: called once, on the journal thread between two commits. It receives the records in order,
    ///     an empty array at the end of the log, or nil if the records were deleted or are unreadable, or the
    ///     store is closed.
    /// - Precondition: `StoreConfiguration.isReplicated` or `indexesJournal` is set.
    package func readLog(
        of partition: PartitionID, after position: LogPosition, bytesMax: Int,
        reply: @escaping @Sendable ([LogRecord]?) -> Void
    ) {
        journalWriter.read(
            JournalWriter.ReadRequest(
                partition: partition, position: position, bytesMax: bytesMax, reply: reply))
    }
}
