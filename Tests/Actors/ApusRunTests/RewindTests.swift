import Apus
import ApusProtocol
import ApusRuntime
import ApusWorkflowCore
import Foundation
import Testing

@testable import WorkflowTrials

/// W81: operators can rewind a run to a step, or restart it.
@Suite("Rewinding and restarting runs")
struct RewindTests {
    private static let order: LabActor.Script = { workflow, log in
        try await workflow.step("charge") { log.record("charge") }
        try await workflow.turn("paid") { $0.state.count += 1 }
        try await workflow.sleep("rest", for: .seconds(5))
        try await workflow.step("ship") { log.record("ship") }
    }

    @Test("W81: a rewind repeats the step and all later ones with new idempotency keys")
    func rewindRepeatsStepsWithNewKeys() async throws {
        let effects = try await inAllModes(
            expecting: [
                "completed", "nothing to do", "done", "completed", "done", "completed",
                "actor.not_recoverable", "3",
            ], Self.order
        ) { node in
            try await node.create()
            var seen = [try await node.settledStatus()]
            seen.append(try await node.manage("lab", "a", .rewind(to: "charge", isPreview: true)))
            seen.append(try await node.manage("lab", "a", .rewind(to: "paid")))
            seen.append(try await node.settledStatus())
            seen.append(try await node.manage("lab", "a", .rewind(to: "charge")))
            seen.append(try await node.settledStatus())
            seen.append(try await node.manage("lab", "a", .rewind(to: "refund")))
            return seen + [try await node.call("lab", "a", "count")]
        }
        #expect(effects.filter { $0.name == "charge" }.count == 2)
        #expect(Set(effects.filter { $0.name == "charge" }.map(\.idempotencyKey)).count == 2)
        #expect(Set(effects.filter { $0.name == "ship" }.map(\.idempotencyKey)).count == 3)
    }

    @Test("W81: rewinding an active run cancels its current wait")
    func rewindCancelsCurrentWait() async throws {
        let effects = try await inAllModes(expecting: ["done", "completed", "2"], Self.order) { node in
            try await node.create()
            try await node.waitFor("the run sleeps") {
                try await node.describe("lab", "a").status == "sleeping"
            }
            let done = try await node.manage("lab", "a", .rewind(to: "charge"))
            return [done, try await node.settledStatus(), try await node.call("lab", "a", "count")]
        }
        #expect(Set(effects.map(\.name)) == ["charge", "ship"])
    }

    @Test("W40 W81: a rewind in a loop resumes that iteration and redelivers later messages")
    func rewindResumesLoopIteration() async throws {
        let worker: LabActor.Script = { workflow, log in
            try await workflow.loop("jobs") { loop in
                let job = try await loop.next("take", from: \.jobs)
                try await loop.step("work") { log.record(job.body) }
                try await loop.turn("done") { $0.state.notes.append(job.body) }
            }
        }
        try await inAllModes(
            expecting: [
                "done", "waiting", #"["one","two","two"]"#, "done", "waiting",
                #"["one","two","two","one","two"]"#, "0",
            ], worker
        ) { node in
            for job in ["one", "two"] {
                try await node.send("lab", "a", "jobs", "\"\(job)\"")
                _ = try await node.settledStatus()
            }
            var seen = [try await node.manage("lab", "a", .rewind(to: "work"))]
            seen.append(try await node.settledStatus())
            seen.append(try await node.notes())
            seen.append(try await node.manage("lab", "a", .rewind(to: "jobs/#0/take")))
            seen.append(try await node.settledStatus())
            return seen + [try await node.notes(), try await node.queuedCount("lab", "a")]
        }
    }

    @Test("W41 W81: a rewind keeps a join's other branches, but cannot enter a decided race")
    func rewindKeepsOtherBranches() async throws {
        let effects = try await inAllModes(expecting: [
            "completed", "actor.not_recoverable", "done", "completed", "done", "completed",
        ]) { workflow, log in
            try await workflow.join(
                "all",
                Branch("card") { try await $0.step("charge") { log.record("charge") } },
                Branch("parcel") { branch in
                    try await branch.step("pack") { log.record("pack") }
                    try await branch.step("ship") { log.record("ship") }
                })
            _ = try await workflow.race(
                "first",
                Branch("quick") { branch -> Int in
                    try await branch.step("try") { log.record("try") }
                    return 1
                },
                Branch("slow") { branch -> Int in
                    try await branch.sleep("doze", for: .days(1))
                    return 2
                })
        } _: { node -> [String] in
            try await node.create()
            var seen = [try await node.settledStatus()]
            seen.append(try await node.manage("lab", "a", .rewind(to: "try")))
            seen.append(try await node.manage("lab", "a", .rewind(to: "first")))
            seen.append(try await node.settledStatus())
            seen.append(try await node.manage("lab", "a", .rewind(to: "all/parcel/ship")))
            return seen + [try await node.settledStatus()]
        }
        let counts = ["charge", "pack", "ship", "try"].map { name -> Int in
            Set(effects.filter { $0.name == name }.map(\.idempotencyKey)).count
        }
        #expect(counts == [1, 1, 2, 3])
    }

    @Test("W50 W81: a run can be rewound to a compensated step, but not to a later one")
    func rewindCannotSkipCompensatedStep() async throws {
        let expected = ["failed", "actor.not_recoverable", "done", "completed"]
        try await inAllModes(expecting: expected) { workflow, log in
            try await workflow.step("look") { log.record("look") }
            try await workflow.reversible("reserve", input: NoInput()) { _, _ in
                log.record("reserve")
            } rollback: { _, _ in
                log.record("release")
            }
            try await workflow.step("charge", retry: .upTo(1)) {
                log.record("charge")
                guard log.entries.count(where: { $0.name == "fixed" }) > 0 else { throw Oops("no") }
            }
        } _: { node in
            try await node.create()
            var seen = [try await node.settledStatus()]
            node.effects.record("fixed")
            seen.append(try await node.manage("lab", "a", .rewind(to: "charge")))
            seen.append(try await node.manage("lab", "a", .rewind(to: "reserve")))
            return seen + [try await node.settledStatus()]
        }
    }

    // MARK: Restarting

    @Test(
        "W81: a restart accepts new input, keeps the old history and redelivers open messages")
    func restartAcceptsNewInput() async throws {
        let script: LabActor.Script = { workflow, log in
            let start = try workflow.input?.start ?? 0
            try await workflow.step("begin") { log.record("begin \(start)") }
            let job = try await workflow.next("take", from: \.asks)
            try await workflow.turn("taken") { $0.state.notes.append("\(start) \(job.body)") }
            try await workflow.sleep("long", for: .days(1))
            try await job.complete("ok")
        }
        let effects = try await inAllModes(
            expecting: [
                "actor.validation_error", "done", "completed", #"["1 job","2 job"]"#, "done", "waiting",
                "kept",
            ], script
        ) { node in
            try await node.create("lab", "a", input: #"{"start":1}"#)
            try await node.send("lab", "a", "asks", #""job""#)
            try await node.waitFor("the run sleeps") {
                try await node.describe("lab", "a").status == "sleeping"
            }
            var seen = [try await node.manage("lab", "a", .restart(input: Payload(#"{"start":"x"}"#)))]
            seen.append(try await node.manage("lab", "a", .restart(input: Payload(#"{"start":2}"#))))
            seen.append(try await node.settledStatus())
            seen.append(try await node.notes())
            seen.append(try await node.manage("lab", "a", .restart()))
            seen.append(try await node.settledStatus())
            let previous = try await node.previousHistory("lab", "a")
            seen.append(previous.contains(#""path":"long""#) ? "kept" : previous)
            return seen
        }
        #expect(Set(effects.map(\.name)) == ["begin 1", "begin 2"])
        #expect(Set(effects.map(\.idempotencyKey)).count == 3)
    }
}

extension HarnessNode {
    fileprivate func previousHistory(_ kind: String, _ key: String) async throws -> String {
        guard case .document(let payload) = try await perform(kind, key, .read(ReadPreviousHistory())) else {
            return ""
        }
        return payload.text
    }
}
