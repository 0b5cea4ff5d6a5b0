import Apus
import ApusBase
import NIOHTTP1
import Testing

@Suite("A history that exceeds a frame between nodes", .timeLimit(.minutes(5)))
struct LargeHistoryTests {
    private struct Pipeline: DurableActor {
        static let stepCount: Int = 17

        func run(_ workflow: inout Workflow<Self>) async throws {
            for number in 0..<Self.stepCount {
                try await workflow.step("step-\(number)") { String(repeating: "x", count: 1 << 20) }
            }
        }
    }

    private struct Kinds: Registry { let pipeline: Pipeline = Pipeline() }

    @Test("The unpaged route returns it through a node that is not its owner")
    func anotherNodeReturnsIt() async throws {
        let deployment = try Deployment(nodes: 3, idleTimeout: .seconds(600))
        deployment.registry = Kinds()
        do {
            try await deployment.bootstrap()
            let world = World(deployment, isReference: false)
            _ = try await world.send(.PUT, "/actors/pipeline/a")
            try await deployment.settle()
            // Consecutive requests go to different nodes, so at least one is forwarded.
            for _ in 0..<2 {
                let count = try await world.get("/actors/pipeline/a/history").body["entries"]?.array?.count
                #expect(count == Pipeline.stepCount)
            }
        } catch { Issue.record(error) }
        await deployment.remove()
    }
}
