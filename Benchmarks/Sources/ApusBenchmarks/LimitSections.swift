import Apus
import ApusBase
import ApusProtocol
import CApusEcho
import Foundation
import Synchronization

/// Ten no-op steps that share one limit with all other runs.
struct Limited: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        for number in 0..<10 {
            try await workflow.step("step-\(number)", limit: .concurrency("bench", 1_000)) { number }
        }
    }
}

/// One call to a service that does not respond until `isUp` is set. With the input `true`, it has a limit.
struct SlowCaller: DurableActor {
    typealias Input = Bool
    static let isUp = Atomic(false)

    func run(_ workflow: inout Workflow<Self>) async throws {
        let limit = try workflow.input == true ? StepLimit.concurrency("slow", 2_000) : nil
        try await workflow.step("call", limit: limit, timeout: nil) {
            while !Self.isUp.load(ordering: .relaxed) { try await Task.sleep(for: .seconds(1)) }
        }
    }
}

extension Sections {
    @Sendable static func limits() async throws -> [BenchResult] {
        let bench = try await BenchNode()
        defer { bench.remove() }
        let runs = Bench.setting("BENCH_LIMITED_RUNS") ?? 2_000
        _ = try await timed(bench, "limited", prefix: "warm-", count: runs)
        let seconds = try await timed(bench, "limited", prefix: "r-", count: runs)
        try await bench.stop()
        let rate = Double(runs * 10) / seconds
        return [
            BenchResult("steps/s through one limit key", rate, "steps/s")
        ]
    }

    /// The processes of the `backlog` section, which use one data directory in this order.
    enum BacklogPhase: String {
        /// Creates a quarter of the runs.
        case begin = "backlog-begin"
        /// Restarts the node, and creates the other runs.
        case grow = "backlog-grow"
        /// Restarts the node, and lets the service respond.
        case drain = "backlog-drain"
    }

    struct BacklogReport: Codable {
        var startSeconds: Double = 0
        var settledMegabytes: Double = 0
        /// The growth of the allocated memory during the second half of the runs.
        var bytesPerStep: Double = 0
        var finishedCount: Int = 0
    }

    /// Runs that wait for a slow service. Half of them wait for a limit, and half for the node's capacity.
    /// `BENCH_BACKLOG_LIMIT=1` or `0` selects only the former or the latter.
    @Sendable static func backlog() async throws -> [BenchResult] {
        let directory = BenchNode.freshDirectory()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let count = Bench.setting("BENCH_BACKLOG") ?? 100_000
        let reports: [ChildReport] = try [BacklogPhase.begin, .grow, .drain].map {
            try child($0.rawValue, directory, count)
        }
        guard let small = reports[0].backlog, let large = reports[1].backlog, let drain = reports[2].backlog
        else { throw BenchError("a backlog phase has no report") }
        let quarter: String = "with \((count / 4).grouped) runs"
        return [
            BenchResult(
                "peak memory, \(count.grouped) runs behind a slow service",
                reports.map(\.megabytes).max() ?? 0,
                "MB", beside: (reports[0].baseline, "the same node empty, MB")),
            BenchResult(
                "  settled memory", large.settledMegabytes, "MB",
                beside: (small.settledMegabytes, quarter + ", MB")),
            BenchResult("  allocated for each further waiting step", large.bytesPerStep, "bytes"),
            BenchResult(
                "  restart until all partitions serve", drain.startSeconds, "s",
                beside: (large.startSeconds, quarter + ", s")),
            BenchResult(
                "  runs finished once it responds", Double(drain.finishedCount) / reports[2].seconds, "runs/s"
            ),
        ]
    }

    static func runBacklog(
        _ phase: BacklogPhase, in directory: String, count: Int
    ) async throws -> ChildReport {
        let baseline = ResidentMemory.megabytes
        let started = ContinuousClock.now
        // Without polling, a spare core is left to the state store.
        let bench = try await BenchNode(directory: directory, polls: false)
        try await waitUntil("all partitions", seconds: 120, every: .milliseconds(5)) {
            try await bench.metric("partitionsServed") == bench.metric("partitions")
        }
        var report = BacklogReport(startSeconds: (ContinuousClock.now - started).inSeconds)
        let began = ContinuousClock.now
        switch phase {
        case .begin: try await addWaitingRuns(0..<count / 4, to: bench)
        case .grow:
            try await addWaitingRuns(count / 4..<count / 2, to: bench)
            let allocated: Int = heap_allocated_bytes()
            try await addWaitingRuns(count / 2..<count, to: bench)
            report.bytesPerStep = Double(heap_allocated_bytes() - allocated) / Double(count - count / 2)
        case .drain:
            SlowCaller.isUp.store(true, ordering: .relaxed)
            let goal: Int = min(count, Bench.setting("BENCH_BACKLOG_DRAIN") ?? count)
            try await waitUntil("the backlog", seconds: 60 + Double(goal) / 500, every: .milliseconds(50)) {
                report.finishedCount = try await bench.metric("runsEnded")
                return report.finishedCount >= goal
            }
        }
        let seconds: Double = (ContinuousClock.now - began).inSeconds
        report.settledMegabytes = ResidentMemory.megabytes
        let peak: Double = ResidentMemory.peakMegabytes
        try await bench.stop()
        return ChildReport(megabytes: peak, baseline: baseline, seconds: seconds, backlog: report)
    }

    /// Creates runs as fast as the node stores and hibernates them, and waits until its memory has settled.
    private static func addWaitingRuns(_ numbers: Range<Int>, to bench: BenchNode) async throws {
        func waitForHibernation(leaving slack: Int) async throws {
            try await waitUntil("hibernation", seconds: 120, every: .milliseconds(10)) {
                let metrics: [NodeMetric] = await bench.node.host.flowControlMetrics()
                let running: Double = metrics.first { $0.name == "apus_steps_running" }?.value ?? 0
                return try await bench.metric("actorsAwake") <= Int(running) + slack
            }
        }
        let limitSetting: Int? = Bench.setting("BENCH_BACKLOG_LIMIT")
        for start in stride(from: numbers.lowerBound, to: numbers.upperBound, by: 1_000) {
            try await bench.performAll(start..<min(start + 1_000, numbers.upperBound)) {
                let input = Payload((limitSetting ?? $0 % 2) == 1 ? "true" : "false")
                return ActorRequest(
                    target: try BenchNode.address("slowCaller", "n\($0)"),
                    operation: .getOrCreate(input: input))
            }
            try await waitForHibernation(leaving: 4_000)
        }
        // After a restart, the node keeps waking a few hundred waiting runs per second.
        try await waitForHibernation(leaving: 1_000)
        try await Task.sleep(for: .seconds(4))
    }
}
