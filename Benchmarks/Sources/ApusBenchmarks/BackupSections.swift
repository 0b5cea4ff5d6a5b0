import ApusBackup
import ApusProtocol
import ApusServer
import Foundation

extension Sections {
    /// Measures the cost of a continuous backup to a local folder, and the speed of a restore from its
    /// records.
    @Sendable static func shipping() async throws -> [BenchResult] {
        let store = LocalStore(location: BenchNode.freshDirectory())
        defer { try? FileManager.default.removeItem(atPath: store.location) }
        let nodes = [try await BenchNode(), try await BenchNode(backup: .init(destination: store))]
        defer { for node in nodes { node.remove() } }
        func total(_ name: String) -> Double {
            nodes[1].node.backup?.metrics().first { $0.name == "apus_backup_\(name)_total" }?.value ?? .nan
        }
        let rounds = Bench.setting("BENCH_ROUNDS") ?? 40
        var seconds = [0.0, 0.0]
        var uploads = 0.0
        // Alternate the nodes, because the machine's speed drifts. Each pass spans several uploads.
        for (pass, index) in [0, 1, 0, 1, 1, 0, 0, 1].enumerated() {
            let before = total("uploads")
            let isWarm = pass >= 2
            for round in 0..<(isWarm ? rounds : 1) {
                let time = try await timed(
                    nodes[index], "tenSteps", prefix: "\(pass)-\(round)-", count: 1_000)
                if isWarm { seconds[index] += time }
            }
            // A period of n seconds can contain n + 1 uploads that are a second apart.
            if isWarm { uploads += max(0, total("uploads") - before - 1) }
            try await nodes[index].allApplied()
            await nodes[index].node.backup?.flush(within: .seconds(60))
        }
        let before = total("uploads")
        try await Task.sleep(for: .seconds(3))
        let idle = total("uploads") - before
        let megabytes = total("uploaded_bytes") / 1e6
        for node in nodes { try await node.stop() }
        guard let timeline = try await Timeline.all(in: store).first else { throw BenchError("no backup") }
        let start = ContinuousClock.now
        let catalog = try await Catalog(timeline)
        _ = try await TimelineRestore(catalog, at: catalog.lastUpload, into: store.location).run()
        let speed = megabytes / ((ContinuousClock.now - start) / .seconds(1))
        let rates = seconds.map { Double(30_000 * rounds) / $0 }
        let frequency = uploads / seconds[1]
        return [
            BenchResult(
                "durable steps/s with a continuous backup", rates[1], "steps/s", beside: (rates[0], "without")
            ),
            BenchResult("  uploads under load", frequency, "/s"),
            BenchResult("  uploads in three idle seconds", idle, ""),
            BenchResult("  restore from records", speed, "MB/s", beside: (megabytes, "MB")),
        ]
    }
}
