import Apus
import ApusClient
import ApusTesting
import Testing

private struct Gauge: DurableActor {
    struct State: DurableState {
        var level = 0
        var waiters = 0
    }
    struct Queues: Declarations { let levels = Queue<[Int]>() }
    struct Actions: Declarations {
        let reach = AsyncAction<[Int], Bool> { context, input in
            try await context.turn { $0.state.waiters += 1 }
            return try await context.wait(within: .seconds(input[1])) { $0.level == input[0] }
        }
        let poll = AsyncAction<Int, Bool> { context, level in
            try await context.wait(within: .seconds(30)) { $0.level == level }
        }
        let abandon = AsyncAction<NoInput, Bool> { context in
            let task = Task { try await context.wait(within: .days(1)) { _ in false } }
            try await context.turn { $0.state.waiters += 1 }
            task.cancel()
            guard case .failure(is CancellationError) = await task.result else { return false }
            return true
        }
        let waiters = Query<Int> { $0.state.waiters }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.consume("levels", from: \.levels) { scope, message in
            for level in message.body { try await scope.turn("set-\(level)") { $0.state.level = level } }
        }
    }
}

private struct Gauges: Registry { let gauge = Gauge() }

@Suite("Waiting for a condition in an action", .timeLimit(.minutes(2)))
struct ActionWaitTests {
    /// Starts an action, and returns when it has begun to wait.
    private func reach(
        _ level: Int, within seconds: Int, _ node: TestNode<Gauges>
    ) async throws -> Task<Bool, any Error> {
        let gauge = node.client.gauge("a")
        let before = try await gauge.waiters()
        let call = Task { try await gauge.reach([level, seconds]) }
        while try await gauge.waiters() == before { try await Task.sleep(for: .milliseconds(5)) }
        try await node.settle()
        return call
    }

    @Test("A wait sees the current state, and a state that the next turn replaces")
    func seesEveryState() async throws {
        let node = try await TestNode(Gauges())
        #expect(try await node.client.gauge("a").reach([0, 30]))
        #expect(try await node.client.gauge("a").reach([1, 0]) == false)
        let calls = [try await reach(2, within: 30, node), try await reach(3, within: 30, node)]
        try await node.client.gauge("a").send([1, 2, 3, 4], to: \.levels)
        for call in calls { #expect(try await call.value) }
    }

    @Test("Each wait has its own time limit, and the action's limit still applies")
    func timesOut() async throws {
        let node = try await TestNode(Gauges())
        let long = try await reach(9, within: 3_600, node)
        let medium = try await reach(1, within: 20, node)
        let short = try await reach(1, within: 10, node)
        try await node.advance(by: .seconds(10))
        #expect(try await short.value == false)
        try await node.client.gauge("a").send([1], to: \.levels)
        #expect(try await medium.value)
        try await node.advance(by: .minutes(1))
        let error = try await #require(throws: ActorError.self) { try await long.value }
        #expect(error.metadata["cause"] == "actor.action_timed_out")
    }

    @Test("A retried request without changes waits again after a crash")
    func survivesCrash() async throws {
        let node = try await TestNode(Gauges())
        let gauge = node.client.gauge("a")
        let call = Task { try await gauge.poll(1) }
        while (try? await gauge.snapshot()) == nil { try await Task.sleep(for: .milliseconds(5)) }
        node.crash()
        try await gauge.send([1], to: \.levels)
        #expect(try await call.value)
    }

    @Test("Cancelling the task ends its wait")
    func cancellationEndsWait() async throws {
        let node = try await TestNode(Gauges())
        #expect(try await node.client.gauge("a").abandon())
    }
}
