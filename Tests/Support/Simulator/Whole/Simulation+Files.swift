import ApusBase
import ApusClusterCore
import ApusReplicationCore
import ApusStorage
import FaultyDisk

/// Simulation with real stores. The `SimulatedDisk` serves as a model of the confirmed writes. After a crash,
/// the store must contain all confirmed writes, optionally followed by a prefix of the writes in flight.
extension Simulation {
    /// Creates the files of a new disk. Returns nil unless `WholePlan.hasFiles` is set.
    func makeMachineFiles() -> MachineFiles? {
        guard settings.whole?.hasFiles ?? false else { return nil }
        return MachineFiles(isLying: settings.disabledRule?.disksSkipSyncs ?? false)
    }

    /// Opens the store of a starting process. Returns false on failure.
    func openFiles(_ index: Int) -> Bool {
        guard let files = machines[index].files, files.store == nil else { return true }
        var configuration = StoreConfiguration(directory: files.disk.root + "/data")
        configuration.partitionCount = settings.partitionCount
        configuration.isReplicated = true
        configuration.isStepped = true
        let (clock, seed) = (wholeRun?.clocks[index], draw(0...UInt64(UInt32.max)))
        configuration.clock = { .microseconds(Int64(clamping: clock?.now ?? 0)) }
        configuration.random = { seed }
        let store: PartitionStore
        do throws(StoreError) { store = try PartitionStore.open(configuration) } catch {
            checker.fail("I17: m\(index) cannot open a disk that is sound: \(error)")
            return false
        }
        if !store.damage.isEmpty { checker.fail("I17: m\(index) reports damage: \(store.damage.reasons)") }
        let logs = (0..<settings.partitionCount).map { store.recoveredLog(of: PartitionID($0)) }
        verifyRecoveredLogs(logs, at: index, files)
        files.appliedPositions = logs.map(\.appliedPosition)
        files.progress = MachineFiles.StoreProgress()
        let received = files.progress
        store.start(onCommit: { received.batch = max(received.batch, $0.batch) }, onFailure: { _ in })
        files.store = store
        return true
    }

    /// I17: the recovered logs contain every confirmed write, and nothing that was never written.
    private func verifyRecoveredLogs(_ logs: [RecoveredLog], at index: Int, _ files: MachineFiles) {
        var rest = files.unconfirmedWrites[...]
        while let wrong = difference(logs, index) {
            guard let next = rest.popFirst() else {
                return checker.fail("I17: the disk of m\(index) is not what was synced: \(wrong)")
            }
            machines[index].disk.partitions[Int(next.partition.rawValue)].apply(next.write)
        }
        files.unconfirmedWrites = []
    }

    private func difference(_ logs: [RecoveredLog], _ index: Int) -> String? {
        for (number, log) in logs.enumerated() {
            let stored = machines[index].disk.partitions[number]
            if log.tail.end != stored.end {
                return "p\(number) ends with \(log.tail.end), not with \(stored.end)"
            }
            let promised = max(stored.promisedEpoch, stored.end.epoch)
            if log.promisedEpoch != promised {
                return "p\(number) has promised \(log.promisedEpoch), not \(promised)"
            }
        }
        return nil
    }

    /// Simulates a crash of the store. At random, the crash interrupts a disk operation, includes a power
    /// failure, or both.
    func closeFiles(_ index: Int, _ process: SimulatedProcess) {
        guard let files = machines[index].files, let store = files.store else { return }
        files.saveUnconfirmed(process.journalWrites)
        if randomBool(50) {
            files.disk.failAll(after: Int(draw(0...20)))
            _ = store.stepJournal()
            _ = store.stepApplier(isRound: true)
        }
        store.abandon()
        files.store = nil
        if randomBool(60) {
            addTrace("m\(index) loses power")
            files.disk.crash(seed: draw(0...UInt64(UInt32.max)))
        }
        files.disk.heal()
        files.disk.setIgnoresSyncs(settings.disabledRule?.disksSkipSyncs ?? false)
    }

    /// Writes the queued journal batches, and returns the number of batches that are now durable.
    func writeJournal(_ index: Int, _ process: SimulatedProcess, through count: Int) -> Int {
        guard let files = machines[index].files, let store = files.store, count > 0 else { return count }
        let wanted = process.journalWrites[min(count, process.journalWrites.count) - 1].batch
        while files.progress.batch < wanted, store.stepJournal() {}
        return process.journalWrites.prefix { $0.batch <= files.progress.batch }.count
    }

    /// I6: the state store matches the committed state.
    func checkStateStore(of number: Int, at index: Int, _ wanted: PartitionRows) throws {
        guard let store = machines[index].files?.store else { return }
        let partition = PartitionID(number)
        // Mark the whole log as committed and apply it, because a follower may not have learned the final
        // commit position.
        let end = machines[index].disk.partitions[number].end.position
        store.commit([DurableMark(partition: partition, position: end)])
        while store.stepApplier(isRound: true) {}
        let actors = try store.actors(in: partition, kind: nil, limit: 10_000, after: nil)
        guard actors.count == wanted.rows.count else {
            throw Violation(
                "I6: m\(index) has \(actors.count) actors in p\(number), not \(wanted.rows.count)")
        }
        for actor in actors where wanted.rows[actor.id]?.materializedActor != actor {
            throw Violation("I6: m\(index) has another row for \(actor.address) in p\(number)")
        }
        for id in actors.map(\.id) + [.partition] {
            for space in ItemSpace.allCases where space.isPartitionLevel == (id == .partition) {
                let items = try store.items(of: id, in: partition, space: space)
                let own = wanted.items(of: id, space)
                guard items.count == own.count, items.allSatisfy({ own[$0.id] == $0.body }) else {
                    throw Violation("I6: m\(index) has other items \(space) of \(id.rawValue) in p\(number)")
                }
            }
        }
    }
}
