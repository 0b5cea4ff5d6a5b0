import ApusClient
import Foundation

/// Compares the processor time of an operation at a usual size and at ten times that size.
enum Growth {
    /// The microseconds of processor time for each named operation, at one size.
    typealias Costs = [(operation: String, micros: Double)]

    struct Dimension: Sendable {
        var name: String
        /// The unit of the sizes, as a plural noun.
        var unit: String
        var sizes: (usual: Int, large: Int)
        /// Measures both sizes.
        var measure: @Sendable (_ usual: Int, _ large: Int) async throws -> (usual: Costs, large: Costs)

        /// Creates a dimension whose `measure` starts a node, grows it to one size, and measures.
        init(
            _ name: String, _ usual: Int, _ unit: String, factor: Int = 10,
            _ measure: @escaping @Sendable (Int) async throws -> Costs
        ) {
            self.init(name, usual, unit, factor: factor) { usual, large in
                (try await measure(usual), try await measure(large))
            }
        }

        init(
            _ name: String, _ usual: Int, _ unit: String, factor: Int,
            both measure: @escaping @Sendable (Int, Int) async throws -> (usual: Costs, large: Costs)
        ) {
            self.name = name
            self.unit = unit
            self.measure = measure
            sizes = (usual, usual * factor)
        }
    }

    static let rounds = 3

    /// Measures the dimensions that `BENCH_GROWTH` lists, or all of them.
    @Sendable static func all() async throws -> [BenchResult] {
        let wanted =
            ProcessInfo.processInfo.environment["BENCH_GROWTH"]?
            .split { $0 == "," || $0.isWhitespace }.map(String.init) ?? []
        let dimensions = dimensions + WideGrowth.dimensions
        let names = dimensions.map(\.name) + ["neighbor"]
        if let unknown = wanted.first(where: { !names.contains($0) }) {
            throw BenchError("BENCH_GROWTH has no case \(unknown); expected \(names.joined(separator: ","))")
        }
        var metrics = [BenchResult]()
        var failures = [String]()
        for dimension in dimensions where wanted.isEmpty || wanted.contains(dimension.name) {
            let began = ContinuousClock.now
            do { metrics += try await compare(dimension) } catch {
                failures.append("\(dimension.name): \(error)")
            }
            Bench.log("  \(dimension.name): \(Int((.now - began).inSeconds.rounded())) s")
        }
        do {
            if wanted.isEmpty || wanted.contains("neighbor") { metrics += try await WideGrowth.neighbor() }
        } catch {
            failures.append("neighbor: \(error)")
        }
        guard failures.isEmpty else { throw BenchError(failures.joined(separator: "; "), measured: metrics) }
        return metrics
    }

    private static func compare(_ dimension: Dimension) async throws -> [BenchResult] {
        let (usual, large) = dimension.sizes
        let costs = try await dimension.measure(usual, large)
        return zip(costs.usual, costs.large).flatMap {
            let ratio = $1.micros / $0.micros
            return [
                BenchResult(
                    "\($0.operation), \(large.grouped) vs \(usual.grouped) \(dimension.unit)", ratio, "x"),
                BenchResult(
                    "  CPU at \(large.grouped)", $1.micros, "us", beside: ($0.micros, "at \(usual.grouped)")),
            ]
        }
    }

    /// Runs the body with a new node that does not poll, because polling is processor time without work.
    static func withNode(
        idle: Duration = .seconds(3_600), _ body: (BenchNode) async throws -> Costs
    ) async throws -> Costs {
        let bench = try await BenchNode(idle: idle, polls: false)
        defer { bench.remove() }
        let costs: Result<Costs, any Error>
        do { costs = .success(try await body(bench)) } catch { costs = .failure(error) }
        try await bench.stop()
        return try costs.get()
    }

    /// Returns the median processor time of all threads for one operation, in microseconds.
    ///
    /// A round includes the time to apply its records to the state store. The first round is not measured.
    /// - Parameter body: performs `operations` operations, and receives the number of the round.
    static func cost(
        on bench: BenchNode, operations: Int, _ body: (_ round: Int) async throws -> Void
    ) async throws -> Double {
        let client = try Client(BenchRegistry.self, node: "http://127.0.0.1:\(bench.node.port)")
        var micros: [Double] = []
        for round in 0...rounds {
            let began = ProcessorTime.seconds
            try await body(round)
            // A search makes the state store apply its backlog now instead of within a second.
            _ = try await client.blob.count()
            try await bench.allApplied()
            if round > 0 { micros.append((ProcessorTime.seconds - began) * 1e6 / Double(operations)) }
        }
        await client.close()
        return micros.median
    }
}
