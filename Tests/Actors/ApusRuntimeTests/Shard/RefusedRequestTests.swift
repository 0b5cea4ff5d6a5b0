import Apus
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Rejected requests")
struct RefusedRequestTests {
    static let invalidRequests: [(String, ActorRequest.Operation)] = [
        ("actor.validation_error", .send(queue: "jobs", body: Payload("{}"))),
        ("actor.validation_error", .request(queue: "asks", body: Payload("1"), timeoutMillis: 1)),
        (
            "actor.validation_error",
            .send(queue: "jobs", body: Payload(#""a""#), options: MessageOptions(priority: 10))
        ),
        (
            "actor.validation_error",
            .send(queue: "jobs", body: Payload(#""a""#), options: MessageOptions(deduplicationKey: ""))
        ),
        (
            "message.too_large",
            .send(queue: "jobs", body: Payload("\"\(String(repeating: "a", count: 64))\""))
        ),
        ("request.malformed", .request(queue: "jobs", body: Payload(#""a""#), timeoutMillis: 1)),
        ("queue.unknown", .send(queue: "none", body: .null)),
        ("actor.validation_error", .action("add", input: Payload(#""one""#))),
        ("actor.validation_error", .action("slow", input: Payload("{}"))),
        ("actor.action_not_found", .action("none", input: .null)),
        ("actor.validation_error", .getOrCreate(input: Payload("[]"))),
    ]

    @Test("A15: an invalid request creates no actor and starts no run")
    func invalidRequestCreatesNothing() async throws {
        let (seen, effects) = try await labHarness { workflow, log in
            try await workflow.step("call") { log.record("outside") }
        }.run { node in
            var seen: [String] = []
            for (code, operation) in Self.invalidRequests {
                let found = try await node.errorCode("lab", "a", operation)
                if found != code { seen.append("\(operation): \(found ?? "accepted"), not \(code)") }
                let there = try await node.errorCode("lab", "a", .describe)
                if there != "actor.not_found" { seen.append("\(operation) has made an actor") }
            }
            return seen
        }
        #expect(seen == [] && effects.isEmpty)
    }

    @Test("W60: an oversized message from another actor creates no actor")
    func invalidMessageCreatesNoActor() async throws {
        let (seen, _) = try await WorkflowHarness { _ in
            Earlier.Program { workflow in
                try await workflow.send(
                    "tell", Earlier.Status.paid, to: \.marks, of: \Earlier.Program.order, "b")
            }
        }.run { node in
            try node.deploy(
                Later.Program { workflow in
                    try await workflow.send(
                        "tell", String(repeating: "x", count: 70_000),
                        to: \IncompatibleRegistry.Order.Queues.marks,
                        of: \IncompatibleRegistry.order, "b")
                })
            try await node.create("order", "a")
            try await node.waitFor("it comes back") {
                guard case .document(let found) = try await node.perform("order", "a", .describe) else {
                    return false
                }
                return found.text.contains("undelivered")
            }
            return try await node.errorCode("order", "b", .describe)
        }
        #expect(seen == "actor.not_found")
    }

    /// An incompatible declaration of the same kind, as another program might have.
    struct IncompatibleRegistry: Registry {
        let order = Order()
        struct Order: DurableActor {
            struct Queues: Declarations { let marks = Queue<String>(messageBytesMax: 100_000) }
        }
    }

    static let endingScripts: [(String, LabActor.Script)] = [
        ("completed", { workflow, _ in try await workflow.step("work") {} }),
        ("failed", { workflow, _ in throw Oops("at once") }),
    ]

    @Test(
        "A31: a finished run rejects messages, except that a failed one queues those of other actors",
        arguments: endingScripts)
    func finishedRunRejectsMessages(status: String, script: @escaping LabActor.Script) async throws {
        try await inAllModes(expecting: [status, status, "actor.run_ended", "actor.run_ended"], script) {
            node in
            try await node.create()
            try await node.create("e")
            var seen = [try await node.settledStatus(), try await node.settledStatus("e")]
            for operation in [
                ActorRequest.Operation.send(queue: "jobs", body: Payload(#""a""#)),
                .request(queue: "asks", body: Payload(#""a""#), timeoutMillis: nil),
            ] { seen.append(try await node.errorCode("lab", "a", operation) ?? "accepted") }
            // Turns that send to a finished run still succeed. The sending actor stores the messages as
            // undelivered.
            _ = try await node.call("lab", "a", "post", #""own""#)
            _ = try await node.call("lab", "a", "tell", "5")
            let isQueued = status == "failed"
            try await node.waitFor("the target's queue") {
                guard case .document(let found) = try await node.perform("lab", "e", .describe) else {
                    return false
                }
                return found.text.contains(#""numbers":1"#) == isQueued
            }
            try await node.waitFor("it comes back") {
                guard case .document(let found) = try await node.perform("lab", "a", .describe) else {
                    return false
                }
                return found.text.contains(#""undelivered":{"count":\#(isQueued ? 1 : 2)"#)
                    && found.text.contains("run_ended")
            }
            return seen
        }
    }

    @Test("A31: an actor without a workflow keeps the messages sent to its queues")
    func actorWithoutWorkflowKeepsMessages() async throws {
        try await inAllModes(expecting: ["completed", "true"]) { _, _ in
        } _: { node in
            try await node.create()
            var seen = [try await node.settledStatus()]
            try await node.send("lab", "a", "jobs", #""a""#)
            _ = try await node.call("lab", "a", "post", #""b""#)
            node.crash()
            try await node.send("lab", "a", "jobs", #""c""#)
            guard case .document(let found) = try await node.perform("lab", "a", .describe) else {
                return seen
            }
            seen.append("\(found.text.contains(#""queues":{"jobs":3}"#))")
            return seen
        }
    }
}
