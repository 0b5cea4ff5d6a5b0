#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusStorage
import Foundation
import Synchronization
import TestSupport
import TestTiers
import Testing

@testable import WorkflowTrials

/// An actor that blocks or traps at points that the test selects.
private struct FaultInjectingActor: DurableActor {
    struct SlowValue: Codable {
        var number = 0
        init() {}
        init(from decoder: any Decoder) { FaultInjectingActor.blockIfRequested("decode") }
    }
    struct State: DurableState {
        var count = 0
        var slow = SlowValue()
    }
    struct Events: Declarations { let created = Event<Int>(retained: 1) }
    struct Actions: Declarations {
        let add = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            return turn.state.count
        }
        let addSlowly = Action<Int, Int> { turn, amount in
            FaultInjectingActor.blockIfRequested("addSlowly")
            turn.state.count += amount
            return turn.state.count
        }
    }

    /// The names of the hooks, or "run", in which the actor should trap.
    static let trapPoints = Mutex<Set<String>>([])
    static let blockingPoints = Mutex<Set<String>>([])
    /// The members of `blockingPoints` at which the actor has blocked so far.
    static let reachedPoints = Mutex<Set<String>>([])

    static func set(traps: Set<String> = [], holds: Set<String> = []) {
        reachedPoints.withLock { $0 = [] }
        Self.trapPoints.withLock { $0 = traps }
        Self.blockingPoints.withLock { $0 = holds }
    }

    static func blockIfRequested(_ place: String) {
        while blockingPoints.withLock({ $0.contains(place) }) {
            reachedPoints.withLock { _ = $0.insert(place) }
            Thread.sleep(forTimeInterval: 0.001)
        }
    }

    static func injectFault(_ place: String) {
        blockIfRequested(place)
        if trapPoints.withLock({ $0.contains(place) }) { _ = [Int]()[reachedPoints.withLock { $0.count }] }
    }

    func onCreate(_ turn: inout Turn<Self>, input: NoInput?) throws {
        turn.broadcast(\.created, 1)
        Self.injectFault("onCreate")
    }
    func onWake(_ turn: inout Turn<Self>) throws { Self.injectFault("onWake") }
    func onSleep(_ turn: inout Turn<Self>) throws { Self.injectFault("onSleep") }

    func run(_ workflow: inout Workflow<Self>) async throws {
        while Self.trapPoints.withLock({ $0.contains("run") }) {
            // Wait outside a turn, without blocking the shard.
            try await Task.sleep(for: .milliseconds(1))
            if Self.reachedPoints.withLock({ $0.contains("addSlowly") }) { Self.injectFault("run") }
        }
    }
}

private struct FaultInjectingRegistry: Registry {
    let troubled = FaultInjectingActor()
}

/// Tests cases in which user code traps or blocks while other work is queued behind it.
@Suite("Traps and blocking during lifecycle transitions", .systemTier, .serialized, .timeLimit(.minutes(1)))
struct TrapTimingTests {
    private func node() throws -> MovingNode { try MovingNode { _ in FaultInjectingRegistry() } }

    private func perform(_ node: MovingNode, _ operation: ActorRequest.Operation) async throws -> String {
        try await node.perform(operation, kind: "troubled")
    }

    @Test("Every waiting request gets an error when an actor's activation traps")
    func activationTrapFailsRequests() async throws {
        FaultInjectingActor.set()
        let node = try node()
        await node.acquirePartition()
        #expect(try await perform(node, .add()) == "1")
        node.store.standDown(node.partition)
        FaultInjectingActor.set(traps: ["onWake"])
        await node.acquirePartition()
        for number in 0..<8 { try node.submit("\(number)", .add(), kind: "troubled") }
        try await waitUntil("eight answers", every: .milliseconds(1)) { node.replies.all.count == 8 }
        #expect(node.replies.all.allSatisfy { $0.contains("actor.") }, "\(node.replies.all)")
        node.host.abandon()
    }

    @Test(
        "A handover completes even if an actor traps or blocks in onSleep",
        arguments: [true, false])
    func handoverSurvivesFaultyHook(isTrap: Bool) async throws {
        FaultInjectingActor.set()
        let node = try node()
        await node.acquirePartition()
        #expect(try await perform(node, .add()) == "1")
        FaultInjectingActor.set(traps: isTrap ? ["onSleep"] : [], holds: isTrap ? [] : ["onSleep"])
        let isDone = Atomic<Bool>(false)
        node.host.handOver(
            node.partition, Epoch(rawValue: 1), .begin { isDone.store(true, ordering: .relaxed) })
        try await waitUntil("the end of the handover", every: .milliseconds(1)) {
            isDone.load(ordering: .relaxed)
        }
        node.store.standDown(node.partition)
        FaultInjectingActor.set()
        await node.acquirePartition()
        #expect(try await perform(node, .add()) == "2")
        node.host.abandon()
    }

    @Test("An actor whose creation outlasts its epoch does not appear in the next epoch")
    func lateCreationIsDiscarded() async throws {
        FaultInjectingActor.set(holds: ["onCreate"])
        let node = try node()
        await node.acquirePartition()
        try node.submit("first", .add(), kind: "troubled")
        try await waitUntil("the creation", every: .milliseconds(1)) {
            FaultInjectingActor.reachedPoints.withLock { $0.contains("onCreate") }
        }
        node.store.standDown(node.partition)
        await node.acquirePartition()
        FaultInjectingActor.set()
        #expect(try await perform(node, .add()) == "1")
        #expect(try await perform(node, .add()) == "2")
        #expect(node.replies.all == ["first: node.moved"])
        node.host.abandon()
    }

    @Test(
        "A12: reads, subscribers and observers do not see an actor whose creation later fails",
        arguments: ["onCreate", "onWake"])
    func readWaitsForCreation(hook: String) async throws {
        FaultInjectingActor.set(holds: [hook])
        let node = try node()
        await node.acquirePartition()
        try node.submit("first", .add(), kind: "troubled")
        try await waitUntil("the creation", every: .milliseconds(1)) {
            FaultInjectingActor.reachedPoints.withLock { $0.contains(hook) }
        }
        try node.submit("read", .describe, kind: "troubled")
        let (events, changes) = (MovingNode.Replies(), MovingNode.Replies())
        let address = try MovingNode.address("a", kind: "troubled")
        _ = try node.host.subscribe(to: "created", of: address) { events.note($0.payload.text) }
        _ = try node.host.subscribe(to: ClientWire.changesEvent, of: address) {
            changes.note($0.payload.text)
        }
        // The shard handles the read and the subscriber before the observer.
        try await waitUntil("the initial state", every: .milliseconds(1)) { !changes.all.isEmpty }
        FaultInjectingActor.set(traps: [hook])
        try await waitUntil("both answers", every: .milliseconds(1)) { node.replies.all.count == 2 }
        #expect(node.replies.all.contains("read: actor.not_found"), "\(node.replies.all)")
        #expect(events.all.isEmpty)
        #expect(changes.all.allSatisfy { !$0.contains("createdAt") }, "\(changes.all)")
        FaultInjectingActor.set()
        node.host.abandon()
    }

    @Test("A40: reads and subscribers see the stored data of an actor that is loading")
    func loadingActorIsReadFromStore() async throws {
        FaultInjectingActor.set()
        let node = try node()
        await node.acquirePartition()
        #expect(try await perform(node, .add()) == "1")
        node.store.standDown(node.partition)
        FaultInjectingActor.set(holds: ["decode"])
        await node.acquirePartition()
        try node.submit("wake", .add(), kind: "troubled")
        try await waitUntil("the decoding", every: .milliseconds(1)) {
            FaultInjectingActor.reachedPoints.withLock { $0.contains("decode") }
        }
        let events = MovingNode.Replies()
        let changes = MovingNode.Replies()
        let address = try MovingNode.address("a", kind: "troubled")
        _ = try node.host.subscribe(to: "created", of: address) { events.note($0.payload.text) }
        _ = try node.host.subscribe(to: ClientWire.changesEvent, of: address) {
            changes.note($0.payload.text)
        }
        // The shard handles the subscriber before the observer.
        try await waitUntil("the initial state", every: .milliseconds(1)) { !changes.all.isEmpty }
        FaultInjectingActor.set()
        #expect(try await perform(node, .add()) == "3")
        #expect(events.all == ["1"])
        #expect(changes.all.first?.contains(#""awake":true"#) == false, "\(changes.all)")
        node.host.abandon()
    }

    @Test("A turn in progress when the run traps is kept after the actor reloads")
    func turnSurvivesTrapInRun() async throws {
        FaultInjectingActor.set(traps: ["run"], holds: ["addSlowly"])
        let node = try node()
        await node.acquirePartition()
        #expect(try await perform(node, .getOrCreate(input: nil)) == "created")
        try node.submit("slow", .action("addSlowly", input: Payload("1")), kind: "troubled")
        // Give the run time to trap while the turn is blocked.
        try await waitUntil("the turn", every: .milliseconds(1)) {
            FaultInjectingActor.reachedPoints.withLock { $0.contains("addSlowly") }
        }
        try await Task.sleep(for: .milliseconds(100))
        FaultInjectingActor.set()
        try await waitUntil("its answer", every: .milliseconds(1)) { !node.replies.all.isEmpty }
        #expect(node.replies.all == ["slow: 1"])
        #expect(try await perform(node, .add()) == "2")
        node.host.abandon()
    }
}
#endif
