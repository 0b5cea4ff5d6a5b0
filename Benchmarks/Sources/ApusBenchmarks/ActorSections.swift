import ApusProtocol
import Foundation

/// Benchmarks of costs that grow with an actor's size or the number of timers.
extension Sections {
    private static let increment = ActorRequest.Operation.action("increment", input: Payload("1"))

    static func messageBesideAction(_ bench: BenchNode) async throws -> [BenchResult] {
        let messages = Samples()
        let actions = Samples()
        let count = 2_000
        let before = bench.node.journalCommits
        for _ in 0..<count {
            try await messages.time {
                try await bench.perform(
                    "adder", "a", .request(queue: "work", body: Payload("1"), timeoutMillis: nil))
            }
            try await actions.time { try await bench.perform("tally", "a", increment) }
        }
        let message = messages.percentile(0.5)
        let action = actions.percentile(0.5)
        return [
            BenchResult(
                "message taken, state changed, answered, p50", message, "us", beside: (action, "an action")),
            BenchResult(
                "  commits for each", Double(bench.node.journalCommits - before) / Double(count) - 1, ""),
        ]
    }

    /// Measures a change to one field of a large state, interleaved with actions on a small actor.
    @Sendable static func largeStates() async throws -> [BenchResult] {
        let bench = try await BenchNode()
        defer { bench.remove() }
        var metrics: [BenchResult] = []
        for kilobytes in [4, 29, 81, 263] {
            let lines = kilobytes * 1_000 / 71
            let large = Samples()
            let small = Samples()
            _ = try await bench.perform("chat", "c", .action("fill", input: Payload("\(lines)")))
            for index in 0..<1_000 {
                let line = Payload("\(index * 37 % lines)")
                try await large.time { try await bench.perform("chat", "c", .action("edit", input: line)) }
                try await small.time { try await bench.perform("tally", "t", increment) }
            }
            let time = large.percentile(0.5)
            let base = small.percentile(0.5)
            metrics.append(
                BenchResult(
                    "small change of a state of \(kilobytes) KB, p50", time, "us",
                    beside: (base, "of a small state")))
        }
        let edit = ActorRequest.Operation.action("edit", input: Payload("9"))
        let large = try await written(bench, "chat", edit)
        let small = try await written(bench, "tally", increment)
        metrics.append(
            BenchResult(
                "  written for each, journal and tables", large, "KB", beside: (small, "of a small state"))
        )
        var others: [Double] = []
        for (kind, operation) in [("chat", edit), ("tally", increment)] {
            let load = Task { while !Task.isCancelled { _ = try await bench.perform(kind, "c", operation) } }
            others.append(try await probe(bench) { $0 < 4_000 }.percentile(0.99))
            load.cancel()
            try await load.value
        }
        try await bench.stop()
        return metrics + [
            BenchResult(
                "  other actors meanwhile, p99", others[0], "us", beside: (others[1], "beside a small state"))
        ]
    }

    /// Kilobytes that the process writes for one request.
    private static func written(
        _ bench: BenchNode, _ kind: String, _ operation: ActorRequest.Operation
    ) async throws -> Double {
        func total() throws -> Double {
            let words = try String(contentsOfFile: "/proc/self/io", encoding: .utf8).split(
                whereSeparator: \.isWhitespace)
            return words.firstIndex(of: "wchar:").flatMap { Double(words[$0 + 1]) } ?? .nan
        }
        let before = try total()
        for _ in 0..<2_000 { _ = try await bench.perform(kind, "c", operation) }
        return try (total() - before) / 2_000 / 1_000
    }

    /// Times actions of small actors on all shards, one after the other.
    private static func probe(
        _ bench: BenchNode, while goesOn: (Int) async throws -> Bool
    ) async throws -> Samples {
        let samples = Samples()
        while try await goesOn(samples.count) {
            for key in 0..<8 {
                try await samples.time { try await bench.perform("tally", "p\(key)", increment) }
            }
        }
        return samples
    }

    /// The first request after a restart, to an actor with many idempotency keys and to one without.
    @Sendable static func manyKeys() async throws -> [BenchResult] {
        var bench = try await BenchNode()
        defer { bench.remove() }
        let target = try BenchNode.address("tally", "keys")
        func request() -> ActorRequest {
            ActorRequest(target: target, operation: increment, identity: .key("\(UUID())"))
        }
        for _ in 0..<50_000 { bench.node.host.submit(request()) { _ in } }
        _ = try await bench.node.host.perform(request())
        let many = Samples()
        let none = Samples()
        for _ in 0..<11 {
            try await bench.stop()
            bench = try await BenchNode(directory: bench.directory)
            _ = try await bench.perform("tally", "first", increment)
            try await none.time { try await bench.perform("tally", "none", increment) }
            try await many.time { try await bench.node.host.perform(request()) }
        }
        try await bench.stop()
        let time = many.percentile(0.5) / 1_000
        return [
            BenchResult(
                "first request to an actor with 50,000 keys, p50", time, "ms",
                beside: (none.percentile(0.5) / 1_000, "with none"))
        ]
    }

    /// Requests while the timers of many hibernated runs are due at the same moment.
    @Sendable static func timers() async throws -> [BenchResult] {
        for rate in [5_000.0, 2_500, 1_250] {
            if let metrics = try await timers(createdPerSecond: rate) { return metrics }
        }
        throw BenchError("timers were due before all of them were set")
    }

    /// - Returns: nil if the machine is slower, so that the timers were due before all of them were set.
    private static func timers(createdPerSecond rate: Double) async throws -> [BenchResult]? {
        let bench = try await BenchNode(idle: .milliseconds(1))
        defer { bench.remove() }
        let count = (Bench.setting("BENCH_TIMERS") ?? 100_000) / 1_000 * 1_000
        let due = Date() + 5 + Double(count) / rate
        let input = Payload("\(UInt64(due.timeIntervalSince1970 * 1e6))")
        for batch in 0..<count / 1_000 where Date() < due {
            _ = try await timed(
                bench, "alarm", prefix: "a\(batch)-", count: 1_000, counter: "creations", input: input)
        }
        try await bench.allAsleep()
        let quiet = try await probe(bench) { $0 < 2_000 }
        guard Date() < due else {
            try await bench.stop()
            return nil
        }
        let ended = try await bench.metric("runsEnded")
        try await Task.sleep(for: .seconds(max(0, due.timeIntervalSinceNow)))
        let busy = try await probe(bench) { _ in
            guard -due.timeIntervalSinceNow < 60 + Double(count) / 2_000 else {
                throw BenchError("timed out waiting for the timers")
            }
            return try await bench.metric("runsEnded") < ended + count
        }
        let seconds = -due.timeIntervalSinceNow
        try await bench.stop()
        return [BenchResult("\(count.grouped) timers due at once, until all have fired", seconds, "s")]
            + [("p50", 0.5), ("p99", 0.99), ("longest", 1)].map { name, share in
                BenchResult(
                    "  an action meanwhile, \(name)", busy.percentile(share) / 1_000, "ms",
                    beside: (quiet.percentile(share) / 1_000, "before"))
            }
    }
}
