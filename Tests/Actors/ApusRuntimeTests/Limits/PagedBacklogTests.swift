#if SYSTEM_TIER
import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import TestSupport
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite(.systemTier) struct PagedBacklogTests {
    private struct Outcome: Equatable, Sendable {
        var calls: [String]
        /// The number of items that a takeover would load while all runs wait.
        var loadedCount: Int
    }

    /// Queues ten runs behind a limit or a saturated node, cancels some while they hibernate, and then lets
    /// the others proceed one at a time.
    private func outcome(seed: UInt64, hasLimit: Bool, residentMax: Int) async throws -> Outcome {
        let service = SlowService()
        let script: LabActor.Script = { workflow, _ in
            var random = SplitMix64(seed: 100 * seed + (UInt64(workflow.key.parts[0]) ?? 0))
            let limit = StepLimit.concurrency("api", 1).priority(Int(random.next() % 2))
                .fairness(key: "t\(random.next() % 3)")
            try await workflow.step("call", limit: hasLimit ? limit : nil, timeout: nil) {
                try await service.call()
            }
        }
        return try await runLive(script) { node in
            node.configure {
                $0.runningStepsMax = 1
                $0.residentWaitersMax = residentMax
            }
            node.crash()
            if hasLimit {
                try await node.override(#"{"concurrency":0}"#)
            } else {
                try await node.create("blocker")
                try await node.waitFor("the node is saturated") { service.calls == ["blocker"] }
            }
            var random = SplitMix64(seed: seed)
            var waiting = [String]()
            for key in (1...10).map({ "\($0)" }) {
                if hasLimit { try await node.createInOrder(key) } else { try await node.create(key) }
                try await node.expect(key, "waiting")
                waiting.append(key)
                guard random.next() % 2 == 0 else { continue }
                try await node.hibernate(key)
                node.clock.advance(by: .seconds(2))
                if random.next() % 2 == 0 {
                    let cancelled = waiting.remove(at: Int(random.next() % UInt64(waiting.count)))
                    _ = try await node.manage("lab", cancelled, .cancel(rollback: false))
                    try await node.expect(cancelled, "cancelled")
                } else if hasLimit {
                    node.crash()
                }
            }
            for key in waiting { try await node.hibernate(key) }
            node.clock.advance(by: .seconds(2))
            try await node.waitFor("the metrics count each waiting step once") {
                await node.host.flowControlMetrics().filter { $0.name == "apus_steps_waiting" }.map(\.value)
                    == (hasLimit ? [Double(waiting.count), 0] : [0, Double(waiting.count)])
            }
            if hasLimit {
                try await node.waitFor("the limit has received the cancellations") {
                    try await node.queue().split(separator: " ").count == 1 + waiting.count
                }
            }
            let loadedCount = node.storedItems(in: .claim, .limit)
            service.finish()
            if hasLimit { try await node.override("null") }
            for key in waiting { try await node.expect(key, "completed") }
            try await node.waitFor("nothing is stored") { node.storedLimitItems == 0 }
            let calls = service.calls.filter { $0 != "blocker" }
            #expect(hasLimit ? calls.sorted() == waiting.sorted() : calls == waiting)
            return Outcome(calls: calls, loadedCount: loadedCount)
        }
    }

    @Test("Paging does not change the order of steps (W113)", arguments: UInt64(1)...2, [false, true])
    func pagingDoesNotChangeTheOrderOfSteps(seed: UInt64, hasLimit: Bool) async throws {
        let resident = try await outcome(seed: seed, hasLimit: hasLimit, residentMax: .max)
        let paged = try await outcome(seed: seed, hasLimit: hasLimit, residentMax: 1)
        #expect(paged.calls == resident.calls)
        // At most one claim, one waiting entry and the limit's header remain.
        #expect(paged.loadedCount <= 3 && resident.loadedCount >= resident.calls.count)
    }

    /// Queues "b", "c" and "d" behind the running step of "a", and waits until they have left memory.
    private func queuedHost(_ service: SlowService, hasLimit: Bool) async throws -> HeldHost {
        let script: LabActor.Script = { workflow, _ in
            try await workflow.step("call", limit: hasLimit ? .concurrency("api", 1) : nil, timeout: nil) {
                try await service.call()
            }
        }
        let node = try HeldHost(script, capacity: (running: 1, resident: 1))
        for (index, key) in ["a", "b", "c", "d"].enumerated() {
            try node.submit(key, .getOrCreate(input: nil), key: key)
            _ = await node.arrivals(index + 1)
            #expect(await eventually { service.calls == ["a"] })
            await advance(node, seconds: 4)
        }
        return node
    }

    private func advance(_ node: HeldHost, seconds: Int, until isDone: () -> Bool = { false }) async {
        for _ in 0..<seconds where !isDone() {
            node.clock.advance(by: .seconds(1))
            await node.settle()
        }
    }

    @Test(
        "Steps keep their order while the backlog is unreadable",
        arguments: [(false, ItemSpace.claimBacklog), (true, .claimBacklog), (true, .limitBacklog)])
    func stepsKeepTheirOrderWhileTheBacklogIsUnreadable(hasLimit: Bool, space: ItemSpace) async throws {
        let service = SlowService()
        let node = try await queuedHost(service, hasLimit: hasLimit)
        node.store.failReads(of: .items(space))
        service.finish()
        await advance(node, seconds: 1_000) { node.store.failedReadCount > 2 }
        #expect(node.store.failedReadCount > 2 && service.calls.count < 4)
        node.store.failReads(of: nil)
        await advance(node, seconds: 1_000) { service.calls.count == 4 }
        #expect(service.calls == ["a", "b", "c", "d"])
    }
}
#endif
