import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import TestSupport
import Testing

@testable import WorkflowTrials

@Suite("The blobs of emitted values", .timeLimit(.minutes(5)))
struct EmittedBlobTests {
    private static let render = RemoteTask<String, [Blob]>("render")
    private static let parts = DurableStream<[Blob]>("parts")
    private static let retry = RetryPolicy(retries: 1, initial: .zero)
    private static let emittedID = String(repeating: "a", count: 32)
    private static let otherID = String(repeating: "b", count: 32)

    private func withRemoteStep(_ body: @Sendable (HarnessNode<Lab>) async throws -> Void) async throws {
        try await runLive { workflow, _ in
            try await workflow.step(
                "work", on: Self.render, input: "", progress: Self.parts, retry: Self.retry)
        } _: { node in
            try await body(node)
            return true
        }
    }

    /// Stores a blob, and returns its reference as JSON.
    @discardableResult
    private static func store(
        _ id: String, for job: TestJob, at node: HarnessNode<Lab>
    ) async throws -> String {
        try await node.send("blob", job, #""op":"write","id":"\#(id)","bytes":"aGk=","size":2"#).text
    }

    private static func listedBlobs(at node: HarnessNode<Lab>) async throws -> [Blob] {
        let page = try await node.perform("lab", "a", .blob(.list(after: ""))).blobOutput
        return try PayloadCoding.decode([Blob].self, from: #require(page["blobs"]).bytes)
    }

    @Test(
        "W115: a resumed job keeps, reads and returns the blob that it has emitted",
        arguments: ["error", "released", "silence"], [false, true])
    func resumedJobKeepsEmittedBlob(end: String, isInCheckpoint: Bool) async throws {
        try await withRemoteStep { node in
            try await node.create()
            let (worker, first, _) = try await node.take(as: "w")
            let blob = try await Self.store(Self.emittedID, for: first, at: node)
            try await Self.store(Self.otherID, for: first, at: node)
            let checkpoint: String = isInCheckpoint ? blob : "1"
            try await node.send(
                "beat", first, #""offset":0,"values":[[\#(blob)]],"checkpoint":\#(checkpoint)"#)
            switch end {
            case "error": try await node.send("finish", first, #""error":{}"#)
            case "released": try await node.send("finish", first, #""released":true"#)
            default: try await node.advance(seconds: 30)
            }
            worker.close()
            try await node.advance(seconds: 15)
            node.crash()
            let (_, job, start) = try await node.take(as: "next")
            #expect(start["attempt"]?.integer == 2 && start["checkpoint"] != nil)
            for (id, content) in [Self.emittedID: #""aGk=""#, Self.otherID: "blob.not_found"] {
                #expect(try await node.send("blob", job, #""op":"read","id":"\#(id)""#).text == content)
            }
            try await node.send("finish", job, #""output":[\#(blob)]"#)
            try await node.expect("a", "completed")
            #expect(try await Self.listedBlobs(at: node).map(\.id) == [Self.emittedID])
        }
    }

    @Test("A rejected value keeps no blob")
    func rejectedValueKeepsNoBlob() async throws {
        try await withRemoteStep { node in
            try await node.create()
            let job = try await node.take(as: "w").job
            let blob = try await Self.store(Self.emittedID, for: job, at: node)
            let reply = try await node.send("beat", job, #""offset":0,"values":[[\#(blob)],7]"#)
            #expect(reply.text == "actor.validation_error")
            #expect(try await Self.listedBlobs(at: node).isEmpty)
        }
    }

    @Test("Before format version 11, a job's emitted blob stays unpublished, as an older node expects")
    func olderFormatPublishesNothing() async throws {
        try await withRemoteStep { node in
            node.store.formatVersion = .v10
            try await node.create()
            let job = try await node.take(as: "w").job
            let blob = try await Self.store(Self.emittedID, for: job, at: node)
            #expect(try await node.send("beat", job, #""offset":0,"values":[[\#(blob)]]"#).text == "{}")
            #expect(try await Self.listedBlobs(at: node).isEmpty)
        }
    }

    @Test(
        "W115: a local attempt that fails or is interrupted keeps its emitted blob", arguments: [false, true])
    func localAttemptKeepsEmittedBlob(crashes: Bool) async throws {
        let names: [String?] = try await runLive { workflow, _ in
            try await workflow.step("work", retry: Self.retry) {
                (attempt: StepAttempt) async throws -> Void in
                guard attempt.number == 1 else { return }
                _ = try await attempt.blobs.store([1], name: "other")
                let blob = try await attempt.blobs.store([2], name: "emitted")
                try await attempt.emit([blob], to: Self.parts)
                if crashes { try await Task.sleep(for: .seconds(600)) }
                throw ActorError("flaky", "the first attempt fails")
            }
        } _: { node in
            try await node.create()
            if crashes {
                while try await Self.listedBlobs(at: node).isEmpty {
                    try await Task.sleep(for: .milliseconds(5))
                }
                node.crash()
            }
            #expect(try await node.settledStatus() == "completed")
            return try await Self.listedBlobs(at: node).map(\.name)
        }
        #expect(names == ["emitted"])
    }
}
