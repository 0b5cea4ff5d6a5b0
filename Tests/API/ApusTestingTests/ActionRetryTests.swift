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
        let enterOther = AsyncAction<NoInput, String> { context in
            try await context.call(\Garages.garage, "a") { $0.enter() }
        }
        let park = AsyncAction<NoInput, Bool> { context in
            let isFree: Bool = try await context.wait(within: .zero) { $0.free > 0 }
            try await context.turn { turn in
                turn.state.log.append(isFree ? "parked" : "refused")
                if isFree { turn.state.free -= 1 }
            }
            _ = try await context.wait(within: .days(20)) { $0.isOpen }
            return isFree
        }
        let insist = AsyncAction<NoInput, NoOutput> { context in
            let waits = [context.wait(within:until:)]
            let wait = context.wait
            _ = try await waits[0](.zero) { _ in true }
            let isOpen: Bool = try await wait(.zero) { $0.isOpen }
            try await context.turn { $0.state.log.append("asked") }
            guard isOpen else { throw ActorError("closed", "try again later") }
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
        try await workflow.call("enter", \Garages.garage, key) { key == "a" ? $0.enter() : $0.enterOther() }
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

    /// Calls `enter` without the retries of a client.
    private func enter(key: String? = nil) throws -> Task<ActorReply, any Error> {
        let request = ActorRequest(
            target: try #require(ActorAddress(path: "garage/a")), operation: .action("enter", input: .null),
            identity: key.map { .key($0) })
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

    @Test("A11: a retry gets the outcome of the wait before a committed turn", arguments: [false, true])
    func waitIsRecordedWithTheNextTurn(isFree: Bool) async throws {
        if isFree { try await garage.release(1) }
        let call = Task { [garage] in try await garage.park() }
        _ = try await log(reaching: 1)
        if !isFree { try await garage.release(1) }
        node.crash()
        try await garage.open()
        #expect(try await call.value == isFree)
        #expect(try await log(reaching: 1) == [isFree ? "parked" : "refused"])
    }

    @Test("A retry after an error repeats a wait that timed out", arguments: [false, true])
    func failedActionWaitsAgain(crashes: Bool) async throws {
        let request = ActorRequest(
            target: try #require(ActorAddress(path: "garage/a")), operation: .action("insist", input: .null),
            identity: .key("once"))
        let error = await #expect(throws: ActorError.self) { try await host.perform(request) }
        #expect(error?.code == "closed")
        if crashes { node.crash() }
        try await garage.open()
        _ = try await host.perform(request)
        #expect(try await log(reaching: 1) == ["asked"])
    }

    @Test("A wait commits only while its condition is true, and only once")
    func commitIsAtomic() async throws {
        let calls = (1...5).map { _ in Task { [garage] in try await garage.reserve() } }
        _ = try await log(reaching: 5)
        try await garage.release(2)
        try await node.settle()
        node.crash()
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
        let call = try enter()
        _ = try await log(reaching: 1)
        let partition: PartitionID = host.ring.partition(of: try #require(ActorAddress(path: "garage/a")))
        host.handOver(partition, Epoch(rawValue: 1), .begin {})
        host.handOver(partition, Epoch(rawValue: 1), .insist)
        let error = try await #require(throws: ActorError.self) { try await call.value }
        #expect(error.is(.actorMoved) && error.metadata["identity"] == nil)
    }

    @Test("A214: a stop fails no stored call, even if it interrupts a nested call")
    func stopKeepsStoredCalls() async throws {
        let keys: [String] = ["a", "b", "c", "d"]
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
