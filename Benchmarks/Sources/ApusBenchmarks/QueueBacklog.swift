import Apus
import ApusBase
import ApusProtocol
import Foundation

/// Sends the requested number of messages to a `Drain`.
struct Faucet: DurableActor {
    struct Actions: Declarations {
        let pour: Action<Int, NoOutput> = .init { turn, count in
            let text = String(repeating: "x", count: QueueBacklog.messageBytes)
            for _ in 0..<count {
                turn.send(text, to: \.drops, of: \BenchRegistry.drain, QueueBacklog.fullKey)
            }
        }
    }
}

/// Counts the messages that its run takes, 20 for each commit.
struct Drain: DurableActor {
    struct State: DurableState { var count: Int = 0 }
    struct Queues: Declarations { let drops: Queue<String> = Queue() }
    struct Actions: Declarations { let count: Action<NoInput, Int> = .init { turn in turn.state.count } }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("drops") { loop in
            let count = try await loop.batch("take", from: \.drops, upTo: 20).count
            try await loop.turn("count") { $0.state.count += count }
        }
    }
}

/// Measures the backlog of one paused consumer on a node with little memory. Each phase is a new process.
enum QueueBacklog {
    private enum Phase: String { case fill, wake, drain }

    private struct Report: Codable {
        var peakMegabytes: Double = 0
        var processorSeconds: Double = 0
        /// The number of requests to unrelated actors, and of those that failed.
        var probeCount: Int = 0
        var rejectedCount: Int = 0
        /// The median time to wake a consumer, by its key.
        var wakeMicros: [String: Double] = [:]
    }

    static let messageBytes: Int = 2_000
    static let fullKey: String = "full"
    private static let emptyKey: String = "empty"
    private static let memoryMegabytes: Int = 256
    private static let senderCount: Int = 50
    private static let burstCount: Int = 100
    private static let burstsPerCheck: Int = 10
    private static let unappliedBytesMax: Int = 16 << 20
    private static let timeoutSeconds: Double = 1_800

    @Sendable static func measure() async throws -> [BenchResult] {
        let count = Bench.setting("BENCH_QUEUED") ?? 1_000_000
        let smallCount = min(count, 10_000)
        let small = try runPhases(count: smallCount)
        let large = try runPhases(count: count)
        func micros(_ reports: [Phase: Report], _ count: Int) -> Double {
            reports.values.reduce(0) { $0 + $1.processorSeconds } * 1_000_000 / Double(count)
        }
        let limit = (Double(memoryMegabytes), "--max-memory")
        let wakes = large[.wake]?.wakeMicros ?? [:]
        let probes = Double(large.values.reduce(0) { $0 + $1.probeCount })
        let rejected = Double(large.values.reduce(0) { $0 + $1.rejectedCount })
        return [
            BenchResult(
                "queue of \(count.grouped) messages of 2 KB: peak memory, filling",
                large[.fill]?.peakMegabytes ?? .nan, "MB", beside: limit),
            BenchResult(
                "  restarting and draining", large[.drain]?.peakMegabytes ?? .nan, "MB", beside: limit),
            BenchResult("  rejected creations of other actors", rejected, "", beside: (probes, "attempted")),
            BenchResult(
                "  CPU per message, sent and consumed", micros(large, count), "us",
                beside: (micros(small, smallCount), "with \(smallCount.grouped) messages")),
            BenchResult(
                "  waking the consumer, p50", wakes[fullKey] ?? .nan, "us",
                beside: (wakes[emptyKey] ?? .nan, "with an empty queue")),
        ]
    }

    private static func runPhases(count: Int) throws -> [Phase: Report] {
        let directory = BenchNode.freshDirectory()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var reports: [Phase: Report] = [:]
        for phase in [Phase.fill, .wake, .drain] {
            let output = try Sections.output(ofChild: ["queue", phase.rawValue, directory, String(count)])
            reports[phase] = try JSONDecoder().decode(Report.self, from: output)
            Bench.log("\(count.grouped) messages, \(phase): \(String(decoding: output, as: UTF8.self))")
        }
        return reports
    }

    @Sendable static func runChild(_ arguments: [String]) async throws {
        guard arguments.count == 3, let phase = Phase(rawValue: arguments[0]), let count = Int(arguments[2])
        else { throw BenchError("queue: PHASE DIR COUNT") }
        let bench = try await BenchNode(
            directory: arguments[1], idle: phase == .wake ? .milliseconds(1) : nil, polls: false,
            memoryBytes: memoryMegabytes << 20)
        var report: Report
        switch phase {
        case .fill:
            try await createActors(on: bench)
            report = try await probing(bench, prefix: "fill") { try await fill(bench, count: count) }
        case .wake: report = try await wake(bench)
        case .drain:
            report = try await probing(bench, prefix: "drain") { try await drain(bench, count: count) }
        }
        report.peakMegabytes = ResidentMemory.peakMegabytes
        try await bench.stop()
        FileHandle.standardOutput.write(try JSONEncoder().encode(report))
    }

    private static func createActors(on bench: BenchNode) async throws {
        for key in [fullKey, emptyKey] {
            _ = try await bench.perform("drain", key, .getOrCreate(input: nil))
            try await bench.wait("drain", key, until: "waiting")
            _ = try await bench.perform("drain", key, .steer(Steering(.pause(reason: ""))))
        }
        try await bench.performAll("faucet", 0..<senderCount, .getOrCreate(input: nil))
        try await bench.allApplied()
    }

    /// Measures the CPU time of `work`, and creates four unrelated actors per second in the meantime.
    private static func probing(
        _ bench: BenchNode, prefix: String, _ work: () async throws -> Void
    ) async throws -> Report {
        let probes = Task {
            var report = Report()
            while !Task.isCancelled {
                report.probeCount += 1
                let reply = try? await bench.perform(
                    "tally", "\(prefix)\(report.probeCount)", .getOrCreate(input: nil))
                if reply == nil, !Task.isCancelled { report.rejectedCount += 1 }
                try? await Task.sleep(for: .milliseconds(250))
            }
            return report
        }
        defer { probes.cancel() }
        let began = ProcessorTime.seconds
        try await work()
        probes.cancel()
        try await bench.allApplied()
        var report = await probes.value
        report.processorSeconds = ProcessorTime.seconds - began
        return report
    }

    private static func fill(_ bench: BenchNode, count: Int) async throws {
        for (index, start) in stride(from: 0, to: count, by: burstCount).enumerated() {
            let pour = ActorRequest.Operation.action(
                "pour", input: Payload("\(min(burstCount, count - start))"))
            try await waitUntil("room for a burst", every: .milliseconds(20)) {
                do {
                    _ = try await bench.perform("faucet", "\(index % senderCount)", pour)
                    return true
                } catch let error as ActorError where error.is(.outboxFull) || error.is(.nodeOverloaded) {
                    return false
                }
            }
            guard index.isMultiple(of: burstsPerCheck) else { continue }
            // A node whose writes outrun its disk rejects all requests, however short its queues are.
            try await waitUntil("the earlier bursts", every: .milliseconds(10)) {
                guard try await queueLength(on: bench) >= start - burstsPerCheck * burstCount else {
                    return false
                }
                return try await bench.metric("backlogBytes") < unappliedBytesMax
            }
        }
        try await waitUntil("all messages", every: .milliseconds(50)) {
            try await queueLength(on: bench) == count
        }
    }

    private static func queueLength(on bench: BenchNode) async throws -> Int {
        guard case .document(let actor) = try await bench.perform("drain", fullKey, .describe) else {
            return 0
        }
        return actor["queues"]?["drops"].flatMap { Int($0.text) } ?? 0
    }

    private static func wake(_ bench: BenchNode) async throws -> Report {
        let samples = [fullKey: Samples(), emptyKey: Samples()]
        for _ in 0..<50 {
            for (key, times) in samples {
                try await bench.allAsleep()
                let began = ContinuousClock.now
                _ = try await bench.perform("drain", key, .action("count", input: .null))
                times.add(ContinuousClock.now - began)
            }
        }
        var report = Report()
        report.wakeMicros = samples.mapValues { $0.percentile(0.5) }
        return report
    }

    private static func drain(_ bench: BenchNode, count: Int) async throws {
        _ = try await bench.perform("drain", fullKey, .steer(Steering(.resume)))
        try await waitUntil("the consumer", seconds: timeoutSeconds, every: .milliseconds(50)) {
            guard case .document(let actor) = try await bench.perform("drain", fullKey, .describe) else {
                return false
            }
            return actor["state"]?["count"]?.text == "\(count)"
        }
    }
}
