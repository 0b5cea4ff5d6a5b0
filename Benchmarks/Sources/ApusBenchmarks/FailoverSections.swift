import Foundation

extension Sections {
    /// Measures the time from killing one of three nodes until 32 actors, about a third of them on that node,
    /// have completed an action. Every third victim is the control plane's leader. Each round uses a new
    /// cluster, because a restarted node initially owns no partitions.
    @Sendable static func failover() async throws -> [BenchResult] {
        let all = Samples()
        let leaders = Samples()
        for round in 0..<(Bench.setting("BENCH_KILLS") ?? 3) {
            let cluster = try BenchCluster(size: 3)
            defer { cluster.end() }
            try BenchCluster.wait("three voters") {
                (try cluster.members[0].administer("describe")["voters"] as? [Any])?.count == 3
            }
            let leader = try cluster.members[0].administer("describe")["leader"] as? Int ?? 1
            let victim = cluster.members[(leader - 1 + round) % 3]
            let witness = cluster.members[(leader + round) % 3]
            _ = try witness.ask(.reach(count: 32))
            // Kill the node at a random point between heartbeats.
            try await Task.sleep(for: .milliseconds(.random(in: 500..<1_000)))
            let began = ContinuousClock.now
            victim.kill()
            _ = try witness.ask(.reach(count: 32))
            all.add(.now - began)
            if round.isMultiple(of: 3) { leaders.add(.now - began) }
        }
        let median = all.percentile(0.5) / 1e6
        let longest = all.percentile(1) / 1e6
        return [
            BenchResult("SIGKILL of an owner to success elsewhere, p50", median, "s"),
            BenchResult("  longest of \(all.count)", longest, "s"),
            BenchResult("  where it led the control plane, p50", leaders.percentile(0.5) / 1e6, "s"),
        ]
    }
}
