import ApusBase
import ApusProtocol
import Foundation

extension Sections {
    /// Measures the latency of a request to a hibernated actor.
    @Sendable static func wake() async throws -> [BenchResult] {
        let bench = try await BenchNode(idle: .milliseconds(1))
        defer { bench.remove() }
        let count = 500
        for index in 0..<count {
            _ = try await bench.perform("sleeper", "s\(index)", .getOrCreate(input: nil))
        }
        try await bench.allAsleep()
        let samples = Samples()
        for index in 0..<count {
            let began = ContinuousClock.now
            _ = try await bench.perform("sleeper", "s\(index)", .action("touch", input: .null))
            samples.add(ContinuousClock.now - began)
        }
        try await bench.stop()
        let median = samples.percentile(0.5) / 1_000
        return [
            BenchResult("wake of a hibernated actor, p50", median, "ms")
        ]
    }

    /// Measures waking and replaying a run with 5,000 recorded steps.
    @Sendable static func replay() async throws -> [BenchResult] {
        let bench = try await BenchNode(idle: .milliseconds(1))
        defer { bench.remove() }
        _ = try await bench.perform("longHistory", "r", .getOrCreate(input: Payload("{\"steps\":5000}")))
        try await bench.allAsleep()
        let all = Samples()
        for _ in 0..<10 {
            Samples.replays.reset()
            let began = ContinuousClock.now
            _ = try await bench.perform(
                "longHistory", "r", .request(queue: "work", body: Payload("1"), timeoutMillis: nil))
            all.add(ContinuousClock.now - began)
            try await bench.allAsleep()
        }
        try await bench.stop()
        let code = Samples.replays.percentile(0.5) / 1_000
        let whole = all.percentile(0.5) / 1_000
        return [
            BenchResult(
                "replay of 5,000 steps, with loading, to the answer", whole, "ms",
                beside: (code, "of it the run's code, ms"))
        ]
    }

    /// Measures the memory and restart time of a node with many sleeping runs.
    @Sendable static func hibernated() async throws -> [BenchResult] {
        let directory = BenchNode.freshDirectory()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let count = Bench.setting("BENCH_SLEEPERS") ?? 200_000
        let grown = try child("create", directory, count)
        let fresh = try child("serve", directory, count)
        return [
            BenchResult(
                "node with \(count.grouped) hibernated runs, after a restart", fresh.megabytes, "MB",
                beside: (fresh.baseline, "the same node empty, MB")),
            BenchResult("  in the process that created them all", grown.megabytes, "MB"),
            BenchResult("  restart to serving", fresh.seconds, "s"),
        ]
    }

    struct ChildReport: Codable {
        var megabytes: Double
        var baseline: Double
        var seconds: Double
        var backlog: BacklogReport?
    }

    /// Runs one phase in a child process, to measure its memory in isolation.
    static func child(_ part: String, _ directory: String, _ count: Int) throws -> ChildReport {
        try JSONDecoder().decode(
            ChildReport.self, from: output(ofChild: ["child", part, directory, String(count)]))
    }

    /// Runs this program with the arguments, and returns its standard output.
    static func output(ofChild arguments: [String]) throws -> Data {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
        process.arguments = arguments
        let output = Pipe()
        process.standardOutput = output
        try process.run()
        let data = output.fileHandleForReading.readDataToEndOfFile()
        process.waitUntilExit()
        guard process.terminationStatus == 0 else { throw BenchError("the child \(arguments) failed") }
        return data
    }

    static func runChild(_ arguments: [String]) async throws {
        guard arguments.count == 3, let count = Int(arguments[2]) else {
            throw BenchError("child: PART DIR COUNT")
        }
        if let phase = BacklogPhase(rawValue: arguments[0]) {
            let report = try await runBacklog(phase, in: arguments[1], count: count)
            return FileHandle.standardOutput.write(try JSONEncoder().encode(report))
        }
        let baseline = ResidentMemory.megabytes
        let began = ContinuousClock.now
        let bench = try await BenchNode(directory: arguments[1], idle: .milliseconds(1))
        if arguments[0] == "create" {
            for start in stride(from: 0, to: count, by: 1_000) {
                _ = try await timed(
                    bench, "sleeper", prefix: "n\(start)-", count: min(1_000, count - start),
                    counter: "creations")
            }
        } else {
            _ = try await bench.perform("sleeper", "n0-0", .describe)
        }
        let seconds = (ContinuousClock.now - began).inSeconds
        try await bench.allAsleep()
        // Idle state stores release their memory within seconds.
        try await waitUntil("closed state stores", every: .milliseconds(100)) {
            bench.node.openStateStoreCount == 0
        }
        try await Task.sleep(for: .seconds(1))
        let report = ChildReport(megabytes: ResidentMemory.megabytes, baseline: baseline, seconds: seconds)
        try await bench.stop()
        FileHandle.standardOutput.write(try JSONEncoder().encode(report))
    }
}
