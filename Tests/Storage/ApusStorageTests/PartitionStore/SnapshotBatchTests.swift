import ApusBase
import ApusReplicationCore
import FaultyDisk
import Synchronization
import Testing

@testable import ApusStorage

/// Tests concurrent snapshot imports, which share their syncs.
@Suite struct SnapshotBatchTests {
    private typealias Snapshot = (header: SnapshotHeader, chunks: [SnapshotChunk])

    private final class Replies: Sendable {
        let written = Mutex<Set<Int>>([])
        let installed = Mutex<Set<Int>>([])
    }

    private static let partitions = 4
    /// One snapshot for each partition. Each contains the actors `new0` to `new2`.
    private let snapshots: [Snapshot]

    init() throws {
        let scratch = Scratch()
        let owner = try PartitionStore.open(.snapshots(scratch.subpath("owner")))
        let listener = Listener()
        listener.start(owner) { owner.commit($0) }
        snapshots = try (0..<Self.partitions).map { number in
            var log = LogMaker(number)
            let records = (0..<3).map { log.create("new\($0)") }
            owner.append(records)
            listener.waitUntilDurable(records[2])
            owner.requestApply([log.partition])
            listener.waitUntilApplied(records[2])
            let reader: SnapshotReader = try awaitResult {
                owner.exportSnapshot(of: log.partition, epoch: records[2].epoch, epochs: [], reply: $0)
            }
            return (reader.header, try reader.chunks())
        }
        try owner.close()
        withExtendedLifetime(scratch) {}
    }

    private func open(_ disk: FaultyDisk) throws -> PartitionStore {
        var configuration = StoreConfiguration.snapshots(disk.root + "/data")
        configuration.isStepped = true
        configuration.clock = { .zero }
        let store = try PartitionStore.open(configuration)
        store.start(onDurable: { _ in }, onFailure: { _ in })
        return store
    }

    /// Imports the snapshots of `partitions` together, as far as the disk allows.
    private func install(_ partitions: [Int], in store: PartitionStore, _ replies: Replies) throws {
        let writers = try partitions.map { ($0, try store.importSnapshot(snapshots[$0].header)) }
        for (number, writer) in writers {
            let count = snapshots[number].chunks.count
            for chunk in snapshots[number].chunks {
                writer.write(chunk) { result in
                    if (try? result.get()) == count { replies.written.withLock { _ = $0.insert(number) } }
                }
            }
        }
        while store.stepSnapshots() {}
        for (number, writer) in writers {
            writer.install { result in
                if case .success = result { replies.installed.withLock { _ = $0.insert(number) } }
            }
        }
        while store.stepJournal() {}
        while store.stepApplier(isRound: false) {}
    }

    @Test("D79: power fails at each point of a batch, and every partition is old or new")
    func powerFailureDuringBatchLeavesEachPartitionOldOrNew() throws {
        var point = 0
        var isInterrupted = true
        while isInterrupted {
            point += 1
            var random = SplitMix64(seed: UInt64(point))
            let disk = FaultyDisk()
            let replies = Replies()
            let store = try open(disk)
            // Two partitions already have a record, in a state store with a write-ahead log.
            let order = Array(0..<Self.partitions).shuffled(using: &random)
            let old = order.shuffled(using: &random).prefix(2).map { number in
                var log = LogMaker(number)
                return log.create("old")
            }
            store.append(old)
            while store.stepJournal() {}
            store.commit(old.map(\.mark))
            while store.stepApplier(isRound: true) {}
            // Skip the chunk writes of the first files, which change nothing that recovery reads.
            disk.failAll(after: 2 * snapshots[0].chunks.count + point)
            try install(order, in: store, replies)
            isInterrupted = disk.hasFailed
            store.abandon()
            disk.heal()
            disk.crash(seed: random.next())

            let again = try open(disk)
            defer { again.abandon() }
            let installed = replies.installed.withLock { $0 }
            #expect(isInterrupted || installed.count == Self.partitions)
            for number in order {
                let partition = PartitionID(number)
                let mark = snapshots[number].header.mark
                let end = again.logEnd(of: partition).position
                let names = Set(
                    try again.actors(in: partition, kind: nil, limit: 9, after: nil).map(\.address))
                let isNew = end == mark.position && names == Set((0..<3).map { address("A", "new\($0)") })
                let isOld =
                    end == old.first { $0.partition == partition }?.position ?? .zero
                    && names.isSubset(of: [address("A", "old")])
                #expect(isNew || isOld && !installed.contains(number), "partition \(number), point \(point)")
            }
        }
        #expect(point > 20)
    }

    @Test("Concurrent imports share the journal commit and three directory syncs")
    func concurrentImportsShareSyncs() throws {
        func operationCount(_ batches: [[Int]]) throws -> Int {
            let disk = FaultyDisk()
            let replies = Replies()
            let store = try open(disk)
            defer { store.abandon() }
            let before = disk.operationCount
            for batch in batches { try install(batch, in: store, replies) }
            #expect(replies.installed.withLock { $0.count } == Self.partitions)
            return Int(disk.operationCount - before)
        }
        let saved = try operationCount([[0], [1], [2], [3]]) - operationCount([[0, 1, 2, 3]])
        // Each further import saves three directory syncs, and the journal's write, sync and witness.
        #expect(saved >= 3 * 6)
    }

    @Test("D16: a failed directory sync fails every import that shares it")
    func failedDirectorySyncFailsEveryImportThatSharesIt() throws {
        let disk = FaultyDisk()
        let replies = Replies()
        let store = try open(disk)
        defer { store.abandon() }
        try install([0], in: store, replies)
        // The three files are synced first.
        disk.fail(.syncError, after: 3)
        try install([1, 2, 3], in: store, replies)
        #expect(disk.hasFailed)
        #expect(replies.written.withLock { $0 } == [0])
        disk.heal()
        try install([1, 2, 3], in: store, replies)
        #expect(replies.installed.withLock { $0 } == [0, 1, 2, 3])
    }
}
