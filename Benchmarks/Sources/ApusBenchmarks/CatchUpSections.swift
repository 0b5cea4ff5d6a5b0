import Foundation

/// Measures how fast a node catches up in a two-node cluster: from the log if it kept its disk, and from
/// snapshots otherwise. `BENCH_CATCHUP_MB` sets the amount of missed data.
extension Sections {
    @Sendable static func catchUp() async throws -> [BenchResult] {
        let bytes = (Bench.setting("BENCH_CATCHUP_MB") ?? 128) << 20
        let rebuild: [BenchResult] = try rebuildSmallPartitions()
        let log = try catchUp(bytes, losesDisk: false)
        let snapshots = try catchUp(bytes, losesDisk: true)
        return log + snapshots + rebuild
    }

    /// How long the planner waits for a node to return (`downGraceTicks`) before it replicates to a new one.
    /// The measurements exclude this time.
    private static let downGrace: Duration = .seconds(10)

    /// Measures the fixed cost of replacing a node, from the start of its process until it has all replicas.
    /// The result is the median of `BENCH_REBUILDS` clusters.
    private static func rebuildSmallPartitions() throws -> [BenchResult] {
        // The journal retains a quarter of the data, so every partition needs a snapshot.
        let (actors, bytes, journal): (Int, Int, Int) = (2_048, 2_048, 1 << 20)
        var clusters: [BenchCluster] = []
        defer { for cluster in clusters { cluster.end() } }
        var declaredDown: ContinuousClock.Instant = .now
        for _ in 0..<max(1, Bench.setting("BENCH_REBUILDS") ?? 3) {
            let cluster = try BenchCluster(size: 2, journalBytesMax: journal)
            clusters.append(cluster)
            declaredDown = try loseSecondNode(of: cluster)
            _ = try cluster.members[0].ask(.fill(prefix: "b", count: actors, bytes: bytes))
        }
        for cluster in clusters { try cluster.waitUntilApplied() }
        Thread.sleep(forTimeInterval: max(0, (declaredDown + downGrace - .now).inSeconds))
        var (seconds, megabytes): ([Double], [Double]) = ([], [])
        for cluster in clusters {
            let owner: BenchCluster.Member = cluster.members[0]
            let before: NodeCounters = try owner.metrics()
            let began: ContinuousClock.Instant = .now
            try cluster.join(journalBytesMax: journal)
            try BenchCluster.wait("a whole cluster") { try isWhole(owner) }
            seconds.append((.now - began).inSeconds)
            megabytes.append(Double(try owner.metrics().since(before).meshBytes) / 1_000_000)
            // Keep the files until the end, because recent deletions slow down file creation on ext4.
            for member in cluster.running { member.kill() }
        }
        return [
            BenchResult("rebuild of an empty node with 256 small partitions", seconds.median, "s"),
            BenchResult("  slowest rebuild", seconds.max() ?? 0, "s"),
            BenchResult("  sent", megabytes.median, "MB"),
        ]
    }

    /// Kills the second node, and waits until the first owns all partitions.
    /// - Returns: the time at which the node was declared down.
    private static func loseSecondNode(of cluster: BenchCluster) throws -> ContinuousClock.Instant {
        let (owner, away) = (cluster.members[0], cluster.members[1])
        let node = try away.administer("describe")["node"] as? Int ?? 0
        away.kill()
        try BenchCluster.wait("the operator's command") {
            (try? owner.administer("down", #"{"node":\#(node)}"#)) != nil
        }
        let declaredDown = ContinuousClock.now
        try BenchCluster.wait("owners of everything") {
            try owner.administer("describe")["partitionsWithoutOwner"] as? Int == 0
        }
        return declaredDown
    }

    private static func isWhole(_ owner: BenchCluster.Member) throws -> Bool {
        let document = try owner.administer("describe")
        return document["nodesUp"] as? Int == 2 && document["partitionsAtRisk"] as? Int == 0
    }

    private static func catchUp(_ bytes: Int, losesDisk: Bool) throws -> [BenchResult] {
        // Log catch-up needs a journal that retains all data. Snapshot catch-up uses a small one.
        let journal = losesDisk ? 16 << 20 : bytes * 4
        let cluster = try BenchCluster(size: 2, journalBytesMax: journal)
        defer { cluster.end() }
        let (owner, away) = (cluster.members[0], cluster.members[1])
        let declaredDown = try loseSecondNode(of: cluster)
        let size = 60_000
        _ = try owner.ask(.fill(prefix: "b", count: bytes / size, bytes: size))
        // Snapshots are read from the state store, so wait until it has the data.
        try cluster.waitUntilApplied()
        if losesDisk { Thread.sleep(forTimeInterval: max(0, (declaredDown + downGrace - .now).inSeconds)) }
        let disk = try RawDisk.stream(in: cluster.directory, bytes: min(bytes, 1 << 30))
        let before = try owner.metrics(includesTimes: true)
        let began = ContinuousClock.now
        if losesDisk {
            try FileManager.default.removeItem(atPath: away.directory)
            try cluster.join(journalBytesMax: journal)
        } else {
            try away.start(journalBytesMax: journal)
        }
        let stream = try watch(cluster, owner, from: before.meshBytes)
        let seconds = (ContinuousClock.now - began).inSeconds
        let used = try owner.metrics(includesTimes: true).since(before)
        let rate = stream.megabytes / stream.seconds
        let name = losesDisk ? "with snapshots" : "from the log"
        var metrics = [
            BenchResult(
                "catch-up of \(bytes >> 20) MB \(name), while it flows", rate, "MB/s",
                beside: (disk, "written and synced to the disk, MB/s")),
            BenchResult("  until every partition has its copies", seconds, "s"),
            BenchResult("  sent", Double(used.meshBytes) / 1_000_000, "MB"),
        ]
        for (part, micros) in used.times.shares where micros > 0 {
            metrics.append(BenchResult("  CPU of the sender, \(part)", micros / 1_000_000, "s"))
        }
        return metrics
    }

    /// Waits until all replicas are in sync. Returns the data that the owner sent and the time spent sending,
    /// excluding the pauses between the planner's waves.
    private static func watch(
        _ cluster: BenchCluster, _ owner: BenchCluster.Member, from start: UInt64
    ) throws -> (megabytes: Double, seconds: Double) {
        var last = (at: ContinuousClock.now, bytes: start)
        var bytes: UInt64 = 0
        var time = Duration.zero
        try BenchCluster.wait("a whole cluster", seconds: 1_200) {
            let now = (at: ContinuousClock.now, bytes: try owner.metrics().meshBytes)
            if now.bytes - last.bytes > 64 << 10 {
                bytes += now.bytes - last.bytes
                time += now.at - last.at
            }
            last = now
            return try isWhole(owner)
        }
        return (Double(bytes) / 1_000_000, time.inSeconds)
    }
}
