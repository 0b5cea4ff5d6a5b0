import ApusClient
import Foundation

/// Measures the processor time of an action with two partition counts. Only a cluster's partition count is
/// configurable, so each count has a one-node cluster. The nodes receive their load in turns, so that changes
/// of the machine's speed affect both.
enum PartitionGrowth {
    /// The number of actors. A burst has one action for each.
    private static let actors: Int = 2_000
    private static let burstInterval: Duration = .milliseconds(800)
    /// The default number of paced bursts, which last for the longest sweep of 2,048 partitions.
    private static let pacedBursts: Int = 40
    /// The volume of records after which the journal makes every state store checkpoint once.
    private static let checkpointCycleBytes: Int = 64 << 20

    @Sendable static func compare(
        _ usual: Int, _ large: Int
    ) async throws -> (usual: Growth.Costs, large: Growth.Costs) {
        var clusters: [BenchCluster] = []
        defer { for cluster in clusters { cluster.end() } }
        for size in [usual, large] {
            clusters.append(try BenchCluster(size: 1, partitions: size))
        }
        // Create the files and the actors first. That cost occurs once, and depends on the file system.
        for cluster in clusters { try cluster.waitUntilApplied() }
        for _ in 0..<2 { _ = try await cost(on: clusters, bursts: 1, every: .zero) }
        // A new node also scans each partition once, in the background. Wait until that has ended.
        for _ in 0..<30 {
            let began: Double = try clusters[1].usage().processorSeconds
            try await Task.sleep(for: .seconds(1))
            if try clusters[1].usage().processorSeconds - began < 0.025 { break }
        }
        let bursts: Int = max(1, Bench.setting("BENCH_BURSTS") ?? pacedBursts)
        let before: NodeCounters = try clusters[0].metrics()
        let paced: [Double] = try await cost(on: clusters, bursts: bursts, every: burstInterval)
        let burstBytes: Int = Int(try clusters[0].metrics().since(before).recordBytes) / bursts
        guard burstBytes > 0 else { throw BenchError("the node reported no records") }
        let unpaced: [Double] = try await cost(
            on: clusters, bursts: max(1, checkpointCycleBytes / burstBytes * bursts / pacedBursts),
            every: .zero)
        let names: [String] = ["action on one of \(actors.grouped) actors", "action at full speed"]
        return (
            [(names[0], paced[0]), (names[1], unpaced[0])], [(names[0], paced[1]), (names[1], unpaced[1])]
        )
    }

    /// Returns each node's processor time for one action, in microseconds. It covers the whole process until
    /// the state stores have applied every record.
    private static func cost(
        on clusters: [BenchCluster], bursts: Int, every interval: Duration
    ) async throws -> [Double] {
        let before: [Double] = try clusters.map { try $0.usage().processorSeconds }
        var next: ContinuousClock.Instant = .now
        for _ in 0..<bursts {
            for cluster in clusters {
                try await Task.sleep(until: next)
                next += interval / clusters.count
                _ = try cluster.members[0].ask(.reach(count: actors))
            }
        }
        var micros: [Double] = []
        for (cluster, began) in zip(clusters, before) {
            // A search makes the state stores apply their backlog at once. Its own cost is included.
            let client = try Client(BenchRegistry.self, node: "http://127.0.0.1:\(cluster.members[0].port)")
            _ = try await client.blob.count()
            await client.close()
            try cluster.waitUntilApplied()
            micros.append((try cluster.usage().processorSeconds - began) * 1e6 / Double(bursts * actors))
        }
        return micros
    }
}
