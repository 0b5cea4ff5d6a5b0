import ApusProtocol
import Foundation

/// A command of the section `cold` for a cluster node.
enum ColdOrder: Codable {
    case fill(Customers)
    case addLatency(isCold: Bool)
    case write(Customers)
    /// Changes customers in most partitions, with requests that survive a failover.
    case reach(Customers)

    /// The environment variable that makes a cluster node run `ColdRegistry`.
    static let variable: String = "BENCH_COLD_NODE"

    /// Returns the number of requests per second.
    func perform(at service: any ActorService) async throws -> Double {
        switch self {
        case .fill(let customers):
            return try await customers.sendAll(
                .fill, to: Array(0..<customers.count), concurrency: 256, at: service)
        case .addLatency(let isCold):
            ModeledDisk.addLatency(for: isCold ? .cold : .cached)
            return 0
        case .write(let customers):
            return try await customers.sendAll(
                .write, to: customers.sample(customers.sampleCount), at: service)
        case .reach(let customers):
            return try await customers.sendAll(
                .write, to: customers.sample(256), concurrency: 256, isKeyed: true, at: service)
        }
    }
}

/// The results of writes to hibernated customers on three nodes, and of a failover.
struct ColdCluster {
    let writesPerSecond: Double
    /// The time from the last response until all actors have hibernated and all replicas have applied that.
    let applySeconds: Double
    let deviceResults: [BenchResult]
    let failoverSeconds: Double

    /// Uses a new cluster, because a node that restarts after a failover initially owns no partitions.
    init(measuring customers: Customers, _ cache: CacheState) throws {
        setenv(ColdOrder.variable, "1", 1)
        defer { unsetenv(ColdOrder.variable) }
        let cluster = try BenchCluster(size: 3)
        defer { cluster.end() }
        let disk = ModeledDisk(directory: cluster.directory)
        let client: BenchCluster.Member = cluster.members[0]
        _ = try client.ask(.cold(.fill(customers)))
        try Self.waitUntilIdle(cluster)
        _ = try cluster.sendToAll { _ in .cold(.addLatency(isCold: cache == .cold)) }

        disk.prepare(cache)
        let device: DeviceCounts = disk.deviceCounts()
        writesPerSecond = Double(try client.ask(.cold(.write(customers)))) ?? .nan
        applySeconds = try ContinuousClock().measure { try Self.waitUntilIdle(cluster) }.inSeconds
        deviceResults = disk.deviceCounts().results(since: device, actions: customers.sampleCount)

        try BenchCluster.wait("three voters") {
            (try client.administer("describe")["voters"] as? [Any])?.count == 3
        }
        // Spare the leader, whose election would add a random delay.
        let leader: Int? = try client.administer("describe")["leader"] as? Int
        let victim: BenchCluster.Member = cluster.members[leader == 3 ? 1 : 2]
        disk.prepare(cache)
        let began = ContinuousClock.now
        victim.kill()
        _ = try client.ask(.cold(.reach(customers)))
        failoverSeconds = (ContinuousClock.now - began).inSeconds
    }

    private static func waitUntilIdle(_ cluster: BenchCluster) throws {
        try BenchCluster.wait("the state stores", interval: 0.1) {
            let usage: NodeUsage = try cluster.usage()
            return usage.actorsAwake == 0 && usage.backlogBytes == 0
        }
    }
}
