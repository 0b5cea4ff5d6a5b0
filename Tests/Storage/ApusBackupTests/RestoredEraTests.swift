import ApusBase
import ApusStorage
import Foundation
import Testing

@Suite("Message numbers after a restore")
struct RestoredEraTests {
    @Test("W250: eras continue after the latest restored one", arguments: [1, 9] as [UInt64], [true, false])
    func erasContinue(epoch: UInt64, isAcknowledged: Bool) throws {
        let directory = NSTemporaryDirectory() + "apus-era-\(UUID())"
        try StoreFile.createDirectory(directory)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let era = MessageEra(of: Epoch(rawValue: epoch), first: .zero)
        let path = directory + "/state.db"
        try writeStore(at: path, number: era.number(after: 300), isAcknowledged: isAcknowledged)

        let staged = StagedBackup(directory: directory + "/data")
        let ring = try #require(HashRing(partitionCount: 4, seed: (1, 2)))
        try staged.stage(.init(cluster: ClusterID(high: 1, low: 2), ring: ring), [PartitionID(0): path])

        let restored = try StateStoreCopy(path: staged.path(of: PartitionID(0)))
        let item = try restored.items(of: .partition, space: .outbox).first { $0.id == MessageEra.itemID }
        #expect(item?.body == (epoch == 1 ? nil : [1, 8]))
    }

    private func writeStore(at path: String, number: UInt64, isAcknowledged: Bool) throws {
        try StoreFile.replace(
            path, with: StagedBackup.emptyStateStore(scratchDirectory: NSTemporaryDirectory()))
        var body = ByteWriter(version: 1, capacity: 12)
        body.varint(isAcknowledged ? number : .max)
        let connection = try Connection(verifying: path)
        let insert = try connection.statement(
            "INSERT INTO item(actor, space, id, body) VALUES(0, \(ItemSpace.outbox.rawValue), ?, ?)")
        try insert.bind(copying: [1, 0, 0, 0, 2] + TurnOperation.itemID(isAcknowledged ? 0 : number), at: 1)
        try insert.bind(copying: body.bytes, at: 2)
        try insert.run()
        try connection.checkpoint(emptying: true)
    }
}
