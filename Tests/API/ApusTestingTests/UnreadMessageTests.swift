import Apus
import ApusClient
import ApusTesting
import Testing

@Suite("Messages at the end of a run")
struct UnreadMessageTests {
    @Test(
        "The hook takes the unread messages together with the end of the run, unless it throws",
        arguments: [
            ("help", true, ["unread help true"]), ("help", false, ["failed", "unread help false"]),
            ("poison", true, []),
        ] as [(String, Bool, [String])])
    func hookTakesUnreadMessages(mail: String, completes: Bool, notes: [String]) async throws {
        let node = try await TestNode.running { workflow in
            guard try await workflow.next("wait", from: \.go).body else { throw Unretryable("no") }
        }
        try await node.job.send(mail, to: \.mail, delay: .hours(1))
        try await node.job.send(completes, to: \.go)
        try await node.settle()
        node.crash()
        #expect(try await node.settledSnapshot().state.notes == notes)
        let description = try await node.client.connection.describe(node.job.address)
        #expect(String(decoding: description.bytes, as: UTF8.self).contains(#""mail":1"#) == notes.isEmpty)
    }

    @Test("A run ends only when its queues are empty", .crashingAfterEachRecord)
    func endsWhenEmpty() async throws {
        let node = try await TestNode.running { workflow in
            try await workflow.loop("mail") { loop in
                let mail = try await loop.next("take", from: \.mail).body
                try await loop.turn("note") { $0.state.notes.append(mail) }
                try await loop.endIfQueuesAreEmpty("end")
            }
        }
        try await node.job.send("later", to: \.mail, delay: .hours(1))
        try await node.job.send("now", to: \.mail)
        try await node.advance(by: .hours(2))
        let end = try await node.settledSnapshot()
        #expect(end.run?.status == "completed" && end.state.notes == ["now", "later"])
        await #expect(throws: ActorError.self) { try await node.job.send("too late", to: \.mail) }
    }
}
