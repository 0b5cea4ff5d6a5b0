import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Foundation
import Testing

@testable import WorkflowTrials

private struct Sender: DurableActor {
    struct Actions: Declarations {
        let post = Action<NoInput, NoOutput> { turn in turn.send(1, to: \.letters, of: \Mail.box, "b") }
    }
}

private struct Box: DurableActor {
    struct Queues: Declarations { let letters = Queue<Int>() }
}

private struct Mail: Registry {
    let sender: Sender = Sender()
    let box: Box = Box()
}

@Suite("Reading a node's status")
struct StatusReadTests {
    private static func status(of node: HarnessNode<Mail>) async throws -> StatusDocument {
        try JSONDecoder().decode(StatusDocument.self, from: Data(await node.host.status().bytes))
    }

    @Test("The status writes nothing, and an acknowledged message is deleted by its timer")
    func statusDoesNotWrite() async throws {
        // A crash would reset the count of records.
        _ = try await WorkflowHarness { _ in Mail() }.run(.live, allowsForcedCrash: false) { node in
            _ = try await node.call("sender", "a", "post")
            try await node.waitFor("the acknowledgement") {
                node.host.retryMessages(to: PartitionID(0))
                let activity: HostActivity = await node.host.activity()
                return activity.isQuiescent(exceptAttempts: 0) && !activity.hasMessagesInFlight
            }
            let before: StatusDocument = try await Self.status(of: node)
            #expect(before.messagesReceived == 1)
            for _ in 0..<3 { #expect(try await Self.status(of: node).records == before.records) }
            let unknownLag: UInt64 = try #require(before.deliveryLagMicros)

            node.clock.advance(by: .seconds(1))
            try await node.waitFor("the deletion") {
                try await #require(Self.status(of: node).deliveryLagMicros) < unknownLag
            }
            #expect(try await Self.status(of: node).records == before.records + 1)
            return true
        }
    }
}
