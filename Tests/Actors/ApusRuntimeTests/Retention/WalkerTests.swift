import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import ApusTesting
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Background work", .timeLimit(.minutes(2)))
struct WalkerTests {
    @Test("D243: a scan that fails is repeated after a growing delay, until it succeeds")
    func failedScanIsRepeated() async throws {
        let node = try HeldHost(idle: .seconds(1))
        defer { node.host.abandon() }
        func advance(by time: Duration) async {
            node.clock.advance(by: time)
            await node.settle()
            var activity: HostActivity = await node.host.activity()
            while activity.isBusy { activity = await node.host.activity() }
        }
        try node.submit("add", .action("add", input: Payload("1")), as: .key("k"))
        _ = await node.arrivals(1)
        await advance(by: .minutes(1))
        node.store.failReads(of: .items(.deduplication))
        await advance(by: .days(2))
        for _ in 0..<7 { await advance(by: .seconds(1)) }
        #expect(node.store.failedReadCount == 4)
        node.store.failReads(of: nil)
        await advance(by: .seconds(8))
        let partition: PartitionID = node.host.ring.partition(of: node.address)
        let actor: ActorID = try #require(node.store.base.actor(at: node.address, in: partition)).id
        #expect(node.store.base.items(of: actor, in: partition, space: .deduplication).isEmpty)
    }
}
