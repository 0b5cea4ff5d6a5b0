import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import TestSupport
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Remote steps", .timeLimit(.minutes(5)))
struct RemoteStepTests {
    private static let render = RemoteTask<String, Int>("render")
    private static let lost = "lease.lost"

    /// Runs remote steps in sequence. Each appends its output to the actor's notes. Actors hibernate after
    /// one second.
    private func withSteps(
        _ count: Int = 1, retry: RetryPolicy = RetryPolicy(retries: 1, initial: .zero),
        timeout: Duration? = nil,
        _ body: @Sendable (HarnessNode<Lab>) async throws -> Void
    ) async throws {
        try await runLive { workflow, _ in
            for index in 0..<count {
                let key = workflow.key.parts[0]
                try await workflow.step(
                    "step-\(index)", on: Self.render.priority(key == "urgent" ? 1 : 0), input: key,
                    progress: DurableStream<Int>("progress"), retry: retry, timeout: timeout,
                    commit: { $0.state.notes.append("\($1)") }, retryIf: { $0 != "Fatal" })
            }
        } _: { node in
            node.configure { $0.idleOverride = .seconds(1) }
            node.crash()
            try await body(node)
            return true
        }
    }

    @Test("A reversible step appends the values of its job to the progress stream")
    func reversibleStepReportsProgress() async throws {
        try await runLive { workflow, _ in
            _ = try await workflow.reversible(
                "step-0", on: Self.render, input: "a", progress: DurableStream<Int>("progress")
            ) { _, _ in }
        } _: { node in
            try await node.create()
            let (_, job, _) = try await node.take(as: "w")
            try await node.send("beat", job, #""values":[4],"offset":0"#)
            try await node.send("finish", job, #""output":7"#)
            try await node.expect("a", "completed")
            #expect(try await node.progressEvents() == ["started", "4", "completed", "end"])
            return true
        }
    }

    @Test("A job continues through hibernation, a crash and a restart, with its stream and its blobs")
    func jobSurvivesItsNode() async throws {
        try await withSteps { node in
            try await node.create()
            try await node.advance(seconds: 5)
            #expect(
                try await node.describe("lab", "a").waitingFor
                    == #"a worker of task "render" for step "step-0""#)
            #expect(try await node.task().text.contains(#""waiting":1,"running":0,"oldestWaitSeconds":5,"#))
            let (_, job, start) = try await node.take(as: "w")
            #expect(start["input"]?.string == "a" && start["attempt"]?.integer == 1)
            let id = String(repeating: "a", count: 32)
            try await node.send("blob", job, #""op":"write","id":"\#(id)","bytes":"aGk=","size":2"#)
            for (index, disruption) in ["hibernate", "crash", "restart"].enumerated() {
                try await node.send("beat", job, #""values":[\#(index),\#(index + 1)],"offset":\#(index)"#)
                if disruption == "crash" { node.crash() }
                if disruption == "restart" { try await node.restart(after: .hours(1)) }
                // A new epoch wakes the run once, to compare its code with the job.
                try await node.advance(seconds: 2)
                try await node.advanceOnOneHost(seconds: 16)
                try await node.advance(seconds: 2)
                #expect(try await node.send("beat", job).text == "{}")
                let description = try await node.describe("lab", "a")
                #expect(
                    !description.isAwake
                        && description.waitingFor.hasPrefix(#"worker "w" to finish attempt 1"#))
            }
            #expect(try await node.send("start", job) == start)
            #expect(
                try await node.send("beat", job, #""values":[9],"offset":5"#).text == "actor.validation_error"
            )
            #expect(
                try await node.send("beat", job, #""values":[9,"x"],"offset":4"#).text
                    == "actor.validation_error")
            #expect(try await node.finish(job, #""output":7"#))
            try await node.expect("a", "completed")
            #expect(try await node.notes() == #"["7"]"#)
            #expect(try await node.progressEvents() == ["started", "0", "1", "2", "3", "completed", "end"])
            #expect(try await node.perform("lab", "a", .blob(.list(after: ""))).blobOutput.text.contains(id))
            #expect(try await node.history("lab", "a").contains("failures") == false)
            try await node.waitFor("nothing is stored") { node.storedLimitItems == 0 }
        }
    }

    @Test("An operator's result ends a running job, and its worker's late result is rejected")
    func operatorCompletesJob() async throws {
        try await withSteps { node in
            try await node.create()
            let (worker, job, _) = try await node.take(as: "w")
            try await node.advance(seconds: 5)
            _ = try await node.perform(
                "lab", "a", .steer(Steering(performing: .completeStep("step-0", result: Payload("3")))))
            #expect(try await node.send("finish", job, #""output":7"#).text == Self.lost)
            #expect(try await node.hasCancelled(job, of: worker))
            #expect(try await node.notes() == #"["3"]"#)
            #expect(try await node.task().text.contains(#""waiting":0,"running":0"#))
            #expect(node.storedItems(in: .claim) == 0)
        }
    }

    @Test(
        "An operator's result publishes the blobs of the checkpoint, and a failure keeps them",
        arguments: ["running", "retrying", "crashed", "paused"], [false, true])
    func settlementKeepsCheckpointBlobs(stage: String, completes: Bool) async throws {
        try await withSteps(retry: RetryPolicy(retries: 1, initial: .hours(1))) { node in
            try await node.create()
            let (worker, job, _) = try await node.take(as: "w")
            let ids = ["a", "b"].map { String(repeating: $0, count: 32) }
            var blobs: [String] = []
            for id in ids {
                let write = #""op":"write","id":"\#(id)","bytes":"aGk=","size":2"#
                blobs.append(try await node.send("blob", job, write).text)
            }
            try await node.send("beat", job, #""checkpoint":\#(blobs[0])"#)
            if stage != "running" { try await node.send("finish", job, #""error":{}"#) }
            if stage == "crashed" { node.crash() }
            if stage == "paused" { _ = try await node.manage("lab", "a", .pause(reason: "")) }
            let command = Steering(
                performing: completes ? .completeStep("step-0", result: Payload("3")) : .failStep("step-0"))
            _ = try await node.perform("lab", "a", .steer(command))
            worker.close()
            if stage == "paused" { _ = try await node.manage("lab", "a", .resume) }
            try await node.expect("a", completes ? "completed" : "failed")
            node.crash()
            let list = try await node.perform("lab", "a", .blob(.list(after: ""))).blobOutput.text
            #expect(ids.filter(list.contains) == (completes ? [ids[0]] : []))
            guard !completes else { return }
            _ = try await node.manage("lab", "a", .recover)
            #expect(try await node.take(as: "next").start["checkpoint"]?.text == blobs[0])
        }
    }

    @Test(
        "An operator's result publishes the attempt's blobs that it names, and reports a deleted blob",
        arguments: [false, true], [false, true])
    func operatorReturnsBlob(isRemote: Bool, hasFailed: Bool) async throws {
        try await runLive { workflow, effects in
            let retry = RetryPolicy(retries: 1, initial: .hours(1))
            if isRemote {
                try await workflow.step("work", on: RemoteTask<Int, Blob>("render"), input: 0, retry: retry)
                return
            }
            _ = try await workflow.step("work", retry: retry, timeout: nil) { attempt -> Blob in
                let blob: Blob = try await attempt.blobs.store([1, 2])
                effects.record(Payload(encoding: blob).text)
                if !hasFailed { try await Task.sleep(for: .days(1)) }
                throw RetryAfter(.hours(1))
            }
        } _: { node in
            try await node.create()
            let blob: Payload
            if isRemote {
                let job = try await node.take(as: "w").job
                let write = #""op":"write","id":"\#(Blob.randomID())","bytes":"aGk=","size":2"#
                blob = try await node.send("blob", job, write)
                if hasFailed { try await node.send("finish", job, #""error":{}"#) }
            } else {
                try await node.waitFor("the blob is stored") { !node.effects.entries.isEmpty }
                if hasFailed { try await node.idle() }
                blob = Payload(node.effects.entries[0].name)
            }
            let id: String = try #require(blob["id"]?.string)
            let reply = try await node.perform(
                "lab", "a", .steer(Steering(performing: .completeStep("work", result: blob))))
            let isDeleted: Bool = reply.blobOutput.text.contains(id)
            // A crash before the command also ends a local attempt.
            let mayBeInterrupted: Bool = !isRemote && !hasFailed && node.incarnationCount > 1
            #expect(isDeleted == hasFailed || mayBeInterrupted)
            try await node.expect("a", "completed")
            let list = try await node.perform("lab", "a", .blob(.list(after: ""))).blobOutput.text
            #expect(list.contains(id) == !isDeleted)
            return true
        }
    }

    @Test("After three lost workers, a worker can decline the job without using an attempt")
    func repeatedLossesMakeASuspect() async throws {
        try await withSteps { node in
            let declining = #""declineSuspect":true"#
            try await node.create()
            for attempt: UInt64 in 1...3 {
                let worker = try await TestWorker("w\(attempt)", at: node)
                let job = try #require(worker.offers.first)
                #expect(try await node.send("start", job, declining)["attempt"]?.integer == attempt)
                worker.freeze()
                try await node.advanceOnOneHost(seconds: 30)
            }
            let worker = try await TestWorker("last", at: node)
            let job = try #require(worker.offers.first)
            #expect(try await node.send("start", job, declining).text == "lease.suspect")
            #expect(try await node.send("start", job)["attempt"]?.integer == 4)
        }
    }

    @Test("The job of a frozen worker moves with its checkpoint, and its late result is rejected")
    func frozenWorkerLosesItsJob() async throws {
        try await withSteps { node in
            try await node.create()
            let (frozen, old, first) = try await node.take(as: "frozen")
            let id = String(repeating: "a", count: 32)
            try await node.send("blob", old, #""op":"write","id":"\#(id)","bytes":"aGk=","size":2"#)
            try await node.send("beat", old, #""values":[1],"offset":0,"checkpoint":{"page":3}"#)
            frozen.freeze()
            try await node.advanceOnOneHost(seconds: 29)
            #expect(frozen.cancelled.isEmpty)
            #expect(try await node.task()["running"]?.integer == 1)
            try await node.advanceOnOneHost(seconds: 1, period: 30)
            #expect(try await node.hasCancelled(old, of: frozen, as: "workerLost"))
            #expect(frozen.hasEnded && frozen.offers == [old])
            let (_, job, second) = try await node.take(as: "healthy")
            #expect(second["attempt"]?.integer == 2 && second["checkpoint"]?.text == #"{"page":3}"#)
            #expect(second["idempotencyKey"] == first["idempotencyKey"])
            for (name, members) in [("finish", #""output":1"#), ("beat", ""), ("start", "")] {
                #expect(try await node.send(name, old, members).text == Self.lost)
            }
            #expect(try await node.send("blob", job, #""op":"get","id":"\#(id)""#).text == "blob.not_found")
            // The lost attempt has used no retry.
            try await node.send("finish", job, #""error":{"type":"ValueError","message":"no"}"#)
            let (_, last, third) = try await node.take(as: "healthy")
            #expect(third["checkpoint"] == second["checkpoint"])
            try await node.send("finish", last, #""output":"text""#)
            try await node.expect("a", "failed")
            let history = try await node.history("lab", "a")
            #expect(["WorkerLost", "ValueError", "InvalidOutput"].allSatisfy(history.contains))
            #expect(try await node.progressEvents() == ["started", "1", "abandoned", "end"])
        }
    }

    @Test(
        "Later attempts can read the blobs of a checkpoint, and no others",
        arguments: ["error", "released", "silence", "pause", "recover", "restart"], [false, true])
    func checkpointKeepsItsBlobs(end: String, crashes: Bool) async throws {
        try await withSteps { node in
            try await node.create()
            let (worker, first, _) = try await node.take(as: "w")
            let ids = ["a", "b"].map { String(repeating: $0, count: 32) }
            var blobs: [String] = []
            for id in ids {
                let write = #""op":"write","id":"\#(id)","bytes":"aGk=","size":2"#
                blobs.append(try await node.send("blob", first, write).text)
            }
            try await node.send("beat", first, #""checkpoint":{"parts":[\#(blobs[0])]}"#)
            func command(_ name: String) async throws {
                _ = try await node.perform("lab", "a", .init(calling: "apus:" + name, input: Payload("{}")))
            }
            switch end {
            case "error": try await node.send("finish", first, #""error":{}"#)
            case "released": try await node.send("finish", first, #""released":true"#)
            case "silence":
                worker.freeze()
                try await node.advanceOnOneHost(seconds: 30)
            case "recover": try await node.send("finish", first, #""error":{"type":"Fatal"}"#)
            default: try await command(end)
            }
            worker.close()
            try await node.advance(seconds: 15)
            if crashes { node.crash() }
            if let name = ["pause": "resume", "recover": "recover"][end] { try await command(name) }
            let (_, job, start) = try await node.take(as: "next")
            let kept = end == "restart" ? [] : [ids[0]]
            #expect(
                start["checkpoint"]?["parts"]?.elements?.map(\.text) ?? []
                    == blobs.prefix(kept.count).map { $0 })
            for id in ids {
                let content = try await node.send("blob", job, #""op":"read","id":"\#(id)""#).text
                #expect(content == (kept.contains(id) ? #""aGk=""# : "blob.not_found"))
            }
            try await node.send("finish", job, #""output":1"#)
            try await node.expect("a", "completed")
            let list = try await node.perform("lab", "a", .blob(.list(after: ""))).blobOutput.text
            #expect(ids.filter(list.contains) == kept)
        }
    }

    @Test("An attempt starts from the beginning if a blob of the checkpoint is missing")
    func checkpointWithoutItsBlobIsDropped() async throws {
        try await withSteps { node in
            try await node.create()
            let (worker, job, _) = try await node.take(as: "w")
            let id = String(repeating: "a", count: 32)
            let blob = try await node.send("blob", job, #""op":"write","id":"\#(id)","bytes":"","size":0"#)
            let missing = blob.text.replacing(id, with: String(repeating: "b", count: 32))
            try await node.send("beat", job, #""checkpoint":[\#(blob.text),\#(missing)]"#)
            try await node.send("finish", job, #""released":true"#)
            worker.close()
            let start = try await node.take(as: "next").start
            #expect(start["attempt"]?.integer == 2 && start["checkpoint"] == nil)
        }
    }

    @Test("An attempt starts from the beginning if it may not read a blob of the checkpoint")
    func checkpointWithPublishedBlobIsDropped() async throws {
        try await withSteps(2) { node in
            try await node.create()
            let (earlier, first, _) = try await node.take(as: "first")
            let id = String(repeating: "a", count: 32)
            let blob = try await node.send("blob", first, #""op":"write","id":"\#(id)","bytes":"","size":0"#)
            earlier.close()
            try await node.send("finish", first, #""output":1"#)
            let (worker, job, _) = try await node.take(as: "second")
            try await node.send("beat", job, #""checkpoint":\#(blob.text)"#)
            try await node.send("finish", job, #""released":true"#)
            worker.close()
            let start = try await node.take(as: "next").start
            #expect(start["attempt"]?.integer == 2 && start["checkpoint"] == nil)
        }
    }

    @Test("Lost workers fail a step after ten attempts, or after its only attempt", arguments: [0, 1])
    func lostWorkersFailTheStep(retries: Int) async throws {
        try await withSteps(retry: .upTo(retries)) { node in
            try await node.create()
            for _ in 0..<(retries == 0 ? 1 : 10) {
                let (worker, _, start) = try await node.take(as: "w")
                #expect(start["attempt"] != nil)
                worker.freeze()
                try await node.advanceOnOneHost(seconds: 30)
            }
            #expect(try await node.describe("lab", "a").failure.contains("stopped responding"))
            let preview = Steering(performing: .recover, options: .preview)
            let recovery = try await node.perform("lab", "a", .steer(preview))
            #expect(recovery.blobOutput.text.contains("needs --repeat") == (retries == 0))
        }
    }

    @Test("A timeout limits the time without progress, although the worker renews its lease")
    func timeoutNeedsProgress() async throws {
        try await withSteps(timeout: .seconds(10)) { node in
            try await node.create()
            let (worker, job, _) = try await node.take(as: "w")
            try await node.advance(seconds: 6)
            #expect(try await node.send("beat", job, #""progress":true"#).text == "{}")
            let incarnation: Int = node.incarnationCount
            var acceptedCount: Int = 0
            while acceptedCount < 4 {
                try await node.advance(seconds: 6)
                guard try await node.send("beat", job).text == "{}" else { break }
                acceptedCount += 1
            }
            // A new host restarts the timeout.
            let expected: ClosedRange<Int> = node.incarnationCount == incarnation ? 1...1 : 1...3
            #expect(expected.contains(acceptedCount))
            #expect(try await node.hasCancelled(job, of: worker, as: "timedOut"))
            #expect(!worker.hasEnded)
            #expect(try await node.describe("lab", "a").failure.contains("timed out"))
        }
    }

    @Test("A timeout after a missed beat counts as a lost worker, and uses no retry", arguments: [6, 20])
    func silentWorkerDoesNotTimeOut(seconds: Int) async throws {
        try await withSteps(timeout: .seconds(seconds)) { node in
            try await node.create()
            try await node.take(as: "dead").worker.freeze()
            try await node.advanceOnOneHost(seconds: seconds)
            #expect(try await node.take(as: "w").start["attempt"]?.integer == 2)
        }
    }

    @Test("An attempt's span outlasts hibernation, and retryIf can end the step")
    func attemptsHaveSpans() async throws {
        try await withSteps(retry: RetryPolicy(retries: nil, initial: .zero)) { node in
            let tracer = RecordingTracer()
            node.configure { $0.tracer = tracer }
            node.crash()
            try await node.create()
            var spans: [RecordingTracer.Record] { tracer.spans(named: "step lab.step-0") }
            var endedSpans: [RecordingTracer.Record] { spans.filter { $0.endCount > 0 } }
            let incarnation: Int = node.incarnationCount
            let (worker, first, start) = try await node.take(as: "w")
            let span = try #require(spans.first)
            // After a crash, the run wakes once more before it hibernates.
            try await node.advanceOnOneHost(seconds: 18)
            try await node.advance(seconds: 2)
            let isAwake = try await node.describe("lab", "a").isAwake
            #expect(!isAwake && endedSpans.isEmpty)
            try await node.send("finish", first, #""error":{"type":"ValueError"}"#)
            #expect(Set(endedSpans.map(\.isError)) == [true])
            // A span does not outlast its process. Each host that receives the outcome ends one.
            if node.incarnationCount == incarnation {
                #expect(start["traceparent"]?.string == "00-\(span.traceID)-\(span.id)-01")
                #expect(spans.map(\.endCount) == [1])
            }
            let second = try #require(worker.offers.last)
            try await node.send("start", second)
            worker.close()
            node.crash()
            try await node.send("finish", second, #""error":{"type":"Fatal"}"#)
            try await node.expect("a", "failed")

            try await node.create("b")
            try await node.send("finish", node.take(as: "w").job, #""output":1"#)
            let outcomes: [Bool] = endedSpans.map(\.isError)
            let expected: [[Bool]] =
                node.incarnationCount == incarnation + 1
                ? [[true, true, false]]
                : [[true, true, false], [true, true, true, false], [true, true, false, false]]
            #expect(expected.contains(outcomes))
            #expect(endedSpans.allSatisfy { $0.endCount == 1 })
        }
    }

    @Test("Offers follow priorities and slots, and an ignored offer keeps its place")
    func offersFollowPrioritiesAndSlots() async throws {
        try await withSteps { node in
            for key in ["a", "b", "urgent"] {
                try await node.create(key)
                try await node.idle()
            }
            let silent = try await TestWorker("silent", slots: 2, at: node)
            #expect(silent.offers.map(\.key) == ["urgent", "a"])
            silent.freeze()
            try await node.advance(seconds: 10)
            let (worker, job, start) = try await node.take(as: "w")
            #expect(silent.hasEnded && job.key != "b" && start["attempt"]?.integer == 1)
            for offer in silent.offers where offer.key == job.key {
                #expect(try await node.send("start", offer).text == Self.lost)
            }
            #expect(worker.offers.count == 1)
            try await node.send("finish", job, #""output":1"#)
            #expect(Set(worker.offers.map(\.key)) == ["urgent", "a"] && worker.cancelled.isEmpty)
            worker.close()
            #expect(try await node.take(as: "next").job.key == worker.offers.last?.key)
        }
    }

    @Test(
        "Commands cancel the job of an awake or hibernated run",
        arguments: ["cancel", "rollback", "pause", "restart", "destroy"],
        [0, 5])
    func commandsCancelJobs(command: String, seconds: Int) async throws {
        try await withSteps { node in
            try await node.create()
            let (worker, job, _) = try await node.take(as: "w")
            try await node.send("beat", job, #""checkpoint":5"#)
            try await node.advance(seconds: seconds)
            let operation = try ActorRequest.Operation(
                calling: "apus:" + (command == "rollback" ? "cancel" : command),
                input: Payload(command == "rollback" ? #"{"rollback":true}"# : "{}"))
            _ = try await node.perform("lab", "a", command == "destroy" ? .destroy : operation)
            #expect(try await node.hasCancelled(job, of: worker))
            #expect(try await node.send("finish", job, #""output":1"#).text == Self.lost)
            if let status = ["cancel": "cancelled", "rollback": "cancelled", "pause": "retrying"][command] {
                let step = try await Payload(node.history("lab", "a"))["entries"]?.elements?.first
                #expect(step?["status"]?.string == status && step?["outcome"]?.string == "unknown")
            }
            if command == "pause" { _ = try await node.manage("lab", "a", .resume) }
            try await node.idle()
            let next = try await node.send("start", #require(worker.offers.last))
            let expected =
                ["pause": #"{"attempt":2,"checkpoint":5}"#, "restart": #"{"attempt":1}"#][command] ?? "{}"
            #expect(Payload.object(next.members(["attempt", "checkpoint"])).text == expected)
        }
    }

    @Test("The history of an ended run has no unfinished entries", arguments: ["cancel", "restart", "fail"])
    func endedRunsHaveNoOpenEntries(end: String) async throws {
        try await runLive { workflow, _ in
            try await workflow.loop("jobs") { loop in
                try await loop.step(
                    "local", retry: RetryPolicy(retries: end == "fail" ? 0 : 1, initial: .hours(1))
                ) {
                    throw ActorError("no", "not now")
                }
            }
        } _: { node in
            try await node.create()
            try await node.expect("a", end == "fail" ? "failed" : "retrying")
            if end != "fail" {
                _ = try await node.perform("lab", "a", .init(calling: "apus:" + end, input: Payload("{}")))
            }
            let reply = try await node.perform(
                "lab", "a", end == "restart" ? .read(ReadPreviousHistory()) : .history)
            guard case .document(let history) = reply else { return false }
            let statuses = history["entries"]?.elements?.compactMap { $0["status"]?.string }
            // In its first iteration, a loop has an entry only if it fails.
            #expect(statuses == (end == "fail" ? ["failed", "failed"] : ["cancelled"]))
            return true
        }
    }

    @Test("The loser of a race is cancelled, and a job reads only the blobs of its input")
    func raceAndBlobAccess() async throws {
        try await runLive { workflow, _ in
            let blobs = try await workflow.step("store") { attempt in
                [try await attempt.blobs.store("mine".utf8), try await attempt.blobs.store("secret".utf8)]
            }
            try await workflow.turn("note") { $0.state.notes = blobs.map(\.id) }
            _ = try await workflow.race(
                "race",
                Branch("job") {
                    try await $0.step(
                        "read", on: RemoteTask<[String: [Blob]], Int>("render"), input: ["files": [blobs[0]]])
                },
                Branch("stop") { try await $0.next("wait", from: \.numbers).body })
        } _: { node in
            try await node.create()
            let (worker, job, _) = try await node.take(as: "w")
            let ids = try #require(Payload(await node.notes()).strings)
            #expect(try await node.send("blob", job, #""op":"read","id":"\#(ids[0])""#).string == "bWluZQ==")
            for members in [#""op":"read""#, #""op":"write","bytes":"","size":0"#] {
                #expect(
                    try await node.send("blob", job, #"\#(members),"id":"\#(ids[1])""#).text
                        == "blob.not_found")
            }
            let forged = TestJob(lease: Lease(task: "other", secret: job.lease.secret, worker: "w"), key: "a")
            #expect(try await node.send("beat", forged).text == Self.lost)
            try await node.send("lab", "a", "numbers", "1")
            #expect(try await node.hasCancelled(job, of: worker))
            return true
        }
    }

    /// The expected state of one actor's run.
    private struct Model {
        var holder: (job: TestJob, silentSeconds: Int)?
        var attempts: UInt64 = 0
        var checkpoint: UInt64?
        var notes: [String] = []
    }

    #if SYSTEM_TIER
    @Test(
        "Each attempt records at most one outcome, and a late result is rejected", .systemTier,
        arguments: UInt64(1)...6)
    func eachAttemptHasOneOutcome(seed: UInt64) async throws {
        try await withSteps(100, retry: RetryPolicy(retries: nil, initial: .zero)) { node in
            var random = SplitMix64(seed: seed)
            var models = ["a": Model(), "b": Model()]
            var workers = [TestWorker]()
            for key in models.keys.sorted() { try await node.create(key) }
            var incarnation: Int = node.incarnationCount
            for number in UInt64(1)...70 {
                // A new host restarts the period of every lease.
                if exchange(&incarnation, with: node.incarnationCount) != node.incarnationCount {
                    for key in models.keys { models[key]?.holder?.silentSeconds = 0 }
                }
                let offers =
                    workers.flatMap(\.offers).suffix(4)
                    + models.keys.sorted().compactMap { models[$0]?.holder?.job }
                let choice = Int.random(in: 0..<16, using: &random)
                guard choice < 11, let job = offers.randomElement(using: &random), var model = models[job.key]
                else {
                    try await disrupt(node, choice, &models)
                    workers.append(try await TestWorker("w\(number % 3)", slots: 1 + choice % 2, at: node))
                    continue
                }
                try await request(choice, job, number, node, &model)
                models[job.key] = model
                #expect(
                    Payload(try await node.describe("lab", job.key).state)["notes"]?.strings == model.notes)
                #expect(
                    try await node.task()["running"]?.integer
                        == UInt64(models.values.count { $0.holder != nil }))
            }
            #expect(
                models.values.contains { $0.attempts > 0 || !$0.notes.isEmpty }, "the seed must start a job")
            try await completeSteps(node, models, abandonedBy: workers)
        }
    }
    #endif

    /// Checks that, after any history, a new worker can complete the current step of each run.
    private func completeSteps(
        _ node: HarnessNode<Lab>, _ models: [String: Model], abandonedBy workers: [TestWorker]
    ) async throws {
        for worker in workers { worker.close() }
        try await node.advanceOnOneHost(seconds: 30)
        let offers = try await TestWorker("last", slots: 2, at: node).offers
        #expect(offers.map(\.key).sorted() == models.keys.sorted())
        for job in offers {
            var model = try #require(models[job.key])
            let notes = model.notes + ["99"]
            model.holder = nil
            // Start the job, finish it, and send a second result.
            for choice in [0, 8, 8] { try await request(choice, job, 99, node, &model) }
            #expect(Payload(try await node.describe("lab", job.key).state)["notes"]?.strings == notes)
        }
    }

    private func disrupt(
        _ node: HarnessNode<Lab>, _ choice: Int, _ models: inout [String: Model]
    ) async throws {
        switch choice {
        case 11, 12:
            if choice == 11 { node.crash() } else { try await node.restart() }
        case 13, 14:
            let seconds = choice == 13 ? 12 : 21
            let incarnation: Int = node.incarnationCount
            try await node.advance(seconds: seconds)
            for key in models.keys.sorted() {
                models[key]?.holder?.silentSeconds += seconds
                guard let holder = models[key]?.holder, holder.silentSeconds >= 30 else { continue }
                // An injected crash can precede the record of the expiry.
                if node.incarnationCount != incarnation, try await node.send("beat", holder.job).text == "{}"
                {
                    continue
                }
                models[key]?.holder = nil
            }
        case 15:
            for command in [Steering.Command.pause(reason: ""), .resume] {
                _ = try await node.manage("lab", "a", command)
            }
            models["a"]?.holder = nil
        default: break
        }
    }

    private func request(
        _ choice: Int, _ job: TestJob, _ number: UInt64, _ node: HarnessNode<Lab>, _ model: inout Model
    ) async throws {
        let isHolder = model.holder?.job == job
        if isHolder { model.holder?.silentSeconds = 0 }
        guard choice >= 5 else {
            let start = try await node.send("start", job)
            guard start.text != Self.lost else { return #expect(!isHolder) }
            #expect(isHolder || model.holder == nil, "a step has one worker at a time")
            model.holder = (job, 0)
            if !isHolder { model.attempts += 1 }
            return #expect(
                start["attempt"]?.integer == model.attempts
                    && start["checkpoint"]?.integer == model.checkpoint)
        }
        let members = [5: #""checkpoint":\#(number)"#, 6: #""error":{}"#, 7: #""released":true"#][choice]
        let json: String = members ?? #""output":\#(number)"#
        if isHolder, choice != 5 {
            #expect(try await node.finish(job, json))
        } else {
            let reply = try await node.send(choice == 5 ? "beat" : "finish", job, json)
            #expect(reply.text == (isHolder ? "{}" : Self.lost))
        }
        guard isHolder else { return }
        if choice == 5 { model.checkpoint = number } else { model.holder = nil }
        if members == nil { model = Model(notes: model.notes + ["\(number)"]) }
    }
}
