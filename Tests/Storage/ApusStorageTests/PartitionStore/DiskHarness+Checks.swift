#if SYSTEM_TIER
import ApusBase
import ApusReplicationCore
import FaultyDisk

@testable import ApusStorage

extension DiskHarness {
    // MARK: While the store runs

    /// Checks the store's callbacks against the model, and updates the model.
    func processEvents() throws {
        for storeEvent in callbacks.takeEvents() {
            switch storeEvent {
            case .commit(let commit, let isAfterFailure):
                guard !isAfterFailure else { throw makeViolation("acknowledged after an error (R14)") }
                try processEvents(commit)
                recordEvent(
                    "durable \(commit.marks.map { "\($0.partition.rawValue):\($0.position.rawValue)" })")
            case .read(let partition, let after, let records):
                try check(records, partition, after)
            case .installed(let partition): installingPartitions.remove(partition)
            }
        }
    }

    private func processEvents(_ commit: GroupCommit) throws {
        let least = batches.last { $0.batch <= commit.batch }?.end ?? 0
        var logs = durableLogs
        var count = 0
        func isMet() -> Bool {
            count >= least
                && commit.marks.allSatisfy {
                    logs.logs[Int($0.partition.rawValue)].end.position == $0.position
                }
        }
        // Consume pending entries until the model matches the commit. Every commit contains at least one
        // entry.
        repeat {
            guard count < pendingEntries.count else {
                throw makeViolation("reported as durable, and was never appended: \(commit)")
            }
            logs.add(pendingEntries[count])
            markSnapshotCommitted(pendingEntries[count])
            count += 1
        } while !isMet()
        durableLogs = logs
        pendingEntries.removeFirst(count)
        batches = batches.map { ($0.batch, max(0, $0.end - count)) }
    }

    /// Marks the records in a snapshot as committed.
    private func markSnapshotCommitted(_ entry: ModelEntry) {
        guard case .reset(let partition, let records) = entry else { return }
        commitPositions[partition] = LogPosition(rawValue: UInt64(records.count))
    }

    /// Starts a journal read at a random position. `processEvents` checks the result.
    func read(_ store: PartitionStore) {
        let partition = Int.random(in: 0..<partitions, using: &random)
        let end = durableLogs.logs[partition].end.position.rawValue
        let after = LogPosition(rawValue: UInt64.random(in: 0...end, using: &random))
        store.readLog(of: PartitionID(partition), after: after, bytesMax: 5_000) { [callbacks] in
            callbacks.read(partition, after: after, $0)
        }
    }

    private func check(_ records: [LogRecord]?, _ partition: Int, _ after: LogPosition) throws {
        // A nil result is valid only if committed records may have been trimmed, or the disk has failed.
        guard let records else {
            guard after < commitPositions[partition] || disk.hasFailed else {
                throw makeViolation("what is not applied was deleted")
            }
            return
        }
        let log = durableLogs.logs[partition].records
        if records.isEmpty, Int(after.rawValue) < log.count { throw makeViolation("the log is too short") }
        for (index, record) in records.enumerated() {
            let place = Int(after.rawValue) + index
            guard place < log.count, record.bytes == log[place].sealed.bytes,
                record.mark.hash == log[place].end.hash
            else {
                throw makeViolation("record \(place + 1) of partition \(partition) is read as another one")
            }
        }
    }

    /// Checks that each state store matches the model at its applied position.
    func checkStateStores(_ store: PartitionStore) throws {
        guard !disk.hasFailed else { return }
        for partition in 0..<partitions {
            let applied = store.appliedPosition(of: PartitionID(partition))
            let log = durableLogs.logs[partition].records
            guard applied <= commitPositions[partition], Int(applied.rawValue) <= log.count else {
                throw makeViolation("partition \(partition) has applied \(applied.rawValue), not committed")
            }
            if expectedStates[partition].appliedPosition > applied {
                expectedStates[partition] = ModelState()
            }
            for record in log[Int(expectedStates[partition].appliedPosition.rawValue)..<Int(applied.rawValue)]
            {
                expectedStates[partition].apply(record)
            }
            try compare(store, partition)
        }
    }

    private func compare(_ store: PartitionStore, _ partition: Int) throws {
        let id = PartitionID(partition)
        let found: [StoredActor]
        do throws(StoreError) {
            found = try store.actors(in: id, kind: nil, limit: 100_000, after: nil)
        } catch {
            if disk.hasFailed { return }
            throw makeViolation("partition \(partition) cannot be read: \(error)")
        }
        let expected = expectedStates[partition].actors
        guard found.count == expected.count else {
            throw makeViolation("partition \(partition) has \(found.count) actors, not \(expected.count)")
        }
        for actor in found {
            guard let known = expected[actor.id.rawValue], known.address == actor.address,
                known.state == actor.state
            else {
                throw makeViolation("actor \(actor.id.rawValue) of partition \(partition) is another one")
            }
            let items = try store.items(of: actor.id, in: id, space: .history)
            guard items.count == known.items.count, items.allSatisfy({ known.items[$0.id] == $0.body }) else {
                throw makeViolation("actor \(actor.id.rawValue) of partition \(partition) has other items")
            }
        }
    }

    // MARK: After a crash

    /// Checks that the recovered logs contain all acknowledged entries, followed by a prefix of the pending
    /// ones. The model then treats them as durable.
    func verifyRecovery(_ store: PartitionStore) throws {
        let found = (0..<partitions).map { store.logEnd(of: PartitionID($0)) }
        var logs = durableLogs
        var count = 0
        while !matches(found, logs.ends) {
            guard count < pendingEntries.count else {
                throw makeViolation(
                    "found \(Self.text(found)); durable were \(Self.text(durableLogs.ends)), appended "
                        + Self.text(appendedLogs.ends))
            }
            logs.add(pendingEntries[count])
            markSnapshotCommitted(pendingEntries[count])
            count += 1
        }
        recordEvent(
            "found \(Self.text(found)), \(count) of \(pendingEntries.count) that were not acknowledged")
        let promised = appendedLogs.logs.map(\.promisedEpoch)
        durableLogs = logs
        pendingEntries = []
        appendedLogs = durableLogs
        if isReplicated {
            try verifyRecoveredEpochs(store, promised)
        } else {
            commitPositions = found.map(\.position)
        }
        try checkStateStores(store)
    }

    private func verifyRecoveredEpochs(_ store: PartitionStore, _ promised: [Epoch]) throws {
        for partition in 0..<partitions {
            let log = store.recoveredLog(of: PartitionID(partition))
            guard log.promisedEpoch >= durableLogs.logs[partition].promisedEpoch,
                log.promisedEpoch <= promised[partition]
            else {
                throw makeViolation(
                    "the epoch \(durableLogs.logs[partition].promisedEpoch.rawValue) is forgotten (R18)")
            }
            durableLogs.logs[partition].promisedEpoch = log.promisedEpoch
            appendedLogs.logs[partition].promisedEpoch = log.promisedEpoch
            guard log.appliedPosition <= commitPositions[partition] else {
                throw makeViolation("more is applied than committed")
            }
            let records = durableLogs.logs[partition].records
            guard log.tail.end == (records.last?.sealed.logRecord.mark ?? .origin) else {
                throw makeViolation("partition \(partition) has another tail")
            }
        }
    }

    private func matches(_ found: [LogEnd], _ ends: [LogEnd]) -> Bool {
        zip(found, ends).allSatisfy {
            $0.position == $1.position && $0.hash == $1.hash && ($0.position == .zero || $0.epoch == $1.epoch)
        }
    }

    static func text(_ ends: [LogEnd]) -> String {
        "\(ends.map { "\($0.position.rawValue)/\($0.epoch.rawValue)" })"
    }

    // MARK: Bit rot

    /// Flips a bit while the store is closed, and checks that the flip is either detected or harmless.
    ///
    /// This check keeps the witness file, which records the last commit, up to date. After a power failure
    /// that file may lag, and then only other replicas can detect the loss of the last commits (R13).
    func checkBitFlip() throws {
        disk.heal()
        disk.setIgnoresSyncs(false)
        callbacks = CallbackRecorder()
        let store: PartitionStore
        do throws(StoreError) {
            store = try PartitionStore.open(configuration)
        } catch {
            throw makeViolation("cannot be opened: \(error)")
        }
        self.store = store
        try verifyRecovery(store)
        store.start(
            onCommit: { [callbacks] in callbacks.commit($0) },
            onFailure: { [callbacks] in callbacks.fail($0) })
        nextBatch = 0
        batches = []
        for _ in 0..<10 { try step() }
        while store.stepJournal() { try processEvents() }
        simulateCrash()
        bitFlipCount += 1
        let files = ["lanes/0/journal.db", "lanes/0/journal.db-wal", "lanes/0/witness", "identity"]
        var file = files[Int.random(in: 0..<files.count, using: &random)]
        if erasesWitness {
            file = files[1]
            try StoreFile.replace(
                configuration.directory + "/lanes/0/witness", with: Witness(sequence: 0, hash: 0).encoded())
        }
        guard let place = disk.flipBit(configuration.directory + "/" + file, seed: random.next()) else {
            return
        }
        recordEvent("byte \(place) of \(file) rots")
        let again: PartitionStore
        do throws(StoreError) {
            again = try PartitionStore.open(configuration)
        } catch {
            detectedDamageCount += 1
            return recordEvent("\(error)".replacing(disk.root, with: ""))
        }
        callbacks = CallbackRecorder()
        defer { again.abandon() }
        try verifyRecovery(again)
    }
}
#endif
