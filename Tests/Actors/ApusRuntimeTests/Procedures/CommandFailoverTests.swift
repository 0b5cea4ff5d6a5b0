#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusStorage
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Management commands across failovers", .systemTier)
struct CommandFailoverTests {
    @Test("Each command survives a failover, and its retry has no effect", arguments: [1, 2, 3])
    func commandsSurviveFailover(seed: UInt64) async throws {
        let log = EffectLog()
        let lab = Lab(log) { workflow, log in
            try await workflow.reversible("pay", input: NoInput()) { _, _ in
                log.record("paid")
            } rollback: { _, _ in
                log.record("paid back")
            }
            try await workflow.rollbackCheckpoint("paid")
            try await workflow.step("mail", retry: .never) {
                log.record("mailed")
                if log.names.count(where: { $0 == "mailed" }) == 1 { throw Oops("no post") }
            }
            try await workflow.reversible("book", input: NoInput()) { _, _ in
            } rollback: { _, _ in
                log.record("unbooked")
            }
            _ = try await workflow.next("job", from: \.jobs)
        }
        let nodes = try TwoNodes(lab, idle: .seconds(seed == 1 ? 0 : 1_000), seed: seed)
        let partition = nodes.base.identity.ring.partition(of: try MovingNode.address("a"))
        func description(once status: String) async throws -> String {
            var text = ""
            try await nodes.runUntil("the run is \(status)") {
                if case .document(let found) = try await nodes.perform("lab", "a", .describe) {
                    text = found.text
                }
                return text.contains(#""run":{"status":"\#(status)""#)
            }
            return text
        }
        _ = try await nodes.perform("lab", "a", .getOrCreate(input: nil))
        _ = try await description(once: "failed")
        let commands: [(Steering.Command, then: String)] = [
            (.recover, "waiting"), (.pause(reason: ""), "paused"), (.resume, "waiting"),
            (.rewind(to: "mail"), "waiting"), (.restart(), "waiting"),
            (.cancel(rollback: true), "cancelled"),
        ]
        for (number, (command, status)) in commands.enumerated() {
            var steering = Steering(command)
            if steering.actorCommand.acceptsRepeats { steering.repeats = ["pay", "mail", "book"] }
            for _ in 0..<2 {
                let reply = try await nodes.perform("lab", "a", .steer(steering), as: .key("\(number)"))
                guard case .output(let output) = reply else { throw Oops("\(reply)") }
                #expect(SteeringOutcome(output)?.changed == true, "\(command)")
                _ = try await description(once: status)
                nodes.move(partition)
                let noted = try await description(once: status).split(separator: #""command":"#).count - 1
                #expect(noted == number + 1, "\(command)")
            }
        }
        #expect(log.names == ["paid", "mailed", "mailed", "mailed", "paid", "mailed", "unbooked"])
    }
}
#endif
