#if SYSTEM_TIER
import ApusBase
import Foundation
import Synchronization
import TestTiers
import Testing

@testable import ApusBackup

@Suite("A continuous backup's use of a bucket", .systemTier, .timeLimit(.minutes(10)))
struct BucketUsageTests {
    private static let seeds: [UInt64] = Array(1...TestTier.choose(quick: 1, system: 8))

    private func heartbeat(at time: UInt64) -> Heartbeat {
        Heartbeat(time: time, generation: 1, processStart: 1, retention: 1, isFinal: false, marks: [:])
    }

    @Test("Records are shipped and can be restored while the upload of a heartbeat hangs")
    func hangingHeartbeatDelaysNoRecords() async throws {
        let history = try await BackupHistory()
        let bucket = MeteredBucket()
        bucket.state.withLock { $0.hangingDirectory = "/nodes/" }
        let node = history.start(0, in: bucket)
        defer { node.stop() }
        for partition in BackupHistory.partitions { history.serve(partition, on: node) }
        for position: UInt64 in 1...3 {
            history.advance(seconds: 20)
            try await history.write(0)
            node.tap.commit(PartitionID(0), through: LogPosition(rawValue: position))
            while await !node.flush(within: .zero) { try await Task.sleep(for: .milliseconds(1)) }
        }
        #expect(node.awaitsHeartbeat)
        #expect(try await history.restore(from: bucket.folder).records == history.model)
        bucket.state.withLock { $0.hangingDirectory = nil }
        try await history.ship([node])
        #expect(try await node.timeline.heartbeats()[1]?.time == history.now)
    }

    @Test("Heartbeats continue while the deletion of an earlier file hangs, and a damaged file is named")
    func hangingCleanupDelaysNoHeartbeat() async throws {
        let history = try await BackupHistory()
        let bucket = MeteredBucket()
        let node = history.start(0, in: bucket)
        defer { node.stop() }
        for partition in BackupHistory.partitions { history.serve(partition, on: node) }
        try await history.ship([node])
        let first = node.timeline.file(Heartbeat.File(node: 1))
        bucket.state.withLock {
            $0.versions[first] = .max
            $0.hangsDeletions = true
        }
        for _ in 0..<2 {
            history.advance(seconds: 20)
            while try await node.timeline.heartbeats()[1]?.time != history.now {
                _ = await node.flush(within: .zero)
                try await Task.sleep(for: .milliseconds(1))
            }
        }
        #expect(bucket.folder.names.contains(first))
        bucket.state.withLock { $0.hangsDeletions = false }
        while bucket.folder.names.contains(first) { try await Task.sleep(for: .milliseconds(1)) }

        // A recent record keeps the backup complete without its heartbeat.
        try await history.write(0)
        node.tap.commit(PartitionID(0), through: LogPosition(rawValue: 1))
        try await history.ship([node])
        let damaged = bucket.folder.copy()
        damaged.write([0], to: node.timeline.file(Heartbeat.File(node: 1, number: 1)))
        let report = try await BackupFolder(store: damaged).restorePoint(at: nil, of: nil).verify().report
        #expect(report.damagedFiles.map { $0.hasSuffix("/nodes/1-1.json") } == [true])
    }

    @Test("Readers get the last heartbeat, and no key exceeds its writes across restarts", arguments: seeds)
    func heartbeatVersionsAreBounded(seed: UInt64) async throws {
        var random = SplitMix64(seed: seed)
        let bucket = MeteredBucket()
        let timeline = Timeline(store: bucket, name: "a.b")
        var writer = HeartbeatWriter(timeline, node: 1)
        for time: UInt64 in 1...2_000 {
            if random.next() % 100 == 0 { writer = HeartbeatWriter(timeline, node: 1) }
            try await writer.write(heartbeat(at: time))
            try #require(try await timeline.heartbeats()[1]?.time == time)
        }
        #expect(bucket.state.withLock { $0.versions.values.sorted() } == [200, 900, 900])
        try await timeline.deleteHeartbeats(before: try #require(writer.currentFile))
        #expect(bucket.folder.names == ["continuous/a.b/nodes/1-2.json"])
    }

    @Test("A key that accepts no further version costs one heartbeat")
    func fullKeyIsReplaced() async throws {
        let bucket = MeteredBucket()
        bucket.state.withLock { $0.versionsMax = 3 }
        let timeline = Timeline(store: bucket, name: "a.b")
        var writer = HeartbeatWriter(timeline, node: 1)
        var stored: [UInt64?] = []
        for time: UInt64 in 1...9 {
            try? await writer.write(heartbeat(at: time))
            stored.append(try await timeline.heartbeats()[1]?.time)
        }
        #expect(stored == [1, 2, 3, 3, 5, 6, 7, 7, 9])
    }

    @Test("A node leaves the heartbeat file of a release that did not number its heartbeats")
    func unnumberedFileIsLeft() async throws {
        let folder = MemoryBackupStore()
        let timeline = Timeline(store: folder, name: "a.b")
        var writer = HeartbeatWriter(timeline, node: 1)
        let unnumbered: [UInt8] = Array(try JSONEncoder().encode(heartbeat(at: 1_000)))
        try await timeline.write(unnumbered, to: timeline.file(Heartbeat.File(node: 1)))
        #expect(folder.names == ["continuous/a.b/nodes/1.json"])
        try await writer.write(heartbeat(at: 1_001))
        try await timeline.deleteHeartbeats(before: try #require(writer.currentFile))
        #expect(folder.names == ["continuous/a.b/nodes/1-1.json"])
        #expect(try await timeline.heartbeats()[1]?.time == 1_001)
    }

    @Test("Only heartbeats are overwritten, and the requests of an audit do not grow with the backup")
    func auditCostIsConstant() async throws {
        let history = try await BackupHistory()
        let bucket = MeteredBucket()
        let node = history.start(0, in: bucket, retention: .seconds(2_000))
        defer { node.stop() }
        for partition in BackupHistory.partitions { history.serve(partition, on: node) }
        try await history.ship([node])
        var auditor = Auditor(node)
        for position: UInt64 in 1...10 {
            history.advance(seconds: 400)
            try await history.write(0)
            node.tap.commit(PartitionID(0), through: LogPosition(rawValue: position))
            try await history.ship([node])
            // The first audit also applies retention.
            try await auditor.run()
            bucket.state.withLock { $0.listings = [] }
            try await auditor.run()
            #expect(bucket.state.withLock { $0.listings } == ["nodes", "log", "generations", "continuous"])
        }
        let overwritten = bucket.state.withLock { $0.versions.filter { $0.value > 1 }.keys }
        #expect(overwritten.filter { !$0.contains("/nodes/") } == [])
        let earliest = history.now - 2_000 * BackupHistory.second
        #expect(try await Catalog(node.timeline).earliestTime == earliest)
        #expect(Array(bucket.folder.list(node.timeline.expiryDirectory).keys) == ["\(earliest).json"])
    }

    @Test("A change to any base file is noticed within one rotation of bounded checks", arguments: seeds)
    func everyBaseFileIsCheckedInTurn(seed: UInt64) async throws {
        var random = SplitMix64(seed: seed)
        let bucket = MeteredBucket()
        let audits = Int.random(in: 2...6, using: &random)
        let paths = (0..<audits * bucket.repeatedChecksMax).map { "\($0)" }
        for path in paths { bucket.folder.write([1], to: path) }
        var watch = BaseFileWatch()
        var known = try await watch.refresh(Set(paths), in: bucket)
        for _ in 0..<10 {
            let changed = paths.shuffled(using: &random)
            bucket.folder.delete(changed[0])
            bucket.folder.write([1, 2], to: changed[1])
            for _ in 0..<audits {
                let missing = paths.count - known.count
                bucket.state.withLock { $0.attributeReads = 0 }
                known = try await watch.refresh(Set(paths), in: bucket)
                #expect(bucket.state.withLock { $0.attributeReads } == bucket.repeatedChecksMax + missing)
            }
            #expect(known == bucket.folder.list(""))
        }
    }
}
#endif
