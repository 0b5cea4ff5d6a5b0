#if SYSTEM_TIER
import ApusBase
import ApusReplicationCore
import Dispatch
import Foundation
import Synchronization
import TestTiers
import Testing

@testable import ApusStorage

/// Tests that a crash during a snapshot import leaves either the old or the new data, never a mix (D21, D22).
@Suite(.systemTier) struct SnapshotCrashTests {
    private let scratch = Scratch()
    private let owner: TestReplica
    private let reader: SnapshotReader
    private let partition: PartitionID
    /// The number of records that the replica has before the snapshot. The last few are not checkpointed.
    private static let initialRecordCount = 9

    init() throws {
        owner = try TestReplica(.snapshots(scratch.subpath("owner")))
        owner.fill(60)
        reader = try owner.export()
        partition = owner.partition
    }

    /// Imports a snapshot and returns the paths of four copies of the data directory: after three chunks
    /// (`half`), after all chunks (`whole`), after the journal commit (`decided`), and after the installation
    /// (`done`).
    private func makeCrashImages() throws -> (half: String, whole: String, decided: String, done: String) {
        let isDecided = DispatchSemaphore(value: 0)
        let mark = reader.header.mark.position
        let replica = try TestReplica(.snapshots(scratch.subpath("data"))) { commit in
            if commit.marks.contains(where: { $0.position == mark }) { isDecided.signal() }
        }
        // Use different records from the owner's, so that a mix would be detected.
        replica.fill(Self.initialRecordCount, bytes: 3_000)
        let writer = try replica.store.importSnapshot(reader.header)
        let chunks = try reader.chunks()
        try writer.write(Array(chunks.prefix(3)))
        let half = scratch.copy("data", to: "half")
        try writer.write(Array(chunks.dropFirst(3)))
        let whole = scratch.copy("data", to: "whole")
        // Hold a read open, so that the installation pauses after its journal commit but before it replaces
        // the state store. Copy the directory at that point.
        let isReading = DispatchSemaphore(value: 0)
        let mayContinue = DispatchSemaphore(value: 0)
        let tables = replica.store.applier.storeSet[Int(partition.rawValue)]
        let thread = Thread {
            _ = try? tables.read { (_) -> Bool? in
                isReading.signal()
                mayContinue.wait()
                return nil
            }
        }
        thread.start()
        isReading.wait()
        let isInstalled = DispatchSemaphore(value: 0)
        writer.install { _ in isInstalled.signal() }
        isDecided.wait()
        let decided = scratch.copy("data", to: "decided")
        mayContinue.signal()
        isInstalled.wait()
        let done = scratch.copy("data", to: "done")
        try replica.store.close()
        return (half, whole, decided, done)
    }

    private func expectOld(_ path: String, _ comment: Comment) throws {
        let store = try PartitionStore.open(.snapshots(path))
        let found = store.recoveredLog(of: partition)
        #expect(found.tail.end.position.rawValue == UInt64(Self.initialRecordCount), comment)
        // Check only the applied records. The last records may not be marked as committed after the crash.
        let applied = found.appliedPosition.rawValue
        #expect(applied <= UInt64(Self.initialRecordCount), comment)
        for id in 1...UInt64(Self.initialRecordCount) where id <= applied {
            let actor = try store.actor(ActorID(rawValue: id), in: partition)
            #expect(actor?.state?.count == 3_000, comment)
        }
        #expect(try StoreFile.fileNames(in: path + "/incoming").isEmpty, comment)
        try store.close()
    }

    private func expectNew(_ path: String, _ comment: Comment) throws {
        for _ in 0..<2 {
            let store = try PartitionStore.open(.snapshots(path))
            let header = reader.header
            let found = store.recoveredLog(of: partition)
            #expect(found.tail.base == header.mark, comment)
            #expect(found.tail.end == header.mark, comment)
            #expect(
                try store.matchesState(owner.states, in: partition, through: header.mark.position), comment)
            #expect(try StoreFile.fileNames(in: path + "/incoming").isEmpty, comment)
            try store.close()
        }
    }

    private func expectDamage(_ path: String, _ comment: Comment) {
        #expect(comment) {
            try PartitionStore.open(.snapshots(path))
        } throws: {
            guard case .damaged = $0 as? StoreError else { return false }
            return true
        }
    }

    private func move(_ part: String, from: String, to: String) throws {
        try? FileManager.default.removeItem(atPath: to + part)
        try FileManager.default.copyItem(atPath: from + part, toPath: to + part)
    }

    @Test("A crash at any step leaves the old replica or the new one")
    func crashAtAnyStepLeavesOldReplicaOrNewOne() throws {
        let crashes = try makeCrashImages()
        try expectOld(crashes.half, "half of the chunks")
        try expectOld(crashes.whole, "all of the chunks, and nothing decided")
        try expectNew(scratch.copy("decided", to: "a"), "decided, and nothing in place")
        let path = scratch.copy("decided", to: "b")
        try StoreFile.remove(path + "/parts/0001/state.db-wal")
        try expectNew(path, "decided, and the old tables' log gone")
        try expectNew(crashes.done, "in place")
        try owner.store.close()
    }

    @Test("The log continues after recovery installs a snapshot")
    func logContinuesAfterRecoveryInstallsSnapshot() throws {
        let crashes = try makeCrashImages()
        owner.fill(2)
        let replica = try TestReplica(.snapshots(crashes.decided))
        replica.follow(owner)
        replica.append(try owner.log(after: reader.header.mark.position))
        #expect(try replica.matchesState(of: owner, through: owner.mark.position))
        try replica.store.close()
        let again = try PartitionStore.open(.snapshots(crashes.decided))
        #expect(again.recoveredLog(of: partition).tail.end == owner.mark)
        try again.close()
        try owner.store.close()
    }

    @Test("A snapshot without its reset, or a reset without its snapshot, is damage (R13)")
    func snapshotWithoutItsResetOrResetWithoutItsSnapshotIsDamage() throws {
        let crashes = try makeCrashImages()
        let renamed = scratch.copy("whole", to: "renamed")
        try move("/parts", from: crashes.done, to: renamed)
        expectDamage(renamed, "in place, and nothing decided")
        let missing = scratch.copy("decided", to: "missing")
        try FileManager.default.removeItem(atPath: missing + "/incoming")
        #expect(
            try PartitionStore.open(.snapshots(missing)).damage.contains(partition),
            "decided, and the file gone")
        // Combining the state store from before the snapshot with the log from after it must be reported as
        // damage.
        let mixed = scratch.copy("done", to: "mixed")
        try move("/parts", from: crashes.whole, to: mixed)
        #expect(
            try PartitionStore.open(.snapshots(mixed)).damage.contains(partition),
            "the old tables under the new log")
        try owner.store.close()
    }

    @Test("An uncommitted second snapshot does not replace the first")
    func uncommittedSecondSnapshotDoesNotReplaceFirst() throws {
        let crashes = try makeCrashImages()
        let replica = try TestReplica(.snapshots(crashes.done))
        let writer = try replica.store.importSnapshot(reader.header, replacingDamaged: true)
        // Append newer records, then write the same snapshot again without installing it. The newer records
        // must survive a restart.
        replica.follow(owner)
        owner.fill(5)
        let records = try owner.log(after: reader.header.mark.position)
        replica.append(records)
        try writer.write(try reader.chunks())
        let path = scratch.copy("done", to: "second")
        try replica.store.close()
        let again = try PartitionStore.open(.snapshots(path))
        #expect(again.recoveredLog(of: partition).tail.end == owner.mark)
        #expect(again.appliedPosition(of: partition) == owner.mark.position)
        try again.close()
        try owner.store.close()
    }

    @Test("A snapshot is on disk when its installation is reported (R6)")
    func snapshotIsOnDiskWhenItsInstallationIsReported() throws {
        let header = reader.header
        let path = scratch.subpath("empty")
        let replica = try TestReplica(.snapshots(path))
        let writer = try replica.store.importSnapshot(header)
        try writer.write(try reader.chunks())
        try awaitResult { (reply: @escaping @Sendable (Result<Void, SnapshotError>) -> Void) in
            writer.install { [scratch] result in
                scratch.copy("empty", to: "reported")
                reply(result)
            }
        }
        try expectNew(scratch.subpath("reported"), "as reported")
        try replica.store.close()
        try owner.store.close()
    }

    @Test(
        "An invalid chunk cancels the import and deletes its file",
        arguments: [Damage.flipped, .truncated, .longer, .reordered, .repeated, .missing, .foreign])
    fileprivate func invalidChunkCancelsImportAndDeletesItsFile(
        damage: Damage
    ) throws {
        let replica = try TestReplica(.snapshots(scratch.subpath("data")))
        replica.fill(Self.initialRecordCount, bytes: 3_000)
        let writer = try replica.store.importSnapshot(reader.header)
        var chunks = try reader.chunks()
        let last = chunks.count - 1
        switch damage {
        case .flipped: chunks[last].bytes[100] ^= 4
        case .truncated: chunks[last].bytes.removeLast()
        case .longer: chunks[last].bytes.append(0)
        case .reordered: chunks.swapAt(last, last - 1)
        case .repeated: chunks.insert(chunks[1], at: 2)
        case .missing: chunks.remove(at: 2)
        case .foreign:
            let other = try TestReplica(.snapshots(scratch.subpath("other")))
            other.fill(60, bytes: 300)
            chunks[3] = try other.export().chunks()[3]
            try other.store.close()
        }
        #expect(throws: SnapshotError.self) { try writer.write(chunks) }
        #expect(throws: SnapshotError.ended) { try writer.write(chunks[0]) }
        #expect(throws: SnapshotError.ended) { try writer.install() }
        #expect(try StoreFile.fileNames(in: scratch.subpath("data/incoming")).isEmpty)
        let again = try replica.store.importSnapshot(reader.header)
        try again.write(try reader.chunks())
        try again.install()
        #expect(try replica.matchesState(of: owner, through: reader.header.mark.position))
        try replica.store.close()
        try owner.store.close()
    }

    fileprivate enum Damage: Sendable {
        case flipped, truncated, longer, reordered, repeated, missing, foreign
    }

    @Test("An invalid snapshot is rejected even if its chunk hashes are valid")
    func invalidSnapshotIsRejectedEvenIfItsChunkHashesAreValid() throws {
        let replica = try TestReplica(.snapshots(scratch.subpath("data")))
        let honest = try reader.chunks()
        func forge(_ header: SnapshotHeader, _ change: (inout [UInt8]) -> Void) -> [SnapshotChunk] {
            var bytes = honest.flatMap(\.bytes)
            change(&bytes)
            var hash = SnapshotHash(header)
            return (0..<header.chunkCount).map { index in
                let piece = Array(bytes[header.range(of: index)])
                hash.add(piece)
                return SnapshotChunk(index: index, hash: hash.value, bytes: piece)
            }
        }
        var later = reader.header
        later.mark.position = later.mark.position.next
        let forged: [(SnapshotHeader, [SnapshotChunk])] = [
            (later, forge(later) { _ in }),
            (reader.header, forge(reader.header) { $0[0] = 0 }),
            // This snapshot contains a corrupt table page.
            (
                reader.header,
                forge(reader.header) { bytes in
                    for index in bytes.count - 4_096..<bytes.count { bytes[index] = 0xFF }
                }
            ),
        ]
        for (header, chunks) in forged {
            let writer = try replica.store.importSnapshot(header)
            #expect {
                try writer.write(chunks)
            } throws: {
                guard case .headerMismatch = $0 as? SnapshotError else { return false }
                return true
            }
            #expect(throws: SnapshotError.ended) { try writer.write(chunks[0]) }
            #expect(try StoreFile.fileNames(in: scratch.subpath("data/incoming")).isEmpty)
        }
        #expect(replica.replica.listener.failures.isEmpty, "the store continues")
        replica.fill(1)
        try replica.store.close()
        try owner.store.close()
    }
}
#endif
