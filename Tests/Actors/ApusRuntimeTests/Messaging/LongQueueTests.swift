#if SYSTEM_TIER
import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import Foundation
import TestSupport
import TestTiers
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Queues that are longer than their window", .systemTier, .timeLimit(.minutes(10)))
struct LongQueueTests {
    /// Waits for a number, and then notes the given count of jobs.
    private static func consumer(of count: Int) -> LabActor.Script {
        { workflow, _ in
            _ = try await workflow.next("go", from: \.numbers)
            for index in 0..<count {
                let job = try await workflow.next("job \(index)", from: \.chores).body
                try await workflow.turn("note \(index)") { $0.state.notes.append(job) }
            }
        }
    }

    private func usePaging(_ node: HarnessNode<Lab>) {
        node.configure {
            $0.queueWindowBytesMax = 0
            $0.loadedKeysMax = 0
        }
        node.crash()
    }

    private func send(_ chores: [String], _ node: HarnessNode<Lab>) async throws {
        for chore in chores { try await node.send("lab", "a", "chores", "\"\(chore)\"") }
    }

    private func storedCount(of space: ItemSpace, _ store: MemoryStore, key: String = "a") throws -> Int {
        let address = try HeldHost.address(key)
        let partition = store.identity.ring.partition(of: address)
        let actor = try #require(store.actor(at: address, in: partition))
        return store.items(of: actor.id, in: partition, space: space).count
    }

    private func queues(_ node: HarnessNode<Lab>) async throws -> [ListQueues.Queue] {
        let document = try await node.document(.read(ListQueues()))
        return try JSONDecoder().decode(ListQueues.Output.self, from: Data(document.bytes)).queues
    }

    @Test(
        "W170: priorities, delays, keys and conditions apply to stored messages, whatever record is the last")
    func featuresApplyToStoredMessages() async throws {
        let script: LabActor.Script = { workflow, _ in
            try await workflow.turn("fill") { turn in
                turn.send(1, to: \.many, delay: .seconds(5))
                turn.send(2, to: \.many, deduplicationKey: "k")
                turn.send(3, to: \.many)
                turn.send(4, to: \.many, priority: 9)
                turn.send(5, to: \.many)
            }
            try await workflow.turn("repeat") { $0.send(6, to: \.many, deduplicationKey: "k") }
            var numbers = [try await workflow.next("five", from: \.many) { $0 == 5 }.body]
            numbers += try await workflow.batch("ready", from: \.many, upTo: 9).map(\.body)
            numbers.append(try await workflow.next("delayed", from: \.many).body)
            try await workflow.turn("note") { [numbers] in $0.state.notes = numbers.map(String.init) }
        }
        try await inAllModes(expecting: #"["5","4","2","3","1"]"#, script) { node in
            usePaging(node)
            try await node.create()
            try await node.waitFor("the run has taken the delayed message") {
                let status = try await node.settledStatus()
                if try await node.history("lab", "a").contains("ready") {
                    node.clock.advance(by: .seconds(5))
                }
                return status == "completed"
            }
            #expect(node.store.usedSpaces.contains(.queueIndex))
            #expect(try storedCount(of: .queueIndex, node.store) == 0)
            return try await node.notes()
        }
    }

    @Test(
        "A purge deletes only its queue's messages, and fails their waiting senders",
        arguments: [false, true])
    func purgeDeletesOneQueue(isPaged: Bool) async throws {
        _ = try await runLive(Self.consumer(of: 1)) { node in
            if isPaged { usePaging(node) }
            try await send(["a", "b"], node)
            let ask = ActorRequest.Operation.request(
                queue: "asks", body: Payload("\"a\""), timeoutMillis: nil)
            async let code = node.errorCode("lab", "a", ask, as: .key("ask"))
            try await node.waitFor("the request is queued") {
                try await queues(node).contains { $0.name == "asks" && $0.count == 1 }
            }
            #expect(try await node.manage("lab", "a", .purge(queue: "asks")) == "done")
            #expect(try await code == "queue.message_cancelled")
            node.crash()
            #expect(try await node.manage("lab", "a", .purge(queue: "asks")) == "nothing to do")
            let remaining = try await queues(node).filter { $0.count > 0 }
            #expect(remaining.map(\.name) == ["chores"])
            #expect(remaining.first?.bytes == 2 * (256 + 3) && remaining.first?.oldestAvailableAt != nil)
            let unknown = ActorRequest.Operation.steer(Steering(.purge(queue: "nothing")))
            #expect(try await node.errorCode("lab", "a", unknown) == "queue.unknown")
            return true
        }
    }

    @Test("A queue over its capacity needs attention, also while its actor is hibernated")
    func backlogNeedsAttention() async throws {
        _ = try await runLive { workflow, _ in
            try await workflow.turn("fill") { turn in
                for _ in 0..<(turn.key.parts == ["a"] ? 6 : 5) { turn.send("job", to: \.jobs) }
            }
            _ = try await workflow.next("never", from: \.numbers)
        } _: { node in
            usePaging(node)
            for key in ["a", "e"] {
                try await node.create(key)
                _ = try await node.settledStatus(key)
            }
            try await node.restart()
            let metrics = await node.host.metrics()
            let attention = metrics.filter { $0.name == "apus_actors_needing_attention" }
            #expect(attention.flatMap(\.labels).map(\.value) == ["lab", "backlog", "lab", "fullQueue"])
            #expect(attention.map(\.value) == [1, 2])
            #expect(metrics.filter { $0.name == "apus_queued_messages" }.map(\.value) == [11])
            return true
        }
    }

    @Test("A200: a failed read of a key delays the run's turn, and neither loses nor repeats its messages")
    func failedKeyReadLosesNothing() async throws {
        let script: LabActor.Script = { workflow, _ in
            try await workflow.turn("first") { $0.send("a", to: \.chores, deduplicationKey: "a") }
            _ = try await workflow.next("go", from: \.numbers)
            try await workflow.turn("second") { turn in
                for chore in ["a", "b"] { turn.send(chore, to: \.chores, deduplicationKey: chore) }
            }
        }
        let node = try HeldHost(script, queueWindowBytes: 0, loadedKeysMax: 0)
        try node.submit("create", .getOrCreate(input: nil))
        _ = await node.arrivals(1)
        #expect(await eventually { (try? storedCount(of: .message, node.store.base)) == 1 })
        for _ in 0..<5 { await node.settle() }
        node.store.failReads(of: .items(.deduplication))
        try node.submit("go", .send(queue: "numbers", body: Payload("1")))
        #expect(await eventually { node.store.failedReadCount > 0 })
        await node.settle()
        node.store.failReads(of: nil)
        try node.submit("run", .awaitRun)
        for _ in 0..<1_000 where !node.arrivals.all.contains("run: null") {
            node.clock.advance(by: .seconds(1))
            await node.settle()
        }
        #expect(node.arrivals.all.contains("run: null"))
        #expect(try storedCount(of: .message, node.store.base) == 2)
    }

    @Test("A failed read of a stored message delays the run, and loses nothing")
    func failedReadLosesNothing() async throws {
        let node = try HeldHost(Self.consumer(of: 4), queueWindowBytes: 0)
        for chore in ["a", "b", "c", "d"] {
            try node.submit("send", .send(queue: "chores", body: Payload("\"\(chore)\"")))
        }
        _ = await node.arrivals(4)
        node.store.failReads(of: .items(.queueIndex))
        try node.submit("go", .send(queue: "numbers", body: Payload("1")))
        #expect(await eventually { node.store.failedReadCount > 0 })
        await node.settle()
        #expect(try storedCount(of: .message, node.store.base) == 4)
        node.store.failReads(of: nil)
        try node.submit("run", .awaitRun)
        for _ in 0..<1_000 where !node.arrivals.all.contains("run: null") {
            node.clock.advance(by: .seconds(1))
            await node.settle()
        }
        try node.submit("notes", .action("notes", input: .null))
        #expect(await node.arrivals(7).last == #"notes: ["a","b","c","d"]"#)
    }
}
#endif
