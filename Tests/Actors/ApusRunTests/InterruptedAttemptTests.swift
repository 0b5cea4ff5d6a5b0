import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Synchronization
import TestSupport
import Testing

@testable import WorkflowTrials

/// An actor whose step hangs in the first attempt, and whose action traps.
private struct HangingStepActor: DurableActor {
    struct Actions: Declarations {
        let trap = Action<Int, Int> { _, index in [Int]()[index] }
    }

    static let attempts = Mutex<[Int]>([])

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("work") {
            let number = StepAttempt.current?.number ?? 0
            Self.attempts.withLock { $0.append(number) }
            if number == 1 { try await Task.sleep(for: .seconds(3_600)) }
        }
    }
}

private struct HangingStepRegistry: Registry { let patient = HangingStepActor() }

/// W11 W13: after any interruption, the next attempt has a new number and consumes no retry.
@Suite("Interrupted attempts")
struct InterruptedAttemptTests {
    @Test("A trap in an action interrupts the running step, which then starts a new attempt")
    func trapInterruptsRunningStep() async throws {
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: HangingStepRegistry()), store: MemoryStore(),
            settings: HostSettings(shards: 1), logger: quietLogger()
        ) { _ in }
        let address = ActorAddress(kind: try ActorKind("patient"), key: try ActorKey(["a"]))
        func wait(for attempts: [Int]) async throws {
            try await waitUntil("attempts \(attempts)", within: .seconds(600)) {
                HangingStepActor.attempts.withLock { $0.count } >= attempts.count
            }
            #expect(HangingStepActor.attempts.withLock { $0 } == attempts)
        }
        _ = try await host.perform(ActorRequest(target: address, operation: .create(input: nil)))
        try await wait(for: [1])
        let trap = ActorRequest(target: address, operation: .action("trap", input: Payload("3")))
        await #expect(throws: ActorError.self) { try await host.perform(trap) }
        try await wait(for: [1, 2])
        try await host.stop()
    }

    @Test("A crash followed by a pause never reuses an attempt number")
    func pauseNeverReusesAttemptNumber() async throws {
        let seen = try await runLive { workflow, log in
            try await workflow.step("work") { log.record("work") }
        } _: { node in
            // Pause the run through a setting that takes effect at restart. A pause command would race with
            // the second attempt.
            node.configure { $0.pausedKinds = ["lab"] }
            node.effects.onEffect("work") { [weak node] in
                if node?.effects.entries.count == 1 { node?.crash() }
            }
            try await node.create()
            try await node.waitFor("the pause") { try await node.describe("lab", "a").status == "paused" }
            _ = try await node.manage("lab", "a", .resume)
            return [try await node.settledStatus()] + node.effects.entries.map { "\($0.attempt)" }
        }
        #expect(seen == ["completed", "1", "2"])
    }

    @Test("A crash and a pause during the second attempt each advance the attempt number")
    func crashAndPauseAdvanceAttemptNumber() async throws {
        let seen = try await runLive { workflow, log in
            try await workflow.step("work", timeout: nil) {
                log.record("work")
                if StepAttempt.current?.number == 2 { try await Task.sleep(for: .seconds(3_600)) }
            }
        } _: { node in
            node.effects.onEffect("work") { [weak node] in
                if node?.effects.entries.count == 1 { node?.crash() }
            }
            try await node.create()
            try await node.waitFor("its second attempt") { node.effects.entries.count == 2 }
            _ = try await node.manage("lab", "a", .pause(reason: ""))
            _ = try await node.manage("lab", "a", .resume)
            return [try await node.settledStatus()] + node.effects.entries.map { "\($0.attempt)" }
        }
        #expect(seen == ["completed", "1", "2", "3"])
    }

    @Test("A crash during a step does not count as an attempt of a later compensation")
    func crashDoesNotCountAgainstCompensation() async throws {
        let seen = try await runLive { workflow, log in
            try await workflow.reversible("reserve", input: NoInput()) { _, _ in
            } rollback: { _, _ in
                log.record("release")
            }
            try await workflow.step("pay", timeout: nil) {
                log.record("pay")
                if log.entries.count > 1 { try await Task.sleep(for: .seconds(3_600)) }
            }
        } _: { node in
            node.effects.onEffect("pay") { [weak node] in
                if node?.effects.entries.count == 1 { node?.crash() }
            }
            try await node.create()
            try await node.waitFor("its first attempt") { !node.effects.entries.isEmpty }
            _ = try await node.manage("lab", "a", .cancel(rollback: true))
            return [try await node.settledStatus()]
                + node.effects.entries.filter { $0.name == "release" }.map { "\($0.attempt)" }
        }
        #expect(seen == ["cancelled", "1"])
    }
}
