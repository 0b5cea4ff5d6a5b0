import Foundation

/// Measures a node and a cluster whose data is not in the page cache, on a `ModeledDisk`.
struct ColdSection {
    private static let stateBytes: Int = 10_000

    private var results: [BenchResult] = []
    private let began: ContinuousClock.Instant = .now

    @Sendable static func measure() async throws -> [BenchResult] {
        let count: Int = Bench.setting("BENCH_COLD_ACTORS") ?? 150_000
        let clusterCount: Int = Bench.setting("BENCH_COLD_CLUSTER_ACTORS") ?? max(100, count / 10)
        guard count >= 100, clusterCount == 0 || clusterCount >= 100 else {
            throw BenchError("the section needs at least 100 actors")
        }
        try BlockingSocket.raiseFileLimit(to: 1_024)
        var section = ColdSection()
        do {
            let wakes = try await section.measureNode(Customers(count: count, stateBytes: stateBytes))
            try await section.measureGrowth(Customers(count: 10 * count, stateBytes: 200), baseline: wakes)
            if clusterCount > 0 {
                try section.measureCluster(Customers(count: clusterCount, stateBytes: stateBytes))
            }
        } catch {
            throw BenchError("\(error)", measured: section.results)
        }
        return section.results
    }

    private func log(_ phase: String) {
        Bench.log("  \(Int((ContinuousClock.now - began).inSeconds)) s: \(phase)")
    }

    private mutating func add(_ name: String, _ value: Double, _ unit: String, cached: Double) {
        results.append(BenchResult(name, value, unit, beside: (cached, "cached")))
    }

    private mutating func add(_ name: String, _ value: Double, _ unit: String, atMost limit: Double) {
        let verdict: String = value <= limit ? "met" : "MISSED"
        results.append(BenchResult(name, value, unit, beside: (limit, "target maximum, \(verdict)")))
    }

    /// Returns the results of the cold queries.
    private mutating func measureNode(_ customers: Customers) async throws -> ColdNode.Wakes {
        let node = ColdNode(customers: customers)
        defer { node.remove() }
        log("storing \(customers.count.grouped) actors")
        try await node.fill()
        results.append(
            BenchResult(
                "data of \(customers.count.grouped) actors of 10 KB", Double(node.disk.bytes) / 1e6, "MB"))
        log("measuring with cached data")
        let cachedReads = try await node.wake(.read, .cached)
        let cachedWrites = try await node.wake(.write, .cached)
        let cachedScan = try await node.scan(.cached, wakesPerSecond: 0)
        let cachedBusyScan = try await node.scan(.cached, wakesPerSecond: 200)

        log("measuring with cold data")
        let rawRate: Double = try await node.disk.rawReadsPerSecond(concurrency: Customers.concurrency)
        let reads = try await node.wake(.read, .cold)
        addWakes("reading", reads, cached: cachedReads, rawRate: rawRate)
        addWakes("changing", try await node.wake(.write, .cold), cached: cachedWrites, rawRate: rawRate)
        let scan = try await node.scan(.cold, wakesPerSecond: 0)
        addQueries("an awake actor during a cold retention scan, p99", scan, cached: cachedScan)
        let busyScan = try await node.scan(.cold, wakesPerSecond: 200)
        addQueries("the same with 200 wakes per second, p99", busyScan, cached: cachedBusyScan)
        results.append(BenchResult("read to find that nothing expires", Double(scan.scanBytes) / 1e6, "MB"))
        add("  share of the data", 100 * Double(scan.scanBytes) / Double(node.disk.bytes), "%", atMost: 1)
        add("cold start after a graceful stop", scan.startSeconds, "s", cached: cachedScan.startSeconds)
        add("  ratio", scan.startSeconds / cachedScan.startSeconds, "", atMost: 3)
        results.append(BenchResult("  read from the disk", Double(scan.startBytes) / 1e6, "MB"))
        return reads
    }

    private mutating func addWakes(
        _ verb: String, _ cold: ColdNode.Wakes, cached: ColdNode.Wakes, rawRate: Double
    ) {
        add("waking and \(verb) cold actors, 32 at once", cold.perSecond, "/s", cached: cached.perSecond)
        let allowedRate: Double = rawRate / cold.reads
        let share: Double = 100 * cold.perSecond / min(cached.perSecond, allowedRate)
        results += [
            BenchResult(
                "  allowed by 32 parallel raw reads", allowedRate, "/s",
                beside: (cold.reads, "reads per wake")),
            BenchResult(
                "  share of the cached or allowed rate, whichever is lower", share, "%",
                beside: (70, "target minimum, \(share >= 70 ? "met" : "MISSED")")),
        ]
        results += cold.deviceResults
    }

    private mutating func addQueries(_ name: String, _ cold: ColdNode.Scan, cached: ColdNode.Scan) {
        add(name, cold.queryMillis, "ms", cached: cached.queryMillis)
        add("  ratio", cold.queryMillis / cached.queryMillis, "", atMost: 2)
    }

    private mutating func measureGrowth(_ customers: Customers, baseline: ColdNode.Wakes) async throws {
        let node = ColdNode(customers: customers)
        defer { node.remove() }
        log("storing \(customers.count.grouped) small actors")
        try await node.fill()
        let wakes = try await node.wake(.read, .cold)
        results.append(
            BenchResult(
                "waking among \(customers.count.grouped) cold actors of 200 bytes", wakes.perSecond, "/s"))
        add(
            "  ratio to the actors of 10 KB: time per wake", baseline.perSecond / wakes.perSecond, "",
            atMost: 1.5)
        add("  CPU per wake", wakes.processorMicros / baseline.processorMicros, "", atMost: 1.5)
        add("  uncached reads per wake", wakes.reads / baseline.reads, "", atMost: 1.5)
        results += wakes.deviceResults
    }

    private mutating func measureCluster(_ customers: Customers) throws {
        log("measuring a cluster with cached data")
        let cached = try ColdCluster(measuring: customers, .cached)
        log("measuring a cluster with cold data")
        let cold = try ColdCluster(measuring: customers, .cold)
        add(
            "three nodes, \(customers.count.grouped) cold actors: waking and changing", cold.writesPerSecond,
            "/s",
            cached: cached.writesPerSecond)
        add(
            "  then until all replicas have applied everything", cold.applySeconds, "s",
            cached: cached.applySeconds)
        results += cold.deviceResults
        add(
            "SIGKILL of an owner to success on cold nodes", cold.failoverSeconds, "s",
            cached: cached.failoverSeconds)
    }
}
