import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusRuntime
import TestSupport
import Testing

@testable import WorkflowTrials

@Suite("W116: the stream values before a checkpoint", .timeLimit(.minutes(5)))
struct CheckpointedValueTests {
    private struct Outage: Error {}

    private static let progress = DurableStream<Int>("progress")
    private static let retry = RetryPolicy(retries: 1, initial: .zero)

    /// Runs the step on a worker, or in the node if there is no task.
    private static func script(task: String?) -> LabActor.Script {
        { workflow, _ in
            guard let task else {
                return try await workflow.step("work", retry: retry) { attempt in
                    for value in 1...4 { try await attempt.emit(value, to: progress) }
                }
            }
            _ = try await workflow.step(
                "work", on: RemoteTask<String, Int>(task), input: "", progress: progress, retry: retry)
        }
    }

    /// Emits 1, 2 and 3, and saves a checkpoint after the first `saved` of them.
    private static func begin(
        saving saved: Int, at node: HarnessNode<Lab>
    ) async throws -> (TestWorker, TestJob) {
        try await node.create()
        let (worker, job, _) = try await node.take(as: "first")
        for value in 1...3 {
            try await node.send("beat", job, #""offset":\#(value - 1),"values":[\#(value)]"#)
            if value == saved { try await node.send("beat", job, #""checkpoint":\#(value)"#) }
        }
        return (worker, job)
    }

    /// Emits the values from the checkpoint up to 4, as a resuming handler does.
    private static func finish(
        task: String = "render", expecting checkpoint: Int? = nil, at node: HarnessNode<Lab>
    ) async throws {
        let worker = try await TestWorker("next", task: task, at: node)
        let job = try #require(worker.offers.first)
        let saved = Int(try await node.send("start", job)["checkpoint"]?.integer ?? 0)
        if let checkpoint { #expect(saved == checkpoint) }
        try await node.send("beat", job, #""offset":0,"values":\#(Array(saved + 1...4))"#)
        try await node.send("finish", job, #""output":0"#)
    }

    private static func deploy(_ script: @escaping LabActor.Script, at node: HarnessNode<Lab>) async throws {
        try node.deploy(Lab(node.effects, script))
        // A hibernated run meets the new code only when it replays.
        _ = try await node.manage("lab", "a", .pause(reason: ""))
        _ = try await node.manage("lab", "a", .resume)
        try await node.advance(seconds: 1)
    }

    private static func values(at node: HarnessNode<Lab>) async throws -> [Int] {
        try await node.expect("a", "completed")
        let events = try await node.progressDocuments().compactMap { try StreamEntry.parse($0.bytes) }
        let decoded = try events.map { try $0.map { try PayloadCoding.decode(Int.self, from: $0) } }
        return StreamContents(events: decoded).values
    }

    @Test(
        "A reader gets each value once, wherever the last checkpoint was", arguments: 0...3,
        ["error", "released", "silence", "pause", "recover"])
    func resumedJobYieldsEachValueOnce(saved: Int, end: String) async throws {
        let values: [Int] = try await runLive(Self.script(task: "render")) { node in
            let (worker, job) = try await Self.begin(saving: saved, at: node)
            worker.close()
            node.crash()
            switch end {
            case "error": try await node.send("finish", job, #""error":{}"#)
            case "released": try await node.send("finish", job, #""released":true"#)
            case "silence": try await node.advanceOnOneHost(seconds: 60, period: 60)
            case "pause":
                _ = try await node.manage("lab", "a", .pause(reason: ""))
                _ = try await node.manage("lab", "a", .resume)
            default:
                _ = try await node.perform("lab", "a", .steer(Steering(performing: .failStep("work"))))
                try await node.expect("a", "failed")
                _ = try await node.manage("lab", "a", .recover)
            }
            try await node.advance(seconds: 15)
            try await Self.finish(at: node)
            return try await Self.values(at: node)
        }
        #expect(values == [1, 2, 3, 4])
    }

    @Test(
        "A step that starts again without its checkpoint discards the values before that checkpoint",
        arguments: ["rewind", "task", "local", "blob"], [false, true])
    func newStartDiscardsKeptValues(cause: String, isRunning: Bool) async throws {
        let values: [Int] = try await runLive(Self.script(task: "render")) { node in
            let (worker, job) = try await Self.begin(saving: 2, at: node)
            worker.close()
            if cause == "blob" {
                let id = String(repeating: "a", count: 32)
                let blob = try await node.send(
                    "blob", job, #""op":"write","id":"\#(id)","bytes":"","size":0"#)
                let missing = blob.text.replacing(id, with: String(repeating: "b", count: 32))
                try await node.send("beat", job, #""checkpoint":\#(missing)"#)
            }
            if !isRunning || cause == "blob" { try await node.send("finish", job, #""released":true"#) }
            if cause == "rewind" {
                let rewind = Steering(performing: .rewind(to: "work", isPreview: false))
                _ = try await node.perform("lab", "a", .steer(rewind))
            } else if cause != "blob" {
                try await Self.deploy(Self.script(task: cause == "task" ? "other" : nil), at: node)
            }
            try await node.advance(seconds: 15)
            if cause != "local" {
                try await Self.finish(task: cause == "task" ? "other" : "render", at: node)
            }
            return try await Self.values(at: node)
        }
        #expect(values == [1, 2, 3, 4])
    }

    @Test("A local attempt discards the checkpoint, even if it emits nothing", arguments: [false, true])
    func localAttemptDiscardsCheckpoint(emits: Bool) async throws {
        let failing: LabActor.Script = { workflow, _ in
            let retry = RetryPolicy(retries: 2, initial: .seconds(10), factor: 1)
            try await workflow.step("work", retry: retry) { attempt -> Void in
                if emits { try await attempt.emit(1, to: Self.progress) }
                throw Outage()
            }
        }
        let values: [Int] = try await runLive(Self.script(task: "render")) { node in
            let (worker, job) = try await Self.begin(saving: 2, at: node)
            worker.close()
            try await node.send("finish", job, #""released":true"#)
            try await Self.deploy(failing, at: node)
            try await Self.deploy(Self.script(task: "render"), at: node)
            try await node.advance(seconds: 15)
            try await Self.finish(expecting: 0, at: node)
            return try await Self.values(at: node)
        }
        #expect(values == [1, 2, 3, 4])
    }

    @Test("Before format version 11, a stream stores no checkpoint, as an older node expects")
    func olderFormatKeepsNoValue() async throws {
        let values: [Int] = try await runLive(Self.script(task: "render")) { node in
            node.store.formatVersion = .v10
            let (worker, job) = try await Self.begin(saving: 2, at: node)
            worker.close()
            try await node.send("finish", job, #""released":true"#)
            try await Self.finish(at: node)
            return try await Self.values(at: node)
        }
        #expect(values == [3, 4])
    }
}
