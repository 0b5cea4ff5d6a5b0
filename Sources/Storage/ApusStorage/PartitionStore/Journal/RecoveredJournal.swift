import ApusBase
import ApusReplicationCore

/// The verified contents of the journal, read when the data directory is opened.
struct RecoveredJournal {
    /// The files that recovery needs.
    static let fileNames: [String] = ["journal.db", "journal.db-wal", "witness"]

    let database: JournalDatabase
    let sequence: UInt64
    let hash: UInt64
    let oldestSequence: UInt64
    let retention: Retention
    /// The end of each partition's log.
    let logEnds: [LogEnd]
    /// Records that the state store has not applied yet, by partition.
    let unappliedRecords: [[SealedRecord]]
    let index: LogIndex
    /// The initial log of each partition's replica. Empty unless the store is replicated.
    let logs: [RecoveredLog]
    /// The partitions whose state store is missing, or too old to be updated from the journal (D102).
    let outdatedPartitions: [Int]
    let summaryPath: String
    /// The last of the damaged rows, whose records were all applied (D211).
    let lastDamagedRow: UInt64?

    /// Opens the journal in `directory`. Throws if it is corrupt or SQLite's recovery would drop synced
    /// commits.
    static func open(
        directory: String, configuration: StoreConfiguration
    ) throws(StoreError) -> JournalDatabase {
        let path = directory + "/journal.db"
        guard StoreFile.exists(path) else { throw corruptionError("the file \(path) is missing") }
        let scan = WALScan(try StoreFile.read(path + "-wal") ?? [])
        guard !scan.losesCommits else {
            throw corruptionError(
                scan.isHeaderBroken
                    ? "the header of \(path)-wal is corrupt"
                    : """
                    \(path)-wal is corrupt after frame \(scan.validFrameCount), which precedes \
                    \(scan.trailingCommitCount) commits
                    """)
        }
        let database = try JournalDatabase(
            path: path, pagesMax: configuration.journalPagesMax, logStep: configuration.walPreallocationBytes)
        try database.checkIntegrity()
        return database
    }

    /// Reads the whole journal, and verifies it against its checksums, the witness and `applied`, which holds
    /// the last applied record of each partition. The `skipped` partitions have no usable state store.
    static func read(
        directory: String, configuration: StoreConfiguration, applied: [LogEnd],
        skipping skipped: Set<Int> = []
    ) throws(StoreError) -> RecoveredJournal {
        let witness = try readWitness(directory + "/witness")
        let database = try open(directory: directory, configuration: configuration)
        let summaryPath = directory + "/" + JournalSummary.fileName
        let empty = JournalScanState(
            applied: applied, runBytesMax: min(512 << 10, configuration.journalBytesMax / 32),
            keepsSpans: configuration.isReplicated || configuration.indexesJournal)
        var reading = empty
        do {
            try reading.read(database)
        } catch {
            // Only the state stores can show that the records of a damaged row are not needed.
            guard case .damaged = error, configuration.isReplicated, skipped.isEmpty,
                let bytes = try StoreFile.read(summaryPath), let summary = try? JournalSummary.decode(bytes)
            else { throw error }
            reading = empty
            try reading.read(database, relyingOn: summary)
            guard reading.lastDamagedRow != nil, reading.verifier.lastSequence >= summary.sequence,
                reading.verifier.outdatedPartitions.isEmpty
            else { throw error }
        }
        let verifier = reading.verifier
        let outdated: [Int] = verifier.outdatedPartitions.filter { !skipped.contains($0) }
        let unusable: Set<Int> = skipped.union(outdated)
        try verifier.finish(witness: witness, skipping: unusable)
        for partition in unusable { reading.unappliedRecords[partition] = [] }
        for partition in applied.indices {
            reading.index.finishRecovery(
                partition, end: verifier.end(of: partition).position, applied: applied[partition].epoch)
        }
        return RecoveredJournal(
            database: database, sequence: verifier.lastSequence, hash: verifier.lastHash,
            oldestSequence: verifier.oldestSequence, retention: reading.retention,
            logEnds: applied.indices.map { verifier.end(of: $0) }, unappliedRecords: reading.unappliedRecords,
            index: reading.index,
            logs: configuration.isReplicated
                ? reading.logs(applied: applied, withoutStateStore: unusable) : [],
            outdatedPartitions: outdated, summaryPath: summaryPath, lastDamagedRow: reading.lastDamagedRow)
    }

    /// The state accumulated while reading the rows in order.
    private struct JournalScanState {
        var verifier: ChainVerifier
        var retention: Retention
        var unappliedRecords: [[SealedRecord]]
        var index: LogIndex
        var lastDamagedRow: UInt64?

        init(applied: [LogEnd], runBytesMax: Int, keepsSpans: Bool) {
            verifier = ChainVerifier(applied: applied)
            retention = Retention(runBytesMax: runBytesMax)
            unappliedRecords = [[SealedRecord]](repeating: [], count: applied.count)
            index = LogIndex(partitionCount: applied.count, keepsSpans: keepsSpans)
        }

        mutating func read(
            _ database: JournalDatabase, relyingOn summary: JournalSummary? = nil
        ) throws(StoreError) {
            let logs = summary?.logs() ?? [:]
            try database.forEachRow { (key, row) throws(StoreError) in
                do {
                    if let summary, key <= summary.sequence {
                        try addSummarized(row, key: key, logs: logs)
                        if key == summary.sequence { try add(summary) }
                    } else {
                        try add(row, key: key)
                    }
                } catch let error as StoreError {
                    throw error
                } catch {
                    throw .unreadableRow(row, sequence: key, error)
                }
            }
        }

        /// Adds a row that the summary covers. Any truncation may be lost, so `logs` selects the records
        /// instead.
        private mutating func addSummarized(
            _ row: [UInt8], key: UInt64, logs: [PartitionID: LogOutline]
        ) throws {
            var marks: [DurableMark] = []
            if BatchHeader.isIntact(row) {
                let header = try BatchHeader.decode(row)
                try verifier.verifyRow(header, key: key)
                try RowEntries.forEach(row, header) { entry in
                    guard case .record(let record, let hash, let bytes) = entry else { return }
                    let mark = LogMark(position: record.position, epoch: record.epoch, hash: hash)
                    guard mark.position > .zero, logs[record.partition]?.contains(mark) == true else {
                        return
                    }
                    let previous = LogPosition(rawValue: mark.position.rawValue - 1)
                    try moveEnd(of: record.partition, to: previous, key: key)
                    try add(record, hash: hash, row[bytes], key: key)
                    marks.append(DurableMark(partition: record.partition, position: record.position))
                }
            } else {
                try verifier.skipDamagedRow(key: key)
                lastDamagedRow = key
            }
            let isFirst = key == verifier.oldestSequence
            retention.add(
                sequence: key, bytes: row.count, marks: marks, others: isFirst ? Array(logs.keys) : [])
        }

        /// Attributes the summary's entries to the first row, so that the next deletion of rows carries them
        /// forward. The journal then no longer needs the summary once the damaged rows are gone.
        private mutating func add(_ summary: JournalSummary) throws(StoreError) {
            try verifier.verify(summary)
            for entry in summary.entries {
                if let end = entry.end {
                    try moveEnd(of: entry.partition, to: end, key: verifier.oldestSequence)
                } else {
                    try add(entry, key: verifier.oldestSequence)
                }
            }
        }

        /// Makes the log end at `position`. If that leaves a gap, the earlier records count as deleted.
        private mutating func moveEnd(
            of partition: PartitionID, to position: LogPosition, key: UInt64
        ) throws(StoreError) {
            let number = Int(partition.rawValue)
            if number < unappliedRecords.count, let end = verifier.endPosition(of: number), end < position {
                verifier.forget(number)
                index.forget(partition)
                unappliedRecords[number] = []
            }
            try add(ControlEntry(partition: partition, kind: .truncate(after: position)), key: key)
        }

        private mutating func add(
            _ record: JournalRecord.Header, hash: UInt64, _ bytes: ArraySlice<UInt8>, key: UInt64
        ) throws(StoreError) {
            let isUnapplied = try verifier.verifyRecord(record, hash: hash)
            index.add(record.partition, record.position, record.epoch, sequence: key)
            guard isUnapplied else { return }
            unappliedRecords[Int(record.partition.rawValue)].append(
                SealedRecord(
                    partition: record.partition, position: record.position, hash: hash, bytes: Array(bytes)))
        }

        private mutating func add(_ row: [UInt8], key: UInt64) throws {
            let header = try BatchHeader.decode(row)
            try verifier.verifyRow(header, key: key)
            // Collect the row's log positions for `Retention.add`, which keeps only the last position of each
            // partition.
            var marks: [DurableMark] = []
            var cuts: [DurableMark] = []
            var others: [PartitionID] = []
            try RowEntries.forEach(row, header) { entry in
                switch entry {
                case .record(let record, let hash, let bytes):
                    try add(record, hash: hash, row[bytes], key: key)
                    marks.append(DurableMark(partition: record.partition, position: record.position))
                case .control(let control):
                    try add(control, key: key)
                    if let position = control.end {
                        marks.append(DurableMark(partition: control.partition, position: position))
                        cuts.append(DurableMark(partition: control.partition, position: position))
                    } else {
                        others.append(control.partition)
                    }
                }
            }
            retention.add(sequence: key, bytes: row.count, marks: marks, cuts: cuts, others: others)
        }

        private mutating func add(_ control: ControlEntry, key: UInt64) throws(StoreError) {
            let number = Int(control.partition.rawValue)
            guard number < unappliedRecords.count else {
                throw corruptionError("an entry belongs to unknown partition \(number)")
            }
            switch control.kind {
            case .truncate(let position):
                try verifier.truncate(control.partition, after: position)
                while let last = unappliedRecords[number].last, last.position > position {
                    unappliedRecords[number].removeLast()
                }
            case .reset(let reset):
                try verifier.reset(control.partition, to: reset.mark)
                unappliedRecords[number] = []
            case .adopt, .epochStart: break
            }
            index.add(control, sequence: key)
        }

        func logs(applied: [LogEnd], withoutStateStore unusable: Set<Int>) -> [RecoveredLog] {
            applied.indices.map { number in
                let partition = PartitionID(number)
                let (records, previousHash) = verifier.records(of: number)
                return RecoveredLog(
                    applied: unusable.contains(number) ? lastDeletedRecord(of: number) : applied[number],
                    records: records, previousHash: previousHash, epochs: index.epochs(partition),
                    promised: index.promisedEpoch(partition))
            }
        }

        /// The journal deletes only applied records, so this record is committed.
        private func lastDeletedRecord(of number: Int) -> LogEnd {
            let (position, hash) = verifier.start(of: number)
            let start = index.epochs(PartitionID(number)).last { $0.firstPosition <= position }
            return LogEnd(epoch: start?.epoch ?? Epoch(rawValue: 0), position: position, hash: hash, time: 0)
        }
    }

    private static func readWitness(_ path: String) throws(StoreError) -> Witness {
        guard let bytes = try StoreFile.read(path) else {
            throw corruptionError("its witness file \(path) is missing")
        }
        guard let witness = Witness(bytes) else {
            throw corruptionError("its witness file \(path) is invalid")
        }
        return witness
    }

    private static func corruptionError(_ detail: String) -> StoreError {
        .damaged(what: "the journal", detail: detail)
    }
}
