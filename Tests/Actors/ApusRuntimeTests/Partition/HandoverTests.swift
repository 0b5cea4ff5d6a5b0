#if SYSTEM_TIER
import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import Synchronization
import TestTiers
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

/// An actor whose action returns once `isOpen` is set.
private struct GatedActor: DurableActor {
    struct State: DurableState {}
    struct Actions: Declarations {
        let pass = AsyncAction<Int, Int> { _, number in
            GatedActor.startedCount.add(1, ordering: .relaxed)
            while !GatedActor.isOpen.load(ordering: .relaxed) {
                try Task.checkCancellation()
                await Task.yield()
            }
            return number
        }
    }
    static let startedCount = Atomic<Int>(0)
    static let isOpen = Atomic<Bool>(false)
}

private struct GatedRegistry: Registry {
    let doorkeeper = GatedActor()
}

/// An actor whose scheduled `ring` action fires ten seconds after creation, while its only step is still
/// running.
private struct Bell: DurableActor {
    struct State: DurableState { var rings = 0 }
    struct Actions: Declarations {
        let ring = Action<NoInput, NoOutput> { $0.state.rings += 1 }
    }

    func onCreate(_ turn: inout Turn<Self>, input: NoInput?) {
        turn.schedule(after: .seconds(10)) { $0.ring() }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("hang", timeout: nil) { try await Task.sleep(for: .seconds(3_600)) }
    }
}

private struct BellRegistry: Registry {
    let bell = Bell()
}

/// Tests that a planned change of partition owner waits for running steps instead of interrupting them.
@Suite("Partition handover", .systemTier) struct HandoverTests {
    private final class Switch: Sendable {
        private let flag = Atomic<Bool>(false)
        var isOn: Bool { flag.load(ordering: .relaxed) }
        func turnOn() { flag.store(true, ordering: .relaxed) }

        func wait() async throws {
            while !isOn {
                try Task.checkCancellation()
                await Task.yield()
            }
        }
    }

    private static let epoch = Epoch(rawValue: 1)

    /// Creates a node whose run has two steps. The first step blocks until the test turns on the `door`
    /// switch.
    private static func node(_ door: Switch, retry: RetryPolicy = .upTo(2)) throws -> MovingNode {
        try MovingNode { workflow, log in
            try await workflow.step("one", retry: retry, timeout: nil) {
                log.record("one \(StepAttempt.current?.number ?? 0)")
                try await door.wait()
            }
            try await workflow.step("two") { log.record("two") }
        }
    }

    private static func beginHandover(_ node: MovingNode, _ epoch: Epoch = epoch) -> Switch {
        let done = Switch()
        node.host.handOver(node.partition, epoch, .begin { done.turnOn() })
        return done
    }

    @Test("A handover serves requests until running steps finish, and starts no new step")
    func handoverWaitsForRunningSteps() async throws {
        let door = Switch()
        let node = try Self.node(door)
        await node.acquirePartition()
        #expect(try await node.perform(.getOrCreate(input: nil)) == "created")
        await node.waitUntil { node.effectCount("one 1") == 1 }
        let done = Self.beginHandover(node)
        #expect(try await node.perform(.add()) == "1")
        #expect(!done.isOn)
        door.turnOn()
        #expect(await node.waitUntil { done.isOn })
        #expect(node.effectCount("two") == 0)
        try node.submit("waits", .add())
        await node.settle()
        #expect(node.replies.all.isEmpty)
        // The waiting request is redirected, and the next owner continues the run.
        node.store.standDown(node.partition)
        #expect(await node.replies(1) == ["waits: node.not_owner"])
        node.store.becomeOwner(node.partition)
        await node.waitUntil { node.effectCount("two") == 1 }
        #expect(try await node.perform(.add()) == "2")
        #expect(node.effectCount("one 1") == 1 && node.effectCount("one 2") == 0)
        try await node.host.stop()
    }

    @Test("Cancelling a handover resumes steps, waiting requests and timers")
    func cancellingHandoverResumesWork() async throws {
        let door = Switch()
        let node = try MovingNode { workflow, log in
            try await workflow.step("one", timeout: nil) {
                log.record("one")
                try await door.wait()
            }
            try await workflow.sleep("nap", for: .seconds(10))
            try await workflow.step("two") { log.record("two") }
        }
        await node.acquirePartition()
        _ = try await node.perform(.getOrCreate(input: nil))
        await node.waitUntil { node.effectCount("one") == 1 }
        // Cancel a handover while the step is still running.
        _ = Self.beginHandover(node)
        node.host.handOver(node.partition, Self.epoch, .cancel)
        door.turnOn()
        await node.settle()
        // Cancel a second handover after the run's sleep has become due.
        let done = Self.beginHandover(node)
        #expect(await node.waitUntil { done.isOn })
        try node.submit("waits", .add())
        node.clock.advance(by: .seconds(20))
        await node.settle()
        #expect(node.effectCount("two") == 0)
        #expect(node.replies.all.isEmpty)
        node.host.handOver(node.partition, Self.epoch, .cancel)
        #expect(await node.replies(1) == ["waits: 1"])
        #expect(await node.waitUntil { node.effectCount("two") == 1 })
        #expect(await node.host.servedPartitions() == [node.partition])
        try await node.host.stop()
    }

    @Test("A schedule that became due during a handover fires when the handover is cancelled")
    func scheduleFiresAfterCancellation() async throws {
        let node = try MovingNode(registry: { _ in BellRegistry() })
        await node.acquirePartition()
        _ = try await node.perform(.getOrCreate(input: nil), kind: "bell")
        let done = Self.beginHandover(node)
        await node.settle()
        node.clock.advance(by: .seconds(20))
        await node.settle()
        #expect(try await node.perform(.describe, kind: "bell").contains(#""rings":0"#) && !done.isOn)
        node.host.handOver(node.partition, Self.epoch, .cancel)
        await node.settle()
        #expect(try await node.perform(.describe, kind: "bell").contains(#""rings":1"#))
        node.host.abandon()
    }

    @Test("A waiting run keeps its status if a handover ends after a graceful stop has closed the run")
    func statusSurvivesStopAndHandover() async throws {
        let node = try MovingNode { workflow, _ in _ = try await workflow.next("wait", from: \.jobs) }
        await node.acquirePartition()
        _ = try await node.perform(.getOrCreate(input: nil))
        let (shard, address) = (node.host.shard(of: node.partition), try MovingNode.address("a"))
        let wasLoaded = await shard.executor.run {
            guard let actor = shard.partition(of: address)?.actors[address] else { return false }
            actor.deactivation.recordWaits()
            actor.run.close()
            actor.deactivation.unloadForHandover()
            return true
        }
        try #require(wasLoaded)
        await node.settle()
        let description = try await node.perform(.describe)
        #expect(description.contains(#""status":"waiting""#) && description.contains(#""awake":false"#))
        try await node.host.stop()
    }

    @Test("Requests that have waited for their partition, and then for their actor, are performed in order")
    func requeuedRequestsKeepOrder() async throws {
        let node = try MovingNode()
        await node.acquirePartition()
        node.store.holdApplying()
        #expect(try await node.perform(.add()) == "1")
        // The actor cannot unload until the state store has applied its change.
        let done = Self.beginHandover(node)
        #expect(await node.waitUntil { done.isOn })
        // Give each request a deadline, so that the test cannot hang if the shard keeps requeuing it.
        for number in 2...6 { try node.submit("\(number)", .add(), timeLeftMillis: 1_000) }
        node.host.handOver(node.partition, Self.epoch, .cancel)
        await node.settle()
        node.store.apply(node.partition)
        await node.waitUntil { node.replies.all.count == 5 }
        node.clock.advance(by: .seconds(2))
        #expect(node.replies.all == (2...6).map { "\($0): \($0)" })
        node.host.abandon()
    }

    @Test("Requests that were waiting when a handover began keep their place ahead of later ones")
    func earlierRequestsKeepTheirPlace() async throws {
        let node = try MovingNode(settings: HostSettings(shards: 1, idleOverride: .seconds(1)))
        await node.acquirePartition()
        node.store.holdApplying()
        #expect(try await node.perform(.add()) == "1")
        node.clock.advance(by: .seconds(2))
        await node.settle()
        for number in 2...3 { try node.submit("\(number)", .add()) }
        let done = Self.beginHandover(node)
        #expect(await node.waitUntil { done.isOn })
        try node.submit("4", .add())
        node.store.apply(node.partition)
        await node.settle()
        #expect(node.replies.all.isEmpty)
        node.host.handOver(node.partition, Self.epoch, .cancel)
        #expect(await node.replies(3) == ["2: 2", "3: 3", "4: 4"])
        node.host.abandon()
    }

    @Test("The host reports the time that a running step has requested to finish")
    func requestedDelayIsReported() async throws {
        let (door, isReported) = (Switch(), Switch())
        let node = try MovingNode { workflow, log in
            try await workflow.step("long", timeout: nil) { attempt in
                attempt.delayHandover(upTo: .seconds(60))
                log.record("long")
                try await door.wait()
            }
        }
        await node.acquirePartition()
        _ = try await node.perform(.getOrCreate(input: nil))
        await node.waitUntil { node.effectCount("long") == 1 }
        let done = Self.beginHandover(node)
        node.host.handOver(
            node.partition, Self.epoch, .watchDelay { if $0 == .seconds(60) { isReported.turnOn() } })
        #expect(await node.waitUntil { isReported.isOn })
        #expect(!done.isOn)
        door.turnOn()
        #expect(await node.waitUntil { done.isOn })
        node.host.abandon()
    }

    @Test("W11 W13: a step interrupted by a handover consumes no retry and counts no crash")
    func forcedHandoverConsumesNoRetry() async throws {
        let door = Switch()
        let node = try Self.node(door, retry: .upTo(1))
        await node.acquirePartition()
        _ = try await node.perform(.getOrCreate(input: nil))
        for round in 1...12 {
            #expect(await node.waitUntil { node.effectCount("one \(round)") == 1 }, "round \(round)")
            let epoch = node.store.base.logEnd(of: node.partition).epoch
            let done = Self.beginHandover(node, epoch)
            await node.settle()
            #expect(!done.isOn)
            node.host.handOver(node.partition, epoch, .insist)
            #expect(await node.waitUntil { done.isOn })
            node.store.standDown(node.partition)
            node.store.becomeOwner(node.partition)
            await node.settle()
        }
        door.turnOn()
        #expect(await node.waitUntil { node.effectCount("two") == 1 })
        let history = try await node.perform(.history)
        #expect(history.contains("Interrupted") && !history.contains("ProcessDied"), "\(history)")
        try await node.host.stop()
    }

    @Test(
        "A waiting sender without an identity gets one, and receives its reply from the next owner",
        arguments: [false, true])
    func nextOwnerRepliesToSender(isTaken: Bool) async throws {
        let door = Switch()
        let node = try MovingNode { workflow, _ in
            if !isTaken { try await workflow.step("busy", timeout: nil) { try await door.wait() } }
            let ask = try await workflow.next("take", from: \.asks)
            try await workflow.step("work", timeout: nil) { try await door.wait() }
            try await ask.complete(ask.body + "!")
        }
        await node.acquirePartition()
        let receivedError = Mutex<ActorError?>(nil)
        node.host.submit(ActorRequest(target: try MovingNode.address("a"), operation: .ask("who"))) { reply in
            if case .failure(let error) = reply { receivedError.withLock { $0 = error } }
        }
        await node.settle()
        let done = Self.beginHandover(node)
        node.host.handOver(node.partition, Self.epoch, .insist)
        #expect(await node.waitUntil { done.isOn })
        #expect(await node.waitUntil { receivedError.withLock { $0 } != nil })
        let error = try #require(receivedError.withLock { $0 })
        let key = try #require(error.metadata["identity"])
        #expect(error.code == "moved")
        node.store.standDown(node.partition)
        node.store.becomeOwner(node.partition)
        try node.submit("again", .ask("who"), as: .key(key))
        await node.settle()
        door.turnOn()
        #expect(await node.replies(1) == [#"again: completed "who!""#])
        try await node.host.stop()
    }

    @Test("W60: an interrupted call from another actor restarts after a completed or cancelled handover")
    func interruptedCallRestarts() async throws {
        let node = try MovingNode { _ in GatedRegistry() }
        await node.acquirePartition()
        let call = ActorMessage(
            sender: try MovingNode.address("sender"), target: try MovingNode.address("a", kind: "doorkeeper"),
            actorID: ActorID(rawValue: 1), content: .call(action: "pass", input: Array("42".utf8)))
        let source = PartitionID((Int(node.partition.rawValue) + 1) % node.store.identity.ring.partitionCount)
        let taken = Switch()
        node.host.deliver(
            MessageBatch(
                source: source, destination: node.partition, flow: .request, acknowledged: 0, first: 1,
                messages: [call])
        ) { _ in taken.turnOn() }
        #expect(await node.waitUntil { taken.isOn })
        for round in 1...3 {
            await node.settle()
            #expect(await node.waitUntil { GatedActor.startedCount.load(ordering: .relaxed) == round })
            let epoch = node.store.base.logEnd(of: node.partition).epoch
            let done = Self.beginHandover(node, epoch)
            node.host.handOver(node.partition, epoch, .insist)
            #expect(await node.waitUntil { done.isOn })
            if round == 2 {
                node.host.handOver(node.partition, epoch, .cancel)
            } else {
                node.store.standDown(node.partition)
                node.store.becomeOwner(node.partition)
            }
        }
        GatedActor.isOpen.store(true, ordering: .relaxed)
        await node.settle()
        let answers = { node.store.base.items(of: .partition, in: node.partition, space: .outbox) }
        #expect(await node.waitUntil { answers().count == 1 })
        let answer = try ActorMessage.decode(try #require(answers().first).body)
        guard case .answer(1, let reply) = answer.content else {
            Issue.record("\(answer)")
            return
        }
        #expect(String(decoding: reply, as: UTF8.self).contains("42"))
        #expect(node.store.base.items(of: .partition, in: node.partition, space: .call).isEmpty)
        node.host.abandon()
    }
}
#endif
