import Apus
import ApusBase
import ApusProtocol
import Synchronization
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

private final class PriceList: Sendable {
    let isDown: Atomic<Bool> = Atomic(false)
    let failureCount: Atomic<Int> = Atomic(0)

    func load() throws {
        guard isDown.load(ordering: .relaxed) else { return }
        failureCount.add(1, ordering: .relaxed)
        throw Unretryable("the price list is down")
    }
}

/// Bills once, after the event that its key names.
private struct Subscription: DurableActor {
    struct State: DurableState { var billed: Int = 0 }
    struct Queues: Declarations { let orders = Queue<Int>() }
    struct Actions: Declarations {
        let bill = Action<NoInput, NoOutput> { $0.state.billed += 1 }
    }

    let prices: PriceList

    func onCreate(_ turn: inout Turn<Self>, input: NoInput?) {
        if turn.key.parts == ["schedule"] { turn.schedule(after: .hours(1)) { $0.bill() } }
    }

    func onWake(_ turn: inout Turn<Self>) throws { try prices.load() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        switch workflow.key.parts[0] {
        case "timer": try await workflow.sleep("period", for: .hours(1))
        case "message", "idle": _ = try await workflow.next("order", from: \.orders)
        case "response": _ = try await workflow.awaitRun("agent", \Subscriptions.agent, "response")
        default: return
        }
        try await workflow.turn("bill") { $0.state.billed += 1 }
    }
}

/// After an hour, ends, sends a message to a subscription, or calls it.
private struct Agent: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.sleep("delay", for: .hours(1))
        switch workflow.key.parts[0] {
        case "call": _ = try await workflow.call("bill", \Subscriptions.subscription, "call") { $0.bill() }
        case "message":
            try await workflow.send("order", 1, to: \.orders, of: \Subscriptions.subscription, "message")
        default: break
        }
    }
}

private struct Subscriptions: Registry {
    var subscription: Subscription = Subscription(prices: PriceList())
    let agent: Agent = Agent()
}

@Suite("Retries of a failed `onWake`")
struct WakeRetryTests {
    private let prices = PriceList()
    private var failureCount: Int { prices.failureCount.load(ordering: .relaxed) }

    /// Returns a node whose subscription has hibernated, and whose `onWake` now throws.
    private func brokenNode(_ key: String) throws -> SteppedNode {
        let node = try SteppedNode(Subscriptions(subscription: Subscription(prices: prices)))
        for kind in ["agent", "subscription"] {
            _ = try node.perform(.getOrCreate(input: nil), on: "\(kind)/\(key)")
        }
        try node.run(for: .minutes(10))
        prices.isDown.store(true, ordering: .relaxed)
        return node
    }

    @Test(
        "Due work continues automatically when the hook succeeds, and the retries back off",
        arguments: ["timer", "schedule", "message", "response", "call"], [false, true])
    func dueWorkContinues(key: String, restarts: Bool) throws {
        let node: SteppedNode = try brokenNode(key)
        let path: String = "subscription/\(key)"
        try node.run(for: .minutes(55))
        if restarts { node.restart() }
        try node.run(for: .minutes(5))
        #expect(try node.status(of: path) == "parked")
        #expect((10...40).contains(failureCount))
        prices.isDown.store(false, ordering: .relaxed)
        try node.run(for: .seconds(61))
        #expect(try node.json("state", "billed", of: path) == "1")
        #expect(try node.status(of: path) == "completed")
    }

    @Test("The hook is not retried before work is due", arguments: ["timer", "schedule", "idle"])
    func retryWaitsForWork(key: String) throws {
        let node: SteppedNode = try brokenNode(key)
        let path: String = "subscription/\(key)"
        #expect(throws: ActorError.self) { try node.perform(.action("bill", input: .null), on: path) }
        try node.run(for: .minutes(45))
        #expect(failureCount == 1)
        prices.isDown.store(false, ordering: .relaxed)
        try node.run(for: .minutes(10))
        #expect(try node.json("state", "billed", of: path) == (key == "idle" ? "0" : "1"))
    }

    @Test("Constant requests do not keep the actor parked")
    func requestsDoNotPreventRetry() throws {
        let node: SteppedNode = try brokenNode("idle")
        var successCount: Int = 0
        for second in 0..<20 {
            prices.isDown.store(second < 3, ordering: .relaxed)
            let reply = try? node.perform(.action("bill", input: .null), on: "subscription/idle")
            if reply != nil { successCount += 1 }
            try node.run(for: .seconds(1))
        }
        #expect(successCount > 10)
    }
}
