#if SYSTEM_TIER
import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Synchronization
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite(.systemTier) struct NodeCapacityTests {
    private struct TwoKinds: Registry {
        var lab = Lab().lab
        var other = Lab().lab
    }

    private let service = SlowService()

    private var oneCallScript: LabActor.Script {
        { [service] workflow, _ in try await workflow.step("call", timeout: nil) { try await service.call() }
        }
    }

    /// Limits the node to one running step, and starts that step in actor "a". Then creates the actors in
    /// `keys`, whose steps have to wait.
    private func saturate(_ node: HarnessNode<Lab>, queueing keys: [String]) async throws {
        node.configure {
            $0.runningStepsMax = 1
            $0.waitingStepsMax = 4
        }
        let actor = LabActor(log: node.effects, oneCallScript)
        try node.deploy(TwoKinds(lab: actor, other: actor))
        try await node.create("a")
        try await node.waitFor("a has started") { service.calls == ["a"] }
        for key in keys {
            try await node.create(key)
            try await node.expect(key, "waiting")
        }
    }

    @Test("Excess steps wait on disk and kinds take turns")
    func excessStepsWaitOnDiskAndKindsTakeTurns() async throws {
        try await runLive(oneCallScript) { node in
            try await saturate(node, queueing: ["b", "c", "d"])
            try await node.create("other", "x")
            try await node.hibernate("x", kind: "other")
            #expect(
                try await node.describe("lab", "d").waitingFor
                    == #"free capacity on the node for step "call""#)
            #expect(service.calls == ["a"])
            service.finish()
            try await node.expect("d", "completed")
            #expect(service.calls == ["a", "b", "x", "c", "d"])
            #expect(node.storedLimitItems == 0)
            return true
        }
    }

    @Test("A full backlog rejects only new actors")
    func aFullBacklogRejectsOnlyNewActors() async throws {
        try await runLive(oneCallScript) { node in
            try await saturate(node, queueing: ["b", "c", "d", "e"])
            #expect(try await node.errorCode("lab", "f", .getOrCreate(input: nil)) == "node.overloaded")
            #expect(
                try await node.errorCode("lab", "f", .action("add", input: Payload("1"))) == "node.overloaded"
            )
            #expect(try await node.call("lab", "e", "add", "1") == "1")
            _ = try await node.manage("lab", "b", .cancel(rollback: false))
            #expect(try await node.errorCode("lab", "f", .getOrCreate(input: nil)) == nil)
            return true
        }
    }

    /// A workflow in which the actor `parent` starts `child` when it receives a job. All other actors call
    /// the service.
    private var parentChildScript: LabActor.Script {
        { [service] workflow, _ in
            guard workflow.key.parts == ["parent"] else {
                return try await workflow.step("call", limit: .concurrency("api", 1), timeout: nil) {
                    try await service.call()
                }
            }
            _ = try await workflow.next("begin", from: \.jobs)
            try await workflow.start("start", \Lab.lab, "child", endOfParent: .cancels)
            try await workflow.awaitRun("end", \Lab.lab, "child")
        }
    }

    /// Fills the node's backlog of waiting steps, then makes the parent start its child. Checks that the
    /// child's creation is deferred.
    private func deferChild(_ node: HarnessNode<Lab>) async throws {
        node.configure { $0.waitingStepsMax = 2 }
        node.crash()
        try await node.create("parent")
        try await node.createInOrder("a")
        try await node.waitFor("a has started") { service.calls == ["a"] }
        try await node.createInOrder("b", "c")
        try await node.send("lab", "parent", "jobs", #""go""#)
        let partition = node.store.identity.ring.partition(of: try #require(ActorAddress(path: "lab/child")))
        try await node.waitFor("the start is stored") {
            !node.store.items(of: .partition, in: partition, space: .call).isEmpty
        }
        #expect(try await node.errorCode("lab", "child", .describe) == "actor.not_found")
    }

    private func awaitChild(_ node: HarnessNode<Lab>, _ status: String) async throws {
        try await node.waitFor("the child exists") {
            try await node.errorCode("lab", "child", .describe) == nil
        }
        try await node.expect("child", status)
    }

    @Test("A child run waits for room in the backlog", arguments: [false, true])
    func aChildRunWaitsForRoomInTheBacklog(crashes: Bool) async throws {
        try await runLive(parentChildScript) { node in
            try await deferChild(node)
            if crashes { node.crash() }
            service.finish()
            try await awaitChild(node, "completed")
            try await node.expect("parent", "completed")
            #expect(service.calls.count { $0 == "child" } == 1)
            return true
        }
    }

    @Test("A cancellation reaches a child whose start waits")
    func aCancellationReachesAChildWhoseStartWaits() async throws {
        try await runLive(parentChildScript) { node in
            try await deferChild(node)
            _ = try await node.manage("lab", "parent", .cancel(rollback: false))
            try await awaitChild(node, "cancelled")
            try await node.expectQueue("a | b c")
            #expect(service.calls == ["a"])
            return true
        }
    }

    @Test("A message that creates an actor waits for room in the backlog")
    func creatingMessageWaitsForBacklog() async throws {
        try await runLive(oneCallScript) { node in
            try await saturate(node, queueing: ["b", "c", "d", "f"])
            _ = try await node.call("lab", "b", "tell", "1")
            try await node.hibernate("b")
            #expect(try await node.errorCode("lab", "e", .describe) == "actor.not_found")
            service.finish()
            try await node.waitFor("e has run") {
                node.clock.advance(by: .milliseconds(50))
                return service.calls.contains("e")
            }
            return true
        }
    }

    @Test("The branches of a fan-out enter a full backlog one at a time", arguments: [false, true])
    func branchesEnterBacklogOneByOne(hibernates: Bool) async throws {
        try await runLive { workflow, log in
            try await workflow.forEach("all", over: Array(0..<12)) { branch, item in
                try await branch.step("call", limit: .concurrency(item < 11 ? "api" : "free", 1)) {
                    log.record("\(item)")
                }
            }
        } _: { node in
            node.configure { $0.waitingStepsMax = 2 }
            node.crash()
            try await node.override(#"{"concurrency":0}"#)
            try await node.create("a")
            try await node.waitFor("the other limit has granted") { node.effects.names == ["11"] }
            if hibernates { try await node.hibernate("a") }
            try await node.expectQueue("| a a")
            try await node.override("null")
            try await node.expect("a", "completed")
            #expect(node.effects.names.count == 12)
            return true
        }
    }

    @Test("The backlog survives a crash without counting attempts")
    func theBacklogSurvivesACrashWithoutCountingAttempts() async throws {
        try await runLive(oneCallScript) { node in
            try await saturate(node, queueing: ["b", "c"])
            node.crash()
            service.finish()
            for key in ["a", "b", "c"] { try await node.expect(key, "completed") }
            #expect(try await node.history("lab", "c").contains(#""attempts":1"#))
            return true
        }
    }

    @Test("A queued run continues after a crash at any record")
    func noCrashStrandsAQueuedRun() async throws {
        try await inAllModes(expecting: "completed") { workflow, log in
            _ = try await workflow.forEach("all", over: [1, 2, 3]) { branch, _ in
                try await branch.step("call") { await Task.yield() }
            }
        } _: { node in
            node.configure { $0.runningStepsMax = 1 }
            node.crash()
            try await node.create("a")
            try await node.expect("a", "completed")
            return try await node.settledStatus()
        }
    }

    @Test("A node close to its memory limit sheds actors")
    func aNodeCloseToItsMemoryLimitShedsActors() async throws {
        final class Usage: Sendable { let pages = Atomic(1), limit = Atomic(1 << 30) }
        let usage = Usage()
        try await runLive { _, _ in
        } _: { node in
            node.configure { settings in
                settings.memoryBytesMax = 1 << 30
                settings.followsMemoryLimit = true
                settings.memory.readFile = { path in
                    if path.hasSuffix("memory.high") { return "\(usage.limit.load(ordering: .relaxed))" }
                    return path.hasSuffix("statm") ? "0 \(usage.pages.load(ordering: .relaxed)) 0 0" : nil
                }
            }
            node.crash()
            try await node.create("a")
            usage.pages.store(1 << 20, ordering: .relaxed)
            try await node.waitFor("a hibernates") { try await !node.describe("lab", "a").isAwake }
            #expect(try await node.errorCode("lab", "b", .getOrCreate(input: nil)) == "node.overloaded")
            usage.pages.store(1, ordering: .relaxed)
            try await node.waitFor("b is accepted") {
                try await node.errorCode("lab", "b", .getOrCreate(input: nil)) == nil
            }
            usage.limit.store(100, ordering: .relaxed)
            try await node.waitFor("the lowered limit applies") {
                try await !node.describe("lab", "b").isAwake
            }
            #expect(try await node.errorCode("lab", "c", .getOrCreate(input: nil)) == "node.overloaded")
            return true
        }
    }

    @Test(
        "The limits fit the container",
        arguments: [
            ["/sys/fs/cgroup/memory.max": "268435456\n"],
            [
                "/proc/self/cgroup": "0::/pods/one\n", "/sys/fs/cgroup/pods/memory.max": "268435456\n",
                "/sys/fs/cgroup/pods/one/memory.max": "max\n",
            ],
            [
                "/proc/self/cgroup": "5:cpu:/other\n4:memory:/one\n",
                "/sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
                "/sys/fs/cgroup/memory/one/memory.limit_in_bytes": "268435456\n",
            ],
        ])
    func theLimitsFitTheContainer(files: [String: String]) {
        var settings = HostSettings(shards: 2)
        settings.memory.readFile = { files[$0] }
        settings.fit(memoryBytes: settings.memory.limitBytes)
        #expect(settings.memoryBytesMax == 256 << 20)
        #expect(
            [settings.runningStepsMax, settings.waitingStepsMax, settings.liveActorsMax] == [
                2_048, 5_000_000, 4_096,
            ])
    }

    #if os(Linux)
    @Test("The resident size is read from the system")
    func theResidentSizeIsReadFromTheSystem() {
        #expect(ProcessMemory().residentBytes ?? 0 > 1 << 20)
    }
    #endif
}
#endif
