#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import Synchronization
import TestTiers
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

/// Checks that no record exceeds the journal's size limit. `MemoryStore` traps on an oversized record.
@Suite(.systemTier, .serialized) struct RecordSizeTests {
    @Test("An oversized action fails and changes nothing", arguments: ["announce", "planMany"])
    func anOversizedActionFailsAndChangesNothing(action: String) async throws {
        try await inWarehouse { node in
            try await node.create("depot", "a")
            #expect(try await node.refusal(of: action, "17") == "message.too_large")
            #expect(try await node.count() == "0")
            #expect(node.store.usedSpaces.isDisjoint(with: [.event, .schedule]))
            #expect(try await node.refusal(of: action, "1") == nil)
            node.crash()
            #expect(try await node.count() == "1")
        }
    }

    @Test(
        "A run with an oversized value stalls and can be recovered",
        arguments: ["loop result", "loop state", "reply", "turn"])
    func aRunWithAnOversizedValueStallsAndCanBeRecovered(place: String) async throws {
        let size = Mutex(17 << 20)
        let script: Depot.Script = { workflow, log in
            let ask = try await workflow.next("ask", from: \.asks)
            try await workflow.step("before") { log.record("before") }
            let text = fillerText(size.withLock { $0 })
            switch place {
            case "loop result":
                let _: String = try await workflow.loop("loop") {
                    (_: inout Workflow<Depot>) async throws -> LoopStep<String> in .done(text)
                }
            case "loop state":
                let _: Int = try await workflow.loop("loop", state: "") {
                    (_: inout Workflow<Depot>, state: inout String) async throws -> LoopStep<Int> in
                    guard state.isEmpty else { return .done(0) }
                    state = text
                    return .again
                }
            case "turn":
                try await workflow.turn("announce") { turn in
                    for _ in 0..<text.utf8.count >> 15 { turn.broadcast(\.stored, fillerText(1 << 15)) }
                }
            default: break
            }
            try await ask.complete(place == "reply" ? text : "a")
            return nil
        }
        try await inWarehouse(script: script) { node in
            let ask = ActorRequest.Operation.request(queue: "asks", body: Payload("1"), timeoutMillis: 0)
            #expect(try await node.perform("depot", "a", ask, as: .key("ask")) == .timedOut)
            #expect(try await node.pollUntilStatus("stalled").reason.contains("exceeds the limit"))
            #expect(try await node.call("depot", "a", "add", "5") == "5")
            size.withLock { $0 = 1 }
            #expect(try await node.manage("depot", "a", .recover) == "done")
            try await node.pollUntilStatus("completed")
            #expect(
                try await node.perform("depot", "a", ask, as: .key("ask")) == .completed(Payload("\"a\"")))
            #expect(node.effects.entries.count == 1)
        }
    }

    @Test(
        "Ephemeral steps are recorded before they fill a record",
        arguments: [FormatVersion.oldestWritable, .current])
    func ephemeralStepsAreRecordedBeforeTheyFillARecord(version: FormatVersion) async throws {
        let script: Depot.Script = { workflow, _ in
            for page in 0..<5 {
                let _: String = try await workflow.step("\(page)", timeout: nil, ephemeral: true) {
                    fillerText(3_500_000)
                }
            }
            return nil
        }
        try await inWarehouse(at: version, script: script) { node in
            try await node.create("depot", "a")
            #expect(try await node.pollUntilStatus("completed").failure == "")
        }
    }

    /// A workflow that receives five messages of 3.5 MB each, and then waits.
    private static let importer: Depot.Script = { workflow, log in
        try await workflow.step("begin") { log.record("begin") }
        for number in 0..<5 {
            let crate = try await workflow.next("crate \(number)", from: \.crates).body
            let size = crate.utf8.count
            try await workflow.turn("count \(number)") { $0.state.count += size / 3_500_000 }
        }
        _ = try await workflow.next("end", from: \.asks)
        return nil
    }

    private static func fill(_ node: HarnessNode<Warehouse>) async throws {
        let send = ActorRequest.Operation.send(queue: "crates", body: Payload("\"\(fillerText(3_500_000))\""))
        for number in 0..<5 { _ = try await node.perform("depot", "a", send, as: .key("\(number)")) }
        try await node.poll(until: { $0.waitingFor.contains("asks") })
    }

    /// Each message must be counted once before the rewind and once after it, regardless of the crash point.
    @Test("An oversized rewind is atomic")
    func anOversizedRewindIsAtomic() async throws {
        let filled = Mutex<MemoryStore?>(nil)
        try await inWarehouse(script: Self.importer) { node in
            try await Self.fill(node)
            // Identify this request by an idempotency key. A session sequence number would collide with the
            // requests to the nodes below.
            _ = try await node.perform("depot", "a", .steer(Steering(.pause(reason: ""))), as: .key("pause"))
            filled.withLock { $0 = node.store.reopened(crashAfter: nil) }
        }
        let before = try #require(filled.withLock { $0 })
        // The rewind writes five staging records, then five records that apply them. Crash during staging,
        // between the two phases, and during the second phase.
        for records in [4, 5, 7] {
            try await inWarehouse(script: Self.importer) { node in
                node.replaceStore(by: before.reopened(crashAfter: records))
                #expect(try await node.manage("depot", "a", .rewind(to: "begin")) == "done")
                #expect(node.incarnationCount == 3, "the node crashes within the rewind")
                #expect(try await node.manage("depot", "a", .resume) == "done")
                try await node.poll(until: { $0.waitingFor.contains("asks") })
                #expect(try await node.count() == "10")
                let address = ActorAddress(kind: try ActorKind("depot"), key: try ActorKey(["a"]))
                let partition = node.store.identity.ring.partition(of: address)
                let id = try #require(node.store.actor(at: address, in: partition)).id
                #expect(node.store.items(of: id, in: partition, space: .message).isEmpty)
                #expect(node.store.items(of: .partition, in: partition, space: .completion).isEmpty)
            }
        }
    }

    @Test("A staged part has a stable encoding")
    func aStagedPartKeepsItsBytes() throws {
        let part = SplitRecord.Part(isLast: true, body: [7, 3, 0])
        #expect(part.encoded() == [1, 1, 7, 3, 0])
        #expect(try SplitRecord.Part.decode([1, 1, 7, 3, 0]) == part)
        #expect(throws: WireError.self) { try SplitRecord.Part.decode([2, 1]) }
    }
}
#endif
