import ApusBase
import Foundation
import Synchronization
import Testing

@testable import ApusStorage

@Suite("Stores whose data is not cached") struct ColdStoreTests {
    private let scratch: Scratch = Scratch()

    private func logBytes() throws -> Int {
        try FileManager.default.subpathsOfDirectory(atPath: scratch.path).filter { $0.hasSuffix("-wal") }
            .reduce(0) { $0 + (FileManager.default.contents(atPath: scratch.subpath($1))?.count ?? 0) }
    }

    @Test(
        "A graceful stop empties all write-ahead logs, unless it runs out of time (D241)",
        arguments: [false, true])
    func stopEmptiesLogs(isSlow: Bool) throws {
        let seconds = Atomic<Int>(0)
        let node = try ModeledStore(scratch.subpath("data")) {
            $0.emptiesLogsOnClose = true
            $0.openStateStoresMax = 1
            $0.clock = { .seconds(seconds.add(isSlow ? 3 : 0, ordering: .relaxed).newValue) }
        }
        for number in 0..<12 { try node.write("k\(number)", in: number % 3) }
        try node.store.close()
        #expect(try (logBytes() > 0) == isSlow)
        let restarted = try ModeledStore(scratch.subpath("data"), model: node.model)
        restarted.expectNoWrongRead("after the restart")
        #expect(restarted.store.damage.isEmpty)
    }

    @Test(
        "After a cache miss, a partition that waits for the disk does not delay the rest of its round (D242)")
    func coldRoundAppliesPartitionsInParallel() throws {
        let misses = Atomic<Int>(0)
        var configuration = StoreConfiguration.test(scratch.subpath("data"), partitions: 8)
        configuration.threadPool = ParallelWork(threadCount: 8) { Thread.detachNewThread($0) }
        configuration.cacheMissCount = { misses.add(1, ordering: .relaxed).newValue }
        let store = try PartitionStore.open(configuration)
        let listener = Listener()
        listener.start(store) { [weak store] in store?.commit($0) }
        var logs: [LogMaker] = (0..<8).map { LogMaker($0) }
        func write(_ key: String) -> [SealedRecord] {
            let records = logs.indices.map { logs[$0].turn(nil, .create(address("A", key), time: 1)) }
            store.append(records)
            for record in records { listener.waitUntilDurable(record) }
            store.requestApply(records.map(\.partition))
            return records
        }
        for record in write("first") { listener.waitUntilApplied(record) }
        let hasOvertaken: Bool? = try store.applier.storeSet[1].read { _ in
            let last: SealedRecord = write("second")[7]
            for _ in 0..<3_000 where store.appliedPosition(of: last.partition) < last.position {
                usleep(10_000)
            }
            return store.appliedPosition(of: last.partition) == last.position
        }
        #expect(hasOvertaken == true)
        for log in logs { listener.waitUntilApplied(log.partition, log.end.position) }
        for log in logs { #expect(try store.actor(at: address("A", "second"), in: log.partition) != nil) }
        try store.close()
    }

    @Test("A start fetches the whole journal in parallel, even beyond the size at which trimming begins")
    func startFetchesOversizedJournal() throws {
        func jobCount(journalBytesMax: Int, pinnedBytesMax: Int) throws -> Int {
            let directory = scratch.subpath("\(journalBytesMax)-\(pinnedBytesMax)")
            let node = try ModeledStore(directory) {
                $0.journalBytesMax = 8 << 20
                $0.emptiesLogsOnClose = true
            }
            for number in 0..<20 { try node.write("k\(number)", in: 0, bytes: 50_000) }
            try node.store.close()
            let jobs = Atomic<Int>(0)
            var configuration = StoreConfiguration.test(directory)
            configuration.journalBytesMax = journalBytesMax
            configuration.pinnedJournalBytesMax = pinnedBytesMax
            configuration.threadPool = ParallelWork(threadCount: 8) { _ in jobs.add(1, ordering: .relaxed) }
            let store = try PartitionStore.open(configuration)
            let count = jobs.load(ordering: .relaxed)
            try store.close()
            return count
        }
        let whole = try jobCount(journalBytesMax: 8 << 20, pinnedBytesMax: 0)
        #expect(try jobCount(journalBytesMax: 64 << 10, pinnedBytesMax: 8 << 20) == whole)
        #expect(try jobCount(journalBytesMax: 64 << 10, pinnedBytesMax: 0) < whole)
    }

    @Test("Parallel work ends although its pool has no free thread, and late jobs do nothing (D280)")
    func parallelWorkNeedsNoThread() throws {
        let jobs = Mutex<[@Sendable () -> Void]>([])
        let visited = Mutex<[Int]>([])
        let workers = ParallelWork(threadCount: 3) { job in jobs.withLock { $0.append(job) } }
        try workers.forEach([1, 2, 3, 4]) { number in visited.withLock { $0.append(number) } }
        let lateJobs = jobs.withLock { $0 }
        for job in lateJobs { job() }
        let numbers = visited.withLock { $0 }
        #expect(lateJobs.count == 2)
        #expect(numbers == [1, 2, 3, 4])
    }

    @Test("Parallel work keeps the order of its results, and reports a failure", arguments: [1, 4])
    func parallelWorkReturnsResultsAndFailures(threadCount: Int) throws {
        let workers = ParallelWork(threadCount: threadCount) { Thread.detachNewThread($0) }
        let results: [Int?] = try workers.map([1, 2, 3, 4, 5]) { $0 == 2 ? nil : $0 }
        #expect(results == [1, nil, 3, 4, 5])
        #expect(throws: StoreError.closed) {
            try workers.forEach([1, 2, 3]) { (number) throws(StoreError) in if number == 2 { throw .closed } }
        }
    }
}
