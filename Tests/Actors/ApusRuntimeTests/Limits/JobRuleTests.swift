#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusStorage
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("The limits, blobs and recovery of jobs", .systemTier, .timeLimit(.minutes(5)))
struct JobRuleTests {
    private static func script(
        task: String = "render", size: Int = 20, limit: StepLimit? = nil, retries: Int? = nil
    ) -> LabActor.Script {
        { workflow, _ in
            // A set encodes in another order each time.
            try await workflow.step(
                "work", on: RemoteTask<Set<Int>, [Blob]>(task), input: Set((0..<size).shuffled()),
                limit: limit,
                retry: RetryPolicy(retries: retries, initial: .zero))
        }
    }

    @Test("A job holds its limits through a failover, and its retry delay pauses the first one")
    func jobsObeyTheirLimits() async throws {
        let limit = StepLimit.concurrency("api", 1).and(.rate("all", 2, per: .minutes(1)))
        try await runLive(Self.script(limit: limit)) { node in
            try await node.createInOrder("a", "b")
            let first = try await node.take(as: "w").job
            node.crash()
            let worker = try await TestWorker("w", slots: 5, at: node)
            #expect(try await node.finish(first, #""error":{"retryAfterMs":5000}"#))
            #expect(worker.offers.isEmpty)
            try await node.advance(seconds: 5)
            let second = try #require(worker.offers.first)
            try await node.send("start", second)
            try await node.send("finish", second, #""output":[]"#)
            #expect(worker.offers.map(\.key) == ["b"])
            try await node.advance(seconds: 65)
            #expect(worker.offers.map(\.key) == ["b", "a"])
            return true
        }
    }

    @Test(
        "W95: an output names only complete blobs of its own job",
        arguments: [
            "own", "incomplete", "missing", "foreign", "foreign with a negative size",
            "own under another key",
        ])
    func outputNamesOnlyItsBlobs(blob: String) async throws {
        try await runLive(Self.script(retries: 0)) { node in
            var jobs: [TestJob] = []
            let ids = [Blob.randomID(), Blob.randomID()]
            for (key, id) in zip(["a", "b"], ids) {
                try await node.create(key)
                let job = try await node.take(as: key).job
                let end = blob == "incomplete" ? "" : #","size":2"#
                try await node.send("blob", job, #""op":"write","id":"\#(id)","bytes":"aGk="\#(end)"#)
                jobs.append(job)
            }
            let isForeign = blob.hasPrefix("foreign")
            let reference = Blob(
                id: blob == "missing" ? Blob.randomID() : ids[isForeign ? 1 : 0], kind: "lab",
                key: [isForeign || blob.hasSuffix("key") ? "b" : "a"], size: blob.hasSuffix("size") ? -1 : 2,
                name: nil, contentType: nil)
            try await node.send("finish", jobs[0], #""output":[\#(Payload(encoding: reference).text)]"#)
            let run = try await node.describe("lab", "a")
            #expect(blob == "own" ? run.status == "completed" : run.failure.contains("has not stored it"))
            return true
        }
    }

    @Test(
        "A workflow accepts only the references to its own actor", arguments: ["K", "b", "\u{212A}"], [2, -1])
    func workflowChecksReferences(owner: String, size: Int) async throws {
        let blob = Blob(
            id: Blob.randomID(), kind: "lab", key: [owner], size: size, name: nil, contentType: nil)
        let status = try await runLive { workflow, _ in
            _ = try await workflow.blobs.own(workflow.step("list") { ["files": [blob]] })
        } _: { node in
            try await node.create("K")
            return try await node.settledStatus("K")
        }
        #expect(status == (owner.utf8.elementsEqual("K".utf8) ? "completed" : "failed"))
    }

    @Test("A retry moves to another worker, and the history and the metrics show each attempt")
    func attemptsAreReported() async throws {
        try await runLive(Self.script()) { node in
            try await node.create()
            let (broken, first, _) = try await node.take(as: "broken")
            try await node.create("b")
            let (healthy, other, _) = try await node.take(as: "healthy")
            let traceback = String(repeating: "é", count: 3_000) + "!"
            try await node.send("finish", first, #""error":{"traceback":"\#(traceback)"}"#)
            try await node.send("finish", other, #""output":[]"#)
            // The health of workers and the metrics are only in memory.
            #expect(broken.offers == [first] || node.incarnationCount > 1)
            let second = try #require((broken.offers + healthy.offers).last { $0.key == "a" && $0 != first })
            try await node.send("start", second)
            try await node.send("finish", second, #""output":[]"#)
            let metrics = await node.host.flowControlMetrics().filter {
                $0.name == "apus_task_failures_total"
            }
            #expect(metrics.map(\.value) == [1] || node.incarnationCount > 1)
            node.crash()
            let entry = try #require(await Payload(node.history("lab", "a"))["entries"]?.elements?.first)
            let failure = try #require(entry["failures"]?.elements?.first)
            #expect([failure, entry].map { $0["task"]?.string } == ["render", "render"])
            #expect([failure, entry].map { $0["worker"]?.string } == ["broken", second.lease.worker])
            #expect(failure["traceback"]?.string == String(traceback.suffix(2_048)))
            return true
        }
    }

    @Test("A deploy check reports a running job whose task or input changes")
    func deployCheckReportsChangedJobs() async throws {
        let saved: String = try await runLive(Self.script(retries: 0)) { node in
            try await node.create()
            _ = try await node.take(as: "w")
            return try await node.document(.read(ReadSavedRun())).text
        }
        let run = try ActorCopy(savedRun: saved)
        func reasons(_ script: @escaping LabActor.Script) async throws -> String {
            let checker = try ReplayChecker(
                RegistryReader.kinds(of: Lab(EffectLog(), script)), cluster: run.clusterID)
            return try await checker.findings(of: run).map(\.reason).joined()
        }
        #expect(try await reasons(Self.script(retries: 0)) == "")
        #expect(try await reasons(Self.script(task: "other", retries: 0)).contains("changes its task"))
        #expect(try await reasons(Self.script(size: 21, retries: 0)).contains("changes its input"))
    }

    /// Reverts one partition to each earlier stage of a job, as a forced promotion can.
    @Test(
        "W121: a step is offered again after either side has lost records",
        arguments: [false, true], 1...4)
    func stepIsOfferedAfterLostRecords(taskLosesRecords: Bool, stage: Int) async throws {
        for earlier in (taskLosesRecords ? 0 : 1)..<stage {
            try await runLive(Self.script()) { node in
                let ring = node.store.identity.ring
                let task = ring.partition(of: try #require(ActorAddress(task: "render")))
                let addresses = (0..<100).compactMap { ActorAddress(path: "lab/k\($0)") }
                let actor = try #require(addresses.first { ring.partition(of: $0) != task })
                let key = actor.key.parts[0]
                let stores = try await storesOfStages(of: key, at: node)
                let lossy = taskLosesRecords ? task : ring.partition(of: actor)
                node.replaceStore(by: stores[stage].reopened(reverting: lossy, to: stores[earlier]))
                for _ in 0..<100 where try await node.describe("lab", key).status != "completed" {
                    let worker = try await TestWorker("next", at: node)
                    for job in worker.offers {
                        try await node.send("start", job)
                        try await node.send("finish", job, #""output":[]"#)
                    }
                    try await node.advance(seconds: 30)
                }
                #expect(try await node.describe("lab", key).status == "completed", "from stage \(earlier)")
                return true
            }
        }
    }

    /// Returns copies of the store before a step, and while it is queued, running, queued and running again.
    private func storesOfStages(of key: String, at node: HarnessNode<Lab>) async throws -> [MemoryStore] {
        var stores: [MemoryStore] = [node.store.reopened()]
        try await node.create(key)
        for _ in 0..<2 {
            try await node.advance(seconds: 5)
            stores.append(node.store.reopened())
            let (worker, job, _) = try await node.take(as: "w")
            worker.close()
            try await node.advance(seconds: 5)
            stores.append(node.store.reopened())
            try await node.send("finish", job, #""error":{}"#)
        }
        return stores
    }
}
#endif
