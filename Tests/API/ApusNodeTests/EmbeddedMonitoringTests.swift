#if SYSTEM_TIER
import Apus
import ApusClient
import ApusHTTP
import ApusNode
import ApusProtocol
import CoreMetrics
import Foundation
import Logging
import ServiceLifecycle
import Synchronization
import TestTiers
import Testing

private struct Kitchen: Registry {
    struct Oven: DurableActor {
        struct State: DurableState { var loaves = 0 }
        struct Actions: Declarations {
            let bake = Action<Int, NoOutput> { turn, count in
                guard count > 0 else { throw ActorError("empty", "nothing to bake") }
                turn.state.loaves += count
            }
        }

        func run(_ workflow: inout Workflow<Self>) async throws { try await workflow.step("heat") {} }
    }
    let oven = Oven()
}

/// A metrics backend that records every reported value, keyed by label and dimensions.
private final class RecordingMetrics: MetricsFactory {
    private final class Handler: CounterHandler, RecorderHandler, TimerHandler {
        let values = Mutex<[Double]>([])

        func record(_ value: Double) { values.withLock { $0.append(value) } }
        func record(_ value: Int64) { record(Double(value)) }
        func increment(by amount: Int64) { record(amount) }
        func recordNanoseconds(_ duration: Int64) { record(duration) }
        func reset() {}
    }

    private let handlers = Mutex<[String: Handler]>([:])

    subscript(series: String) -> [Double] { handlers.withLock { $0[series] }?.values.withLock { $0 } ?? [] }

    private func handler(_ label: String, _ dimensions: [(String, String)]) -> Handler {
        let handler = Handler()
        handlers.withLock {
            $0[([label] + dimensions.map { "\($0)=\($1)" }).joined(separator: " ")] = handler
        }
        return handler
    }

    func makeCounter(label: String, dimensions: [(String, String)]) -> any CounterHandler {
        handler(label, dimensions)
    }
    func makeTimer(label: String, dimensions: [(String, String)]) -> any TimerHandler {
        handler(label, dimensions)
    }
    func makeRecorder(label: String, dimensions: [(String, String)], aggregate: Bool) -> any RecorderHandler {
        handler(label, dimensions)
    }
    func destroyCounter(_ handler: any CounterHandler) {}
    func destroyRecorder(_ handler: any RecorderHandler) {}
    func destroyTimer(_ handler: any TimerHandler) {}
}

@Suite("Monitoring an embedded node", .systemTier, .timeLimit(.minutes(2)))
struct EmbeddedMonitoringTests {
    private let folder = FileManager.default.temporaryDirectory.appendingPathComponent("apus-\(UUID())").path

    /// Calls `bake` six times on two actors, and waits for both runs to finish. One of the calls fails.
    private func bake(at node: EmbeddedNode) async throws {
        let client = try Client(Kitchen.self, node: node.address)
        for (key, count) in [("hot", 1), ("hot", 2), ("hot", 3), ("hot", 4), ("cold", 1)] {
            try await client.oven(key).bake(count)
        }
        await #expect(throws: ActorError.self) { try await client.oven("hot").bake(0) }
        for key in ["hot", "cold"] { try await client.oven(key).awaitRun() }
        await client.close()
    }

    @Test("A node serves histograms and its busiest actors")
    func aNodeServesHistogramsAndItsBusiestActors() async throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let node = try await ApusNode.start(Kitchen(), .init(data: folder, port: 0))
        try await bake(at: node)
        // Query `/busiest` first, because it reports only the last 10 seconds.
        let load = try JSONDecoder().decode(
            LoadDocument.self, from: Data(try await HTTP.get("\(node.address)/busiest?limit=1").body))
        let lines = String(decoding: try await HTTP.get("\(node.address)/metrics").body, as: UTF8.self)
            .split(separator: "\n")
        let ready = try await HTTP.get("\(node.address)/readyz")
        try await node.stop()

        #expect(load.actors.map(\.key) == [["hot"]])
        #expect(load.partitions.map(\.partition) == load.actors.map(\.partition))
        #expect(lines.contains(#"apus_request_duration_seconds_count{operation="action"} 6"#))
        #expect(lines.contains(#"apus_request_errors_total{operation="action"} 1"#))
        #expect(lines.contains(#"apus_step_duration_seconds_count{kind="oven"} 2"#))
        #expect(lines.contains { $0.hasPrefix("apus_commit_duration_seconds_count") && !$0.hasSuffix(" 0") })
        #expect(ready.status == 200)
    }

    @Test("A service group stops the node which reports to swift-metrics")
    func aServiceGroupStopsTheNodeWhichReportsToSwiftMetrics() async throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        var configuration = ApusNode.Configuration(data: folder, port: 0)
        configuration.metricsDimensions = ["node": "a"]
        let metrics = RecordingMetrics()
        let node = try await withMetricsFactory(metrics) {
            try await ApusNode.start(Kitchen(), configuration)
        }
        let group = ServiceGroup(services: [node], logger: Logger(label: "test"))
        async let running: Void = group.run()
        try await bake(at: node)
        await group.triggerGracefulShutdown()
        try await running

        #expect(metrics["apus_request_duration_seconds node=a operation=action"].count == 6)
        #expect(metrics["apus_step_duration_seconds node=a kind=oven"].count == 2)
        #expect(metrics["apus_actors_created_total node=a"].reduce(0, +) == 2)
        #expect(metrics["apus_disk_size_bytes node=a"].last ?? 0 > 0)
        // Start another node to check that the shutdown unlocked the data directory.
        try await ApusNode.start(Kitchen(), configuration).stop()
    }
}
#endif
