import Apus
import ApusClient
import ApusTesting
import Testing

private let double = RemoteTask<Int, Int>("double")

private struct Doubler: DurableActor {
    struct State: DurableState { var commits = 0 }

    let task = double

    func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        try await workflow.step(
            "double", on: double, input: 21, commit: { turn, _ in turn.state.commits += 1 },
            retryIf: { $0 == "RetryAfter" })
    }
}

private struct Doublers: Registry { let doubler = Doubler() }

@Suite("Remote tasks in a test node")
struct RemoteTaskTests {
    @Test("A closure replaces the workers of a task, and its errors are retried")
    func closureReplacesWorkers() async throws {
        let node = try await TestNode(Doublers())
        node.replace(\.doubler.task) { input, attempt in
            guard attempt.number > 1 else { throw RetryAfter(.minutes(1)) }
            return 2 * input
        }
        try await node.client.doubler("a").create()
        try await node.advance(by: .minutes(1))
        #expect(try await node.client.doubler("a").awaitRun() == 42)

        node.replace(double) { _, _ in throw ActorError("broken", "retryIf rejects this type") }
        try await node.client.doubler("b").create()
        await #expect(throws: RunFailure.self) { try await node.client.doubler("b").awaitRun() }
        await node.stop()
    }
}
