#if SYSTEM_TIER
import Apus
import ApusClient
import ApusTesting
import TestTiers
import Testing

@Suite("Large and fair workloads", .systemTier)
struct LargeWorkloadTests {
    private struct Job: DurableActor {
        struct Queues: Declarations { let numbers: Queue<Int> = Queue(capacity: 4, retention: .hours(4)) }
        var options: ActorOptions = ActorOptions()
        var body: @Sendable (inout Workflow<Job>) async throws -> Void = { _ in }

        func run(_ workflow: inout Workflow<Self>) async throws { try await body(&workflow) }
    }

    private struct Program: Registry { var job: Job = Job() }

    private let effects: EffectList<Int> = EffectList()

    private func start(
        historyMax: Int = 30, _ body: @escaping @Sendable (inout Workflow<Job>) async throws -> Void
    ) async throws -> TestNode<Program> {
        let node = try await TestNode(
            Program(job: Job(options: ActorOptions(historyMax: historyMax), body: body)))
        try await node.client.job("a").create()
        try await node.settle()
        return node
    }

    @Test("A full history drops finished iterations, but no pending compensation", arguments: [true, false])
    func fullHistoryDropsFinishedIterations(hasCheckpoint: Bool) async throws {
        let node = try await start { workflow in
            try await workflow.loop("nights", rollback: true) { night in
                if hasCheckpoint { try await night.rollbackCheckpoint("final") }
                try await night.forEach("all", over: Array(0..<5)) { branch, item in
                    try await branch.reversible("check", input: NoInput()) { _, _ in
                        effects.add(item)
                    } rollback: { _, _ in
                    }
                }
                try await night.sleep("pause", for: .days(1))
            }
        }
        try await node.advance(by: .days(9))
        let reason = try await node.client.job("a").snapshot().run?.reason
        #expect(hasCheckpoint ? effects.all.count == 50 : reason?.contains("rollbackCheckpoint") == true)
    }

    @Test("A paged fan-out handles each item once every night, and leaves no page in the history")
    func pagedFanOutHandlesEachItemOnce() async throws {
        let node = try await start { workflow in
            try await workflow.loop("nights", rollback: true) { night in
                let count = try await night.forEach("all", startingAt: Int?.none, limit: 2) { _, cursor in
                    let page = cursor ?? 0
                    let next: Int? = page < 4 ? page + 1 : nil
                    return ItemPage(page == 0 ? [] : (4 * page..<4 * page + 4).shuffled(), next: .some(next))
                } each: { branch, item in
                    try await branch.step("check") { effects.add(item) }
                    try await branch.sleep("pause", for: .hours(1))
                }
                try await night.step("total") { effects.add(-count) }
                try await night.sleep("pause", for: .hours(16))
            }
        }
        for _ in 0..<8 {
            node.crash()
            try await node.advance(by: .hours(5))
        }
        #expect(effects.all.sorted() == ([-16] + Array(4..<20)).flatMap { [$0, $0] })
        #expect(try await !node.history(of: node.client.job("a")).contains("page"))
    }

    @Test("A large page is sliced, and a failure names its item and starts no further page")
    func failureStartsNoFurtherPage() async throws {
        let node = try await start { workflow in
            do {
                try await workflow.forEach("all", startingAt: 0, limit: 8) { _, start in
                    ItemPage(Array(start..<start + 10_001), next: start + 10_001)
                } each: { _, item in
                    effects.add(item)
                    if item == 1_005 { throw Unretryable("broken") }
                }
            } catch let failure as BranchesFailed where failure.branches.map(\.name) == ["1005"] {}
        }
        #expect(try await node.client.job("a").snapshot().run?.status == "completed")
        #expect(effects.all.sorted() == Array(0..<2_000))
    }

    @Test(
        "A batch ends at its size or its window, within the queue's capacity and retention",
        arguments: [false, true])
    func batchEndsAtSizeOrWindow(exceedsQueue: Bool) async throws {
        let node = try await start { workflow in
            try await workflow.loop("batches") { loop in
                let count = try await loop.batch(
                    "take", from: \.numbers, upTo: exceedsQueue ? 99 : 3,
                    window: .hours(exceedsQueue ? 99 : 2)
                ).count
                try await loop.step("note") { effects.add(count) }
            }
        }
        let job = node.client.job("a")
        let size = exceedsQueue ? 4 : 3
        for number in 0..<size { try await job.send(number, to: \.numbers) }
        try await node.settle()
        #expect(effects.all == [size])
        try await job.send(0, to: \.numbers, delay: .hours(3))
        try await node.advance(by: .hours(4))
        try await job.send(0, to: \.numbers)
        node.crash()
        try await node.advance(by: .minutes(59))
        #expect(effects.all == [size])
        try await node.advance(by: .minutes(1))
        #expect(effects.all == [size, 2])
    }

    /// Starts one step for each limit, a second apart.
    private func start(limits: [StepLimit]) async throws -> TestNode<Program> {
        try await start { workflow in
            try await workflow.forEach("all", over: Array(limits.indices)) { branch, index in
                try await branch.sleep("arrive", for: .seconds(index + 1))
                try await branch.step("call", limit: limits[index], timeout: nil) { effects.add(index) }
            }
        }
    }

    @Test("Priorities go first, and fairness keys alternate across crashes")
    func honorsPriorityAndFairness() async throws {
        let limit = StepLimit.rate("api", 1, per: .minutes(1))
        let tenants = ["a", "a", "a", "b", "b"].map { limit.fairness(key: $0) }
        let node = try await start(limits: [limit, limit.priority(-1)] + tenants + [limit.priority(1)])
        for _ in 0..<8 {
            try await node.advance(by: .minutes(1))
            node.crash()
        }
        #expect(effects.all == [0, 7, 2, 5, 3, 6, 4, 1])
    }

    @Test("Steps that name their limits in opposite orders run one at a time without a deadlock")
    func oppositeOrdersDoNotDeadlock() async throws {
        let a = StepLimit.concurrency("a", 1)
        let b = StepLimit.concurrency("b", 1)
        let c = StepLimit.concurrency("c", 1)
        let node = try await start(limits: [a.and(b).and(c), c.and(b.and(a)), c.and(a)])
        node.delay(step: "call", by: .seconds(90))
        try await node.advance(by: .seconds(30))
        for count in 1...3 {
            try await node.advance(by: .seconds(90))
            #expect(effects.all.count == count)
        }
    }

    @Test("A tenant's rate holds while its steps wait for a shared limit, and does not block other steps")
    func tenantRateHoldsWhileWaiting() async throws {
        let shared = StepLimit.rate("api", 3, per: .minutes(10))
        let both = shared.and(.rate("api/acme", 1, per: .minutes(1)))
        let node = try await start(limits: [
            .rate("api", 3, per: .minutes(10), cost: 3), both, both, both, shared,
        ])
        try await node.advance(by: .minutes(5))
        node.crash()
        try await node.advance(by: .seconds(330))
        #expect(effects.all.sorted() == [0, 1, 4])
        try await node.advance(by: .minutes(1))
        #expect(effects.all.sorted() == [0, 1, 2, 4])
    }

    @Test("An invalid combination of limits fails its step and names the cause")
    func invalidLimitsFailStep() async throws {
        let limit = StepLimit.concurrency("a", 1)
        let cases: [String: StepLimit] = [
            "a key twice": limit.and(limit), #""b" is invalid"#: limit.and(.concurrency("b", 0)),
            "at most 4": (1...4).reduce(limit) { $0.and(.concurrency("\($1)", 1)) },
            "fairness key": limit.fairness(key: String(repeating: "é", count: 65)),
        ]
        for (cause, invalid) in cases {
            let node = try await start { try await $0.step("call", limit: invalid) {} }
            #expect(try await node.history(of: node.client.job("a")).contains(cause))
        }
    }
}
#endif
