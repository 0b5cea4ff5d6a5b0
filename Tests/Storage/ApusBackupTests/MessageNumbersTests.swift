import ApusActorCore
import ApusBase
import Foundation
import Testing

@testable import ApusStorage

struct MessageNumbersTests {
    @Test(
        "A restored receiver expects the sender's next message number, even if the sender is behind",
        arguments: [(sent: 0, expected: 0), (4, 4), (300, 300), (301, 300)]
            as [(sent: UInt64, expected: UInt64)])
    func restoredReceiverAlignsWithSender(sent: UInt64, expected: UInt64) throws {
        let directory = NSTemporaryDirectory() + "apus-numbers-\(UUID())"
        try StoreFile.createDirectory(directory)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let (sender, receiver) = (PartitionID(1), PartitionID(2))
        func write(_ space: ItemSpace, id: String, body: String) throws -> String {
            let path = "\(directory)/\(space.rawValue)"
            try StoreFile.replace(path, with: StateFile.template(scratch: path))
            let row =
                "\(ActorID.partition.rawValue), \(space.rawValue), x'0\(MessageFlow.request.rawValue)\(id)'"
            try Connection(path: path, create: false).execute("INSERT INTO item VALUES(\(row), x'\(body)')")
            return path
        }
        var files = [receiver: try write(.inbox, id: "00000001", body: "01ac02")]
        if sent > 0 {
            files[sender] = try write(.outbox, id: String(format: "00000002%016lx", sent), body: "00")
        }
        let staged = StagedBackup(directory: directory + "/data")
        let ring = try #require(HashRing(partitionCount: 4, seed: (1, 2)))
        try staged.stage(.init(cluster: ClusterID(high: 1, low: 2), ring: ring), files)

        var inbox = InboxCore()
        let file = try StateFile(path: staged.path(of: receiver), what: "", isImmutable: true)
        for item in try file.items(of: .partition, space: .inbox) {
            try inbox.restore(id: item.id, value: item.body)
        }
        #expect(inbox.lastApplied(from: sender, .request) == expected)
    }
}
