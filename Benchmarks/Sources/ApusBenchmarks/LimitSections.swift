import Apus
import ApusBase
import ApusProtocol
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

    /// Runs that wait for the node's capacity or, with `BENCH_BACKLOG_LIMIT=1`, for a limit.
    @Sendable static func backlog() async throws -> [BenchResult] {
        let directory = BenchNode.freshDirectory()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let count = Bench.setting("BENCH_BACKLOG") ?? 100_000
        let report = try child("backlog", directory, count)
        return [
            BenchResult(
                "peak memory, \(count.grouped) runs behind a slow service", report.megabytes, "MB",
                beside: (report.baseline, "the same node empty, MB")),
            BenchResult("  until all have finished, once it responds", report.seconds, "s"),
        ]
    }

    static func runBacklog(in directory: String, count: Int) async throws -> ChildReport {
        let baseline = ResidentMemory.megabytes
        let bench = try await BenchNode(directory: directory)
        let input = Payload(Bench.setting("BENCH_BACKLOG_LIMIT") == 1 ? "true" : "false")
        var peak = baseline
        for start in stride(from: 0, to: count, by: 1_000) {
            _ = try await timed(
                bench, "slowCaller", prefix: "n\(start)-", count: min(1_000, count - start),
                counter: "creations",
                input: input)
            peak = max(peak, ResidentMemory.megabytes)
        }
        SlowCaller.isUp.store(true, ordering: .relaxed)
        let began = ContinuousClock.now
        try await waitUntil("the backlog", seconds: 60 + Double(count) / 2_000, every: .milliseconds(50)) {
            peak = max(peak, ResidentMemory.megabytes)
            return try await bench.metric("runsEnded") >= count
        }
        let seconds = (ContinuousClock.now - began).inSeconds
        try await bench.stop()
        return ChildReport(megabytes: peak, baseline: baseline, seconds: seconds)
    }
}
