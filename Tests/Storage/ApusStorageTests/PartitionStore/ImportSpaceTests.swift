import ApusBase
import ApusReplicationCore
import Foundation
import Testing

@testable import ApusStorage

@Suite("Snapshots and starts on nearly full disks") struct ImportSpaceTests {
    private let directory: String = NSTemporaryDirectory() + "apus-space-\(UUID())"

    private func open(freeMiB: Int, reserveMiB: Int = 20) throws -> PartitionStore {
        var configuration = StoreConfiguration.snapshots(directory)
        configuration.diskReserveBytes = reserveMiB << 20
        configuration.keepsBallast = true
        configuration.diskSpace = { _ in DiskSpace(freeBytes: freeMiB << 20, totalBytes: 1 << 30) }
        return try PartitionStore.open(configuration)
    }

    private func header(_ partition: Int, mib: Int) -> SnapshotHeader {
        let epoch = Epoch(rawValue: 1)
        return SnapshotHeader(
            id: 1, partition: PartitionID(partition), epoch: epoch,
            mark: LogMark(position: LogPosition(rawValue: 1), epoch: epoch, hash: 1), time: 0, epochs: [],
            tableFormat: 1, byteCount: mib << 20, chunkBytes: 1 << 16)
    }

    @Test("D112: concurrent imports leave twice the reserve free, and a replacement leaves the reserve")
    func importsLeaveHeadroom() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let store = try open(freeMiB: 100)
        let first = try store.importSnapshot(header(0, mib: 40))
        #expect(store.measureUsage(of: []).spareBytes == 20 << 20)
        #expect(throws: SnapshotError.noSpace(byteCount: 21 << 20)) {
            try store.importSnapshot(header(1, mib: 21))
        }
        #expect(throws: SnapshotError.noSpace(byteCount: 41 << 20)) {
            try store.importSnapshot(header(1, mib: 41), replacingDamaged: true)
        }
        #expect(store.partitionsLackingSpace() == [PartitionID(1)])
        try store.importSnapshot(header(1, mib: 40), replacingDamaged: true).cancel()
        #expect(store.partitionsLackingSpace().isEmpty)
        first.cancel()
        try store.close()
    }

    @Test("D112: a new replica's records leave twice the reserve free, and a returning replica's leave half")
    func recordsLeaveHeadroom() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let store = try open(freeMiB: 100)
        func admits(mib: Int, isNew: Bool) -> Bool {
            store.admitsRecords(of: PartitionID(0), byteCount: mib << 20, isNewReplica: isNew)
        }
        #expect(admits(mib: 15, isNew: true) && !admits(mib: 16, isNew: true))
        #expect(admits(mib: 22, isNew: false) && !admits(mib: 23, isNew: false))
        #expect(store.partitionsLackingSpace() == [PartitionID(0)])
        try store.close()
    }

    @Test("D112: far below the reserve, only existing replicas catch up", arguments: [1 << 10, 1 << 40])
    func existingReplicaCatchesUpBelowReserve(reserveMiB: Int) throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let store = try open(freeMiB: 200, reserveMiB: reserveMiB)
        let partition = PartitionID(0)
        #expect(store.admitsRecords(of: partition, byteCount: 18 << 20, isNewReplica: false))
        #expect(!store.admitsRecords(of: partition, byteCount: 19 << 20, isNewReplica: false))
        #expect(!store.admitsRecords(of: partition, byteCount: 1, isNewReplica: true))
        #expect(throws: SnapshotError.noSpace(byteCount: 1)) {
            try store.checkSpace(for: partition, byteCount: 1, isReplacement: false)
        }
        #expect(throws: SnapshotError.noSpace(byteCount: 2 << 20)) {
            try store.checkSpace(for: partition, byteCount: 2 << 20, isReplacement: true)
        }
        try store.checkSpace(for: partition, byteCount: 1 << 20, isReplacement: true)
        #expect(store.partitionsLackingSpace().isEmpty)
        try store.close()
    }

    @Test("D114: a start on a full disk deletes incomplete snapshots and the ballast before it writes")
    func fullDiskIsFreedFirst() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try open(freeMiB: 100).close()
        try StoreFile.createDirectory(directory + "/incoming")
        try Data([1]).write(to: URL(fileURLWithPath: directory + "/incoming/0001.new"))
        let files = ["/ballast", "/incoming/0001.new"].map { directory + $0 }
        #expect(files.allSatisfy { StoreFile.exists($0) })
        // Let the first write fail.
        try FileManager.default.createDirectory(
            atPath: directory + "/parts/template/file", withIntermediateDirectories: true)
        #expect(throws: StoreError.self) { try open(freeMiB: 0) }
        #expect(!files.contains { StoreFile.exists($0) })
    }
}
