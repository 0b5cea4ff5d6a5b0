import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

/// W81: operators can pause, resume and cancel runs.
@Suite("Pausing and cancelling runs")
struct PausingTests {
    private static let worker: LabActor.Script = { workflow, log in
        try await workflow.loop("jobs") { loop in
            let job = try await loop.next("take", from: \.jobs)
            try await loop.step("work") { log.record(job.body) }
        }
    }

    @Test("W81: a run stays paused across crashes until it is resumed, and its actor serves actions")
    func pauseSurvivesCrashes() async throws {
        let effects = try await inAllModes(
            expecting: [
                "waiting", "done", "nothing to do", "5", "paused true", "done", "waiting", "before: []",
                "nothing to do",
            ], Self.worker
        ) { node in
            try await node.create()
            var seen = [try await node.settledStatus()]
            seen.append(try await node.manage("lab", "a", .pause(reason: "a new price list")))
            seen.append(try await node.manage("lab", "a", .pause(reason: "")))
            try await node.send("lab", "a", "jobs", #""one""#)
            node.clock.advance(by: .days(2))
            seen.append(try await node.call("lab", "a", "add", "5"))
            node.crash()
            let told = try await node.settle("lab", "a")
            seen.append("\(told.status) \(told.reason.contains("a new price list"))")
            let before = node.effects.distinctNames
            seen.append(try await node.manage("lab", "a", .resume))
            seen.append(try await node.settledStatus())
            return seen + ["before: \(before)", try await node.manage("lab", "a", .resume)]
        }
        #expect(Set(effects.map(\.name)) == ["one"])
    }

    @Test("W81: a node started with --pause pauses both existing and new runs of that kind")
    func pauseFlagPausesAllRuns() async throws {
        try await withoutCrashes(
            expecting: [
                "waiting", "paused", "paused", "5", "done", "waiting", "paused", "before: []", "waiting",
                "paused", "after: [\"one\"]",
            ], Self.worker
        ) { node in
            try await node.create()
            var seen = [try await node.settledStatus()]
            try node.deploy(Lab(node.effects, Self.worker), pausing: ["lab"])
            try await node.send("lab", "a", "jobs", #""one""#)
            try await node.create("b")
            seen += [
                try await node.settledStatus(), try await node.settledStatus("b"),
                try await node.call("lab", "a", "add", "5"),
            ]
            let before = node.effects.distinctNames
            seen.append(try await node.manage("lab", "a", .resume))
            seen += [try await node.settledStatus(), try await node.settledStatus("b"), "before: \(before)"]
            try node.deploy(Lab(node.effects, Self.worker))
            seen += [try await node.settledStatus(), try await node.settledStatus("b")]
            return seen + ["after: \(node.effects.distinctNames)"]
        }
    }

    @Test("W81: a sleep that expires during a pause ends as soon as the run resumes")
    func expiredSleepEndsOnResume() async throws {
        let effects = try await inAllModes(expecting: ["done", "paused", "paused", "done", "completed"]) {
            workflow, log in
            try await workflow.sleep("a-day", for: .hours(24))
            try await workflow.step("after") { log.record("after") }
        } _: { node in
            try await node.create()
            var seen = [try await node.manage("lab", "a", .pause(reason: ""))]
            node.clock.advance(by: .hours(23))
            seen.append(try await node.settledStatus())
            node.clock.advance(by: .hours(2))
            seen.append(try await node.settledStatus())
            seen.append(try await node.manage("lab", "a", .resume))
            return seen + [try await node.settledStatus()]
        }
        #expect(Set(effects.map(\.name)) == ["after"])
    }

    @Test("W81: cancelling a run keeps its actor's state", arguments: [false, true])
    func cancellationKeepsState(isPaused: Bool) async throws {
        let effects = try await inAllModes(expecting: [
            "waiting", "done", "nothing to do", "cancelled", "7", "nothing to do",
        ]) { workflow, log in
            try await workflow.reversible("reserve", input: NoInput()) { _, _ in
                log.record("reserve")
            } rollback: { _, _ in
                log.record("undo")
            }
            try await workflow.turn("count") { $0.state.count = 7 }
            _ = try await workflow.next("wait", from: \.jobs)
            log.record("beyond")
        } _: { node in
            try await node.create()
            var seen = [try await node.settledStatus()]
            if isPaused { _ = try await node.manage("lab", "a", .pause(reason: "")) }
            seen.append(try await node.manage("lab", "a", .cancel(rollback: false)))
            seen.append(try await node.manage("lab", "a", .cancel(rollback: true)))
            seen.append(try await node.settledStatus())
            seen.append(try await node.call("lab", "a", "count"))
            return seen + [try await node.manage("lab", "a", .recover)]
        }
        #expect(Set(effects.map(\.name)) == ["reserve"])
    }

    @Test(
        "W50 W81: a cancellation with rollback compensates steps in reverse order",
        arguments: [false, true])
    func cancellationCompensatesInReverse(isPaused: Bool) async throws {
        let effects = try await inAllModes(expecting: ["done", "cancelled"]) { workflow, log in
            for name in ["flight", "hotel"] {
                try await workflow.reversible(name, input: NoInput()) { _, _ in
                    log.record(name)
                } rollback: { _, _ in
                    log.record("no " + name)
                }
            }
            _ = try await workflow.next("wait", from: \.jobs)
        } _: { node in
            try await node.create()
            _ = try await node.settledStatus()
            if isPaused { _ = try await node.manage("lab", "a", .pause(reason: "")) }
            let done = try await node.manage("lab", "a", .cancel(rollback: true))
            return [done, try await node.settledStatus()]
        }
        var names: [String] = []
        for entry in effects where !names.contains(entry.name) { names.append(entry.name) }
        #expect(names == ["flight", "hotel", "no hotel", "no flight"])
    }

    @Test("W45 W81: a cancellation immediately throws from the run's current wait")
    func cancellationThrowsFromWait() async throws {
        let names = try await runLive { workflow, log in
            do {
                try await workflow.sleep("a-day", for: .hours(24))
            } catch {
                log.record("heard")
                throw error
            }
        } _: { node in
            try await node.create()
            _ = try await node.manage("lab", "a", .cancel(rollback: false))
            try await node.waitFor("the code has heard") { !node.effects.entries.isEmpty }
            return node.effects.entries.map(\.name) + [try await node.settledStatus()]
        }
        #expect(names == ["heard", "cancelled"])
    }

    @Test("W45 W81: a run that catches the pause error and retries can still be resumed")
    func runThatCatchesPauseCanResume() async throws {
        let seen = try await runLive { workflow, _ in
            try await workflow.loop("for-ever") { loop in
                while true {
                    do {
                        let job = try await loop.next("job", from: \.jobs)
                        return try await loop.turn("note") { $0.state.notes.append(job.body) }
                    } catch { try? await loop.sleep("pause", for: .seconds(1)) }
                }
            }
        } _: { node in
            try await node.create()
            var seen: [String] = []
            for round in 0..<3 {
                seen.append(try await node.manage("lab", "a", .pause(reason: "")))
                seen.append(try await node.manage("lab", "a", .resume))
                try await node.send("lab", "a", "jobs", "\"\(round)\"")
                try await node.waitFor("the job is done") {
                    try await node.notes().contains("\"\(round)\"")
                }
            }
            return seen + [try await node.notes()]
        }
        #expect(seen == [String](repeating: "done", count: 6) + [#"["0","1","2"]"#])
    }

    @Test("W34 W81: a cancelled run's uncompleted messages move to the dead-letter queue")
    func cancellationDeadLettersMessages() async throws {
        try await inAllModes(expecting: ["done", "1"]) { workflow, _ in
            try await workflow.loop("tasks") { loop in
                _ = try await loop.next("take", from: \.tasks)
                try await loop.sleep("a-day", for: .hours(24))
            }
        } _: { node in
            try await node.create()
            try await node.send("lab", "a", "tasks", #""wash""#)
            try await node.waitFor("the task is taken") {
                try await node.describe("lab", "a").status == "sleeping"
            }
            let done = try await node.manage("lab", "a", .cancel(rollback: false))
            return [done, try await node.queuedCount("lab", "a")]
        }
    }

    @Test("W81: a pause is rejected while a step that forbids retries is running")
    func pauseIsRejectedDuringUnretryableStep() async throws {
        let service = SlowService()
        let seen = try await runLive { workflow, _ in
            try await workflow.step("charge", retry: .never, timeout: nil) { try await service.call() }
            _ = try await workflow.next("wait", from: \.jobs)
        } _: { node in
            try await node.create()
            try await node.waitFor("the step has begun") { !service.calls.isEmpty }
            let refused = try await node.errorCode("lab", "a", .steer(Steering(.pause(reason: ""))))
            service.finish()
            let end = try await node.settledStatus()
            return [refused ?? "", end, try await node.manage("lab", "a", .pause(reason: ""))]
        }
        #expect(seen == ["actor.not_pausable", "waiting", "done"])
    }
}
