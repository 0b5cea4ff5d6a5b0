import Apus
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("A message, its turn and its reply share one commit")
struct OneCommitTests {
    @Test(
        "W4 R17: a run continues before the commit, but its output waits",
        arguments: [false, true])
    func noOutputPrecedesCommit(hasStep: Bool) async throws {
        let inside = ArrivalLog()
        let node = try HeldHost { workflow, _ in
            let message = try await workflow.next("wait", from: \.asks)
            try await workflow.turn("count") { turn in
                turn.state.count += 1
                turn.broadcast(\.changed, 1)
            }
            inside.note("turned")
            if hasStep { try await workflow.step("outside") { inside.note("effect") } }
            try await message.complete(message.body)
        }
        _ = try node.host.subscribe(to: "changed", of: node.address) { _ in node.arrivals.note("event") }
        try node.submit("created", .getOrCreate(input: nil))
        _ = await node.arrivals(1)
        node.store.holdDurable()
        try node.submit("asked", .request(queue: "asks", body: Payload(#""x""#), timeoutMillis: nil))
        await node.settle()
        try node.submit("read", .action("count", input: .null))
        await node.settle()
        #expect(inside.all == ["turned"] && node.arrivals.all.count == 1)
        // Expect one uncommitted record each for the message, the turn and the reply. If the workflow has a
        // step, there is no reply record yet, because the step waits for the commit.
        #expect(node.store.heldCommitCount == (hasStep ? 2 : 3))
        node.store.releaseDurable(hasStep ? nil : 3)
        #expect(await node.arrivals(4).count == 4)
        #expect(inside.all.contains("effect") == hasStep)
        node.store.releaseDurable()
        try await node.host.stop()
    }

    @Test(
        "W4 R17: a run takes the message that creates its actor in the same commit", arguments: [false, true])
    func theCreatingMessageSharesItsCommit(beginsWithStep: Bool) async throws {
        let inside = ArrivalLog()
        let node = try HeldHost { workflow, _ in
            if beginsWithStep { try await workflow.step("first") { inside.note("effect") } }
            let message = try await workflow.next("wait", from: \.asks)
            inside.note("taken")
            try await message.complete(message.body)
        }
        node.store.holdDurable()
        try node.submit("asked", .request(queue: "asks", body: Payload(#""x""#), timeoutMillis: nil))
        await node.settle()
        // Two pending records create the actor and enqueue the message. A third consumes the message, unless
        // the workflow begins with a step.
        #expect(node.store.heldCommitCount == (beginsWithStep ? 2 : 3))
        #expect(inside.all.isEmpty && node.arrivals.all.isEmpty)
        node.store.releaseDurable()
        #expect(await node.arrivals(1).count == 1)
        #expect(inside.all == (beginsWithStep ? ["effect", "taken"] : ["taken"]))
        try await node.host.stop()
    }

    @Test("I18: a loop of turns can run only a few records ahead of the commit")
    func uncommittedTurnsAreBounded() async throws {
        let inside = ArrivalLog()
        let node = try HeldHost { workflow, _ in
            _ = try await workflow.next("wait", from: \.jobs)
            for number in 0..<100 { try await workflow.turn("t\(number)") { _ in inside.note("turn") } }
        }
        try node.submit("created", .getOrCreate(input: nil))
        _ = await node.arrivals(1)
        node.store.holdDurable()
        try node.submit("sent", .send(queue: "jobs", body: Payload(#""x""#)))
        await node.settle()
        #expect(inside.all.count == 4)
        node.store.releaseDurable()
        try await node.host.stop()
    }
}
