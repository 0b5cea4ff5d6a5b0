import Apus
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Messages that exceed their queue's retention") struct ExpiredMessageTests {
    @Test("No read shows an expired message, whether or not the actor is awake", arguments: [1, 3_600])
    func readsOmitExpiredMessages(idleSeconds: Int) async throws {
        try await runLive { workflow, _ in
            _ = try await workflow.next("wait", from: \.numbers)
        } _: { node in
            node.configure { $0.idleOverride = .seconds(idleSeconds) }
            node.crash()
            try await node.create()
            for _ in 0..<2 {
                node.clock.advance(by: .seconds(40))
                _ = try await node.perform("lab", "a", .send(queue: "brief", body: Payload(#""a""#)))
            }
            for remaining in [2, 1, 1, 1, 0] {
                node.clock.advance(by: .seconds(15))
                try await node.idle { 0 }
                let list = try await node.document(.read(ListMessages(queue: "brief")))
                #expect(list["messages"]?.elements?.count == remaining)
                let described: UInt64 = try await node.document()["queues"]?["brief"]?.integer ?? 0
                #expect(described == UInt64(remaining))
            }
            return true
        }
    }
}
