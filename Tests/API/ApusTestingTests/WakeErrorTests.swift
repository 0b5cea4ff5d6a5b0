import Apus
import ApusClient
import ApusTesting
import Logging
import Synchronization
import Testing

private final class Switch: Sendable {
    private let isOn: Atomic<Bool> = Atomic(false)

    func set(_ value: Bool) { isOn.store(value, ordering: .relaxed) }
    func check() throws { if isOn.load(ordering: .relaxed) { throw Unretryable("secret row") } }
}

/// Keeps a sum in memory, and pays after an hour.
private struct Feeder: DurableActor {
    struct State: DurableState { var grants: [Int] = [] }
    struct Actions: Declarations {
        let grant = Action<Int, Int> { turn, power in
            turn.state.grants.append(power)
            turn.memory += power
            return turn.memory
        }
    }

    let fault: Switch
    let effects: EffectList<Int>

    func makeMemory() -> Int { 0 }

    func onWake(_ turn: inout Turn<Self>) throws {
        try fault.check()
        turn.memory = turn.state.grants.reduce(0, +)
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.sleep("due", for: .hours(1))
        try await workflow.step("pay", retry: .upTo(1), timeout: nil) { (attempt: StepAttempt) in
            effects.add(attempt.number)
        }
    }
}

private struct Charger: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        try await workflow.call("grant", \Grid.feeder, "a") { $0.grant(7) }
    }
}

private struct Grid: Registry {
    var feeder = Feeder(fault: Switch(), effects: EffectList())
    let charger = Charger()
}

@Suite("Errors in onWake", .timeLimit(.minutes(2)))
struct WakeErrorTests {
    private let fault = Switch()
    private let effects = EffectList<Int>()
    private let log = TestLog()

    /// Returns a node whose feeder has granted 50, and whose `onWake` now throws.
    private func brokenNode() async throws -> TestNode<Grid> {
        let grid = Grid(feeder: Feeder(fault: fault, effects: effects))
        let node = try await TestNode(grid, logger: log.logger)
        #expect(try await node.client.feeder("a").grant(50) == 50)
        try await node.advance(by: .minutes(10))
        fault.set(true)
        return node
    }

    @Test("The actor is parked until a release succeeds, and then continues its run and its calls")
    func actorIsParkedUntilReleased() async throws {
        let node = try await brokenNode()
        let feeder = node.client.feeder("a")
        let rejection = await #expect(throws: ActorError.self) { try await feeder.grant(1) }
        #expect(rejection?.typedCode == .actorParked)
        #expect(rejection?.message.contains("secret") == false)
        try await node.client.charger("c").create()
        try await node.advance(by: .hours(2))
        #expect(try await feeder.snapshot().run?.status == "parked")
        #expect(effects.all.isEmpty)

        let refusal = await #expect(throws: ActorError.self) { try await feeder.steer(.release) }
        #expect(refusal?.message.contains("secret row") == true)
        fault.set(false)
        try await feeder.steer(.release)
        #expect(try await node.client.charger("c").awaitRun() == 57)
        try await feeder.awaitRun()
        #expect(effects.all == [1])
    }

    @Test("A later activation whose hook succeeds ends the parking", arguments: [true, false])
    func laterActivationRecovers(restarts: Bool) async throws {
        let node = try await brokenNode()
        try await node.client.charger("c").create()
        try await node.advance(by: .hours(2))
        fault.set(false)
        if restarts {
            node.crash()
        } else {
            _ = try await node.client.feeder("a").grant(0)
        }
        #expect(try await node.client.charger("c").awaitRun() == 57)
        try await node.client.feeder("a").awaitRun()
        #expect(effects.all == [1])
    }

    @Test("The activations of a parked actor do not use the retries of an interrupted step")
    func parkedActivationsAreNotCrashes() async throws {
        let node = try await brokenNode()
        fault.set(false)
        node.delay(step: "pay", by: .hours(1))
        try await node.advance(by: .hours(1))
        fault.set(true)
        for _ in 0..<5 {
            node.crash()
            try await node.advance(by: .minutes(10))
        }
        fault.set(false)
        node.crash()
        try await node.advance(by: .hours(2))
        try await node.client.feeder("a").awaitRun()
        #expect(effects.all == [2])
    }
}
