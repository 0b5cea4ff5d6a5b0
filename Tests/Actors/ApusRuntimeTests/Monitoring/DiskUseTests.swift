import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import ApusTesting
import Testing

@testable import WorkflowTrials

extension HeldHost {
    /// Advances the clock, and waits for the sweeps that have become due.
    fileprivate func advanceAndSweep(_ time: Duration) async {
        await settle()
        clock.advance(by: time)
        var activity = await host.activity()
        while activity.isBusy { activity = await host.activity() }
    }

    fileprivate func wakeCount() async -> Double? {
        let metrics = await host.metrics()
        return metrics.first { $0.name == "apus_actor_wakes_total" }?.value
    }
}

struct DiskUseTests {
    private static let add = ActorRequest.Operation.action("add", input: Payload(Array("1".utf8)))
    private static let count = ActorRequest.Operation.action("count", input: .null)

    @Test("The bytes of a retention item never change")
    func theBytesOfARetentionItemNeverChange() throws {
        #expect(RetentionItem.encode(300) == [1, 0xAC, 0x02])
        #expect(try RetentionItem.decode([1, 0xAC, 0x02]) == 300)
        #expect(throws: WireError.self) { try RetentionItem.decode([2, 0]) }
    }

    @Test("A node with low disk space rejects new data but serves reads and deletes")
    func aLowDiskRejectsNewDataAndServesReadsAndDeletes() async throws {
        let node = try HeldHost { workflow, _ in _ = try await workflow.next("wait", from: \.jobs) }
        func perform(
            _ operation: ActorRequest.Operation, key: String = "a", as identity: RequestIdentity? = nil
        ) async throws -> String {
            let count = node.arrivals.all.count
            try node.submit("", operation, key: key, as: identity)
            return String(await node.arrivals(count + 1)[count].dropFirst(2))
        }
        func sql(_ document: String) -> ActorRequest.Operation {
            .database(DatabaseRequest(.query, Payload(Array(document.utf8))))
        }
        let rejection = "disk.low"
        #expect(try await perform(Self.add, as: .key("first")) == "1")
        node.store.setLowOnDisk(true)
        #expect(try await perform(Self.add, as: .key("second")) == rejection)
        #expect(try await perform(.send(queue: "numbers", body: Payload(Array("1".utf8)))) == rejection)
        #expect(try await perform(sql(#"{"sql":"CREATE TABLE t(x)","write":true}"#)) == rejection)
        #expect(try await perform(.getOrCreate(input: nil), key: "b") == rejection)
        #expect(try await perform(Self.count, key: "b") == rejection)
        #expect(try await perform(Self.add, as: .key("first")) == "1")
        for read in [Self.count, .describe, .getOrCreate(input: nil)] {
            #expect(try await perform(read) == "1")
        }
        #expect(try await perform(sql(#"{"sql":"SELECT 42"}"#)).contains("[42]"))
        #expect(try await perform(.steer(Steering(.cancel(rollback: false)))).contains(#""changed":true"#))
        #expect(try await perform(.destroy) == "destroyed")
        node.store.setLowOnDisk(false)
        #expect(try await perform(Self.add, as: .key("second")) == "1")
    }

    @Test("Expired keys of a hibernated actor are deleted without waking it")
    func expiredKeysOfAHibernatedActorAreDeletedWithoutWakingIt() async throws {
        let node = try HeldHost(idle: .seconds(1))
        let partition = node.store.identity.ring.partition(of: node.address)
        func storedKeys() throws -> [[UInt8]] {
            let actor = try #require(node.store.base.actor(at: node.address, in: partition))
            return node.store.base.items(of: actor.id, in: partition, space: .deduplication).map(\.id)
        }
        // Store more keys than the sweep reads in one page.
        for number in 0..<600 { try node.submit("", Self.add, as: .key("old \(number)")) }
        try node.submit("", Self.add, as: .session(SessionID(high: 1, low: 2), sequence: 1, acknowledged: 0))
        _ = await node.arrivals(601)
        await node.advanceAndSweep(.hours(20))
        #expect(try storedKeys().count == 601)
        try node.submit("", Self.add, as: .key("new"))
        _ = await node.arrivals(602)
        await node.advanceAndSweep(.minutes(1))
        let before = await node.wakeCount()
        await node.advanceAndSweep(.hours(11))
        #expect(try storedKeys() == [[2] + Array("new".utf8)])
        await node.advanceAndSweep(.hours(20))
        #expect(try storedKeys() == [])
        #expect(await node.wakeCount() == before)
    }

    @Test("Expired keys that have left an active actor's memory are deleted")
    func unloadedKeysOfAnActiveActorAreDeleted() async throws {
        let node = try HeldHost(loadedKeysMax: 0)
        // Store more keys than the sweep reads in one page.
        for number in 0..<130 { try node.submit("", Self.add, as: .key("old \(number)")) }
        _ = await node.arrivals(130)
        await node.advanceAndSweep(.hours(20))
        try node.submit("", Self.add, as: .key("new"))
        _ = await node.arrivals(131)
        await node.advanceAndSweep(.hours(11))
        let partition = node.store.identity.ring.partition(of: node.address)
        let actor = try #require(node.store.base.actor(at: node.address, in: partition))
        let keys = node.store.base.items(of: actor.id, in: partition, space: .deduplication)
        #expect(keys.map(\.id) == [[2] + Array("new".utf8)])
        #expect(await node.wakeCount() == 0)
    }
}
