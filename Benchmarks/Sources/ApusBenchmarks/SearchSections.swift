import Apus
import ApusBase
import ApusClient
import ApusProtocol
import Foundation

/// An order with two search attributes. One run in a hundred fails.
struct Purchase: DurableActor {
    struct Rejected: Error {}
    struct State: DurableState { var number = 0 }
    struct Actions: Declarations { let touch = Action<NoInput, NoOutput> { $0.state.number += 1 } }
    struct SearchAttributes: Declarations {
        let customer = SearchAttribute { "customer-\($0.number % 5_000)" }
        let total = SearchAttribute { $0.number &* 7_919 % 100_000 }
    }

    func onCreate(_ turn: inout Turn<Self>, input: NoInput?) {
        turn.state.number = Int(turn.key.parts[0]) ?? 0
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        guard workflow.key.parts[0].hasSuffix("07") else { return }
        try await workflow.step("charge", retry: .never) { throw Rejected() }
    }
}

/// The baseline for `Indexed`, without the search attribute.
struct Unindexed: DurableActor {
    struct State: DurableState { var number = 0 }
    struct Actions: Declarations { let touch = Action<NoInput, NoOutput> { $0.state.number += 1 } }
}

struct Indexed: DurableActor {
    struct State: DurableState { var number = 0 }
    struct Actions: Declarations { let touch = Action<NoInput, NoOutput> { $0.state.number += 1 } }
    struct SearchAttributes: Declarations { let number = SearchAttribute { $0.number } }
}

extension Sections {
    /// Pages, counts and metrics among many hibernated actors.
    @Sendable static func search() async throws -> [BenchResult] {
        let bench = try await BenchNode(idle: .milliseconds(1), polls: false)
        defer { bench.remove() }
        let count = Bench.setting("BENCH_SEARCHED") ?? 200_000
        try await bench.performAll("purchase", 0..<count, batch: 10_000, .getOrCreate(input: nil))
        try await bench.allAsleep()
        let client = try Client(BenchRegistry.self, node: "http://127.0.0.1:\(bench.node.port)")
        let purchases = client.purchase
        let failed = ActorFilter(statuses: ["failed"])
        let customer = ActorFilter(attributes: [AttributeCondition("customer", "customer-42")])
        let searches: [(name: String, perform: () async throws -> Void)] = [
            ("page by attribute", { _ = try await purchases.list(customer) }),
            ("page by status", { _ = try await purchases.list(failed) }),
            (
                "page by status, newest first",
                { _ = try await purchases.list(failed, sort: .init(.since, descending: true)) }
            ),
            ("page sorted by attribute", { _ = try await purchases.list(sort: .init(.attribute("total"))) }),
            ("counts by status", { _ = try await purchases.count(by: [.status]) }),
        ]
        var metrics: [BenchResult] = []
        for (name, perform) in searches {
            let millis = try await medianMillis(perform)
            metrics.append(BenchResult("\(count.grouped) actors: \(name), p50", millis, "ms"))
        }
        let groups = try await medianMillis {
            _ = try await purchases.count(failed, by: [.step, .errorType])
        }
        metrics.append(BenchResult("  1% failed runs by step and error, p50", groups, "ms"))
        metrics.append(try await metricsCost(bench, count: count))
        // An idle node closes its state stores after five seconds.
        try await Task.sleep(for: .seconds(7))
        let cold = try await ContinuousClock().measure { _ = try await purchases.list(customer) }
        metrics.append(BenchResult("  page by attribute on an idle node", cold.inSeconds * 1e3, "ms"))
        await client.close()
        try await bench.stop()
        return metrics
    }

    /// The processor time of all threads that an attribute adds to a turn which changes it.
    @Sendable static func attributes() async throws -> [BenchResult] {
        let actors = 1_000
        let rounds = Bench.setting("BENCH_ROUNDS") ?? 100
        var micros: [Double] = []
        for kind in ["unindexed", "indexed"] {
            let bench = try await BenchNode(polls: false)
            defer { bench.remove() }
            try await bench.performAll(kind, 0..<actors, .action("touch", input: .null))
            // Each measurement includes the time to apply its records, and no earlier ones.
            try await bench.allApplied()
            let began = ProcessorTime.seconds
            for _ in 0..<rounds {
                try await bench.performAll(kind, 0..<actors, .action("touch", input: .null))
            }
            try await bench.allApplied()
            micros.append((ProcessorTime.seconds - began) * 1e6 / Double(actors * rounds))
            try await bench.stop()
        }
        let added = micros[1] - micros[0]
        return [
            BenchResult(
                "CPU that an attribute adds to a turn", added, "us",
                beside: (micros[0], "the turn without it"))
        ]
    }

    /// Measures a metrics scrape. Every partition changes between scrapes, so no cached value is used.
    private static func metricsCost(_ bench: BenchNode, count: Int) async throws -> BenchResult {
        var millis: [Double] = []
        for _ in 0..<3 {
            try await bench.performAll("purchase", 0..<min(count, 3_000), .action("touch", input: .null))
            try await bench.allAsleep()
            try await Task.sleep(for: .seconds(1))
            let began = ProcessorTime.seconds
            _ = await bench.node.host.metrics()
            millis.append((ProcessorTime.seconds - began) * 1e3)
        }
        return BenchResult("  CPU for /metrics, p50", millis.median, "ms")
    }

    private static func medianMillis(_ body: () async throws -> Void) async throws -> Double {
        var millis: [Double] = []
        for _ in 0..<9 {
            millis.append(try await ContinuousClock().measure { try await body() }.inSeconds * 1e3)
        }
        return millis.median
    }
}
