import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

private struct Declined: Error, Codable { var code: Int }

@Suite("Waits for a matching message, stoppable work, and requests to other actors")
struct SelectiveWaitTests {
    // MARK: Matching messages

    @Test("Parallel waits each take their own message, and the other messages stay in order")
    func waitsTakeMatchingMessages() async throws {
        try await inAllModes(expecting: ["waiting", "completed", #"["20","10","1","2"]"#]) { workflow, _ in
            let wanted = try await workflow.forEach("each", over: [20, 10]) { branch, number in
                try await branch.next("wait", from: \.numbers) { $0 == number }.body
            }
            let rest = try await workflow.batch("rest", from: \.numbers, upTo: 9).map(\.body)
            try await workflow.turn("note") { $0.state.notes = (wanted + rest).map(String.init) }
        } _: { node in
            for number in ["1", "10", "2"] { try await node.send("lab", "a", "numbers", number) }
            let first = try await node.settledStatus()
            try await node.send("lab", "a", "numbers", "20")
            return [first, try await node.waitForFinalStatus(), try await node.notes()]
        }
    }

    @Test("Messages that do not match neither end the wait nor keep the actor awake")
    func unmatchedMessagesAllowHibernation() async throws {
        let harness = WorkflowHarness { log in
            Lab(log) { workflow, log in
                log.record("execution")
                let found = try await workflow.next("wait", from: \.numbers, within: .seconds(60)) { $0 > 5 }
                try await workflow.turn("note") { $0.state.notes = ["\(found?.body ?? -1)"] }
            }
        }
        let (seen, _, _) = try await harness.run(.hibernatedAtEveryWait) { node in
            try await node.send("lab", "a", "numbers", "1")
            try await node.waitFor("it hibernates") { try await !node.describe("lab", "a").isAwake }
            let executions = node.effects.entries.count
            node.clock.advance(by: .seconds(59))
            let status = try await node.settledStatus()
            let isQuiet = node.effects.entries.count == executions
            node.clock.advance(by: .seconds(1))
            return [status, "\(isQuiet)", try await node.waitForFinalStatus(), try await node.notes()]
        }
        #expect(seen == ["waiting", "true", "completed", #"["-1"]"#])
    }

    @Test("After downtime, a matching message that was due before the timeout wins")
    func earlierMessageWinsAfterDowntime() async throws {
        try await withoutCrashes(expecting: #"["wanted"]"#) { workflow, _ in
            let job = try await workflow.next("wait", from: \.jobs, within: .seconds(60)) { $0 == "wanted" }
            try await workflow.turn("note") { $0.state.notes = [job?.body ?? "none"] }
        } _: { node in
            try await node.send("lab", "a", "jobs", #""other""#)
            _ = try await node.call("lab", "a", "postWith", #"{"body":"wanted","delay":30,"priority":0}"#)
            try await node.restart(after: .seconds(45))
            _ = try await node.waitForFinalStatus()
            return try await node.notes()
        }
    }

    // MARK: Stoppable work

    @Test("A stop that precedes its prompt is discarded, and a later one cancels the work")
    func onlyLaterStopCancelsWork() async throws {
        let notes = #"["finished 7","stopped(\"now\")"]"#
        try await inAllModes(expecting: ["completed", notes, "0"]) { workflow, _ in
            for round in ["first", "second"] {
                let prompt = try await workflow.next("prompt \(round)", from: \.numbers)
                let outcome = try await workflow.run(round, until: \.jobs, after: prompt.number) { work in
                    try await work.next("answer", from: \.many).body
                }
                let note = outcome == .finished(7) ? "finished 7" : "\(outcome)"
                try await workflow.turn("note \(round)") { $0.state.notes.append(note) }
            }
            let left = try await workflow.batch("left", from: \.jobs, upTo: 9, within: .zero).count
            try await workflow.turn("count") { $0.state.count = left }
        } _: { node in
            try await node.send("lab", "a", "jobs", #""stale""#)
            for (queue, body) in [("numbers", "1"), ("many", "7"), ("numbers", "2"), ("jobs", #""now""#)] {
                try await node.send("lab", "a", queue, body)
                if queue == "many" {
                    try await node.waitFor("it is noted") { try await node.notes() != "[]" }
                }
            }
            return [
                try await node.waitForFinalStatus(), try await node.notes(),
                try await node.call("lab", "a", "count"),
            ]
        }
    }

    @Test("Work starts no step, turn or message if its stop is already queued")
    func queuedStopPreventsWork() async throws {
        try await inAllModes(expecting: ["completed", "[]", "[]", "actor.not_found"]) { workflow, log in
            _ = try await workflow.next("start", from: \.numbers)
            try await workflow.run("job", until: \.jobs) { work in
                try await work.join(
                    "all", Branch("step") { try await $0.step("effect") { log.record("effect") } },
                    Branch("turn") { try await $0.turn("change") { $0.state.notes = ["changed"] } },
                    Branch("send") { try await $0.send("tell", 1, to: \.many, of: \Lab.lab, "b") })
                return 0
            }
        } _: { node in
            try await node.send("lab", "a", "jobs", #""stop""#)
            try await node.send("lab", "a", "numbers", "1")
            let status = try await node.waitForFinalStatus()
            let other = try await node.errorCode("lab", "b", .describe) ?? ""
            return [status, try await node.notes(), "\(node.effects.names)", other]
        }
    }

    @Test("No attempt starts after a stop was acknowledged, and the interrupted step is compensated")
    func stopCompensatesRunningStep() async throws {
        try await inAllModes(expecting: ["completed", "acknowledged", "undo"]) { workflow, log in
            try await workflow.run("job", until: \.jobs) { work in
                try await work.reversible("long", input: NoInput(), timeout: nil) { _, _ in
                    log.record("attempt")
                    try await Task.sleep(for: .seconds(600))
                } rollback: { _, _ in
                    log.record("undo")
                }
            }
        } _: { node in
            try await node.create()
            try await node.waitFor("it has begun") {
                try await node.describe("lab", "a").status == "running" && !node.effects.entries.isEmpty
            }
            try await node.send("lab", "a", "jobs", #""stop""#)
            node.effects.record("acknowledged")
            let status = try await node.waitForFinalStatus()
            let names = node.effects.entries.map(\.name)
            let last = names.last { $0 != "undo" } ?? ""
            return [status, last, names.contains("undo") ? "undo" : "no undo"]
        }
    }

    @Test("A failure of the work is thrown with its details, also on replay")
    func workFailureIsRethrown() async throws {
        let expected = #"["step\/work\/charge Declined 402","own\/work Declined 1","user.closed"]"#
        try await inAllModes(expecting: expected) { workflow, _ in
            var notes: [String] = []
            for name in ["step", "own", "call"] {
                do {
                    try await workflow.run(name, until: \.jobs) { work in
                        if name == "own" { throw Declined(code: 1) }
                        if name == "call" { throw ActorError("closed", "the shop is closed") }
                        try await work.step("charge", retryIf: { _ in false }) { throw Declined(code: 402) }
                    }
                } catch let failure as StepFailure {
                    notes.append(
                        "\(failure.step) \(failure.type) \(failure.error(as: Declined.self)?.code ?? 0)")
                } catch let error as ActorError { notes.append("\(error.group).\(error.code)") }
            }
            try await workflow.sleep("later", for: .seconds(1))
            try await workflow.turn("note") { [notes] in $0.state.notes = notes }
        } _: { node in
            try await node.create()
            _ = try await node.waitForFinalStatus()
            return try await node.notes()
        }
    }

    // MARK: Requests

    /// The workflow of actor `b`: waits for a message in `numbers`, then replies to one request with the
    /// request's text repeated twice.
    private static func serve(_ workflow: inout Workflow<LabActor>) async throws {
        _ = try await workflow.next("open", from: \.numbers)
        let ask = try await workflow.next("take", from: \.asks)
        try await workflow.turn("reply", answering: ask) { _ in ask.body + ask.body }
        let copies = try await workflow.batch("copies", from: \.asks, upTo: 9, within: .seconds(5)).count
        try await workflow.turn("count") { $0.state.count = copies }
    }

    @Test("A run receives the reply of another actor's queue once, even after days and a crash")
    func runReceivesReplyOnce() async throws {
        try await inAllModes(expecting: [#"["abab","run_ended"]"#, "0"]) { workflow, _ in
            guard workflow.key.description == "a" else { return try await Self.serve(&workflow) }
            var notes = [try await workflow.request("ask", "ab", to: \.asks, of: \Lab.lab, "b")]
            try await workflow.awaitRun("end", \Lab.lab, "b")
            do { _ = try await workflow.request("late", "c", to: \.asks, of: \Lab.lab, "b") } catch let error
                as ActorError
            {
                notes.append(error.code)
            }
            try await workflow.turn("note") { [notes] in $0.state.notes = notes }
        } _: { node in
            try await node.create()
            try await node.waitFor("b exists") { try await node.errorCode("lab", "b", .describe) == nil }
            node.clock.advance(by: .days(3))
            // Send a request with an idempotency key, which makes the actor delete its expired keys.
            _ = try await node.perform("lab", "b", .action("add", input: Payload("0")), as: .key("sweep"))
            node.crash()
            try await node.send("lab", "b", "numbers", "1")
            try await node.waitFor("b has replied") { try await node.history("lab", "b").contains("copies") }
            node.clock.advance(by: .seconds(5))
            _ = try await node.waitForFinalStatus()
            return [try await node.notes(), try await node.call("lab", "b", "count")]
        }
    }

    @Test("A request returns nil after its timeout, and fails on a queue without replies")
    func timedOutRequestReturnsNil() async throws {
        try await inAllModes(expecting: #"["malformed","none"]"#) { workflow, _ in
            guard workflow.key.description == "a" else { return try await Self.serve(&workflow) }
            var notes: [String] = []
            do {
                _ = try await workflow.request("plain", 1, to: \.many, of: \Lab.lab, "b", within: .days(1))
            } catch let error as ActorError {
                notes.append(error.code)
            }
            let reply = try await workflow.request(
                "ask", "ab", to: \.asks, of: \Lab.lab, "b", within: .seconds(9))
            try await workflow.turn("note") { [notes] in $0.state.notes = notes + [reply ?? "none"] }
        } _: { node in
            try await node.create()
            try await node.waitFor("it has asked") { try await node.history("lab", "a").contains(#""ask""#) }
            node.clock.advance(by: .seconds(9))
            _ = try await node.waitForFinalStatus()
            return try await node.notes()
        }
    }
}

extension HarnessNode where R == Lab {
    /// Waits until the run of actor `a` ends or stalls, and returns its status. Advances the clock only while
    /// the run sleeps.
    fileprivate func waitForFinalStatus() async throws -> String {
        var status = ""
        try await waitFor("the run ends") {
            status = try await describe("lab", "a").status
            if status == "sleeping" { clock.advance(by: .seconds(1)) }
            return ["completed", "failed", "stalled"].contains(status)
        }
        return status
    }
}
