import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Timers and turns while the state store is unreadable")
struct UnreadableTablesTests {
    @Test("I14: a timer fires once the state store is readable again", arguments: [false, true])
    func timerFiresOnceStoreIsReadable(isTakenOver: Bool) async throws {
        let node = try MovingNode(settings: HostSettings(shards: 1, idleOverride: .seconds(1))) {
            workflow, log in
            try await workflow.sleep("nap", for: .seconds(60))
            try await workflow.step("ring") { log.record("rung") }
        }
        await node.acquirePartition()
        _ = try await node.perform(.getOrCreate(input: nil))
        node.clock.advance(by: .seconds(5))
        #expect(await node.waitUntil { await node.host.status().text.contains(#""actorsAwake":0"#) })
        node.store.setReadable(false)
        if isTakenOver {
            node.store.standDown(node.partition)
            node.store.becomeOwner(node.partition)
        }
        for _ in 0..<3 {
            node.clock.advance(by: .seconds(60))
            await node.settle()
        }
        #expect(node.effectCount("rung") == 0)
        node.store.setReadable(true)
        node.clock.advance(by: .seconds(5))
        #expect(await node.waitUntil { node.effectCount("rung") == 1 })
        try await node.host.stop()
    }

    @Test("A turn that cannot read its database pages stalls the run instead of failing it")
    func unreadablePagesStallRun() async throws {
        let node = try MovingNode { workflow, log in
            try await workflow.sleep("nap", for: .seconds(60))
            try await workflow.turn("note") { _ = try $0.db.execute("CREATE TABLE notes (text)") }
            try await workflow.step("ring") { log.record("rung") }
        }
        await node.acquirePartition()
        _ = try await node.perform(.getOrCreate(input: nil))
        node.store.setReadable(false)
        node.clock.advance(by: .seconds(60))
        await node.settle()
        node.store.setReadable(true)
        #expect(try await node.perform(.describe).contains(#""status":"stalled""#))
        _ = try await node.perform(.steer(Steering(.recover)))
        #expect(await node.waitUntil { node.effectCount("rung") == 1 })
        try await node.host.stop()
    }
}
