#if SYSTEM_TIER
import Apus
import ApusProtocol
import ApusRuntime
import TestTiers
import Testing

@testable import WorkflowTrials

/// Tests that work that became due while the node was down runs after the restart, earliest first.
@Suite("Downtime", .systemTier)
struct DowntimeTests {
    @Test("W42: the earlier sleep wins a race, even if its branch has further operations")
    func earlierSleepWins() async throws {
        try await withoutCrashes(expecting: #"["early"]"#) { workflow, _ in
            let winner = try await workflow.race(
                "first",
                Branch("late") { branch -> String in
                    try await branch.sleep("two", for: .hours(2))
                    return "late"
                },
                Branch("early") { branch -> String in
                    try await branch.sleep("one", for: .hours(1))
                    try await branch.turn("count") { $0.state.count += 1 }
                    return "early"
                })
            try await workflow.turn("note") { $0.state.notes.append(winner) }
        } _: { node -> String in
            try await node.create()
            try await node.waitFor("both sleep") { try await node.history("lab", "a").contains("early/one") }
            try await node.restart(after: .hours(3))
            try await node.waitFor("the run ends") { try await node.settledStatus() == "completed" }
            return try await node.notes()
        }
    }

    @Test("A timeout and a delayed message keep their order", arguments: [5, 20])
    func timeoutAndMessageKeepOrder(delay: Int) async throws {
        try await withoutCrashes(expecting: (delay < 10 ? #"["job"]"# : #"["timeout"]"#)) { workflow, _ in
            let job = try await workflow.next("job", from: \.jobs, within: .seconds(10))?.body
            try await workflow.turn("note") { $0.state.notes.append(job ?? "timeout") }
        } _: { node -> String in
            _ = try await node.call("lab", "a", "postWith", #"{"body":"job","delay":\#(delay),"priority":0}"#)
            try await node.waitFor("the run waits") { try await node.settledStatus() == "waiting" }
            try await node.restart(after: .hours(1))
            try await node.waitFor("the run ends") { try await node.settledStatus() == "completed" }
            return try await node.notes()
        }
    }

    struct Clock: DurableActor {
        typealias Input = Int
        struct State: DurableState {
            var notes: [String] = []
            var wakes = 0
        }
        struct Actions: Declarations {
            let note = Action<String, NoOutput> { (turn, text) -> Void in turn.state.notes.append(text) }
            let tick = Action<Int, NoOutput> { (turn, _) -> Void in turn.state.notes.append("tick") }
        }

        func onWake(_ turn: inout Turn<Self>) {
            turn.state.wakes += 1
            let wakes = turn.state.wakes
            guard turn.key.parts == ["wakes"] else { return }
            turn.schedule(after: .hours(1), named: "cleanup") { $0.note("cleanup") }
            turn.schedule(every: .hours(2)) { $0.tick(wakes) }
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            guard let hours = try workflow.input else { return }
            try await workflow.turn("plan") { _ = $0.schedule(after: .hours(2)) { $0.note("schedule") } }
            try await workflow.sleep("rest", for: .hours(hours))
            try await workflow.turn("note") { $0.state.notes.append("sleep") }
        }
    }

    struct Clocks: Registry { let clock = Clock() }

    @Test("A50: a schedule and a sleep keep their order", arguments: [1, 3])
    func scheduleAndSleepKeepOrder(hours: Int) async throws {
        let state = try await WorkflowHarness { _ in Clocks() }.run(.live) { node -> String in
            try await node.create("clock", "a", input: "\(hours)")
            try await node.waitFor("the run sleeps") {
                try await node.describe("clock", "a").status == "sleeping"
            }
            try await node.restart(after: .hours(4))
            try await node.waitFor("both have happened") {
                let state = try await node.describe("clock", "a").state
                return state.contains("sleep") && state.contains("schedule")
            }
            return try await node.describe("clock", "a").state
        }.observation
        #expect(state.contains(hours < 2 ? #"["sleep","schedule"]"# : #"["schedule","sleep"]"#))
    }

    @Test("A50: a due schedule fires although onWake declares it again")
    func redeclaredScheduleStillFires() async throws {
        let state = try await WorkflowHarness { _ in Clocks() }.run(.live) { node -> String in
            try await node.create("clock", "wakes")
            try await node.restart(after: .hours(3))
            try await node.waitFor("the tick") {
                try await node.describe("clock", "wakes").state.contains("tick")
            }
            return try await node.describe("clock", "wakes").state
        }.observation
        #expect(state.contains(#"["cleanup","tick"]"#))
    }

    @Test("W40: a run that was seen waiting in a new iteration accepts new code after a crash")
    func newIterationAcceptsNewCode() async throws {
        func worker(_ turn: String) -> LabActor.Script {
            { workflow, _ in
                try await workflow.loop("jobs") { loop in
                    _ = try await loop.next("job", from: \.jobs)
                    try await loop.turn(turn) { $0.state.notes.append(turn) }
                }
            }
        }
        let next = worker("new")
        let notes = try await runLive(worker("old")) { node -> String in
            try await node.send("lab", "a", "jobs", "\"one\"")
            try await node.waitFor("the first job") { try await node.notes() != "[]" }
            #expect(try await node.settledStatus() == "waiting")
            try node.deploy(Lab(node.effects, next))
            try await node.send("lab", "a", "jobs", "\"two\"")
            try await node.waitFor("the second job") {
                try await node.settledStatus() == "stalled" ? true : try await node.notes().contains("new")
            }
            return try await node.notes()
        }
        #expect(notes == #"["old","new"]"#)
    }
}
#endif
