import Apus
import ApusClient
import ApusTesting
import Foundation
import Testing

private struct Clerk: DurableActor {
    struct Queues: Declarations { let asks = CompletableQueue<Int, Int>() }
    struct Actions: Declarations {
        let wait = AsyncAction<Int, Int> { _, days in
            try await Task.sleep(for: .days(days))
            return 7
        }
        let relay = AsyncAction<Int, Int> { context, days in
            try await context.call(\Bureau.clerk, "desk", within: days == 0 ? .seconds(5) : .zero) {
                $0.wait(days)
            } ?? -1
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        switch workflow.key.parts[0] {
        case "broken": throw Unretryable("no: ink")
        case "parent":
            do { return try await workflow.awaitRun("end", \Bureau.clerk, "broken") } catch {
                return RunFailure(error)?.description ?? ""
            }
        case "asker":
            let reply = try await workflow.request(
                "ask", 4, to: \.asks, of: \Bureau.clerk, "desk", delay: .seconds(10), deduplicationKey: "a/ü%"
            )
            return "\(reply)"
        default:
            let message = try await workflow.next("next", from: \.asks)
            try await workflow.turn("reply", answering: message) { _ in 2 * message.body }
            try await workflow.sleep("nap", for: .days(9))
            return ""
        }
    }
}

private struct Bureau: Registry { let clerk = Clerk() }

@Suite(.timeLimit(.minutes(3))) struct SiblingAPITests {
    @Test("Clients and workflows describe a failed run alike")
    func failedRunIsDescribedAlike() async throws {
        let node = try await TestNode(Bureau())
        for key in ["broken", "parent", "desk"] { try await node.client.clerk(key).create() }
        let failure = try await #require(throws: RunFailure.self) {
            try await node.client.clerk("broken").awaitRun()
        }
        #expect(ActorError.Code.runFailed ~= failure && failure.message == "no: ink")
        #expect(try await node.client.clerk("parent").awaitRun() == failure.description)
        let run = try #require(try await node.client.clerk("broken").snapshot().run)
        #expect(run.runStatus == .failed && Date(run.statusChangedAt) == node.now)
        #expect(try await node.client.clerk.count(ActorFilter(status: .failed, .completed)) == 2)
        try await node.client.clerk("desk").steer(.cancel(rollback: true))
        let end = try await #require(throws: RunFailure.self) {
            try await node.client.clerk("desk").awaitRun()
        }
        #expect(ActorError.Code.runCancelled ~= end)
        await node.stop()
    }

    @Test("Requests of workflows and clients take the options of send")
    func requestsAcceptSendOptions() async throws {
        let node = try await TestNode(Bureau())
        try await node.client.clerk("asker").create()
        try await node.advance(by: .seconds(9))
        #expect(try await node.client.clerk("asker").snapshot().run?.runStatus == .waiting)
        try await node.advance(by: .seconds(1))
        #expect(try await node.client.clerk("asker").awaitRun() == "8")
        #expect(try await node.client.clerk("desk").request(4, to: \.asks, deduplicationKey: "a/ü%") == 8)
        await node.stop()
    }

    @Test("An action's call returns nil after its timeout", arguments: [(0, 7), (1, -1)])
    func timedOutCallReturnsNil(days: Int, result: Int) async throws {
        let node = try await TestNode(Bureau())
        #expect(try await node.client.clerk("a").relay(days) == result)
        node.crash()
        await node.stop()
    }
}
