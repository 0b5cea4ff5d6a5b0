import Apus
import ApusBase
import ApusClient
import ApusGateway
import ApusProtocol
import ApusRuntime
import Testing

@testable import ApusTesting

/// Replies to a question 30 days after it has taken it.
private struct Reviewer: DurableActor {
    struct Queues: Declarations {
        let questions = CompletableQueue<String, String>()
        let unread = CompletableQueue<String, String>(retention: .days(2))
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let question = try await workflow.next("question", from: \.questions)
        try await workflow.sleep("think", for: .days(30))
        try await question.complete(question.body + "!")
    }
}

private struct Applicant: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        let queue = workflow.key.parts[0] == "ignored" ? \Reviewer.Queues.unread : \.questions
        return try await workflow.request("ask", "yes", to: queue, of: \Office.reviewer, "r")
    }
}

private struct Office: Registry {
    let reviewer = Reviewer()
    let applicant = Applicant()
}

@Suite("An actor whose reply is awaited", .timeLimit(.minutes(5)))
struct OpenRequestTests {
    private func hibernates(_ node: TestNode<Office>) async throws -> Bool {
        try await node.advance(by: .minutes(5))
        let request = ActorRequest(target: node.client.reviewer("r").address, operation: .describe)
        guard case .document(let description) = try await request.reply(from: node.restartableHost.submit)
        else { return false }
        return description["awake"]?.boolean != true
    }

    @Test("A5: the target of a run's request hibernates, and replies when it wakes")
    func targetHibernates() async throws {
        let node = try await TestNode(Office())
        try await node.client.applicant("a").create()
        try #require(try await hibernates(node))
        #expect(await !node.restartableHost.instance.host.activity().hasMessagesInFlight)
        try await node.advance(by: .days(30))
        #expect(try await node.client.applicant("a").awaitRun() == "yes!")
    }

    @Test("A request to a hibernated actor fails when its message expires")
    func expiryWakesTarget() async throws {
        let node = try await TestNode(Office())
        try await node.client.applicant("ignored").create()
        try #require(try await hibernates(node))
        try await node.advance(by: .days(2))
        let failure = await #expect(throws: RunFailure.self) {
            try await node.client.applicant("ignored").awaitRun()
        }
        #expect(failure?.message.contains("expired") == true)
    }

    @Test("A client's request to a hibernated actor times out")
    func timeoutWakesTarget() async throws {
        let node = try await TestNode(Office())
        let reviewer = node.client.reviewer("r")
        try await reviewer.create()
        async let reply = reviewer.request("yes", to: \.questions, within: .hours(1))
        while try await !node.history(of: reviewer).contains("think") {
            try await Task.sleep(for: .milliseconds(5))
        }
        try #require(try await hibernates(node))
        try await node.advance(by: .hours(1))
        #expect(try await reply == nil)
    }
}
