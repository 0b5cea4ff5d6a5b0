import ApusBase
import FaultyDisk
import Foundation
import Synchronization
import TestTiers
import Testing

@testable import ApusStorage

@Suite("Recovering state stores without a restart") struct DamageRecoveryTests {
    private final class ManualClock: Sendable {
        let time: Mutex<Duration> = Mutex(.zero)
    }

    private static let seeds: Range<UInt64> = 0..<TestTier.choose(quick: 2, system: 10)
    private let scratch: Scratch = Scratch()
    private let clock: ManualClock = ManualClock()
    private let partition: PartitionID = PartitionID(0)
    private var path: String { scratch.subpath("data/parts/0000/state.db") }

    private func open(_ model: ModeledStore.Model = [[:], [:], [:]]) throws(StoreError) -> ModeledStore {
        try ModeledStore(scratch.subpath("data"), model: model) { [clock] in
            $0.mayRequestRestart = true
            $0.clock = { clock.time.withLock { $0 } }
        }
    }

    /// Returns a node whose first partition has data that is only in its database file.
    private func makeNode() throws -> ModeledStore {
        let node: ModeledStore = try open()
        for number in 0..<8 { try node.write("k\(number)", in: 0) }
        try node.turnOverJournal()
        return node
    }

    /// Runs enough steps for several attempts.
    private func attemptRecovery(_ node: ModeledStore) {
        for _ in 0..<16 {
            clock.time.withLock { $0 += DamageRecovery.retryDelayMax }
            _ = node.store.stepApplier(isRound: false)
            while node.store.stepJournal() {}
        }
    }

    private func expectRecovery(_ node: ModeledStore, _ comment: Comment) {
        attemptRecovery(node)
        #expect(node.store.damage.isEmpty, comment)
        node.expectNoWrongRead(comment)
    }

    private func flipBit(at offset: Int, of path: String) throws {
        var bytes = try Data(contentsOf: URL(filePath: path))
        bytes[offset] ^= 1
        try bytes.write(to: URL(filePath: path))
    }

    @Test("D221: damage to a write-ahead log costs nothing", arguments: seeds, [true, false])
    func damagedLogIsReplayed(seed: UInt64, isReopened: Bool) throws {
        var random = SplitMix64(seed: seed)
        let node: ModeledStore = try makeNode()
        for damage in FileDamage.allCases.shuffled(using: &random) {
            // Without the frames of earlier logs, the damage hits frames that the checkpoint needs.
            _ = try node.store.applier.storeSet[0].read { (file) throws(StoreError) in
                try file.checkpoint(emptying: true)
            }
            for _ in 0...random.next() % 4 { try node.write("k\(random.next() % 12)", in: 0, bytes: 9_000) }
            if isReopened { node.store.applier.storeSet[0].closeIfIdle() }
            node.expectNoWrongRead("before the damage")
            let before: [UInt8]? = try StoreFile.read(path)
            try damage.apply(to: path + "-wal", using: &random)
            node.checkpoint()
            if node.store.damage.contains(partition) {
                let isUnchanged: Bool = try StoreFile.read(path) == before
                #expect(isUnchanged, "\(damage)")
                node.endEpoch(of: 0)
            }
            expectRecovery(node, "\(damage)")
            node.store.applier.storeSet[0].closeIfIdle()
        }
        #expect(node.store.damage.replacedCount > 0)
        #expect(try StoreExamination(of: scratch.copy("data", to: "copy")).faults.isEmpty)
    }

    @Test("D220: a partition returns when, and only when, its file is readable again", arguments: seeds)
    func passingFaultEnds(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let node: ModeledStore = try makeNode()
        for relapseCount in 0..<3 {
            try node.write("k\(random.next() % 12)", in: 0)
            node.checkpoint()
            let offset = Int.random(in: 0..<(try RawFile(path: path).byteCount), using: &random)
            try flipBit(at: offset, of: path)
            #expect(throws: StoreError.self) { try node.store.applier.storeSet[0].scan(0..<999) }
            node.endEpoch(of: 0)
            attemptRecovery(node)
            #expect(node.store.damage.contains(partition), "offset \(offset)")
            try node.turnOverJournal(rows: 4)
            try flipBit(at: offset, of: path)
            expectRecovery(node, "offset \(offset)")
            #expect(node.store.damage.relapseCount == relapseCount)
        }
    }

    @Test("D100: a recovery applies the records in flight, and accepts no later record of the ended epoch")
    func endedEpochStaysEnded() throws {
        let node: ModeledStore = try makeNode()
        let store: PartitionStore = node.store
        var log = LogMaker(0, end: try store.applier.storeSet[0].read { $0.appliedEnd } ?? .empty)
        store.append([log.create("in flight")])
        let end: LogEnd = log.end
        store.damage.observeRecoveries { #expect($1 == end) }
        try flipBit(at: 5_000, of: path)
        #expect(throws: StoreError.self) { try store.applier.storeSet[0].scan(0..<999) }
        try flipBit(at: 5_000, of: path)
        attemptRecovery(node)
        #expect(store.damage.contains(partition), "the epoch has not ended yet")
        node.endEpoch(of: 0)
        attemptRecovery(node)
        store.append([log.create("late")])
        attemptRecovery(node)
        node.run(rounds: 1)
        #expect(try store.actor(at: address("A", "in flight"), in: partition) != nil)
        #expect(store.appliedPosition(of: partition) == end.position && store.backlogBytes == 0)
    }

    @Test("Wrong contents in valid pages keep a partition out of service")
    func wrongContentsDoNotRecover() throws {
        let node: ModeledStore = try makeNode()
        #expect(throws: StoreError.self) {
            try node.store.applier.storeSet[0].read { (_) throws(StoreError) -> Bool? in
                throw .damaged(what: "an index", detail: "a row is missing")
            }
        }
        node.endEpoch(of: 0)
        attemptRecovery(node)
        #expect(node.store.damage.contains(partition))
    }

    @Test("An older file that the journal does not continue stays out of service")
    func outdatedFileDoesNotRecover() throws {
        let node: ModeledStore = try makeNode()
        scratch.copy("data/parts/0000", to: "old")
        try node.write("k0", in: 0)
        try node.turnOverJournal(rows: 16)
        try node.write("k1", in: 0)
        node.store.applier.storeSet[0].closeIfIdle()
        scratch.copy("old", to: "data/parts/0000")
        node.expectNoWrongRead("with the older file")
        node.endEpoch(of: 0)
        attemptRecovery(node)
        #expect(node.store.damage.contains(partition))
    }

    @Test("D220: a file that was unreadable at the start causes a restart once it is readable")
    func faultAtStartEndsWithRestart() throws {
        let model: ModeledStore.Model = try makeNode().model
        try flipBit(at: 2_000, of: path)
        do {
            let node: ModeledStore = try open(model)
            node.store.failureLatch.setOnFailure { _ in }
            node.endEpoch(of: 0)
            attemptRecovery(node)
            #expect(node.store.damage.contains(partition) && node.store.failureLatch.error == nil)
            try flipBit(at: 2_000, of: path)
            attemptRecovery(node)
            #expect(node.store.failureLatch.error != nil)
        }
        expectRecovery(try open(model), "after the restart")
    }

    @Test("D222: the scan reaches the end of a file although no process runs long enough")
    func scanResumesAfterRestart() throws {
        do {
            let node: ModeledStore = try open()
            #expect(node.store.isNew)
            for number in 0..<5 { try node.write("k\(number)", in: 0, bytes: 500_000) }
            node.checkpoint()
        }
        try flipBit(at: try RawFile(path: path).byteCount - 100, of: path)
        for run in 0..<3 {
            let node: ModeledStore = try open()
            node.run(rounds: DamageScan.pauseRounds + 1)
            #expect(node.store.damage.contains(partition) == (run == 2) && !node.store.isNew)
            try node.store.close()
        }
    }
}
