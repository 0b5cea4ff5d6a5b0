import ApusBase
import ApusReplicationCore
import Dispatch
import Foundation
import Synchronization
import Testing

@testable import ApusStorage

/// Snapshot transfer from an owner to a replica (D21, D22).
@Suite struct SnapshotTests {
    private let scratch = Scratch()

    private func open(_ name: String) throws -> TestReplica {
        try TestReplica(.snapshots(scratch.subpath(name)))
    }

    /// Exports a snapshot from the owner and installs it on the replica.
    private func transfer(
        _ owner: TestReplica, _ replica: TestReplica, isDamaged: Bool = false
    ) throws -> SnapshotHeader {
        let reader = try owner.export()
        let writer = try replica.store.importSnapshot(reader.header, replacingDamaged: isDamaged)
        try writer.write(try reader.chunks())
        try writer.install()
        return reader.header
    }

    @Test("A snapshot is unaffected by concurrent writes (D22)")
    func snapshotIsUnaffectedByConcurrentWrites() throws {
        let owner = try open("owner")
        owner.fill(40)
        owner.log.epoch = 2
        owner.fill(20)
        let mark = owner.mark
        let reader = try owner.export()
        #expect(reader.header.mark == mark)
        #expect(reader.header.epochs.map(\.epoch.rawValue) == [1, 2])
        var chunks = [try reader.chunk(0)]
        for index in 1..<reader.header.chunkCount {
            // Between chunk reads, write enough data to exceed the state store's checkpoint threshold.
            owner.fill(5, bytes: 40_000)
            chunks.append(try reader.chunk(index))
        }
        #expect(chunks.count > 5)
        for chunk in chunks { #expect(try reader.chunk(chunk.index) == chunk, "it can be read again") }
        let replica = try open("replica")
        let writer = try replica.store.importSnapshot(reader.header)
        try writer.write(chunks)
        #expect(replica.store.appliedPosition(of: replica.partition) == .zero)
        try writer.install()
        #expect(try replica.matchesState(of: owner, through: mark.position))
        reader.end()
        #expect(throws: SnapshotError.ended) { try reader.chunk(0) }
        try owner.store.close()
        try replica.store.close()
    }

    @Test("The hash chain continues from the snapshot, also after a restart (D22)", arguments: [0, 7])
    func hashChainContinuesFromSnapshotAlsoAfterRestart(
        known: Int
    ) throws {
        let owner = try open("owner")
        let replica = try open("replica")
        if known > 0 {
            owner.fill(known)
            replica.follow(owner)
            let records = try owner.log(after: .zero)
            replica.append(records)
            // Give the replica uncommitted records that are not in the owner's log.
            var fork = owner.log
            replica.replica.append([
                (replica.partition, .append([fork.create("x"), fork.create("y")].map(\.logRecord)))
            ])
        }
        owner.fill(50)
        let header = try transfer(owner, replica)
        #expect(header.mark == owner.mark)
        replica.follow(owner)
        let gone = try replica.log(after: LogPosition(rawValue: UInt64(known)))
        #expect(gone.isEmpty, "the old log is dead")
        owner.fill(3)
        replica.append(try owner.log(after: header.mark.position))
        #expect(try replica.matchesState(of: owner, through: owner.mark.position))
        #expect(try replica.log(after: header.mark.position).last?.mark == owner.mark)
        try replica.store.close()
        let again = try PartitionStore.open(.snapshots(scratch.subpath("replica")))
        let found = again.recoveredLog(of: replica.partition)
        #expect(found.tail.base.position >= header.mark.position)
        #expect(found.tail.end == owner.mark)
        #expect(found.tail.mark(at: found.tail.base.position)?.epoch == header.mark.epoch)
        #expect(found.tail.epochs == header.epochs)
        #expect(found.promisedEpoch == header.mark.epoch)
        #expect(found.appliedPosition == owner.mark.position)
        #expect(again.logEnd(of: replica.partition) == owner.log.end)
        try again.close()
        try owner.store.close()
    }

    @Test("A restart right after a snapshot finds its mark, its epochs and nothing before")
    func restartRightAfterSnapshotFindsItsMarkItsEpochsAndNothingBefore() throws {
        let owner = try open("owner")
        for epoch in [1, 4, 9] as [UInt64] {
            owner.log.epoch = epoch
            owner.fill(4)
        }
        let replica = try open("replica")
        let header = try transfer(owner, replica)
        #expect(header.epochs.map(\.firstPosition.rawValue) == [1, 5, 9])
        try replica.store.close()
        let again = try PartitionStore.open(.snapshots(scratch.subpath("replica")))
        let found = again.recoveredLog(of: replica.partition)
        #expect(found.tail.base == header.mark)
        #expect(found.tail.end == header.mark)
        #expect(found.tail.epochs == header.epochs)
        #expect(found.promisedEpoch.rawValue == 9)
        #expect(found.appliedPosition == header.mark.position)
        #expect(again.logEnd(of: replica.partition) == owner.log.end)
        try again.close()
        try owner.store.close()
    }

    @Test("Only a damaged replica accepts an older snapshot")
    func onlyDamagedReplicaAcceptsOlderSnapshot() throws {
        let owner = try open("owner")
        owner.fill(10)
        let reader = try owner.export()
        let damaged = try open("damaged")
        damaged.log.epoch = 1
        damaged.fill(30, bytes: 500)
        #expect(throws: SnapshotError.older(than: LogPosition(rawValue: 30))) {
            try damaged.store.importSnapshot(reader.header)
        }
        let writer = try damaged.store.importSnapshot(reader.header, replacingDamaged: true)
        try writer.write(try reader.chunks())
        try writer.install()
        #expect(try damaged.matchesState(of: owner, through: LogPosition(rawValue: 10)))
        damaged.follow(owner)
        owner.fill(2)
        // Append two records without committing them. They must stay unapplied, although the replaced log was
        // committed beyond their positions.
        damaged.replica.append([
            (damaged.partition, .append(try owner.log(after: reader.header.mark.position)))
        ])
        damaged.replica.waitUntilDurable()
        damaged.store.requestApply([damaged.partition])
        try damaged.store.close()
        let again = try PartitionStore.open(.snapshots(scratch.subpath("damaged")))
        #expect(again.appliedPosition(of: damaged.partition).rawValue == 10)
        #expect(again.recoveredLog(of: damaged.partition).tail.end == owner.mark)
        again.commit([DurableMark(partition: damaged.partition, position: owner.mark.position)])
        try again.close()
        let last = try PartitionStore.open(.snapshots(scratch.subpath("damaged")))
        #expect(try last.matchesState(owner.states, in: owner.partition, through: owner.mark.position))
        try last.close()
        try owner.store.close()
    }

    @Test("An empty snapshot resets a damaged replica to the start of the log")
    func emptySnapshotResetsDamagedReplicaToStartOfLog() throws {
        let owner = try open("owner")
        let damaged = try open("damaged")
        damaged.fill(3)
        let header = try transfer(owner, damaged, isDamaged: true)
        #expect(header.mark == .origin)
        damaged.follow(owner)
        owner.fill(2)
        damaged.append(try owner.log(after: .zero))
        #expect(try damaged.matchesState(of: owner, through: LogPosition(rawValue: 2)))
        try damaged.store.close()
        let again = try PartitionStore.open(.snapshots(scratch.subpath("damaged")))
        #expect(again.logEnd(of: damaged.partition) == owner.log.end)
        try again.close()
        try owner.store.close()
    }

    @Test("Concurrent, outdated and incompatible imports are rejected")
    func concurrentOutdatedAndIncompatibleImportsAreRejected() throws {
        let owner = try open("owner")
        owner.fill(5)
        let reader = try owner.export()
        #expect(throws: SnapshotError.older(than: LogPosition(rawValue: 5))) {
            try owner.store.importSnapshot(reader.header)
        }
        let replica = try open("replica")
        let first = try replica.store.importSnapshot(reader.header)
        #expect(throws: SnapshotError.busy) { try replica.store.importSnapshot(reader.header) }
        _ = try first.write(try reader.chunk(0))
        first.cancel()
        // The queue is serial, so the cancellation has finished when this write returns.
        let answer = Result { try first.write(try reader.chunk(1)) }
        #expect(throws: SnapshotError.ended) { try answer.get() }
        #expect(try StoreFile.fileNames(in: scratch.subpath("replica/incoming")).isEmpty)
        let header = try transfer(owner, replica)
        #expect(header.id != reader.header.id)
        #expect(try replica.matchesState(of: owner, through: header.mark.position))
        var newer = reader.header
        newer.tableFormat = UInt32(FormatVersion.current.rawValue) + 1
        #expect(throws: SnapshotError.newerFormat(found: newer.tableFormat, newest: newer.tableFormat - 1)) {
            try replica.store.importSnapshot(newer)
        }
        newer.partition = PartitionID(4)
        #expect(throws: SnapshotError.unknownPartition) { try replica.store.importSnapshot(newer) }
        try owner.store.close()
        try replica.store.close()
    }

    @Test("Snapshot operations on a closed store fail instead of hanging")
    func snapshotOperationsOnClosedStoreFailInsteadOfHanging() throws {
        let owner = try open("owner")
        owner.fill(5)
        let reader = try owner.export()
        let replica = try open("replica")
        let whole = try replica.store.importSnapshot(reader.header)
        let chunks = try reader.chunks()
        try whole.write(chunks)
        try owner.store.close()
        try replica.store.close()
        #expect(throws: SnapshotError.store(.closed)) { try reader.chunk(0) }
        #expect(throws: SnapshotError.store(.closed)) { try owner.export() }
        #expect(throws: SnapshotError.store(.closed)) { try whole.install() }
        #expect(throws: SnapshotError.store(.closed)) { try replica.store.importSnapshot(reader.header) }
    }
}

/// Tests how long snapshots prevent journal trimming and state store checkpoints.
@Suite struct SnapshotLimitTests {
    private let scratch = Scratch()

    private var configuration: StoreConfiguration {
        var configuration = StoreConfiguration.snapshots(scratch.subpath("owner"))
        configuration.journalBytesMax = 256 << 10
        configuration.journalLogBytesMax = 128 << 10
        configuration.stateLogBytesMax = 64 << 10
        return configuration
    }

    /// Appends enough data to trigger several journal trims.
    private func write(_ owner: TestReplica) { for _ in 0..<150 { owner.fill(1, bytes: 4_000) } }

    @Test("Records after a snapshot are retained until its pin is released (D22)")
    func recordsAfterSnapshotAreRetainedUntilItsPinIsReleased() throws {
        let owner = try TestReplica(configuration)
        owner.fill(5)
        let mark = owner.mark
        let reader = try owner.export()
        let chunks = try reader.chunks()
        write(owner)
        #expect(try reader.chunks() == chunks)
        reader.end()
        write(owner)
        #expect(try owner.log(after: mark.position).count == 300)
        #expect(reader.journalPin.isHeld)
        reader.journalPin.release()
        #expect(!reader.journalPin.isHeld)
        write(owner)
        #expect(try owner.log(after: mark.position).isEmpty, "the log is no longer needed")
        try owner.store.close()
    }

    @Test("A deallocated snapshot reader releases its pins")
    func deallocatedSnapshotReaderReleasesItsPins() throws {
        let owner = try TestReplica(configuration)
        owner.fill(5)
        let mark = owner.mark
        do {
            let reader = try owner.export()
            _ = try reader.chunk(0)
            #expect(owner.store.snapshots.pins.oldestPinned == [owner.partition: mark.position])
        }
        // Wait for the snapshot thread to release its reference to the reader.
        owner.store.snapshots.queue.drain()
        #expect(owner.store.snapshots.pins.oldestPinned.isEmpty)
        write(owner)
        #expect(try owner.log(after: mark.position).isEmpty)
        try owner.store.close()
    }

    @Test("An oversized journal aborts the snapshot and is trimmed")
    func oversizedJournalAbortsSnapshotAndIsTrimmed() throws {
        var configuration = configuration
        configuration.pinnedJournalBytesMax = 128 << 10
        let owner = try TestReplica(configuration)
        owner.fill(5)
        let mark = owner.mark
        let reader = try owner.export()
        let pin = owner.store.pinJournal(of: owner.partition, after: mark.position)
        let other = owner.store.pinJournal(of: PartitionID(3), after: .zero)
        write(owner)
        write(owner)
        #expect(!reader.journalPin.isHeld)
        #expect(!pin.isHeld)
        #expect(other.isHeld, "it holds nothing that is in the way")
        #expect(throws: SnapshotError.outgrown) { try reader.chunk(0) }
        #expect(try owner.log(after: mark.position).isEmpty)
        try owner.store.close()
    }

    @Test("An oversized write-ahead log aborts the snapshot")
    func oversizedWriteAheadLogAbortsSnapshot() throws {
        var configuration = configuration
        configuration.pinnedStateLogBytesMax = 256 << 10
        let owner = try TestReplica(configuration)
        owner.fill(5)
        let reader = try owner.export()
        _ = try reader.chunk(0)
        write(owner)
        #expect(throws: SnapshotError.outgrown) { try reader.chunk(0) }
        #expect(reader.journalPin.isHeld, "the log itself is there")
        let again = try owner.export()
        #expect(again.header.mark == owner.mark)
        _ = try again.chunks()
        try owner.store.close()
    }

    @Test("Two snapshots share one image until both have ended")
    func twoSnapshotsShareOneImageUntilBothHaveEnded() throws {
        let owner = try TestReplica(configuration)
        owner.fill(5)
        let first = try owner.export()
        owner.fill(5)
        let second = try owner.export()
        #expect(second.header.mark == first.header.mark)
        #expect(second.header.id != first.header.id)
        first.end()
        write(owner)
        #expect(try second.chunks().map(\.bytes) == second.chunks().map(\.bytes))
        second.end()
        #expect(throws: SnapshotError.ended) { try second.chunk(0) }
        owner.fill(1)
        #expect(try owner.export().header.mark == owner.mark)
        try owner.store.close()
    }

    @Test("Records replaced by a snapshot are trimmed, and its epochs are kept")
    func recordsReplacedBySnapshotAreTrimmed() throws {
        var configuration = configuration
        let owner = try TestReplica(configuration)
        owner.fill(20)
        let reader = try owner.export()
        configuration.directory = scratch.subpath("replica")
        let replica = try TestReplica(configuration)
        // These records are never committed, so they prevent journal trimming until the snapshot replaces
        // them.
        var fork = replica.log
        let dead = (0..<40).map { _ in
            fork.turn(
                nil, .create(address("B", "x"), time: 1), .set(.state, [UInt8](repeating: 1, count: 4_000)))
        }
        replica.replica.append([(replica.partition, .append(dead.map(\.logRecord)))])
        let writer = try replica.store.importSnapshot(reader.header, replacingDamaged: true)
        try writer.write(try reader.chunks())
        try writer.install()
        replica.follow(owner)
        write(replica)
        scratch.copy("replica", to: "crash")
        configuration.directory = scratch.subpath("crash")
        let again = try PartitionStore.open(configuration)
        let found = again.recoveredLog(of: replica.partition)
        #expect(found.tail.end == replica.mark)
        #expect(found.tail.base.position > reader.header.mark.position, "rows were deleted")
        #expect(found.tail.epochs == reader.header.epochs)
        try again.close()
        try replica.store.close()
        try owner.store.close()
    }

    @Test("Nothing is applied or counted as synced while a reset is pending")
    func nothingIsAppliedOrCountedAsSyncedWhileResetIsPending() throws {
        var configuration = configuration
        // Checkpoint the state store each time records are applied.
        configuration.stateLogBytesMax = 0
        let replica = try TestReplica(configuration)
        replica.fill(3)
        let partition = replica.partition
        func synced() -> UInt64 { replica.store.applier.withSyncedPositions { $0(partition).rawValue } }
        #expect(synced() == 3)
        var log = LogMaker(1, end: replica.log.end)
        let next = log.create("next")
        let mark = LogMark(position: LogPosition(rawValue: 2), epoch: Epoch(rawValue: 1), hash: 7)
        let reset = LogReset(mark: mark, epochs: [], image: 1)
        let entry = JournalEntry.control(ControlEntry(partition: partition, kind: .reset(reset)))
        var queue = ApplyQueue(applied: [.zero, .zero], urgentBytes: 1)
        var other = LogMaker(
            1, end: LogEnd(epoch: Epoch(rawValue: 1), position: mark.position, hash: 7, time: 1))
        let third = other.create("third")
        let added = queue.add([.record(next), entry, .record(third)], marks: [])
        #expect(added.isUrgent)
        #expect(added.truncatedBytes == next.bytes.count)
        _ = queue.commit([third.mark])
        #expect(queue.take(1, recordsMax: 9).isEmpty)
        #expect(queue.pendingReset(1) == reset)
        queue.endReset(1)
        #expect(queue.take(1, recordsMax: 9).map(\.hash) == [third.hash])
        try replica.store.close()
        // Queue the reset on the stopped applier, so that it stays pending. The synced position must drop to
        // zero.
        replica.store.applier.add([entry], marks: [])
        #expect(synced() == 0)
    }

    @Test("A record that does not continue the snapshot's mark is damage (R13)")
    func recordThatDoesNotContinueSnapshotsMarkIsDamage() throws {
        var log = LogMaker(0)
        let first = log.create("1")
        let mark = LogMark(position: LogPosition(rawValue: 5), epoch: Epoch(rawValue: 1), hash: 77)
        for hash in [77, 78] as [UInt64] {
            var next = LogMaker(
                0, end: LogEnd(epoch: mark.epoch, position: mark.position, hash: hash, time: 1))
            let (sixth, applied) = (next.create("6"), next.end)
            var verifier = ChainVerifier(applied: [applied])
            func add(_ sealed: SealedRecord) throws {
                let (record, hash) = try JournalRecord.verify(sealed.bytes)
                _ = try verifier.verifyRecord(record, hash: hash)
            }
            try add(first)
            try verifier.reset(PartitionID(0), to: mark)
            if hash == mark.hash {
                try add(sixth)
                try verifier.finish(witness: Witness(sequence: 0, hash: 0))
            } else {
                #expect(throws: StoreError.self) { try add(sixth) }
            }
        }
    }
}
