import ApusBase
import Dispatch
import Foundation
import Synchronization
import Testing

@testable import ApusCluster
@testable import ApusClusterCore
@testable import ApusMesh

@Suite("The writer of the Raft log") struct ConsensusWriterTests {
    @Test("D48: writes that queue up behind a busy disk share one transaction")
    func queuedWritesShareTransaction() async throws {
        let directory = NSTemporaryDirectory() + "apus-writer-" + UUID().uuidString
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let replica = ReplicaID(node: NodeID(rawValue: 1), store: StoreID(high: 1, low: 1))
        let store = try ConsensusStore.open(
            directory: directory, replica: replica, creating: Raft.PersistentState()
        ).store
        let persisted = Mutex<[UInt64]>([])
        let writer = ConsensusWriter(
            store, onPersisted: { number in persisted.withLock { $0.append(number) } },
            onFailure: { Issue.record("\($0)") })
        let disk = DispatchSemaphore(value: 0)
        writer.perform { disk.wait() }
        for number in 1...5 as ClosedRange<UInt64> {
            writer.append([Raft.Write(number: number, hardState: Raft.HardState(term: number))])
        }
        disk.signal()
        await writer.close()
        #expect(persisted.withLock { $0 } == [5])
        #expect(try CommitMarkerFile.read(path: directory + "/witness")?.sequence == 1)
    }
}
