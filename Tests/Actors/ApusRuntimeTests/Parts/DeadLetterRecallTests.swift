#if SYSTEM_TIER
import Apus
import ApusProtocol
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Dead letters of messages that a command processes again", .systemTier)
struct DeadLetterRecallTests {
    /// A workflow whose step "work" fails until the test marks the fault as fixed.
    private static let worker: LabActor.Script = { workflow, log in
        try await workflow.loop("all") { loop in
            let task = try await loop.next("take", from: \.tasks)
            try await loop.step("work", retry: .upTo(1)) { try log.requireFixed() }
            try await task.complete("done")
        }
    }

    private static func failOnce(_ node: HarnessNode<Lab>) async throws -> [String] {
        try await node.send("lab", "a", "tasks", #""x""#)
        return [try await node.settledStatus(), try await node.queuedCount("lab", "a")]
    }

    @Test(
        "A message that succeeds has no dead letter",
        arguments: [Steering.Command.recover, .rewind(to: "work"), .rewind(to: "take")])
    func aMessageThatSucceedsHasNoDeadLetter(command: Steering.Command) async throws {
        try await inAllModes(expecting: ["failed", "1", "waiting", "0"], Self.worker) { node in
            let failure = try await Self.failOnce(node)
            node.effects.record("fixed")
            _ = try await node.manage("lab", "a", command)
            return failure + [try await node.settledStatus(), try await node.queuedCount("lab", "a")]
        }
    }

    @Test(
        "A message that fails again has one dead letter",
        arguments: [Steering.Command.recover, .rewind(to: "work"), .rewind(to: "take")])
    func aMessageThatFailsAgainHasOneDeadLetter(command: Steering.Command) async throws {
        try await inAllModes(expecting: ["failed", "1", "failed", "1"], Self.worker) { node in
            let failure = try await Self.failOnce(node)
            _ = try await node.manage("lab", "a", command)
            return failure + [try await node.settledStatus(), try await node.queuedCount("lab", "a")]
        }
    }

    @Test("The dead letter of an earlier run is kept")
    func deadLetterOfEarlierRunIsKept() async throws {
        try await inAllModes(expecting: ["failed", "2", "waiting", "1"], Self.worker) { node in
            _ = try await Self.failOnce(node)
            _ = try await node.manage("lab", "a", .restart())
            let failure = try await Self.failOnce(node)
            _ = try await node.recover()
            return failure + [try await node.settledStatus(), try await node.queuedCount("lab", "a")]
        }
    }

    @Test("A rewind requeues a message only once, even if the run took it several times")
    func aRewindReturnsAMessageOnceAlthoughItWasTakenSeveralTimes() async throws {
        try await inAllModes(expecting: ["waiting", "1", "waiting", "0", "1"]) { workflow, log in
            for name in ["one", "two"] {
                try? await workflow.loop(name) { loop in
                    _ = try await loop.next("take-\(name)", from: \.parcels)
                    try await loop.step("work", retry: .upTo(1)) { try log.requireFixed() }
                    try await loop.turn("count") { $0.state.count += 1 }
                }
            }
            _ = try await workflow.next("never", from: \.jobs)
        } _: { node in
            try await node.send("lab", "a", "parcels", #""x""#)
            let failure = [try await node.settledStatus(), try await node.queuedCount("lab", "a")]
            node.effects.record("fixed")
            _ = try await node.manage("lab", "a", .rewind(to: "take-two"))
            let end = [try await node.settledStatus(), try await node.queuedCount("lab", "a")]
            return failure + end + [try await node.call("lab", "a", "count")]
        }
    }

    @Test("The dead letter of a caught failure is kept")
    func deadLetterOfCaughtFailureIsKept() async throws {
        try await inAllModes(expecting: ["failed", "1", "completed", "1"]) { workflow, log in
            try? await workflow.loop("all") { loop in
                _ = try await loop.next("take", from: \.orders)
                throw Oops("broken")
            }
            try await workflow.step("work", retry: .upTo(1)) { try log.requireFixed() }
        } _: { node in
            try await node.send("lab", "a", "orders", #""x""#)
            let failure = [try await node.settledStatus(), try await node.queuedCount("lab", "a")]
            _ = try await node.recover()
            return failure + [try await node.settledStatus(), try await node.queuedCount("lab", "a")]
        }
    }
}
#endif
