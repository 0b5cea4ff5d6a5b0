import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Synchronization
import Testing

@testable import WorkflowTrials

/// Tests that an idempotency key cannot be reused for a different request or by a different caller.
@Suite struct KeyReuseTests {
    private typealias Operation = ActorRequest.Operation
    private static let keyReusedCode = "request.idempotency_key_reused"
    private static let idleScript: LabActor.Script = { workflow, _ in
        _ = try await workflow.next("never", from: \.chores)
    }

    private static let operations: [Operation] = [
        .getOrCreate(input: nil), .action("add", input: Payload("1")), .action("add", input: Payload("2")),
        .action("spend", input: Payload("1")), .action("slow", input: Payload("1")),
        .action("slow", input: Payload("13")), .send(queue: "numbers", body: Payload("1")),
        .send(queue: "many", body: Payload("1")),
        .send(queue: "numbers", body: Payload("1"), options: MessageOptions(priority: 1)),
        .send(queue: "numbers", body: Payload("1"), options: MessageOptions(deduplicationKey: "d")),
        .send(queue: "asks", body: Payload("\"q\"")),
        .request(queue: "asks", body: Payload("\"q\""), timeoutMillis: 0),
        .steer(Steering(.pause(reason: ""))), .destroy,
    ]

    @Test(
        "A key accepts a retry of its request and rejects every other request",
        arguments: ["awake", "hibernated", "crashed", "destroyed", "recreated"])
    func everyOtherRequestIsRejectedAndTheRetryMatches(condition: String) async throws {
        let way: WorkflowHarness<Lab>.Mode = condition == "hibernated" ? .hibernatedAtEveryWait : .live
        _ = try await WorkflowHarness { Lab($0, Self.idleScript) }.run(way) { node in
            for (index, first) in Self.operations.enumerated() {
                let actor = "actor \(index)"
                if index > 0 { try await node.create(actor) }
                let outcome = try await node.errorCode("lab", actor, first, as: .key("k"))
                if condition == "crashed" { node.crash() }
                let isGone = ["destroyed", "recreated"].contains(condition)
                if isGone { _ = try await node.errorCode("lab", actor, .destroy) }
                if condition == "recreated" { try await node.create(actor) }
                let before = try? await node.describe("lab", actor).state
                for (number, other) in Self.operations.enumerated() where number != index {
                    let refusal = try await node.errorCode("lab", actor, other, as: .key("k"))
                    #expect(refusal == Self.keyReusedCode, "\(other) after \(first)")
                }
                #expect((try? await node.describe("lab", actor).state) == before)
                let retry = try await node.errorCode("lab", actor, first, as: .key("k"))
                #expect(isGone ? retry != Self.keyReusedCode : retry == outcome, "\(first)")
            }
            return true
        }
    }

    @Test("Keys and deduplication keys are compared as bytes")
    func keysAndDeduplicationKeysAreComparedAsBytes() async throws {
        try await withoutCrashes(expecting: 4, Self.idleScript) { node in
            var replies: Set<ActorReply> = []
            for key in ["caf\u{E9}", "cafe\u{301}", "caf\u{E9}", "cafe\u{301}"] {
                let add = Operation.action("add", input: Payload("1"))
                replies.insert(try await node.perform("lab", "a", add, as: .key(key)))
                let options = MessageOptions(deduplicationKey: key)
                let send = Operation.send(queue: "numbers", body: Payload("1"), options: options)
                replies.insert(try await node.perform("lab", "a", send))
            }
            return replies.count
        }
    }

    @Test("Step names are compared as bytes")
    func stepNamesAreComparedAsBytes() async throws {
        let script: LabActor.Script = { workflow, log in
            for name in ["caf\u{E9}", "cafe\u{301}"] { try await workflow.step(name) { log.record("step") } }
        }
        let effects = try await inAllModes(expecting: "completed", script) { node in
            try await node.create()
            return try await node.settledStatus()
        }
        #expect(Set(effects.map(\.idempotencyKey)).count == 2)
    }

    @Test("Schedule names are compared as bytes")
    func scheduleNamesAreComparedAsBytes() async throws {
        try await inWarehouse { node in
            for name in ["caf\u{E9}", "cafe\u{301}"] {
                _ = try await node.call("depot", "a", "plan", "\"\(name)\"")
            }
            #expect(try await node.manage("depot", "a", .unschedule(name: "cafe\u{301}")) == "done")
            #expect(try await node.manage("depot", "a", .unschedule(name: "caf\u{E9}")) == "done")
        }
    }

    @Test("Idempotency keys are scoped to the caller")
    func aKeyBelongsToItsCaller() async throws {
        try await runLive(Self.idleScript) { node in
            func add(as caller: String?) async throws -> Result<ActorReply, ActorError> {
                var request = ActorRequest(
                    target: ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a"])),
                    operation: .action("add", input: Payload("1")), identity: .key("k"))
                request.caller = caller
                return await withCheckedContinuation { continuation in
                    node.host.submit(request) { continuation.resume(returning: $0) }
                }
            }
            let first = try await add(as: "ada")
            #expect(first == .success(.output(Payload("1"))))
            node.crash()
            #expect(try await add(as: "bob") == .failure(.idempotencyKeyReused))
            #expect(try await add(as: "ada") == .success(.output(Payload("1"))))
            // Accept a retry without a caller, because older nodes omit that field when they forward
            // requests.
            #expect(try await add(as: nil) == .success(.output(Payload("1"))))
            return true
        }
    }

    @Test("The key of a running action rejects other requests")
    func theKeyOfARunningActionIsBound() async throws {
        let (gate, open) = AsyncStream<Void>.makeStream()
        _ = try await WorkflowHarness { Kiosk(log: $0, gate: gate) }.run(.live) { node in
            let sell = Operation.action("sell", input: Payload("1"))
            let first = Task { try await node.perform("till", "a", sell, as: .key("k")) }
            try await node.waitFor("the action runs") { node.effects.entries.count == 1 }
            for other in [Operation.action("sell", input: Payload("2")), .destroy, .getOrCreate(input: nil)] {
                #expect(try await node.errorCode("till", "a", other, as: .key("k")) == Self.keyReusedCode)
            }
            let retry = Task { try await node.perform("till", "a", sell, as: .key("k")) }
            open.finish()
            #expect(try await [first.value, retry.value] == [.output(Payload("1")), .output(Payload("1"))])
            #expect(node.effects.entries.count == 1)
            return true
        }
    }

    /// Encodes a stored response as releases before format version 3 did.
    private static func removingFingerprint(from entry: [UInt8]) throws -> [UInt8] {
        var reader = ByteReader(entry.dropFirst())
        var writer = ByteWriter(version: 1)
        writer.varint(try reader.varint())
        writer.byte(try reader.byte())
        writer.blob(try reader.blob())
        return writer.bytes
    }

    @Test("Keys of earlier releases match their retries and reject other operations")
    func keysOfEarlierReleasesMatchTheirRetriesAndRejectOtherOperations() async throws {
        try await runLive(Self.idleScript) { node in
            let add = Operation.action("add", input: Payload("1"))
            _ = try await node.perform("lab", "a", .getOrCreate(input: nil), as: .key("create"))
            _ = try await node.perform("lab", "a", add, as: .key("add"))
            try node.store.rewriteItems(in: .deduplication, Self.removingFingerprint)
            node.crash()
            #expect(try await node.perform("lab", "a", add, as: .key("add")) == .output(Payload("1")))
            let send = Operation.send(queue: "numbers", body: Payload("1"))
            #expect(try await node.errorCode("lab", "a", send, as: .key("create")) == Self.keyReusedCode)
            #expect(try await node.errorCode("lab", "a", .destroy, as: .key("add")) == Self.keyReusedCode)
            return true
        }
    }

    @Test("A key can be reused after it expires or after its input was rejected")
    func aKeyIsFreeAfterItsRetentionAndAfterInvalidInput() async throws {
        try await runLive(Self.idleScript) { node in
            _ = try await node.perform("lab", "a", .action("add", input: Payload("1")), as: .key("k"))
            node.clock.advance(by: .days(2))
            let invalid = Operation.action("slow", input: Payload("\"text\""))
            #expect(try await node.errorCode("lab", "a", invalid, as: .key("k")) == "actor.validation_error")
            let add = Operation.action("add", input: Payload("2"))
            for _ in 0..<2 {
                #expect(try await node.perform("lab", "a", add, as: .key("k")) == .output(Payload("3")))
            }
            return true
        }
    }
}

private struct Kiosk: Registry {
    let till: Till
    init() { self.init(log: EffectLog(), gate: AsyncStream { $0.finish() }) }
    init(log: EffectLog, gate: AsyncStream<Void>) { till = Till(log: log, gate: gate) }
}

private struct Till: DurableActor {
    struct Actions: Declarations {
        let sell = AsyncAction<Int, Int> { context, amount in
            context.definition.log.record("sell")
            for await _ in context.definition.gate {}
            return amount
        }
    }

    let log: EffectLog
    let gate: AsyncStream<Void>
}
