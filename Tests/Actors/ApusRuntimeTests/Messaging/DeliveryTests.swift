#if SYSTEM_TIER
import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Synchronization
import TestTiers
import Testing

@testable import WorkflowTrials

/// Delivers message batches directly to a host that owns only some partitions.
@Suite("Message delivery to a host", .systemTier)
struct DeliveryTests {
    private struct Node: Sendable {
        let base = MemoryStore()
        let store: NodeStore
        let host: ActorHost
        let clock = ManualClock()

        init(
            holds: Bool, idle: Duration = .seconds(1_000_000_000), registry: (any Registry)? = nil,
            _ script: @escaping LabActor.Script = { _, _ in }
        ) throws {
            store = NodeStore(base, holds: holds)
            let registry: any Registry = registry ?? Lab(EffectLog(), script)
            var settings = HostSettings(shards: 2, idleOverride: idle)
            settings.queueBacklogBytesMax = 1_000
            host = ActorHost(
                kinds: try RegistryReader.kinds(of: registry), store: store, clock: clock,
                settings: settings,
                logger: quietLogger()
            ) { _ in }
            clock.onAdvance { [host] in host.clockDidAdvance() }
        }

        func takeOwnership(_ partition: PartitionID, _ epoch: UInt64 = 1) {
            store.grantOwnership(partition, Epoch(rawValue: epoch))
        }

        func partition(_ key: String) throws -> PartitionID {
            base.identity.ring.partition(of: try address(key))
        }

        func address(_ key: String) throws -> ActorAddress {
            ActorAddress(kind: try ActorKind("lab"), key: try ActorKey([key]))
        }

        /// Performs a request, and commits pending records until the response arrives.
        func perform(_ key: String, _ operation: ActorRequest.Operation) async throws -> ActorReply {
            let reply = Mutex<Result<ActorReply, ActorError>?>(nil)
            host.submit(ActorRequest(target: try address(key), operation: operation)) { result in
                reply.withLock { $0 = result }
            }
            while true {
                if let result = reply.withLock({ $0 }) { return try result.get() }
                store.commitPending()
                await host.waitUntilReady()
            }
        }

        func callAction(_ key: String, _ action: String, _ input: Int) async throws -> ActorReply {
            try await perform(key, .action(action, input: Payload("\(input)")))
        }

        func describe(_ key: String) async throws -> String {
            do {
                guard case .document(let text) = try await perform(key, .describe) else { return "" }
                return text.text
            } catch let error as ActorError where error.code == "not_found" { return "" }
        }

        func waitUntil(_ what: String, _ condition: () async throws -> Bool) async throws {
            for _ in 0..<20_000 {
                if try await condition() { return }
                clock.advance(by: .milliseconds(50))
                await host.waitUntilReady()
            }
            throw Oops("never came: \(what)")
        }

        /// Builds a batch with one message from another partition to the given actor.
        func batch(to key: String, number: UInt64 = 1) throws -> MessageBatch {
            let target = try address(key)
            return MessageBatch(
                source: PartitionID((Int(try partition(key).rawValue) + 1) % 4),
                destination: try partition(key), flow: .request, acknowledged: number - 1, first: number,
                messages: [
                    ActorMessage(
                        sender: try address("sender"), target: target, actorID: ActorID(rawValue: 1),
                        content: .send(queue: "numbers", body: Array("7".utf8), MessageDelivery()))
                ])
        }
    }

    private final class Results: Sendable {
        private let storage = Mutex<[BatchResult]>([])
        func note(_ result: BatchResult) { storage.withLock { $0.append(result) } }
        var all: [BatchResult] { storage.withLock { $0 } }
    }

    @Test("R17, W60: a batch is acknowledged when it is committed, and not if the epoch ends before")
    func batchIsAcknowledgedAfterCommit() async throws {
        let node = try Node(holds: true)
        let partition = try node.partition("e")
        let results = Results()
        node.takeOwnership(partition)
        node.store.commitPending()
        node.host.deliver(try node.batch(to: "e"), results.note)
        node.host.deliver(try node.batch(to: "e"), results.note)
        for _ in 0..<20 { await node.host.waitUntilReady() }
        #expect(results.all == [])
        node.store.revokeOwnership(partition)
        try await node.waitUntil("both are notified") { results.all.count == 2 }
        #expect(results.all == [.unavailable, .unavailable])
        // The batch was not committed, so the next epoch must process it again.
        node.takeOwnership(partition, 2)
        node.host.deliver(try node.batch(to: "e"), results.note)
        node.host.deliver(try node.batch(to: "e"), results.note)
        for _ in 0..<20 { await node.host.waitUntilReady() }
        #expect(results.all.count == 2)
        node.store.commitPending()
        try await node.waitUntil("both are notified") { results.all.count == 4 }
        #expect(
            results.all.suffix(2) == [
                .received(through: 1, isHeld: false), .received(through: 1, isHeld: false),
            ])
        #expect(try await node.describe("e").contains(#""numbers":1"#))
        node.host.abandon()
    }

    @Test("R16: a batch for an unowned partition, or with a misaddressed message, is rejected")
    func misaddressedBatchesAreRejected() async throws {
        let node = try Node(holds: false)
        let results = Results()
        node.host.deliver(try node.batch(to: "e"), results.note)
        node.takeOwnership(try node.partition("e"))
        var wrong = try node.batch(to: "e")
        wrong.destination = PartitionID((Int(wrong.destination.rawValue) + 1) % 4)
        node.takeOwnership(wrong.destination)
        node.host.deliver(wrong, results.note)
        var far = wrong
        far.destination = PartitionID(4_000)
        node.host.deliver(far, results.note)
        try await node.waitUntil("all are answered") { results.all.count == 3 }
        #expect(results.all == [.unavailable, .unavailable, .unavailable])
        // If a batch skips message numbers, the receiver reports its current position.
        var late = try node.batch(to: "e", number: 3)
        late.lastAcknowledged = 0
        node.host.deliver(late, results.note)
        try await node.waitUntil("it is answered") { results.all.count == 4 }
        #expect(results.all.last == .received(through: 0, isHeld: false))
        node.host.abandon()
    }

    @Test(
        "A full outbox suspends a run after each turn instead of failing it", arguments: [false, true])
    func fullOutboxSuspendsAfterEachTurn(startsWithStep: Bool) async throws {
        let node = try Node(holds: false) { workflow, _ in
            guard workflow.key.parts == ["a"] else { return }
            _ = try await workflow.next("start", from: \.numbers)
            for isStep in [startsWithStep, !startsWithStep] {
                if isStep {
                    try await workflow.step("step") {
                    } commit: { turn in
                        turn.send(1, to: \.many, of: \Lab.lab, "e")
                    }
                } else {
                    try await workflow.turn("turn") { $0.send(2, to: \.many, of: \Lab.lab, "e") }
                }
            }
        }
        try await startWithFullOutbox(node)
        try await node.waitUntil("the run waits") {
            try await node.describe("a").contains("room for a message to lab/e")
        }
        node.takeOwnership(try node.partition("e"))
        node.host.retryMessages(to: try node.partition("e"))
        try await node.waitUntil("all have come") { try await node.describe("e").contains(#""many":4098"#) }
        try await node.waitUntil("the run ends") { try await node.describe("a").contains(#""completed""#) }
        node.host.abandon()
    }

    private struct Sleepers: Registry {
        struct Sleeper: DurableActor {
            struct Queues: Declarations { let many = Queue<Int>(capacity: 10_000) }
            struct Actions: Declarations { let ping = Action<Int, Int> { _, number in number } }
            let log: EffectLog

            func onSleep(_ turn: inout Turn<Self>) {
                guard turn.key.parts == ["a"] else { return }
                log.record("sleep")
                for number in 0..<1_024 { turn.send(number, to: \.many, of: \Sleepers.lab, "e") }
            }

            func run(_ workflow: inout Workflow<Self>) async throws {
                try await workflow.sleep("nap", for: .days(9))
            }
        }
        let lab: Sleeper = Sleeper(log: EffectLog())
    }

    @Test("An actor stays awake while the outbox has no room for the messages of onSleep")
    func fullOutboxKeepsActorAwake() async throws {
        let registry = Sleepers()
        let node = try Node(holds: false, idle: .seconds(1), registry: registry)
        node.takeOwnership(try node.partition("a"))
        for _ in 0..<4 {
            _ = try await node.callAction("a", "ping", 0)
            try await node.waitUntil("a hibernates") {
                try await node.describe("a").contains(#""awake":false"#)
            }
        }
        _ = try await node.callAction("a", "ping", 0)
        try await node.waitUntil("the hook is repeated") { registry.lab.log.entries.count > 5 }
        node.takeOwnership(try node.partition("e"))
        node.host.retryMessages(to: try node.partition("e"))
        try await node.waitUntil("a hibernates") { try await node.describe("a").contains(#""awake":false"#) }
        node.host.abandon()
    }

    /// Fills the outbox from actor "a" to the unserved partition of actor "e", then sends the message that
    /// the run of "a" is waiting for.
    private func startWithFullOutbox(_ node: Node) async throws {
        node.takeOwnership(try node.partition("a"))
        for _ in 0..<4 { _ = try await node.callAction("a", "spread", 1_024) }
        _ = try await node.perform("a", .send(queue: "numbers", body: Payload("1")))
    }

    @Test("A full outbox does not delay a cancellation with a rollback")
    func fullOutboxDoesNotDelayRollback() async throws {
        let node = try Node(holds: false) { workflow, _ in
            _ = try await workflow.next("start", from: \.numbers)
            try await workflow.turn("begin") { $0.state.count = 0 }
            try await workflow.reversible("charge", input: NoInput()) { _, _ in
            } rollback: { _, _ in
            }
            for name in ["first", "second"] {
                try await workflow.turn(name) { $0.send(1, to: \.many, of: \Lab.lab, "e") }
            }
        }
        try await startWithFullOutbox(node)
        try await node.waitUntil("the run waits") {
            try await node.describe("a").contains("room for a message")
        }
        _ = try await node.perform("a", .steer(Steering(.cancel(rollback: true))))
        try await node.waitUntil("the rollback ends") {
            try await node.describe("a").contains(#""status":"cancelled""#)
        }
        node.host.abandon()
    }

    @Test(
        "I18: an actor exceeds a full outbox by one turn, even if it hibernates",
        arguments: [false, true])
    func outboxOverflowIsBounded(bySchedule: Bool) async throws {
        let node = try Node(holds: false, idle: .seconds(1)) { workflow, _ in
            guard workflow.key.parts == ["a"] else { return try await workflow.sleep("nap", for: .days(9)) }
            _ = try await workflow.next("start", from: \.numbers)
            for number in 1...3 {
                try await workflow.turn("send \(number)") { turn in
                    if bySchedule {
                        turn.schedule(after: .seconds(10 * number)) { $0.spread(1) }
                    } else {
                        turn.state.count += 1
                        turn.send(1, to: \.many, of: \Lab.lab, "e")
                    }
                }
                if !bySchedule { try await workflow.sleep("pause \(number)", for: .seconds(10)) }
            }
        }
        try await startWithFullOutbox(node)
        try await node.waitUntil("the first message") {
            try await node.describe("a").contains(#""count":4097"#)
        }
        for _ in 0..<30 {
            node.clock.advance(by: .seconds(2))
            await node.host.settle()
        }
        #expect(try await node.describe("a").contains(#""count":4097"#))
        node.takeOwnership(try node.partition("e"))
        node.host.retryMessages(to: try node.partition("e"))
        try await node.waitUntil("all have come") { try await node.describe("e").contains(#""many":4099"#) }
        node.host.abandon()
    }

    private func deliver(_ batch: MessageBatch, to node: Node) async throws -> BatchResult? {
        let results = Results()
        node.host.deliver(batch, results.note)
        try await node.waitUntil("it is answered") { !results.all.isEmpty }
        return results.all.last
    }

    @Test("W171: a message for a queue at its maximum size returns, and its stream continues")
    func fullQueueReturnsMessage() async throws {
        let node = try Node(holds: false) { workflow, _ in try await workflow.sleep("nap", for: .days(9)) }
        node.takeOwnership(try node.partition("e"))
        for _ in 0..<5 { _ = try await node.perform("e", .send(queue: "jobs", body: Payload(#""x""#))) }
        var batch = try node.batch(to: "e")
        batch.messages.append(batch.messages[0])
        batch.messages[0].content = .send(queue: "jobs", body: Array(#""y""#.utf8), MessageDelivery())
        #expect(try await deliver(batch, to: node) == .received(through: 2, isHeld: false))
        #expect(try await node.describe("e").contains(#""jobs":5,"numbers":1"#))
        let posted = node.base.items(of: .partition, in: batch.destination, space: .outbox)
        let returned = posted.compactMap { item -> [UInt8]? in
            guard case .returned("jobs", let body, _, _)? = try? ActorMessage.decode(item.body).content else {
                return nil
            }
            return body
        }
        #expect(returned == [Array(#""y""#.utf8)])
        node.host.abandon()
    }

    private struct Greeters: Registry {
        struct Greeter: DurableActor {
            struct Queues: Declarations { let numbers: Queue<Int> = Queue() }
            struct Actions: Declarations {
                let spread: Action<Int, NoOutput> = .init { turn, count in
                    for number in 0..<count { turn.send(number, to: \.numbers, of: \Greeters.lab, "a") }
                }
            }

            func onCreate(_ turn: inout Turn<Self>, input: NoInput?) {
                if turn.key.parts == ["e"] { turn.send(0, to: \.numbers, of: \Greeters.lab, "a") }
            }
        }
        let lab: Greeter = Greeter()
    }

    @Test("W60: a message arrives even if the creation of its target finds the outbox full")
    func fullOutboxOnlyDelaysCreation() async throws {
        let node = try Node(holds: false, registry: Greeters())
        node.takeOwnership(try node.partition("e"))
        // Actors "c" and "e" share a partition.
        for _ in 0..<4 { _ = try await node.callAction("c", "spread", 1_024) }
        let batch = try node.batch(to: "e")
        #expect(try await deliver(batch, to: node) == .received(through: 0, isHeld: true))
        node.clock.advance(by: .seconds(61))
        #expect(try await deliver(batch, to: node) == .received(through: 1, isHeld: false))
        #expect(try await node.describe("e").contains(#""numbers":1"#))
        node.host.abandon()
    }

    @Test("A duplicate message does not create a destroyed actor again")
    func duplicateDoesNotRecreateActor() async throws {
        let node = try Node(holds: false) { workflow, _ in try await workflow.sleep("nap", for: .days(9)) }
        node.takeOwnership(try node.partition("e"))
        for number: UInt64 in 1...2 {
            var batch = try node.batch(to: "e", number: number)
            let delivery = MessageDelivery(delayMicros: 0, priority: 0, deduplicationKey: "once")
            batch.messages[0].content = .send(queue: "numbers", body: Array("7".utf8), delivery)
            #expect(try await deliver(batch, to: node) == .received(through: number, isHeld: false))
            if number == 1 { _ = try await node.perform("e", .destroy) }
        }
        #expect(try await node.describe("e") == "")
        node.host.abandon()
    }

    @Test("I18, W60: a full outbox rejects actions and suspends runs until the destination is served")
    func fullOutboxSuspendsRuns() async throws {
        let node = try Node(holds: false) { workflow, _ in
            guard workflow.key.parts == ["a"] else { return }
            _ = try await workflow.next("start", from: \.numbers)
            try await workflow.send("more", 1, to: \.many, of: \Lab.lab, "e")
            try await workflow.turn("note") { $0.state.notes.append("sent") }
        }
        let (here, there) = (try node.partition("a"), try node.partition("e"))
        try #require(here != there)
        node.takeOwnership(here)
        for _ in 0..<4 { _ = try await node.callAction("a", "spread", 1_024) }
        await #expect {
            try await node.callAction("a", "spread", 1)
        } throws: { error in
            (error as? ActorError)?.group == "outbox" && (error as? ActorError)?.code == "full"
        }
        #expect(
            try await node.describe("a").contains(#""count":4096"#), "the turn that failed changed nothing")
        _ = try await node.perform("a", .send(queue: "numbers", body: Payload("1")))
        try await node.waitUntil("the run waits") {
            try await node.describe("a").contains("room for a message to lab/e")
        }
        node.takeOwnership(there)
        node.host.retryMessages(to: there)
        try await node.waitUntil("all have come") { try await node.describe("e").contains(#""many":4097"#) }
        try await node.waitUntil("the run continues") { try await node.describe("a").contains(#"["sent"]"#) }
        node.host.abandon()
    }
}
#endif
