import Apus
import ApusClient
import Foundation

/// Emits tokens at a fixed rate. Each token carries the time of its arrival in the step.
struct Narrator: DurableActor {
    struct Input: Codable, Sendable {
        var tokens: Int
        /// Spreads the streams over the interval between two tokens.
        var delayMicros: Int
    }

    struct Token: Codable, Sendable {
        var text: String
        var arrivalNanos: Int
    }

    struct Queues: Declarations { let begin = Queue<Bool>() }

    static let answer = DurableStream<Token>("answer")
    static let interval = Duration.milliseconds(20)
    private static let origin = ContinuousClock.now

    static var nanos: Int { Int((ContinuousClock.now - origin).inSeconds * 1e9) }

    func run(_ workflow: inout Workflow<Self>) async throws {
        guard let input = try workflow.input else { return }
        _ = try await workflow.next("begin", from: \.begin)
        try await workflow.step("answer") { (attempt: StepAttempt) async throws -> Void in
            let start = ContinuousClock.now + .microseconds(input.delayMicros)
            for index in 0..<input.tokens {
                try await Task.sleep(until: start + Self.interval * index)
                try await attempt.emit(Token(text: " token", arrivalNanos: Self.nanos), to: Self.answer)
            }
        }
    }
}

extension Sections {
    /// Streams of 50 tokens a second, each with one reader over WebSocket: one stream, then 500 at once.
    @Sendable static func streams() async throws -> [BenchResult] {
        let count = Bench.setting("BENCH_STREAMS") ?? 500
        let one = try streamChild(streams: 1, tokens: 500)
        let many = try streamChild(streams: count, tokens: 1_000)
        let offered = Double(count) / Narrator.interval.inSeconds
        return [
            BenchResult(
                "token from a step to its reader, p99", one.p99Millis, "ms",
                beside: (one.p50Millis, "p50, ms")),
            BenchResult(
                "\(count) streams of 50 tokens/s, delivered", many.tokensPerSecond, "tokens/s",
                beside: (offered, "offered")),
            BenchResult("  token to reader, p99", many.p99Millis, "ms", beside: (many.p50Millis, "p50, ms")),
            BenchResult(
                "  peak memory of node and readers", many.megabytes, "MB",
                beside: (one.megabytes, "one stream, MB")),
        ]
    }

    private struct StreamReport: Codable {
        var p50Millis: Double
        var p99Millis: Double
        var tokensPerSecond: Double
        var megabytes: Double
    }

    /// Measures in a new process, whose memory does not include earlier sections.
    private static func streamChild(streams: Int, tokens: Int) throws -> StreamReport {
        let process = Process()
        let output = Pipe()
        process.executableURL = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
        process.arguments = ["narrate", String(streams), String(tokens)]
        process.standardOutput = output
        try process.run()
        let data = output.fileHandleForReading.readDataToEndOfFile()
        process.waitUntilExit()
        guard process.terminationStatus == 0 else { throw BenchError("the stream measurement failed") }
        return try JSONDecoder().decode(StreamReport.self, from: data)
    }

    static func runStreamChild(_ arguments: [String]) async throws {
        guard arguments.count == 2, let streams = Int(arguments[0]), let tokens = Int(arguments[1]) else {
            throw BenchError("narrate STREAMS TOKENS")
        }
        let bench = try await BenchNode()
        defer { bench.remove() }
        let client = try Client(BenchRegistry.self, node: "http://127.0.0.1:\(bench.node.port)")
        let narrators = (0..<streams).map { client.narrator("n\($0)") }
        for (index, narrator) in narrators.enumerated() {
            try await narrator.create(Narrator.Input(tokens: tokens, delayMicros: index * 20_000 / streams))
        }
        let memory = Task {
            var peak = 0.0
            repeat {
                peak = max(peak, ResidentMemory.megabytes)
            } while (try? await Task.sleep(for: .seconds(0.2))) != nil
            return peak
        }
        let latencies = Samples()
        let began = ContinuousClock.now
        try await withThrowingTaskGroup(of: Void.self) { group in
            for narrator in narrators {
                group.addTask { try await narrator.send(true, to: \.begin) }
                group.addTask {
                    for try await event in narrator.events(of: Narrator.answer) {
                        if let token = event.value {
                            latencies.add(.nanoseconds(Narrator.nanos - token.arrivalNanos))
                        }
                    }
                }
            }
            try await group.waitForAll()
        }
        let seconds = (ContinuousClock.now - began).inSeconds
        memory.cancel()
        guard latencies.count == streams * tokens else {
            throw BenchError("readers got \(latencies.count) tokens")
        }
        let report = StreamReport(
            p50Millis: latencies.percentile(0.5) / 1_000, p99Millis: latencies.percentile(0.99) / 1_000,
            tokensPerSecond: Double(latencies.count) / seconds, megabytes: await memory.value)
        await client.close()
        try await bench.stop()
        FileHandle.standardOutput.write(try JSONEncoder().encode(report))
    }
}
