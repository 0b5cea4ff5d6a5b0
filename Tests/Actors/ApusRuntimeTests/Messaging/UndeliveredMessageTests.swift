import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Messages that cannot be accepted")
struct UndeliveredMessageTests {
    private static func waitForReturn(of count: Int, _ node: HarnessNode<Lab>) async throws {
        try await node.waitFor("\(count) messages have returned") {
            node.clock.advance(by: .milliseconds(50))
            return try await MessageTests.description(node, "a").contains(
                #""undelivered":{"count":\#(count),"#)
        }
    }

    /// Starts the sender "a" after it has cancelled the run of the target "e".
    private static func sendToCancelledRun(_ node: HarnessNode<Lab>) async throws {
        try await node.create("e")
        _ = try await node.manage("lab", "e", .cancel(rollback: false))
        _ = try await node.settledStatus("e")
        try await node.create()
    }

    @Test("An oversized message fails its turn or its operation")
    func oversizedMessageFailsItsSender() async throws {
        let large = String(repeating: "x", count: 65)
        let script = MessageTests.script { workflow in
            do {
                try await workflow.send("send", large, to: \.jobs, of: \Lab.lab, "e")
            } catch let error as ActorError {
                try await MessageTests.appendNote(error.code, "note", &workflow)
            }
            try await workflow.sleep("nap", for: .seconds(1))
            try await workflow.turn("turn") { $0.send(large, to: \.jobs, of: \Lab.lab, "e") }
        }
        try await inAllModes(expecting: ["failed", #"["too_large"]"#, ""], script) { node in
            try await node.create()
            return try await [node.settledStatus(), node.notes(), MessageTests.description(node, "e")]
        }
    }

    @Test("A rollback replays past an oversized message whose error the run has caught")
    func rollbackPassesOversizedMessage() async throws {
        let large: String = String(repeating: "x", count: 65)
        let status: String = try await runLive { workflow, log in
            try? await workflow.send("send", large, to: \.jobs, of: \Lab.lab, "e")
            _ = try await workflow.reversible("charge", input: NoInput()) { _, _ in
                1
            } rollback: { _, _ in
                log.record("refund")
            }
            _ = try await workflow.next("go", from: \.numbers)
        } _: { node in
            try await node.create()
            #expect(try await node.settledStatus() == "waiting")
            node.crash()
            _ = try await node.manage("lab", "a", .cancel(rollback: true))
            let status: String = try await node.settledStatus()
            #expect(node.effects.appliedNames == ["refund"])
            return status
        }
        #expect(status == "cancelled")
    }

    @Test("A recorded message replays after its queue's limit was lowered")
    func recordedOversizedMessageReplays() async throws {
        let large = String(repeating: "x", count: 65)
        try await runLive { workflow, _ in
            try await workflow.send("send", large, to: \.jobs, of: \OtherProgram.lab, "e")
            _ = try await workflow.next("go", from: \.numbers)
        } _: { node in
            try await node.create()
            try await Self.waitForReturn(of: 1, node)
            try node.deploy(
                Lab(node.effects) { workflow, _ in
                    try await workflow.send("send", large, to: \.jobs, of: \Lab.lab, "e")
                    _ = try await workflow.next("go", from: \.numbers)
                })
            try await node.send("lab", "a", "numbers", "1")
            #expect(try await node.settledStatus() == "completed")
            #expect(try await node.manage("lab", "a", .discardUndelivered) == "done")
            node.crash()
            #expect(try await node.manage("lab", "a", .resendUndelivered) == "nothing to do")
            return true
        }
    }

    @Test("W60: a resent message arrives once, and keeps its deduplication key")
    func resentMessagesKeepTheirOptions() async throws {
        let script = MessageTests.script { workflow in
            try await workflow.turn("send") { turn in
                for number in 1...2 {
                    turn.send(number, to: \.numbers, of: \Lab.lab, "e", deduplicationKey: "k")
                }
                turn.send(3, to: \.numbers, of: \Lab.lab, "e")
            }
        }
        try await inAllModes(expecting: ["done", #"["1","3"]"#], script) { node in
            try await Self.sendToCancelledRun(node)
            try await Self.waitForReturn(of: 3, node)
            _ = try await node.manage("lab", "e", .restart())
            let outcome = try await node.manage("lab", "a", .resendUndelivered)
            return [outcome, try await MessageTests.waitForNotes(node, 2)]
        }
    }

    @Test("Messages beyond those in a description are kept across a restart, and resent in order")
    func allMessagesAreKept() async throws {
        let script = MessageTests.script { workflow in
            try await workflow.turn("send") { turn in
                for number in 0..<130 { turn.send(number, to: \.numbers, of: \Lab.lab, "e") }
            }
        }
        try await runLive(script) { node in
            try await Self.sendToCancelledRun(node)
            try await Self.waitForReturn(of: 130, node)
            #expect(try await node.manage("lab", "a", .resendUndelivered) == "done")
            try await Self.waitForReturn(of: 130, node)
            node.crash()
            _ = try await node.manage("lab", "e", .restart())
            #expect(try await node.manage("lab", "a", .resendUndelivered) == "done")
            let expected = (0..<130).map { "\"\($0)\"" }.joined(separator: ",")
            #expect(try await MessageTests.waitForNotes(node, 130) == "[\(expected)]")
            return true
        }
    }
}
