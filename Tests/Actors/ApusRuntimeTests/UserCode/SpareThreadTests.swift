import Foundation
import Synchronization
import TestSupport
import Testing

@testable import ApusExecutor
@testable import ApusRuntime

@Suite("Threads of blocking code", .timeLimit(.minutes(2)))
struct SpareThreadTests {
    /// User code that blocks its thread until the gate opens.
    private final class BlockingCode: UserCode {
        let executor: ShardExecutor
        let gate: DispatchSemaphore = DispatchSemaphore(value: 0)
        let startedCount: Atomic<Int> = Atomic(0)
        let endedCount: Atomic<Int> = Atomic(0)

        init(_ budget: ThreadBudget, idleMicrosMax: UInt64) {
            executor = ShardExecutor(spareThreads: SpareThreads(budget: budget, idleMicrosMax: idleMicrosMax))
            executor.start(
                name: "test", ShardExecutor.RoundHooks(begin: {}, flush: {}, idleTimeoutMicros: { nil }),
                WatchdogHooks(
                    blockedWarningMicros: .max, warn: { _ in }, whenCommitted: { $0(true) },
                    blockedMicrosMax: .max))
        }

        var blamedActor: any UserCode { self }
        func enqueue(_ job: consuming ExecutorJob) { executor.enqueue(job) }
        func describe(isTurn: Bool) -> String { "the step" }
        func blockingTimeLimit(isTurn: Bool) -> Duration? { nil }
        func didLoseThread(_ loss: ThreadLoss, isTurn: Bool) {}

        func block(times count: Int) {
            for _ in 0..<count {
                executor.post { [self] in
                    executor.runContained(self) {
                        startedCount.add(1, ordering: .relaxed)
                        gate.wait()
                    }
                    endedCount.add(1, ordering: .relaxed)
                }
            }
        }

        func unblock(times count: Int) { for _ in 0..<count { gate.signal() } }
    }

    @Test("All shards share one budget, and blocked work continues when threads return")
    func shardsShareOneBudget() async throws {
        let budget = ThreadBudget(systemLimit: 8)
        let shards = (0..<2).map { _ in BlockingCode(budget, idleMicrosMax: 10_000_000) }
        // Each shard has a thread of its own and at least one spare. The first shard takes the whole budget.
        for (shard, threadCount) in zip(shards, [5, 2]) {
            shard.block(times: 10)
            #expect(await eventually { shard.startedCount.load(ordering: .relaxed) == threadCount })
        }
        #expect(!budget.startThread(name: "test", mayExceedLimit: false) {})
        for shard in shards { shard.unblock(times: 10) }
        #expect(await eventually { shards.allSatisfy { $0.endedCount.load(ordering: .relaxed) == 10 } })
        for shard in shards { shard.executor.stop() }
    }

    @Test("Idle threads end, and return their share of the budget")
    func idleThreadsEnd() async throws {
        let budget = ThreadBudget(systemLimit: 12)
        let first = BlockingCode(budget, idleMicrosMax: 50_000)
        first.block(times: 7)
        #expect(await eventually { first.startedCount.load(ordering: .relaxed) == 7 })
        first.unblock(times: 7)
        #expect(await eventually { first.endedCount.load(ordering: .relaxed) == 7 })
        #expect(await eventually { first.executor.spareThreads.count == 1 })

        let second = BlockingCode(budget, idleMicrosMax: 50_000)
        second.block(times: 6)
        #expect(await eventually { second.startedCount.load(ordering: .relaxed) == 6 })
        second.unblock(times: 6)
        #expect(await eventually { second.endedCount.load(ordering: .relaxed) == 6 })
        first.executor.stop()
        second.executor.stop()
    }

    @Test(
        "The thread limit is the lowest of the cgroup and its ancestors",
        arguments: [("0::/a/b", "/sys/fs/cgroup/a"), ("3:memory:/c\n7:pids:/a/b", "/sys/fs/cgroup/pids/a")])
    func threadLimitFollowsCgroup(membership: String, parent: String) {
        let files = [
            "/proc/self/cgroup": membership, parent + "/pids.max": "100\n", parent + "/b/pids.max": "max\n",
        ]
        var process = ProcessMemory()
        process.readFile = { files[$0] }
        #expect(process.threadLimit == 100)
    }
}
