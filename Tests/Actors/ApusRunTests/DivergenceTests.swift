import Apus
import ApusExecutor
import ApusRuntime
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Code that diverges from its history")
struct DivergenceTests {
    struct Change: Sendable, CustomTestStringConvertible {
        var name: String
        var code: LabActor.Script
        /// Substrings that the stall reason must contain.
        var expectedPhrases: [String]
        var testDescription: String { name }
    }

    static let original: LabActor.Script = { workflow, log in
        try await workflow.step("first") { log.record("first") }
        try await workflow.step("second") { log.record("second") }
        _ = try await workflow.next("wait", from: \.jobs)
        try await workflow.step("third") { log.record("third") }
    }

    static let changes: [Change] = [
        Change(
            name: "another kind",
            code: { workflow, log in
                try await workflow.step("first") { log.record("first") }
                try await workflow.turn("second") { $0.state.count = 99 }
                log.record("beyond")
            }, expectedPhrases: [#""second""#, "history has a step", "asks for a turn"]),
        Change(
            name: "a renamed step",
            code: { workflow, log in
                try await workflow.step("first") { log.record("first") }
                try await workflow.step("deux") { log.record("beyond") }
                _ = try await workflow.next("wait", from: \.jobs)
            }, expectedPhrases: [#""deux""#, "new step", "step second"]),
        Change(
            name: "a removed step",
            code: { workflow, log in
                try await workflow.step("first") { log.record("first") }
                _ = try await workflow.next("wait", from: \.jobs)
                try await workflow.step("third") { log.record("beyond") }
            }, expectedPhrases: [#""wait""#, "new wait", "step second"]),
        Change(
            name: "an inserted step",
            code: { workflow, log in
                try await workflow.step("first") { log.record("first") }
                try await workflow.step("between") { log.record("beyond") }
                try await workflow.step("second") { log.record("second") }
                _ = try await workflow.next("wait", from: \.jobs)
            }, expectedPhrases: [#""between""#, "new step", "step second"]),
        Change(
            name: "a name that is used twice",
            code: { workflow, log in
                try await workflow.step("first") { log.record("first") }
                try await workflow.step("first") { log.record("beyond") }
            }, expectedPhrases: [#""first""#, "twice"]),
        Change(
            name: "an end before its time",
            code: { workflow, log in try await workflow.step("first") { log.record("first") } },
            expectedPhrases: ["the run", "also has", "step second"]),
        Change(
            name: "an error before its time",
            code: { workflow, log in
                try await workflow.step("first") { log.record("first") }
                throw Oops("new opinion")
            }, expectedPhrases: ["the run", "also has", "step second"]),
    ]

    @Test(
        "W7: a divergence stalls the run but not its actions, and fixed code resumes it",
        arguments: TestTier.choose(quick: Array(changes.prefix(3)), system: changes)
    )
    func divergenceAtRootStallsRun(change: Change) async throws {
        try await check(change, Self.original, fixed: Self.original)
    }

    static func wrappedInLoop(_ body: @escaping LabActor.Script) -> LabActor.Script {
        { workflow, log in
            _ = try await workflow.step("before") { 1 }
            _ = try await workflow.loop("rounds", state: 0) { loop, round in
                if round == 0 {
                    _ = try await loop.step("early") { 2 }
                } else {
                    try await body(&loop, log)
                }
                round += 1
                return round == 2 ? .done(EmptyResult()) : .again
            }
        }
    }

    #if SYSTEM_TIER
    @Test("W7: a divergence inside a loop iteration stalls the run", .systemTier, arguments: changes)
    func divergenceInLoopStallsRun(change: Change) async throws {
        let expectedPhrases = change.expectedPhrases.map {
            switch $0 {
            case "the run": #""rounds/#1""#
            default: $0.hasPrefix("\"") ? "rounds/#1/" + $0.dropFirst() : $0
            }
        }
        let changed = Change(
            name: change.name, code: Self.wrappedInLoop(change.code), expectedPhrases: expectedPhrases)
        // The change that throws an error exits the loop. Its divergence is detected only at the end of the
        // run, so it has a different message.
        let error = change.name == "an error before its time"
        try await check(
            error
                ? Change(name: change.name, code: changed.code, expectedPhrases: ["also has", "second"])
                : changed,
            Self.wrappedInLoop(Self.original), fixed: Self.wrappedInLoop(Self.original))
    }
    #endif

    @Test("W7: a duplicate operation name stalls a run on its first execution")
    func duplicateNameStallsFirstExecution() async throws {
        let reason =
            #"the name "one" is used twice in its scope: first for a step, then for a step after "two"; "#
            + "give each operation a unique name"
        try await withoutCrashes(expecting: ["stalled", reason, "one"]) { workflow, log in
            try await workflow.step("one") { log.record("one") }
            try await workflow.sleep("two", for: .zero)
            try await workflow.step("one") { log.record("again") }
        } _: { node in
            try await node.create()
            let found = try await node.settle("lab", "a")
            return [found.status, found.reason] + node.effects.distinctNames
        }
    }

    private static func worker(_ step: String) -> LabActor.Script {
        { workflow, log in
            try await workflow.loop("jobs") { loop in
                let job = try await loop.next("take", from: \.jobs)
                try await loop.step(step) { log.record(step + job.body) }
            }
        }
    }

    @Test("W7 W40: a loop's body may change while the run waits in a new iteration, even after a crash")
    func loopBodyMayChangeBetweenIterations() async throws {
        let seen = try await runLive(Self.worker("old")) { node in
            try await node.create()
            try await node.send("lab", "a", "jobs", #""1""#)
            _ = try await node.settledStatus()
            node.clock.advance(by: .seconds(1))
            _ = try await node.call("lab", "a", "count")
            try node.deploy(Lab(node.effects, Self.worker("new")))
            try await node.send("lab", "a", "jobs", #""2""#)
            return [try await node.settledStatus()] + node.effects.distinctNames
        }
        #expect(seen == ["waiting", "old1", "new2"])
    }

    private func check(
        _ change: Change, _ original: @escaping LabActor.Script, fixed: LabActor.Script
    ) async throws {
        try await inAllModes(
            expecting: [
                "waiting", "1", "stalled", "2", "3", "stalled true", "completed", "first", "second", "third",
            ],
            original
        ) { node in
            var seen: [String] = []
            try await node.create()
            seen.append(try await node.settledStatus())
            try node.deploy(Lab(node.effects, change.code))
            seen.append(try await node.call("lab", "a", "add", "1"))
            let parked = try await node.settle("lab", "a")
            seen.append(parked.status)
            for piece in change.expectedPhrases where !parked.reason.contains(piece) {
                seen.append("no \(piece) in \(parked.reason)")
            }
            // The run stays stalled across a week, further actions and a restart.
            node.clock.advance(by: .days(7))
            seen.append(try await node.call("lab", "a", "add", "1"))
            node.crash()
            seen.append(try await node.call("lab", "a", "add", "1"))
            let still = try await node.settle("lab", "a")
            seen.append("\(still.status) \(still.reason == parked.reason)")
            try node.deploy(Lab(node.effects, original))
            try await node.send("lab", "a", "jobs", #""go""#)
            _ = try await node.settledStatus()
            seen.append(try await node.settledStatus())
            return seen + node.effects.distinctNames
        }
    }
}

struct EmptyResult: Codable, Sendable {}
