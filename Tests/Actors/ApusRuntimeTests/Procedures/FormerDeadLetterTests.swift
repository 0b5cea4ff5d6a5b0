import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

private protocol Release: Sendable { static var deadLetter: String { get } }
private enum OldRelease: Release { static let deadLetter: String = "review" }
private enum NewRelease: Release { static let deadLetter: String = "parked" }

/// Fails the first message of `review`, and then every job.
private struct Clerk<Code: Release>: DurableActor {
    struct Queues: Declarations {
        let jobs = Queue<String>(deadLetter: Code.deadLetter)
        let review = Queue<String>()
        let parked = Queue<String>()
        let numbers = Queue<Int>()
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.attempt("first") { scope -> Int in
            let note: String = try await scope.next("note", from: \.review).body
            return try await scope.step("read", retry: .never) { () async throws -> Int in throw Oops(note) }
        }
        try await workflow.consume("jobs", from: \.jobs) { _, job in
            if !job.body.isEmpty { throw Oops(job.body) }
        }
    }
}

private struct Clerks<Code: Release>: Registry { let clerk = Clerk<Code>() }

@Suite("Dead letters after a deploy that changes `deadLetter:`")
struct FormerDeadLetterTests {
    private typealias Node = HarnessNode<Clerks<OldRelease>>

    private static func messages(in queue: String, _ node: Node) async throws -> [Payload] {
        switch try await node.perform("clerk", "a", .read(ListMessages(queue: queue))) {
        case .document(let page), .output(let page): page["messages"]?.elements ?? []
        default: []
        }
    }

    private static func wait(for bodies: [String], in queue: String, _ node: Node) async throws {
        try await node.waitFor("\(queue) contains \(bodies)") {
            try await messages(in: queue, node).map { $0["body"]?.string } == bodies
        }
    }

    /// Returns the command's detail or the message of its error.
    private static func redeliver(
        _ id: UInt64? = nil, to target: String?, _ node: Node
    ) async throws -> String {
        let steering = Steering(.redeliver(queue: "review", message: id, to: target), by: "ada")
        do {
            let reply: ActorReply = try await node.perform("clerk", "a", .steer(steering))
            guard case .output(let outcome) = reply else { return "" }
            return outcome["detail"]?.string ?? ""
        } catch let error as ActorError {
            return error.message
        }
    }

    @Test("Only the dead letters of a former dead-letter queue move, and only to a queue of their type")
    func onlyDeadLettersMove() async throws {
        let harness = WorkflowHarness { _ in Clerks<OldRelease>() }
        _ = try await harness.run(.live) { node -> Bool in
            for body in ["first", "note"] { try await node.send("clerk", "a", "review", "\"\(body)\"") }
            for body in ["a", "b", "c"] { try await node.send("clerk", "a", "jobs", "\"\(body)\"") }
            try await Self.wait(for: ["note", "a", "b", "c"], in: "review", node)
            try await Self.wait(for: ["first"], in: "review:failed", node)
            try node.deploy(Clerks<NewRelease>())
            let ids: [UInt64?] = try await Self.messages(in: "review", node).map { $0["id"]?.integer }
            #expect(try await Self.redeliver(to: "numbers", node).contains("same body type"))
            #expect(try await Self.redeliver(to: "nothing", node).contains("same body type"))
            #expect(try await Self.redeliver(ids[0], to: "jobs", node).contains("is not a dead letter"))
            try #require(try await Self.redeliver(ids[2], to: "jobs", node).contains("was moved"))
            let rest: String = try await Self.redeliver(to: "jobs", node)
            #expect(rest == #"2 messages were moved from queue "review" to queue "jobs""#)
            try await Self.wait(for: ["b", "a", "c"], in: "parked", node)
            #expect(try await Self.redeliver(to: "jobs", node) == #"queue "review" has no dead letters"#)
            // The name still stands for the queue's own dead letters.
            #expect(try await Self.redeliver(to: "review", node).contains(#"from queue "review:failed""#))
            #expect(try await Self.redeliver(to: nil, node).contains("pass --to"))
            #expect(try await Self.redeliver(to: "jobs", node).contains("has no dead letters"))
            try await Self.wait(for: ["note", "first"], in: "review", node)
            return true
        }
    }
}
