import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

/// A management command that runs no user code must not wake a hibernated actor.
@Suite struct CommandWithoutCodeTests {
    private static let sleeper: Depot.Script = { workflow, log in
        try await workflow.sleep("night", for: .seconds(3_600))
        try await workflow.step("morning") { log.record("morning") }
        return nil
    }

    @Test(
        "The actor stays asleep and keeps its timers",
        arguments: [
            Steering.Command.unschedule(name: "first"), .unschedule(name: "unknown"), .release, .recover,
            .resume, .rewind(to: "night", isPreview: true), .rewind(to: "unknown"), .readImage(piece: 0),
        ])
    func theActorStaysAsleepAndKeepsItsTimers(command: Steering.Command) async throws {
        try await inWarehouse(.hibernatedAtEveryWait, script: Self.sleeper) { node in
            _ = try await node.call("depot", "a", "plan", "\"first\"")
            _ = try await node.call("depot", "a", "plan", "\"second\"")
            try await node.waitFor("it hibernates") { try await !node.describe("depot", "a").isAwake }
            let before = try await node.describe("depot", "a")
            _ = try await node.manage("depot", "a", command)
            #expect(try await node.describe("depot", "a") == before)
            node.crash()
            #expect(try await node.describe("depot", "a") == before)
            node.clock.advance(by: .seconds(3_600))
            try await node.waitFor("the sleep ends") { !node.effects.names.isEmpty }
            node.clock.advance(by: .days(1))
            let expected = command == .unschedule(name: "first") ? "102" : "202"
            try await node.waitFor("the schedules fire") { try await node.count() == expected }
            #expect(node.effects.names == ["morning"])
        }
    }
}
