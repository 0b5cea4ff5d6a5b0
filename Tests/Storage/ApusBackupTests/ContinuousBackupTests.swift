#if SYSTEM_TIER
import ApusBase
import ApusProtocol
import ApusStorage
import ApusTransport
import Foundation
import Logging
import Synchronization
import TestTiers
import Testing

@testable import ApusBackup

/// A test node that ships synthetic records of two partitions to a continuous backup. Each record contains
/// its own timestamp in whole seconds, so tests can identify the restored records.
private final class ShippingNode {
    private final class Clock: Sendable { let micros: Atomic<UInt64> = Atomic(1_000_000) }

    let directory: String = NSTemporaryDirectory() + "apus-shipping-\(UUID())"
    private let clock: Clock = Clock()
    private let store: PartitionStore
    private var ends: [LogEnd] = [.empty, .empty]
    private(set) var backup: ContinuousBackup?
    /// Whether `restoredTimes` also expects that a restore in shares has the same records.
    var checksShares: Bool = false
    var folder: BackupFolder { BackupFolder(path: directory + "/backups") }

    init(version: FormatVersion = .current) async throws {
        var configuration = StoreConfiguration(directory: directory)
        configuration.formatVersion = version
        configuration.partitionCount = 2
        configuration.indexesJournal = true
        configuration.journalBytesMax = 64 << 10
        store = try PartitionStore.open(configuration)
        store.start(onDurable: { _ in }, onFailure: { Issue.record("\($0)") })
        try await restart()
    }

    deinit {
        backup?.stop()
        try? store.close()
        try? FileManager.default.removeItem(atPath: directory)
    }

    /// Replaces the `ContinuousBackup` with a new instance, which discards its in-memory state as a crash or
    /// failover does.
    func restart(
        origin: UInt8 = 0, owning partitions: [Int] = [0, 1], predecessors: Set<String> = []
    ) async throws {
        stop()
        var settings = ContinuousBackup.Settings(destination: folder.store)
        settings.uploadInterval = .milliseconds(5)
        settings.bufferBytes = 1
        settings.predecessors = predecessors
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        backup = ContinuousBackup(
            settings, store: store, directory: directory, origin: [origin], logger: logger
        ) {
            [clock] in
            let now = clock.micros.load(ordering: .relaxed)
            return (now, now)
        }
        for index in partitions {
            backup?.tap.beginEpoch(PartitionID(index), epoch: Epoch(rawValue: 1), after: ends[index].position)
            backup?.tap.serve(PartitionID(index), epoch: Epoch(rawValue: 1))
        }
        backup?.start { (nil, nil, nil) }
        try await flush()
    }

    func stop() { backup.take()?.stop() }
    func upgrade() throws { try store.mark(with: .current) }
    func setClock(to second: UInt64) { clock.micros.store(second * 1_000_000, ordering: .relaxed) }
    func flush() async throws { try #require(await backup?.flush(within: .seconds(120)) != false) }
    func metric(_ name: String) -> Double? {
        backup?.metrics().first { $0.name == "apus_backup_" + name }?.value
    }

    func wait(until condition: () async throws -> Bool) async throws {
        while try await !condition() { try await Task.sleep(for: .milliseconds(2)) }
    }

    func write(
        _ index: Int, at second: UInt64, _ extra: TurnOperation? = nil, flushes: Bool = true,
        clock reading: UInt64? = nil
    ) async throws {
        var body = TurnBody(actor: nil)
        body.append(.ofPartition(.put(.call, id: TurnOperation.itemID(second), [0])))
        if let extra { body.append(.ofPartition(extra)) }
        let partition = PartitionID(index)
        let position = ends[index].position.next
        let (bytes, hash) = body.sealed(
            partition: partition, epoch: Epoch(rawValue: 1), position: position, time: second * 1_000_000,
            previousHash: ends[index].hash)
        ends[index].position = position
        ends[index].hash = hash
        let records = [SealedRecord(partition: partition, position: position, hash: hash, bytes: bytes)]
        backup?.tap.append(records)
        store.append(records)
        store.commit([DurableMark(partition: partition, position: position)])
        try await wait {
            store.requestApply([partition])
            return store.appliedPosition(of: partition) == position
        }
        backup?.tap.commit(partition, through: position)
        setClock(to: reading ?? second)
        if flushes { try await flush() }
    }

    /// Writes to a partition until the journal has deleted its earlier records.
    func overflowJournal(_ index: Int, at second: UInt64) async throws {
        let start = ends[index].position
        try await wait {
            try await write(
                index, at: second, .put(.claim, id: [], Array(repeating: 0, count: 20_000)), flushes: false)
            return await withCheckedContinuation { continuation in
                store.readLog(of: PartitionID(index), after: start, bytesMax: 1) {
                    continuation.resume(returning: $0 == nil)
                }
            }
        }
    }

    func awaitBase(of index: Int) async throws {
        try await wait {
            try await folder.catalogs().last?.chains[index]?.last?.bases.last?.base.position
                == ends[index].position.rawValue
        }
    }

    /// Returns the times of the restored records of each partition.
    func restoredTimes(
        at second: UInt64? = nil, cluster: String? = nil, accepting: Bool = false
    ) async throws -> [[UInt64]] {
        var point = try await folder.restorePoint(
            at: second.map { Timeline.formattedTime($0 * 1_000_000) }, of: cluster)
        point.acceptsDataLoss = accepting
        let files = try await point.load(into: directory).files
        defer { withExtendedLifetime(files) {} }
        let times: [[UInt64]] = try [0, 1].map { try Self.times(in: files[PartitionID($0)]?.path) }
        if checksShares { #expect(try await timesInShares(of: point) == times) }
        return times
    }

    private func timesInShares(of point: RestorePoint) async throws -> [[UInt64]] {
        let data: String = directory + "/share"
        let plan: RestorePlan = try await point.plan(shareCount: 2, .resume, scratch: data).plan
        var times: [[UInt64]] = []
        for index in 0..<2 {
            try await plan.stage(try #require(plan.share(index + 1)), from: folder, into: data)
            let path: String = StagedBackup(directory: data).path(of: PartitionID(index))
            times.append(try Self.times(in: StoreFile.exists(path) ? path : nil))
        }
        return times
    }

    private static func times(in path: String?) throws -> [UInt64] {
        let copy: StateStoreCopy? = try path.map { try StateStoreCopy(path: $0) }
        return try copy?.items(of: .partition, space: .call).map { try TurnOperation.itemNumber($0.id) } ?? []
    }

    /// Returns the format version of the first partition after a restore.
    func restoredVersion(at second: UInt64) async throws -> Int {
        var point = try await folder.restorePoint(at: Timeline.formattedTime(second * 1_000_000), of: nil)
        point.acceptsDataLoss = true
        let files = try await point.load(into: directory, isAnonymous: false).files
        let file = try #require(files[PartitionID(0)])
        defer { withExtendedLifetime(file) {} }
        // The last byte of `user_version` in SQLite's file header.
        return Int(try Data(contentsOf: URL(filePath: file.path))[63])
    }

    func restoreError(at second: UInt64? = nil) async -> String {
        do { return "restored \(try await restoredTimes(at: second))" } catch { return "\(error)" }
    }

    func files(_ suffix: String) throws -> [String] {
        try FileManager.default.subpathsOfDirectory(atPath: folder.path).filter { $0.hasSuffix(suffix) }
            .sorted()
    }
}

@Suite("Continuous backups", .systemTier, .timeLimit(.minutes(5)))
struct ContinuousBackupTests {
    /// The operation that sends the first message from partition 0 to partition 1. `receive` applies the
    /// message, and `delete` removes it from the outbox.
    private let send: TurnOperation = .put(.outbox, id: [1, 0, 0, 0, 1] + TurnOperation.itemID(1), [0])
    private let receive: TurnOperation = .put(.inbox, id: [1, 0, 0, 0, 0], [1, 1])
    private let delete: TurnOperation = .put(.outbox, id: [1, 0, 0, 0, 1] + TurnOperation.itemID(0), [1, 1])

    @Test("A new owner ships the remaining records, and an idle node uploads no segment")
    func newOwnerShipsRemainingRecords() async throws {
        let node = try await ShippingNode()
        try await node.write(0, at: 10)
        node.stop()
        for second: UInt64 in [20, 30] { try await node.write(0, at: second) }
        try await node.restart()
        try await node.write(1, at: 40)
        let uploads = node.metric("uploads_total")
        #expect(try await node.restoredTimes(at: 25) == [[10, 20], []])
        #expect(try await node.restoredTimes() == [[10, 20, 30], [40]])
        try await Task.sleep(for: .milliseconds(50))
        #expect(node.metric("uploads_total") == uploads && node.metric("gaps_total") == 0)
    }

    @Test("A restore has the newer format version only with records from after the upgrade")
    func restoreBeforeUpgradeKeepsOldFormat() async throws {
        let node = try await ShippingNode(version: .v10)
        try await node.write(0, at: 10)
        node.stop()
        try node.upgrade()
        // This record is older than the generation that ships it.
        try await node.write(0, at: 40)
        node.setClock(to: 50)
        try await node.restart()
        let current = Int(FormatVersion.current.rawValue)
        for (second, version) in [(10, 10), (39, 10), (40, current), (50, current)] {
            #expect(try await node.restoredVersion(at: UInt64(second)) == version, "at \(second) s")
        }
        // A lost generation may have had the newer format.
        let last = try #require(try node.files(".json").filter { $0.contains("/generations/") }.last)
        try await node.restart()
        try FileManager.default.removeItem(atPath: node.folder.path + "/" + last)
        #expect(try await node.restoredVersion(at: 40) == current)
    }

    @Test("W60: a restore neither repeats nor loses a message when clocks differ", arguments: [true, false])
    func restoreToleratesClockSkew(isSenderAhead: Bool) async throws {
        let node = try await ShippingNode()
        node.checksShares = true
        try await node.write(0, at: isSenderAhead ? 30 : 10, send)
        try await node.write(1, at: 20, receive)
        try await node.write(0, at: isSenderAhead ? 31 : 11, delete)
        #expect(try await node.restoredTimes(at: isSenderAhead ? 25 : 15) == [isSenderAhead ? [] : [10], []])
        #expect(try await node.restoredTimes().map(\.count) == [2, 1])
    }

    @Test("A restore is complete if an earlier record was uploaded after a later one")
    func recordsMayBeUploadedOutOfOrder() async throws {
        let node = try await ShippingNode()
        node.checksShares = true
        try await node.write(0, at: 30)
        try await node.write(1, at: 20, clock: 30)
        #expect(try await node.restoredTimes(at: 25) == [[], [20]])
    }

    @Test("W60: a base backup is skipped if it has a message whose sender stopped shipping")
    func baseAheadOfSenderIsSkipped() async throws {
        let node = try await ShippingNode()
        node.checksShares = true
        try await node.restart(owning: [1])
        try await node.write(1, at: 10)
        try await node.write(0, at: 20, send)
        try await node.write(1, at: 4_000, receive)
        try await node.awaitBase(of: 1)
        #expect(await node.restoreError().contains("partition 0 after"))
        #expect(try await node.restoredTimes(accepting: true) == [[], [10]])
    }

    @Test("A restore never crosses a gap")
    func restoreNeverCrossesGap() async throws {
        let node = try await ShippingNode()
        try await node.write(0, at: 10)
        try await node.write(1, at: 20)
        try await node.write(1, at: 21)
        node.stop()
        try await node.overflowJournal(0, at: 30)
        node.setClock(to: 40)
        try await node.restart()
        try await node.write(0, at: 50)
        #expect(node.metric("gaps_total") == 1)
        #expect(await node.restoreError(at: 35).contains("until 1970-01-01T00:00:40Z"))
        #expect(try await node.restoredTimes(at: 20) == [[10], [20]])
        #expect(try await node.restoredTimes() == [[10, 30, 50], [20, 21]])
    }

    @Test("Shipping recovers from an unwritable folder and from an emptied folder")
    func shippingRecoversFromOutage() async throws {
        let node = try await ShippingNode()
        let log = try #require(node.backup).timeline.directory + "/log"
        try await node.folder.store.write([], to: log)
        for second: UInt64 in [10, 20, 30] { try await node.write(0, at: second, flushes: false) }
        try await node.wait { node.metric("failures_total") != 0 }
        #expect(await node.backup?.flush(within: .milliseconds(20)) == false)
        try await node.folder.store.delete(log)
        try await node.flush()
        #expect(try await node.restoredTimes(at: 20) == [[10, 20], []])
        // Deleting the folder file by file would fail if the node wrote a heartbeat meanwhile.
        try FileManager.default.moveItem(atPath: node.folder.path, toPath: node.directory + "/removed")
        try await node.wait { (try? await node.restoredTimes()) == [[10, 20, 30], []] }
    }

    @Test("Retention deletes expired files and replaced timelines; later times remain restorable")
    func retentionKeepsLaterTimes() async throws {
        let node = try await ShippingNode()
        let day = UInt64(86_400)
        try await node.write(1, at: 10)
        let predecessor = try #require(node.backup).timeline.name
        node.stop()
        node.setClock(to: 20)
        try await node.restart(origin: 1, predecessors: [predecessor])
        #expect(try await node.restoredTimes(at: 5) == [[], []])
        var expired: Set<String> = []
        for days: UInt64 in [1, 2, 3, 4, 5] {
            try await node.write(0, at: days * day)
            try await node.awaitBase(of: 0)
            if days == 1 {
                expired = Set(try node.files(".log") + node.files(".index").filter { $0.contains("/0-") })
            }
        }
        node.setClock(to: 11 * day + 10)
        try await node.wait { try await Timeline.all(in: node.folder.store).count == 1 }
        #expect(try expired.count == 3 && expired.isDisjoint(with: node.files("")))
        #expect(await node.restoreError(at: 4 * day).contains("starts at 1970-01-05T00:00:10Z"))
        #expect(try await node.restoredTimes(at: 4 * day + 10) == [[day, 2 * day, 3 * day, 4 * day], [10]])
    }

    @Test("The late uploads of a former owner are ignored")
    func formerOwnerUploadsAreIgnored() async throws {
        let node = try await ShippingNode()
        try await node.write(0, at: 10)
        node.stop()
        let catalog = try #require(await node.folder.catalogs().first)
        var (name, generation) = try #require(catalog.generations.last)
        for epoch: UInt64 in [2, 1] {
            generation.entries[0]?.epoch = epoch
            try await catalog.timeline.write(
                Array(JSONEncoder().encode(generation)), to: catalog.timeline.file(name))
            generation.entries[0]?.beginGap(resumingAfter: .zero, isFork: true)
            name = Generation.Name(time: 20_000_000, node: 9)
        }
        #expect(try await node.restoredTimes(at: 15) == [[10], []])
        #expect(try await catalog.timeline.progress(of: [0]).entries[0]?.position == 1)
    }

    @Test("An encrypted folder needs its key, and detects swapped files")
    func encryptedFolderNeedsItsKey() async throws {
        let plain = LocalStore(location: NSTemporaryDirectory() + "apus-encrypted-\(UUID())")
        defer { try? FileManager.default.removeItem(atPath: plain.location) }
        func store(_ key: String) throws -> EncryptedStore {
            try plain.write(Array(key.utf8), to: "key")
            return try EncryptedStore(plain, keyFile: plain.path("key"))
        }
        let key = String(repeating: "k", count: 32)
        let text = Array("{secret}".utf8)
        try await store(key).write(text, to: "Z.json")
        let stored = try #require(await plain.read("Z.json"))
        #expect(!stored.contains(text))
        #expect(try await store("\u{FEFF}\(key)\r\n").read("Z.json") == text)
        #expect(try await store(key).list("")["Z.json"]?.bytes == text.count)
        try await store(key).requireMatchingKey()
        for other in [plain, try store(key + "2")] as [any BackupStore] {
            await #expect(throws: OperatorFailure.self) { try await other.requireMatchingKey() }
        }
        #expect(throws: OperatorFailure.self) { try store("password") }
        try plain.write(stored, to: "other")
        await #expect(throws: OperatorFailure.self) { try await store(key).read("other") }
        // This encrypted sample was created with Python's cryptography package.
        let golden =
            "QVBVU0VOQzFssWB69UZ1SQABAgMEBQYHCAkKCwwNDg8QERITFBUWF15qG18K6vEs8iLZ+CbBnrrSAZD/V14THQ=="
        try plain.write(Array(Data(base64Encoded: golden) ?? Data()), to: "golden")
        #expect(try await store(key).read("golden") == text)
    }

    @Test("The segment format is stable")
    func segmentFormatIsStable() throws {
        let header: [UInt8] = [1, 7, 1, 2, 3, 4, 0, 0, 0, 0, 0, 0, 0, 0]
        let bytes = header + withUnsafeBytes(of: XXH64.hash(header).littleEndian) { Array($0) }
        #expect(Segment(completeAt: 7, logEnds: [2: (3, 4)]).encoded() == bytes)
        #expect(try Segment.decode(bytes).encoded() == bytes)
    }

    @Test(
        "Restore times are exact or rejected",
        arguments: [
            ("2027-01-31", "00:00:00Z"), (" 2027-01-31 14:30 UTC", "14:30:00Z"),
            ("2027-01-31t16:30:05,25+02:00", "14:30:05.250000Z"), ("2027-01-31 09:00:00 -0530", "14:30:00Z"),
            ("2027-01-31T14-30-05Z", "14:30:05Z"), ("2027-01-31 09:30-05", "14:30:00Z"), ("2027-02-30", nil),
            ("2027-01-31 25:00", nil), ("2027-01-31 2:30 pm", nil), ("2027-01-31-14", nil),
            ("1969-01-01", nil),
        ] as [(String, String?)])
    func restoreTimesAreExactOrRejected(text: String, expected: String?) {
        #expect(
            RestorePoint.parseTime(text).map(Timeline.formattedTime) == expected.map { "2027-01-31T" + $0 })
    }
}
#endif
