import Foundation

/// Measures three local node processes with three replicas and TLS. The nodes generate the
/// requests themselves, and forward two thirds of them.
extension Sections {
    @Sendable static func cluster() async throws -> [BenchResult] {
        let cluster = try BenchCluster(size: 3)
        defer { cluster.end() }
        try waitUntilBalanced(cluster)
        // A new cluster spends its first seconds creating and syncing a state store for each replica.
        try cluster.waitUntilApplied()
        let paced = try pacedRuns(cluster)
        return try parallelRuns(cluster) + paced
    }

    /// Measures the processor time of the nodes of a cluster without clients.
    @Sendable static func idle() async throws -> [BenchResult] {
        let cluster: BenchCluster = try BenchCluster(size: 3)
        defer { cluster.end() }
        func processorSeconds() throws -> [Double] {
            try cluster.sendToAll { _ in .usage }.map {
                try JSONDecoder().decode(NodeUsage.self, from: Data($0.utf8)).processorSeconds
            }
        }
        // Wait until the nodes have applied the records of the bootstrap and closed their state stores.
        try await Task.sleep(for: .seconds(12))
        let seconds: Int = Bench.setting("BENCH_IDLE_SECONDS") ?? 20
        let before: [Double] = try processorSeconds()
        try await Task.sleep(for: .seconds(seconds))
        let percents: [Double] = zip(try processorSeconds(), before).map { ($0 - $1) * 100 / Double(seconds) }
        return [
            BenchResult(
                "idle CPU of the busiest of three nodes", percents.max() ?? 0, "% of a core",
                beside: (percents.min() ?? 0, "the least busy node"))
        ]
    }

    /// A cluster can be whole before the planner has given its last node a share of the partitions.
    private static func waitUntilBalanced(_ cluster: BenchCluster) throws {
        try BenchCluster.wait("balanced owners") {
            let document = try cluster.members[0].administer("partitions")
            let partitions = document["partitions"] as? [[String: Any]] ?? []
            let shares = Dictionary(grouping: partitions.compactMap { $0["owner"] as? Int }) { $0 }
            let nodes: Int = cluster.members.count
            return shares.values.count { $0.count >= partitions.count / nodes } == nodes
        }
        try cluster.waitUntilWhole()
    }

    private static func parallelRuns(_ cluster: BenchCluster) throws -> [BenchResult] {
        let (runs, rounds) = (1_000, Bench.setting("BENCH_ROUNDS") ?? 60)
        for round in 0..<3 { _ = try timedRound(cluster, "w\(round)-", runs) }
        try cluster.waitUntilApplied()
        let before = try cluster.metrics(includesTimes: true)
        let rates = try (0..<rounds).map {
            Double(runs * 10) / (try timedRound(cluster, "r\($0)-", runs))
        }
        try cluster.waitUntilApplied()
        let used = try cluster.metrics(includesTimes: true).since(before)
        let steps = Double(runs * 10 * rounds)
        let median = rates.sorted()[rounds / 2]
        let raw = try RawDisk.commits(in: cluster.directory, bytes: 64 << 10, count: 300).percentile(0.5)
        let metrics = [
            BenchResult(
                "replicated durable steps/s, 1,000 runs of 10", median, "steps/s",
                beside: (1_000_000 / raw * 512 / 3, "3 raw 64 KiB commits for 512 steps")),
            BenchResult("  best of \(rounds) rounds", rates.max() ?? 0, "steps/s"),
            BenchResult("  steps per fsync", steps / Double(max(1, used.journalCommits)), "steps"),
            BenchResult(
                "  bytes between nodes a step", Double(used.meshBytes) / steps, "bytes",
                beside: (Double(used.recordBytes) / steps, "of records a step")),
        ]
        return metrics + used.times.metrics(steps: steps)
    }

    private static func pacedRuns(_ cluster: BenchCluster) throws -> [BenchResult] {
        let (perSecond, seconds) = (100.0, Double(Bench.setting("BENCH_PACED_SECONDS") ?? 10))
        let nodes = Double(cluster.members.count)
        let count = Int(perSecond * seconds / nodes)
        for (index, member) in cluster.running.enumerated() {
            try member.sendCommand(.paced(prefix: "p\(index)-", count: count, perSecond: perSecond / nodes))
        }
        // Commits outside the nodes show whether the disk itself stalls during the runs.
        let concurrentCommits: Samples = try RawDisk.commits(
            in: cluster.directory, bytes: 200, count: Int(seconds * 20), pause: .milliseconds(50))
        let answers: [String] = try cluster.running.map { try $0.answer() }
        let micros = try answers.flatMap {
            try JSONDecoder().decode([Double].self, from: Data($0.utf8))
        }.sorted()
        func percentile(_ share: Double) -> Double {
            micros[min(micros.count - 1, Int(Double(micros.count) * share))] / 1_000
        }
        let raw = try RawDisk.commits(in: cluster.directory, bytes: 200, count: 1_000).percentile(0.5) / 1_000
        return [
            BenchResult(
                "run of three steps at 100 runs/s, p50", percentile(0.5), "ms",
                beside: (raw, "one raw SQLite commit, ms")),
            BenchResult(
                "  p99", percentile(0.99), "ms",
                beside: (concurrentCommits.percentile(1) / 1_000, "the slowest raw commit meanwhile, ms")),
        ]
    }

    /// Seconds from the first request until the last run is recorded as completed.
    private static func timedRound(_ cluster: BenchCluster, _ prefix: String, _ runs: Int) throws -> Double {
        let before = try cluster.metrics().runsEnded
        let began = ContinuousClock.now
        let nodes = cluster.members.count
        _ = try cluster.sendToAll { index in
            .start(
                kind: "tenSteps", prefix: "\(prefix)\(index)-",
                count: runs / nodes + (index < runs % nodes ? 1 : 0))
        }
        try BenchCluster.wait("\(runs) runs", seconds: 60, interval: 0.002) {
            try cluster.metrics().runsEnded >= before + UInt64(runs)
        }
        return (ContinuousClock.now - began).inSeconds
    }
}
