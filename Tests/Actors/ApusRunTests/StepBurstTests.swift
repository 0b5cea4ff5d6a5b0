import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Bursts of waiting steps") struct StepBurstTests {
    private struct Job: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws { try await workflow.step("work") {} }
    }

    private struct Jobs: Registry { let job = Job() }

    @Test("A shard with queued work resumes fewer waiting steps per round, and all of them still run")
    func busyShardResumesFewerSteps() throws {
        let count = 100
        var settings = HostSettings(shards: 1)
        settings.steppedSeed = 1
        settings.runningStepsMax = count
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: Jobs()), store: MemoryStore(), clock: ManualClock(),
            settings: settings, logger: quietLogger()
        ) { _ in }
        defer { host.crashAndTearDown() }
        let shard = host.shards[0]
        let capacity = host.shards[0].liveActors.capacity
        for key in 0..<count {
            capacity.attemptStarted()
            let target = ActorAddress(kind: try ActorKind("job"), key: try ActorKey(["\(key)"]))
            host.submit(ActorRequest(target: target, operation: .getOrCreate(input: nil))) { _ in }
        }
        while host.step() || host.hasWork(0) {}
        try #require(capacity.nodeWaiterCount == count)

        for _ in 0..<count { capacity.attemptEnded() }
        for _ in 0...ShardExecutor.itemsPerRoundMax { shard.post {} }
        shard.executor.step()
        #expect(capacity.nodeWaiterCount == count - 8)
        shard.executor.step()
        #expect(capacity.nodeWaiterCount == count - 8 - 64)
        while host.step() || host.hasWork(0) {}
        #expect(shard.counters.runsEnded == UInt64(count))
    }
}
