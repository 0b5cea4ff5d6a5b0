import Apus
import ApusBase
import ApusClient
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Synchronization
import Testing

@testable import ApusTesting

private struct Garage: DurableActor {
    struct State: DurableState {
        var free = 0
        var isOpen = false
        var log: [String] = []
    }
    struct Actions: Declarations {
        let release = Action<Int, NoOutput> { turn, count in turn.state.free += count }
        let open = Action<NoInput, NoOutput> { turn in turn.state.isOpen = true }
        let enter = AsyncAction<NoInput, String> { context in
            let key: String = context.idempotencyKey
            try await context.turn { $0.state.log.append($0.scheduledAt == nil ? key : "scheduled") }
            _ = try await context.wait(within: .days(20)) { $0.isOpen }
            return key
        }
        let enterLater = Action<NoInput, NoOutput> { turn in turn.schedule(after: .seconds(1)) { $0.enter() }
        }
        let watch = AsyncAction<NoInput, String>(idempotent: true) { context in
            let key: String = context.idempotencyKey
            try await context.turn { if !$0.state.log.contains(key) { $0.state.log.append(key) } }
            _ = try await context.wait(within: .days(20)) { $0.isOpen }
            return key
        }
        let watchOther = AsyncAction<NoInput, String>(idempotent: true) { context in
            try await context.call(\Garages.garage, "a") { $0.watch() }
        }
        let reserve = AsyncAction<NoInput, Bool> { context in
            try await context.turn { $0.state.log.append("asked") }
            let isReserved: Bool = try await context.wait(within: .seconds(5)) {
                $0.free > 0
            } commit: {
                $0.state.free -= 1
            }
            _ = try await context.wait(within: .days(20)) { $0.isOpen }
            return isReserved
        }
    }

    let options = ActorOptions(actionTimeout: .days(30))
}

private struct Driver: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        let key: String = workflow.key.parts[0]
        try await workflow.call("enter", \Garages.garage, key) { key == "a" ? $0.enter() : $0.watchOther() }
    }
}

private struct Garages: Registry {
    let garage = Garage()
    let driver = Driver()
}

@Suite("Asynchronous actions that are interrupted", .timeLimit(.minutes(2)))
struct ActionRetryTests {
    private let node: TestNode<Garages>
    private var garage: ActorReference<Garage> { node.client.garage("a") }
    private var host: ActorHost { node.restartableHost.instance.host }

    init() async throws {
        node = try await TestNode(Garages())
        try await garage.create()
    }

    /// Waits until the garage has logged `count` turns, and every action waits.
    private func log(reaching count: Int) async throws -> [String] {
        while try await garage.snapshot().state.log.count < count {
            try await Task.sleep(for: .milliseconds(5))
        }
        try await node.settle()
        return try await garage.snapshot().state.log
    }

    /// Calls an action without the retries of a client.
    private func enter(_ action: String = "enter") throws -> Task<ActorReply, any Error> {
        let request = ActorRequest(
            target: try #require(ActorAddress(path: "garage/a")), operation: .action(action, input: .null))
        return Task { [host] in try await host.perform(request) }
    }

    @Test("A213: a stored call and a firing repeat no turn after several days", arguments: [false, true])
    func turnsOutlastTheRetentionPeriod(isScheduled: Bool) async throws {
        if isScheduled {
            try await garage.enterLater()
            try await node.advance(by: .seconds(1))
        } else {
            try await node.client.driver("a").create()
        }
        let before: [String] = try await log(reaching: 1)
        #expect((before == ["scheduled"]) == isScheduled)
        node.restartableHost.clock.advance(by: .days(3))
        node.crash()
        try await node.settle()
        try await garage.open()
        #expect(try await log(reaching: 1) == before)
    }

    @Test("A wait commits only while its condition is true, and only once")
    func commitIsAtomic() async throws {
        let calls = (1...5).map { _ in Task { [garage] in try await garage.reserve() } }
        _ = try await log(reaching: 5)
        try await garage.release(2)
        try await node.settle()
        try await garage.open()
        try await node.settle()
        try await node.advance(by: .seconds(5))
        var reservedCount: Int = 0
        for call in calls where try await call.value { reservedCount += 1 }
        #expect(reservedCount == 2)
        #expect(try await garage.snapshot().state.free == 0)
    }

    @Test("A214: a handover gives a waiting action its grace period")
    func handoverAwaitsWaitingAction() async throws {
        let call = try enter()
        let before: [String] = try await log(reaching: 1)
        let partition: PartitionID = host.ring.partition(of: try #require(ActorAddress(path: "garage/a")))
        let hasEnded = Mutex(false)
        host.handOver(partition, Epoch(rawValue: 1), .begin { hasEnded.withLock { $0 = true } })
        try await garage.open()
        #expect(try await call.value == .output(Payload("\"\(before[0])\"")))
        while !hasEnded.withLock({ $0 }) { try await Task.sleep(for: .milliseconds(5)) }
    }

    @Test("A214: a handover invents no idempotency key for a waiting request")
    func handoverInventsNoKey() async throws {
        let call = try enter("watch")
        _ = try await log(reaching: 1)
        let partition: PartitionID = host.ring.partition(of: try #require(ActorAddress(path: "garage/a")))
        host.handOver(partition, Epoch(rawValue: 1), .begin {})
        host.handOver(partition, Epoch(rawValue: 1), .insist)
        let error = try await #require(throws: ActorError.self) { try await call.value }
        #expect(error.is(.actorMoved) && error.metadata["identity"] == nil)
    }

    @Test("A214: a stop fails no idempotent stored call, even if it interrupts a nested call")
    func stopKeepsStoredCalls() async throws {
        let keys: [String] = ["b", "c", "d", "e"]
        for key in keys { try await node.client.driver(key).create() }
        while try await garage.snapshot().state.log.count < keys.count {
            try await Task.sleep(for: .milliseconds(5))
        }
        await host.drain()
        node.crash()
        try await garage.open()
        for key in keys { try await node.client.driver(key).awaitRun() }
    }
}
