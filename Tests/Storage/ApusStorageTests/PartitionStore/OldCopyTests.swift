import ApusBase
import ApusReplicationCore
import Foundation
import Testing

@testable import ApusStorage

@Suite("Copies that are replaced or removed (R212)") struct OldCopyTests {
    private let scratch = Scratch()

    /// Returns a stopped replica's log, of which three records are applied and one is only in the journal.
    private func makeReplica() throws -> LogMaker {
        let replica = try TestReplica(.replica(scratch.subpath("data")))
        replica.fill(3)
        replica.replica.append([(replica.partition, .append([replica.log.create("last").logRecord]))])
        try replica.store.close()
        return replica.log
    }

    private func remove(_ disposal: CopyDisposal) throws -> OldCopies {
        let replica = try TestReplica(.replica(scratch.subpath("data")))
        try awaitResult { replica.store.removeReplica(of: replica.partition, disposal, reply: $0) }
        try replica.store.close()
        return replica.store.oldCopies
    }

    private func actorCount(in directory: String, _ log: LogMaker) throws -> Int {
        let store = try PartitionStore.open(.test(directory))
        return try store.actors(in: log.partition, kind: nil, limit: 9, after: nil).count
    }

    @Test("After a crash at any step, the records are either in place or set aside")
    func setAsideIsAtomic() throws {
        let log = try makeReplica()
        var outcomes: Set<Int> = []
        for stepCount in 0..<9 {
            var configuration = StoreConfiguration.replica(scratch.copy("data", to: "crash"))
            configuration.isStepped = true
            let store = try PartitionStore.open(configuration)
            store.removeReplica(of: log.partition, .setAside) { _ in }
            for _ in 0..<stepCount {
                _ = store.stepSnapshots() || store.stepJournal() || store.stepApplier(isRound: false)
            }
            store.abandon()
            let restarted = try PartitionStore.open(configuration)
            let copies = try restarted.oldCopies.findSetAsideCopies()
            outcomes.insert(copies.count)
            #expect(restarted.logEnd(of: log.partition) == (copies.isEmpty ? log.end : .empty))
            #expect(try StoreFile.fileNames(in: configuration.directory + "/set-aside").count == copies.count)
            for copy in copies { #expect(try actorCount(in: copy, log) == 4) }
            try restarted.close()
        }
        #expect(outcomes == [0, 1])
    }

    @Test("A copy whose contents are disputed is set aside, and never expires")
    func disputedCopyIsSetAside() throws {
        let log = try makeReplica()
        try StoreFile.replace(scratch.subpath("data") + "/parts/0001/" + OldCopies.disputeMarker, with: [])
        let copies = try remove(.delete)
        try copies.removeExpiredCopies(spareBytes: 0, now: .distantFuture)
        #expect(try actorCount(in: #require(try copies.findSetAsideCopies().first), log) == 4)
        #expect(try copies.findSetAsideCopies().isEmpty, "each copy is reported once")
    }

    @Test("A state store of a replaced store is set aside with its journal")
    func formerCopyIsSetAside() throws {
        let log = try makeReplica()
        let folder = scratch.subpath("damaged")
        try StoreFile.createDirectory(folder)
        scratch.copy("data", to: "damaged/\(StoreID(high: 1, low: 2))")
        let former = try #require(FormerCopy.all(in: folder, partitionCount: 4).first)
        #expect(former.lastRecord?.hash == log.end.hash)
        let copies = OldCopies(directory: scratch.subpath("data"))
        let lastCommit: LogMark = try #require(former.lastCommit)
        #expect(try former.saveTail(after: lastCommit.position, in: copies)?.contains("/last)") == true)
        try copies.setAside(former)
        try FileManager.default.removeItem(atPath: folder)
        #expect(try actorCount(in: #require(try copies.findSetAsideCopies().first), log) == 4)
    }

    @Test("A replaced copy stays until it is a day old or its space is needed", arguments: [false, true])
    func replacedCopyExpires(isDiskLow: Bool) throws {
        _ = try makeReplica()
        let copies = try remove(.keepBriefly)
        let folder = scratch.subpath("data") + "/replaced/"
        try copies.removeExpiredCopies(spareBytes: 1 << 30, now: Date() + 80_000)
        let name = try #require(StoreFile.fileNames(in: folder).first)
        #expect(StoreFile.exists(folder + name + "/parts/0001/state.db"))
        #expect(try copies.findSetAsideCopies().isEmpty)
        if isDiskLow {
            try copies.removeExpiredCopies(spareBytes: 4_096)
        } else {
            try copies.removeExpiredCopies(spareBytes: 1 << 30, now: Date() + 90_000)
        }
        #expect(try StoreFile.fileNames(in: folder).isEmpty)
    }

    @Test("A replica whose state store is damaged recovers its log from the journal (R211)")
    func damagedReplicaKeepsItsLog() throws {
        let log = try makeReplica()
        try StoreFile.replace(scratch.subpath("data") + "/parts/0001/state.db", with: [])
        let store = try PartitionStore.open(.replica(scratch.subpath("data")))
        #expect(store.damage.contains(log.partition))
        #expect(store.recoveredLog(of: log.partition).tail.end.hash == log.end.hash)
        #expect(store.recoveredLog(of: log.partition).appliedPosition == .zero)
    }

    @Test("R270: an uncertain tail names its actors, raises no alert, and expires after 30 days")
    func uncertainTailExpires() async throws {
        let replica = try TestReplica(.replica(scratch.subpath("data")))
        replica.fill(3)
        let shared: SealedRecord = replica.log.create("unapplied")
        let tail: [SealedRecord] = [2, 4].map { replica.log.turn($0, .set(.state, Array("lost".utf8))) }
        replica.replica.append([(replica.partition, .append(([shared] + tail).map(\.logRecord)))])
        replica.replica.waitUntilDurable()
        let warning: String? = try await withCheckedThrowingContinuation { continuation in
            replica.store.saveTail(of: replica.partition, after: shared.position, through: tail[1].position) {
                continuation.resume(with: $0)
            }
        }
        #expect(warning?.contains("A/2, ") == true && warning?.contains("/unapplied)") == true)
        try replica.store.close()

        let copies: OldCopies = replica.store.oldCopies
        let folder: String = scratch.subpath("data/uncertain/")
        try copies.removeExpiredCopies(spareBytes: 0, now: Date() + 29 * 86_400)
        let name: String = try #require(StoreFile.fileNames(in: folder).first)
        let text = try String(contentsOfFile: folder + name, encoding: .utf8)
        #expect(text.contains(Data(tail[1].bytes).base64EncodedString()) && text.contains("lost"))
        #expect(!text.contains(Data(shared.bytes).base64EncodedString()))
        #expect(try copies.findSetAsideCopies().isEmpty)
        try copies.removeExpiredCopies(spareBytes: 1 << 30, now: Date() + 31 * 86_400)
        #expect(try StoreFile.fileNames(in: folder).isEmpty)
    }

    @Test("R300: a stop stores its commit positions")
    func finalCommitsAreStored() throws {
        let commits = [
            PartitionID(1): FinalCommit(epoch: Epoch(rawValue: 2), position: LogPosition(rawValue: 300))
        ]
        var bytes: [UInt8] = StopRecord(commits: commits).encoded()
        #expect(Array(bytes.dropLast(4)) == [1, 1, 1, 2, 0xAC, 2])
        let node = try ModeledStore(scratch.subpath("data"))
        try node.store.saveFinalCommits(commits)
        #expect(node.store.storedFinalCommits() == commits)
        bytes[4] ^= 4
        try StoreFile.replace(scratch.subpath("data/lanes/0/stop"), with: bytes)
        #expect(node.store.storedFinalCommits().isEmpty)
    }

    @Test("D211: a summary proves where the logs of a lost journal end", arguments: [true, false])
    func summaryReplacesLostJournal(hasSummary: Bool) throws {
        let directory: String = scratch.subpath("data")
        let replica = try TestReplica(.replica(directory))
        try replica.store.mark(with: .current)
        replica.fill(3)
        try replica.store.close()
        for name in ["journal.db", "journal.db-wal"] + (hasSummary ? [] : ["summary"]) {
            try StoreFile.remove(directory + "/lanes/0/" + name)
        }
        let log: SalvagedLog = try SalvagedJournal(directory: directory + "/lanes/0", partitionCount: 4).logs[
            1]
        #expect(log.isEndCertain == hasSummary && log.end.rawValue == (hasSummary ? 3 : 0))
    }
}
