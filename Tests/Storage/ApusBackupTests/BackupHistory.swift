import ApusBase
import ApusStorage
import ApusTransport
import Foundation
import Logging
import Synchronization
import Testing

@testable import ApusBackup

/// A backup folder in memory. It remembers the previous contents of each replaced file.
final class MemoryBackupStore: BackupStore {
    struct File {
        var bytes: [UInt8]
        var previous: [UInt8]?
        var modifiedAt: Date = Date()
    }

    let files: Mutex<[String: File]>
    /// The files whose reads fail.
    let unreadableFiles: Mutex<Set<String>> = Mutex([])
    /// The number of reads and listings so far.
    let requestCount: Mutex<Int> = Mutex(0)
    let location: String = "memory"
    var scratchDirectory: String { NSTemporaryDirectory() }
    var names: [String] { files.withLock { $0.keys.sorted() } }

    init(_ files: [String: File] = [:]) { self.files = Mutex(files) }

    func copy() -> MemoryBackupStore { MemoryBackupStore(files.withLock { $0 }) }
    func create() {}
    func sync(_ directory: String) {}
    func delete(_ name: String) { files.withLock { $0[name] = nil } }

    func read(_ name: String, range: Range<Int>?) throws(OperatorFailure) -> [UInt8]? {
        requestCount.withLock { $0 += 1 }
        let isUnreadable: Bool = unreadableFiles.withLock { $0.contains(name) }
        if isUnreadable { throw .ended("cannot read \(name)") }
        let bytes = files.withLock { $0[name]?.bytes }
        return range.flatMap { range in bytes.map { Array($0.prefix(range.upperBound)) } } ?? bytes
    }

    func write(_ bytes: [UInt8], to name: String) {
        files.withLock { $0[name] = File(bytes: bytes, previous: $0[name]?.bytes) }
    }

    func attributes(of name: String) -> StoredFile? {
        files.withLock { $0[name] }.map { StoredFile(bytes: $0.bytes.count, modified: $0.modifiedAt) }
    }

    func list(_ directory: String) -> [String: StoredFile] {
        requestCount.withLock { $0 += 1 }
        let prefix = Array((directory.isEmpty ? "" : directory + "/").utf8)
        var found: [String: StoredFile] = [:]
        for (name, file) in files.withLock({ $0 }) where name.utf8.starts(with: prefix) {
            let child = name.utf8.dropFirst(prefix.count).prefix { $0 != UInt8(ascii: "/") }
            found[String(decoding: child, as: UTF8.self)] = StoredFile(
                bytes: file.bytes.count, modified: file.modifiedAt)
        }
        return found
    }
}

/// Cluster members that replicate four partitions and ship them, and a model of the records. The test runs
/// every round and audit itself, and moves the clocks.
final class BackupHistory {
    final class Clock: Sendable {
        let reading: Mutex<ContinuousBackup.Reading> = Mutex((BackupHistory.start, BackupHistory.start))
    }

    static let second: UInt64 = 1_000_000
    static let start: UInt64 = 1_000_000_000 * second
    static let partitions: Range<Int> = 0..<4

    let directory: String = NSTemporaryDirectory() + "apus-history-\(UUID())"
    let folder: MemoryBackupStore = MemoryBackupStore()
    let clock: Clock = Clock()
    private(set) var nodes: [ContinuousBackup] = []
    private(set) var owners: [Int]
    /// The times of each partition's records.
    private(set) var model: [[UInt64]] = [[], [], [], []]
    private var stores: [PartitionStore] = []
    private var ends: [LogEnd] = [.empty, .empty, .empty, .empty]
    private var epoch: Epoch = Epoch(rawValue: 1)

    var now: UInt64 { clock.reading.withLock { $0.now } }

    /// - Parameters:
    ///   - secondFolder: The folder of the second node, if it does not share the first node's.
    ///   - nodeCount: The number of nodes, from 2 to 4. The last node owns the remaining partitions.
    init(secondFolder: MemoryBackupStore? = nil, nodeCount: Int = 2) async throws {
        owners = Self.partitions.map { min($0, nodeCount - 1) }
        try StoreFile.createDirectory(directory)
        for node in 0..<nodeCount {
            var identity = StoreIdentity(
                .member, cluster: ClusterID(high: 1, low: 2), node: NodeID(rawValue: UInt64(node + 1)),
                store: StoreID(high: 3, low: UInt64(node)), incarnation: Incarnation(rawValue: 0),
                ring: try #require(HashRing(partitionCount: Self.partitions.count, seed: (1, 2))))
            identity.markedVersion = .current
            let path = "\(directory)/\(node)"
            try StoreFile.createDirectory(path)
            let lock = try DirectoryLock(directory: path)
            try PartitionStore.format(directory: path, as: identity, holding: lock)
            stores.append(try PartitionStore.open(.init(directory: path, member: identity), holding: lock))
            stores[node].start(onDurable: { _ in }, onFailure: { Issue.record("\($0)") })
            nodes.append(start(node, in: node == 1 ? secondFolder ?? folder : folder))
        }
        for partition in Self.partitions { serve(partition, on: nodes[owners[partition]]) }
        try await ship()
    }

    deinit {
        for node in nodes { node.stop() }
        for store in stores { try? store.close() }
        try? FileManager.default.removeItem(atPath: directory)
    }

    func start(
        _ node: Int, in folder: any BackupStore, origin: UInt8 = 0, retention: Duration = .seconds(3_600),
        uploadInterval: Duration = .seconds(3_600)
    ) -> ContinuousBackup {
        var settings = ContinuousBackup.Settings(destination: folder)
        settings.uploadInterval = uploadInterval
        settings.baseInterval = .seconds(70)
        settings.retention = retention
        let backup = ContinuousBackup(
            settings, store: stores[node], directory: directory, origin: [origin],
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { [clock] in clock.reading.withLock { $0 } }
        backup.start { (nil, nil, nil) }
        return backup
    }

    func serve(_ partition: Int, on node: ContinuousBackup) {
        node.tap.beginEpoch(PartitionID(partition), epoch: epoch, after: ends[partition].position)
        node.tap.serve(PartitionID(partition), epoch: epoch)
    }

    /// Advances both clocks, and then steps the system clock by `step` seconds.
    func advance(seconds: UInt64, step: Int64 = 0) {
        clock.reading.withLock {
            $0.now += seconds * Self.second
            $0.system = UInt64(Int64($0.system + seconds * Self.second) + step * Int64(Self.second))
        }
    }

    /// Commits a record that contains its own time.
    func write(_ index: Int) async throws {
        var body = TurnBody(actor: nil)
        body.append(.ofPartition(.put(.call, id: TurnOperation.itemID(now), [0])))
        let partition = PartitionID(index)
        let position = ends[index].position.next
        let (bytes, hash) = body.sealed(
            partition: partition, epoch: Epoch(rawValue: 1), position: position, time: now,
            previousHash: ends[index].hash)
        ends[index].position = position
        ends[index].hash = hash
        model[index].append(now)
        let records = [SealedRecord(partition: partition, position: position, hash: hash, bytes: bytes)]
        nodes[owners[index]].tap.append(records)
        for store in stores {
            store.append(records)
            while store.appliedPosition(of: partition) < position {
                store.commit([DurableMark(partition: partition, position: position)])
                store.requestApply([partition])
                try await Task.sleep(for: .milliseconds(1))
            }
        }
        nodes[owners[index]].tap.commit(partition, through: position)
    }

    /// Kills a node before it ships its last records. The other node takes over all partitions, and then
    /// hands one to the restarted node.
    func failOver(_ node: Int, returning partition: Int) async throws {
        nodes[node].stop()
        nodes[node] = start(node, in: folder)
        epoch.rawValue += 1
        for lost in Self.partitions where owners[lost] == node {
            owners[lost] = 1 - node
            serve(lost, on: nodes[1 - node])
        }
        try await ship()
        move(partition, from: 1 - node, to: node)
    }

    /// Gives a partition to another node, which then continues its backup.
    func handOver(_ partition: Int, to node: Int) async throws {
        move(partition, from: owners[partition], to: node)
        try await ship()
    }

    private func move(_ partition: Int, from former: Int, to node: Int) {
        nodes[former].tap.endOwnership(PartitionID(partition), epoch: epoch)
        epoch.rawValue += 1
        owners[partition] = node
        serve(partition, on: nodes[node])
    }

    /// Runs rounds until all records, a heartbeat and the base backups that are due have been uploaded.
    func ship(_ selected: [ContinuousBackup]? = nil) async throws {
        for node in selected ?? nodes {
            while true {
                // A flush starts one round, which ends with a heartbeat.
                let isShipped = await node.flush(within: .zero)
                while node.awaitsHeartbeat { try await Task.sleep(for: .milliseconds(1)) }
                let isDue = node.shipped?.1.values.contains {
                    $0.position > $0.base?.position ?? 0 && now >= ($0.base?.time ?? 0) + 70 * Self.second
                }
                if isShipped, isDue != true { break }
                try await Task.sleep(for: .milliseconds(1))
            }
        }
    }

    /// Restores from a folder, and returns the times of each partition's records.
    func restore(
        from store: MemoryBackupStore, at time: UInt64? = nil, cluster: String? = nil, accepting: Bool = false
    ) async throws -> (records: [[UInt64]], time: UInt64, report: RestoreReport) {
        var point = try await BackupFolder(store: store).restorePoint(
            at: time.map(Timeline.formattedTime), of: cluster)
        point.acceptsDataLoss = accepting
        let outcome = try await point.load(into: directory)
        defer { withExtendedLifetime(outcome) {} }
        let records = try Self.partitions.map { index in
            try outcome.files[PartitionID(index)].map { try StateStoreCopy(path: $0.path) }?
                .items(of: .partition, space: .call).map { try TurnOperation.itemNumber($0.id) } ?? []
        }
        return (records, try #require(point.continuousBackup).time, outcome.report)
    }
}

extension BackupFolder {
    init(path: String) { self.init(store: LocalStore(location: path)) }
}
