import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import TestSupport
import Testing

@testable import WorkflowTrials

@Suite("Races whose events share one commit")
struct RaceOrderTests {
    @Test("The earlier event wins, in any order of the branches", arguments: [true, false], [true, false])
    func earlierEventWins(isMessageEarlier: Bool, isMessageListedFirst: Bool) async throws {
        let winners = ArrivalLog()
        let node = try HeldHost { workflow, _ in
            let message = Branch<LabActor, String>("message") { branch in
                _ = try await branch.next("wait", from: \.numbers)
                return "message"
            }
            let timer = Branch<LabActor, String>("timer") { branch in
                try await branch.sleep("timeout", for: .seconds(1))
                return "timer"
            }
            let (first, second) = isMessageListedFirst ? (message, timer) : (timer, message)
            winners.note(try await workflow.race("race", first, second))
        }
        try node.submit("created", .getOrCreate(input: nil))
        _ = await node.arrivals(1)
        node.store.holdDurable()
        for isMessage in [isMessageEarlier, !isMessageEarlier] {
            if isMessage {
                try node.submit("sent", .send(queue: "numbers", body: Payload("42")))
            } else {
                node.clock.advance(by: .seconds(1))
            }
            await node.settle()
        }
        #expect(winners.all.isEmpty)
        node.store.releaseDurableAtOnce()
        #expect(await eventually { !winners.all.isEmpty })
        #expect(winners.all == [isMessageEarlier ? "message" : "timer"])
        try await node.host.stop()
    }
}
