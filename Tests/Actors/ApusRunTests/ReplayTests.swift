import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Foundation
import Testing

@testable import WorkflowTrials

@Suite("Records and replay")
struct ReplayTests {
    @Test("W1: an operation name must be unique only within its scope")
    func namesAreUniquePerScope() async throws {
        try await inAllModes(expecting: ["completed", #"["root","inner 1","outer","inner 1","outer"]"#]) {
            workflow, log in
            let first = try await workflow.step("same") { () -> String in
                log.record("root")
                return "root"
            }
            let all = try await workflow.loop("outer", state: [first]) { outer, all in
                let inner = try await outer.loop("same", state: 0) { inner, count in
                    let text = try await inner.step("same") { [count] in "inner \(count)" }
                    count += 1
                    return count == 2 ? .done(text) : .again
                }
                all.append(inner)
                all.append(try await outer.step("step") { "outer" })
                return all.count == 5 ? .done(all) : .again
            }
            try await workflow.turn("note") { $0.state.notes = all }
        } _: { node in
            try await node.create()
            return [try await node.settledStatus(), try await node.notes()]
        }
    }

    @Test("W2 W3 W5: a replay returns recorded results, including nil, without running steps")
    func replayReturnsRecordedResults() async throws {
        let (seen, effects) = try await labHarness { workflow, log in
            let number: Int? = try await workflow.step("number") {
                log.record("number")
                return 7
            }
            let nothing: Int? = try await workflow.step("nothing") {
                log.record("nothing")
                return nil
            }
            try await workflow.step("void") { log.record("void") }
            let list = try await workflow.step("list") {
                log.record("list")
                return ["a", "ü\n\"", ""]
            }
            let job = try await workflow.next("wait", from: \.jobs)
            try await workflow.turn("note") {
                $0.state.notes =
                    ["\(String(describing: number))", "\(String(describing: nothing))"] + list + [job.body]
            }
        }.run { node in
            try await node.create()
            _ = try await node.settledStatus()
            // Force three more replays.
            for _ in 0..<3 { node.crash() }
            try await node.send("lab", "a", "jobs", #""go""#)
            _ = try await node.settledStatus()
            return [try await node.settledStatus(), try await node.notes()]
        }
        #expect(seen[0] == "completed")
        let notes = try JSONDecoder().decode([String].self, from: Data(seen[1].utf8))
        #expect(notes == ["Optional(7)", "nil", "a", "ü\n\"", "", "go"])
        #expect(effects.map(\.name) == ["number", "nothing", "void", "list"])
    }

    @Test("W4: an operation waits for the previous step's commit, unless that step is ephemeral")
    func operationWaitsForPreviousCommit() async throws {
        let script: LabActor.Script = { workflow, log in
            let ephemeral = workflow.key.parts[0] == "ephemeral"
            _ = try await workflow.step("one", ephemeral: ephemeral) {
                log.record("one")
                return 1
            }
            try await workflow.step("two") { log.record("two") }
        }
        // Crash after record 1, which creates the actor, so that the result of step "one" is lost.
        for (key, names) in [("plain", ["one", "one", "two"]), ("ephemeral", ["one", "two", "one", "two"])] {
            let (_, effects, crashed) = try await WorkflowHarness { Lab($0, script) }.run(
                .crashedAfter(records: 1)
            ) {
                node in
                try await node.create(key)
                return try await node.settledStatus(key)
            }
            #expect(crashed)
            let attempts = Set(effects.filter { $0.name == "one" }.map(\.attempt))
            #expect(effects.map(\.name) == names, "\(key): \(attempts)")
        }
        try await inAllModes(expecting: ["completed", "one", "two"], script) { node in
            try await node.create("ephemeral")
            return [try await node.settledStatus("ephemeral")] + node.effects.distinctNames
        }
    }

    @Test("W3 W10: the first effect starts after the actor's creation is durable")
    func effectWaitsForDurableCreation() async throws {
        let (_, effects, crashed) = try await WorkflowHarness { log in
            Lab(log) { workflow, log in try await workflow.step("effect") { log.record("effect") } }
        }.run(.crashedAfter(records: 0)) { node in
            try await node.create()
            return try await node.settledStatus()
        }
        #expect(crashed)
        #expect(effects.map(\.incarnation) == [1])
    }

    @Test("W6: a run that has ended is never executed again, and its outcome stays readable")
    func endedRunNeverExecutesAgain() async throws {
        let script: LabActor.Script = { workflow, log in
            log.record("run")
            let fails = workflow.key.parts[0] == "fails"
            try await workflow.step("step") { log.record("step") }
            if fails { throw Oops("on purpose") }
        }
        // Each list has three action results, the status, the failure, the number of later effects, and
        // whether the step is recorded.
        let completed = ["1", "2", "3", "completed", "", "0", "true"]
        let failed = ["1", "2", "3", "failed", "on purpose", "0", "true"]
        try await inAllModes(expecting: completed + failed, script) { node in
            var seen: [String] = []
            for key in ["works", "fails"] {
                try await node.create(key)
                _ = try await node.settledStatus(key)
                let runs = node.effects.entries.count
                for _ in 0..<3 {
                    node.crash()
                    seen.append(try await node.call("lab", key, "add", "1"))
                }
                node.clock.advance(by: .days(400))
                let description = try await node.describe("lab", key)
                seen += [description.status, description.failure]
                seen.append("\(node.effects.entries.count - runs)")
                seen.append("\(try await node.history("lab", key).contains(#""path":"step""#))")
            }
            return seen
        }
    }

    @Test("W8: now, uuid and random are the same on each replay")
    func randomValuesReplayIdentically() async throws {
        let (seen, _) = try await labHarness { workflow, _ in
            @Sendable func signs(_ workflow: inout Workflow<LabActor>) -> String {
                "\(workflow.now.rawValue) \(workflow.uuid()) \(workflow.uuid()) "
                    + "\(workflow.random(in: 0...999_999)) \(workflow.random())"
            }
            let before = signs(&workflow)
            try await workflow.sleep("pause", for: .seconds(100))
            let after = signs(&workflow)
            _ = try await workflow.next("wait", from: \.jobs)
            let last = try await workflow.loop("loop", state: "") { loop, text in
                text += signs(&loop)
                _ = try await loop.next("wait", from: \.jobs)
                return text.count > 200 ? .done(text) : .again
            }
            // Each replay computes these values again, and must get the same ones.
            try await workflow.turn("note") { $0.state.notes = [before, after, last] }
        }.run { node in
            try await node.create()
            for number in 0..<4 {
                if try await node.settledStatus() == "completed" { break }
                let noted = try await node.history("lab", "a")
                node.crash()
                try await node.send("lab", "a", "jobs", #""\#(number)""#)
                #expect(!noted.isEmpty)
            }
            let status = try await node.settledStatus()
            let notes = try JSONDecoder().decode([String].self, from: Data(try await node.notes().utf8))
            // Timestamps differ between test modes, but random values do not.
            return [status]
                + notes.map { $0.split(separator: " ").filter { $0.count < 16 || $0.count == 36 }.joined() }
        }
        #expect(seen[0] == "completed")
        #expect(Set(seen).count == 4)
    }

    @Test("W8: every execution sees the same time and random values at each point of the run")
    func timeAndRandomnessAreDeterministic() async throws {
        let (_, effects) = try await labHarness { workflow, log in
            log.record("start \(workflow.now.rawValue) \(workflow.uuid()) \(workflow.random())")
            for round in 0..<3 {
                _ = try await workflow.next("wait \(round)", from: \.jobs)
                try await workflow.step("step \(round)") {}
                log.record(
                    "\(round) \(workflow.now.rawValue) \(workflow.uuid()) \(workflow.random(in: 1...6))")
            }
        }.run { node in
            try await node.create()
            for round in 0..<3 {
                _ = try await node.settledStatus()
                if round > 0 { node.crash() }
                node.clock.advance(by: .seconds(3))
                try await node.send("lab", "a", "jobs", #""x""#)
                _ = try await node.settledStatus()
            }
            // All executions must observe the same values at each point of the workflow.
            let places = Set(node.effects.distinctNames.map { $0.split(separator: " ")[0] })
            return [try await node.settledStatus(), "\(places.count == node.effects.distinctNames.count)"]
        }
        #expect(Set(effects.map(\.name)).count == 4)
    }
}
