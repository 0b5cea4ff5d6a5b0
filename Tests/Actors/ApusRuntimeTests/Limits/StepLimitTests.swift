import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite struct StepLimitTests {
    private let service = SlowService()

    /// A workflow with one step that calls the service under a concurrency limit of 1.
    private var oneCallScript: LabActor.Script {
        { [service] workflow, _ in
            try await workflow.step("call", limit: .concurrency("api", 1), timeout: nil) {
                try await service.call()
            }
        }
    }

    @Test("Waiting runs hibernate and start in order of arrival")
    func waitingRunsHibernateAndStartInOrderOfArrival() async throws {
        try await runLive(oneCallScript) { node in
            try await node.createInOrder("a", "d", "b", "c")
            try await node.hibernate("c")
            let waiting = try await node.describe("lab", "c")
            #expect(waiting.status == "waiting")
            #expect(waiting.waitingFor == #"a slot of limit "api" for step "call""#)
            service.finish("a")
            try await node.expectQueue("d | b c")
            service.finish()
            try await node.expect("c", "completed")
            #expect(service.calls == ["a", "d", "b", "c"])
            try await node.waitFor("nothing is stored") { node.storedLimitItems == 0 }
            return true
        }
    }

    @Test("The wait does not count toward the timeout or the only attempt")
    func theWaitDoesNotCountTowardTheTimeoutOrTheOnlyAttempt() async throws {
        try await runLive { workflow, log in
            try await workflow.step(
                "call", limit: .concurrency("api", 1), retry: .never, timeout: .seconds(5)
            ) {
                log.record("called")
            }
        } _: { node in
            try await node.override(#"{"concurrency":0}"#)
            try await node.createInOrder("a")
            node.clock.advance(by: .hours(1))
            node.crash()
            try await node.expectQueue("| a")
            try await node.override("null")
            try await node.expect("a", "completed")
            #expect(node.effects.entries.map(\.attempt) == [1])
            return true
        }
    }

    enum Ending: CaseIterable { case cancel, rollBack, pause, park, destroy }

    @Test("Commands free slots and queue positions", arguments: Ending.allCases, [false, true])
    func commandsFreeSlotsAndQueuePositions(ending: Ending, isHibernated: Bool) async throws {
        try await runLive(oneCallScript) { node in
            try await node.createInOrder("a", "b", "c")
            if isHibernated { try await node.hibernate("b") }
            for (key, queue) in [("b", "a | c"), ("a", "c |")] {
                switch ending {
                case .cancel: _ = try await node.manage("lab", key, .cancel(rollback: false))
                case .rollBack: _ = try await node.manage("lab", key, .cancel(rollback: true))
                case .pause: _ = try await node.manage("lab", key, .pause(reason: ""))
                case .park: _ = try await node.manage("lab", key, .park(reason: ""))
                case .destroy: _ = try await node.perform("lab", key, .destroy)
                }
                try await node.expectQueue(queue)
            }
            service.finish()
            if ending == .pause || ending == .park {
                _ = try await node.manage("lab", "b", ending == .pause ? .resume : .release)
                try await node.expect("b", "completed")
            }
            try await node.waitFor("nothing is stored") { node.storedLimitItems == 0 }
            return true
        }
    }

    @Test("A quarantine frees slots, queue positions and the node's capacity")
    func quarantineReleasesLimits() async throws {
        try await runLive(oneCallScript) { node in
            node.configure { $0.runningStepsMax = 1 }
            node.crash()
            try await node.createInOrder("a", "b", "c")
            try await node.waitFor("a has started") { service.calls == ["a"] }
            for (key, queue) in [("b", "a | c"), ("a", "c |")] {
                await node.host.quarantine(try #require(ActorAddress(path: "lab/\(key)")), "a turn trapped")
                try await node.expect(key, "quarantined")
                try await node.expectQueue(queue)
            }
            // "c" must start although the step of "a" is still running. Quarantine does not cancel user code.
            try await node.waitFor("c has started") { service.calls == ["a", "c"] }
            service.finish()
            for key in ["a", "b"] {
                #expect(try await node.manage("lab", key, .recover) == "done")
                try await node.expect(key, "completed")
            }
            try await node.waitFor("nothing is stored") { node.storedLimitItems == 0 }
            return true
        }
    }

    @Test("A step that crashes every process is quarantined without its slot")
    func aStepThatCrashesEveryProcessIsQuarantinedWithoutItsSlot() async throws {
        try await runLive { workflow, log in
            try await workflow.step("call", limit: .concurrency("api", 1)) { log.record("crash") }
        } _: { node in
            node.effects.onEffect("crash") { [weak node] in node?.crash() }
            try await node.create("a")
            try await node.expect("a", "stalled")
            #expect(try await node.describe("lab", "a").reason.contains("quarantined"))
            #expect(node.effects.entries.count == 10)
            try await node.waitFor("nothing is stored") { node.storedLimitItems == 0 }
            return true
        }
    }

    @Test("A step that is compensated on failure waits for its limit")
    func aStepThatIsCompensatedOnFailureWaitsForItsLimit() async throws {
        try await runLive { workflow, log in
            _ = try await workflow.reversible("call", input: NoInput(), limit: .concurrency("api", 1)) {
                _, _ in
                log.record("called")
                return 7
            } rollback: { _, _ in
            }
        } _: { node in
            try await node.override(#"{"concurrency":0}"#)
            try await node.createInOrder("a")
            #expect(node.effects.entries.isEmpty)
            try await node.override("null")
            try await node.expect("a", "completed")
            #expect(node.effects.names == ["called"])
            return true
        }
    }

    @Test("A restart frees slots and keeps queue positions", arguments: [false, true])
    func restartFreesSlotsAndKeepsQueuePositions(isGraceful: Bool) async throws {
        try await runLive(oneCallScript) { node in
            try await node.createInOrder("a", "b", "c")
            try await node.waitFor("a has started") { service.calls == ["a"] }
            if isGraceful { try await node.restart() } else { node.crash() }
            try await node.expectQueue("b | c a")
            service.finish()
            try await node.expect("a", "completed")
            #expect(service.calls == ["a", "b", "c", "a"])
            return true
        }
    }

    @Test("A crash never leaks a slot or leaves a run waiting forever")
    func noCrashLeaksASlotOrStrandsARun() async throws {
        try await inAllModes(expecting: "completed completed |") { workflow, log in
            try await workflow.step("call", limit: .concurrency("api", 1)) { log.record("called") }
        } _: { node in
            for key in ["a", "b"] { try await node.create(key) }
            for key in ["a", "b"] { try await node.expect(key, "completed") }
            try await node.expectQueue("|")
            return
                """
                \(try await node.settledStatus("a")) \
                \(try await node.settledStatus("b")) \(try await node.queue())
                """
        }
    }

    @Test("The loser of a race leaves the queue")
    func theLoserOfARaceLeavesTheQueue() async throws {
        try await runLive { workflow, log in
            _ = try await workflow.run("work", until: \.jobs) { work in
                try await work.step("call", limit: .concurrency("api", 1)) { log.record("called") }
            }
            _ = try await workflow.next("stay", from: \.numbers)
        } _: { node in
            try await node.override(#"{"concurrency":0}"#)
            try await node.createInOrder("a", "b")
            try await node.hibernate("a")
            try await node.send("lab", "a", "jobs", #""stop""#)
            try await node.expectQueue("| b")
            #expect(node.effects.entries.isEmpty)
            return true
        }
    }

    @Test("A timeout frees the slot for the retry delay")
    func aTimeoutFreesTheSlotForTheRetryDelay() async throws {
        try await runLive { [service] workflow, _ in
            let retry = RetryPolicy(initial: .hours(1), cap: .hours(1), retryOnTimeout: true)
            try await workflow.step("call", limit: .concurrency("api", 1), retry: retry, timeout: .seconds(5))
            {
                try await service.call()
            }
        } _: { node in
            try await node.createInOrder("a", "b")
            try await node.waitFor("a has started") { service.calls == ["a"] }
            node.clock.advance(by: .seconds(5))
            try await node.expectQueue("b |")
            try await node.expect("a", "retrying")
            return true
        }
    }

    @Test("One RetryAfter error delays all steps")
    func oneRetryAfterHoldsBackAllSteps() async throws {
        try await runLive { workflow, log in
            let isFirst = workflow.key.parts == ["a"]
            try await workflow.step("call", limit: .concurrency("api", 5), retry: .never) {
                if isFirst { throw RetryAfter(.seconds(30)) }
                log.record("called")
            }
        } _: { node in
            try await node.create("a")
            try await node.expect("a", "failed")
            try await node.expectQueue("|")
            try await node.createInOrder("b")
            node.clock.advance(by: .seconds(20))
            try await node.hibernate("b")
            #expect(try await node.queue() == "| b")
            node.clock.advance(by: .seconds(10))
            try await node.expect("b", "completed")
            return true
        }
    }

    @Test("A rate limit survives a crash and then forgets its key")
    func aRateLimitSurvivesACrashAndThenForgetsItsKey() async throws {
        try await runLive { workflow, log in
            try await workflow.step("call", limit: .rate("api", 10, per: .minutes(1), cost: 6)) {
                log.record("called")
            }
        } _: { node in
            try await node.create("a")
            try await node.expect("a", "completed")
            node.crash()
            try await node.createInOrder("b")
            try await node.expectQueue("| b")
            node.clock.advance(by: .minutes(1))
            try await node.expect("b", "completed")
            node.clock.advance(by: .minutes(1))
            try await node.waitFor("nothing is stored") { node.storedLimitItems == 0 }
            return true
        }
    }

    @Test("A compensation waits for the limit of its step")
    func aCompensationWaitsForTheLimitOfItsStep() async throws {
        try await runLive { workflow, log in
            try await workflow.reversible("call", input: NoInput(), limit: .concurrency("api", 1)) { _, _ in
            } rollback: { _, _ in
                log.record("undone")
            }
            _ = try await workflow.next("stay", from: \.jobs)
        } _: { node in
            try await node.create("a")
            try await node.waitFor("a waits") {
                try await node.describe("lab", "a").waitingFor.contains("jobs")
            }
            try await node.expectQueue("|")
            try await node.override(#"{"concurrency":0}"#)
            _ = try await node.manage("lab", "a", .cancel(rollback: true))
            try await node.expectQueue("| a")
            try await node.hibernate("a")
            try await node.override("null")
            try await node.expect("a", "cancelled")
            #expect(node.effects.names == ["undone"])
            return true
        }
    }

    private struct ShortLived: Registry {
        struct Job: DurableActor {
            let retention = RetentionPolicy(idle: .hours(1))
            struct Queues: Declarations { let start = Queue<Int>() }

            func run(_ workflow: inout Workflow<Self>) async throws {
                if workflow.key.parts == ["idle"] { _ = try await workflow.next("wait", from: \.start) }
                try await workflow.step("call", limit: .concurrency("api", 1)) {}
            }
        }
        let lab = Job()
    }

    @Test("A queued run does not expire as idle")
    func aQueuedRunDoesNotExpireAsIdle() async throws {
        _ = try await WorkflowHarness { _ in ShortLived() }.run(.hibernatedAtEveryWait) { node in
            try await node.override(#"{"concurrency":0}"#)
            try await node.createInOrder("a")
            try await node.hibernate("a")
            node.clock.advance(by: .hours(1))
            try await node.create("lab", "idle")
            try await node.waitFor("the idle run expires") {
                node.clock.advance(by: .minutes(1))
                return try await node.errorCode("lab", "idle", .describe) != nil
            }
            #expect(try await node.describe("lab", "a").status == "waiting")
            return true
        }
    }

    private struct OtherProgram: Registry {
        struct Other: DurableActor {}
        let other = Other()
    }

    @Test("New code that lacks the step frees its slot", arguments: [false, true])
    func newCodeThatLacksTheStepFreesItsSlot(lacksKind: Bool) async throws {
        try await runLive(oneCallScript) { node in
            try await node.override(#"{"concurrency":0}"#)
            try await node.createInOrder("a", "b")
            let waiting = Lab(node.effects) { workflow, _ in _ = try await workflow.next("stay", from: \.jobs)
            }
            if lacksKind { try node.deploy(OtherProgram()) } else { try node.deploy(waiting) }
            try await node.override("null")
            try await node.expectQueue("|")
            guard lacksKind else { return true }
            service.finish()
            try node.deploy(Lab(node.effects, oneCallScript))
            for key in ["a", "b"] { try await node.expect(key, "completed") }
            return true
        }
    }

    @Test(
        "An invalid limit fails the step",
        arguments: [
            (StepLimit.concurrency("", 1), "0 bytes"),
            (.concurrency(String(repeating: "é", count: 65), 1), "130 bytes"),
            (.concurrency("api", 0), "concurrency is 0"), (.rate("api", 5, per: .zero), "period"),
            (.rate("api", 5, per: .seconds(1), cost: -1), "cost is -1"),
        ])
    func anInvalidLimitFailsTheStep(limit: StepLimit, reason: String) async throws {
        try await runLive { workflow, log in
            try await workflow.step("call", limit: limit) { log.record("called") }
        } _: { node in
            try await node.create("a")
            try await node.expect("a", "failed")
            #expect(try await node.describe("lab", "a").failure.contains(reason))
            #expect(node.effects.entries.isEmpty)
            return true
        }
    }

    @Test(
        "A deploy applies a changed or removed limit to hibernated runs",
        arguments: [
            nil, StepLimit.concurrency("api", 5), .concurrency("other", 1), .rate("api", 9, per: .days(300)),
        ])
    func deployAppliesChangedLimit(limit: StepLimit?) async throws {
        @Sendable func script(_ limit: StepLimit?) -> LabActor.Script {
            { workflow, _ in try await workflow.step("call", limit: limit) {} }
        }
        try await runLive(script(.rate("api", 1, per: .days(300)))) { node in
            try await node.create("a")
            try await node.expect("a", "completed")
            try await node.createInOrder("b", "c")
            for key in ["b", "c"] { try await node.hibernate(key) }
            try node.deploy(Lab(node.effects, script(limit)))
            try await node.waitFor("the queue is empty") {
                node.clock.advance(by: .milliseconds(100))
                return try await node.queue() == "|"
            }
            for key in ["b", "c"] { try await node.expect(key, "completed") }
            return true
        }
    }

    @Test("A full queue does not delay limits")
    func fullQueueDoesNotDelayLimits() async throws {
        try await runLive { workflow, _ in
            guard workflow.key.parts == ["a"] else { return try await workflow.sleep("nap", for: .days(9)) }
            try await workflow.turn("fill") {
                for _ in 0..<6 { $0.send("job", to: \.jobs, of: \Lab.lab, "e") }
            }
            for key in 0..<20 { try await workflow.step("call-\(key)", limit: .concurrency("\(key)", 1)) {} }
        } _: { node in
            node.configure { $0.queueBacklogBytesMax = 0 }
            node.crash()
            try await node.create("a")
            try await node.expect("a", "completed")
            return true
        }
    }

    @Test("A repeated command with an idempotency key does not undo a later reset")
    func retriedCommandDoesNotUndoReset() async throws {
        try await runLive(oneCallScript) { node in
            func set(_ count: Int) async throws -> String? {
                let body = Payload(#"{"concurrency":\#(count)}"#)
                return try await node.errorCode(
                    ActorAddress.limitKind, "api", .action("override", input: body), as: .key("k"))
            }
            #expect(try await set(0) == nil)
            try await node.override("null")
            node.crash()
            #expect(try await set(0) == nil)
            #expect(try await set(2)?.contains("reused") == true)
            try await node.createInOrder("a")
            #expect(try await node.queue() == "a |")
            return true
        }
    }
}
