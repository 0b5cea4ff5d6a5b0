import Apus
import ApusClient
import ApusNode
import Foundation
import Testing

#if canImport(FoundationNetworking)
import FoundationNetworking
#endif

private struct Press: Registry {
    struct Page: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.step("print", retry: .upTo(0)) { throw CancellationError() }
        }
    }
    struct Tray: DurableActor {
        struct Queues: Declarations { let sheets = Queue<Int>(), jobs = Queue<Int>(deadLetter: "sheets") }
        func onCreate(_ turn: inout Turn<Self>, input: NoInput?) { turn.send(1, to: \.sheets) }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.sleep("rest", for: .days(1))
        }
    }
    let page = Page(), tray = Tray()
}

@Suite("Node metrics")
struct MetricsTests {
    @Test("Runs and waiting messages of actors that are not in memory are counted")
    func hibernatedActorsAreCounted() async throws {
        let folder = NSTemporaryDirectory() + "apus-metrics-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: folder) }
        var node = try await ApusNode.start(Press(), .init(data: folder, port: 0))
        let client = try Client(Press.self, node: node.address)
        for key in ["a", "b"] { try await client.tray(key).create() }
        await client.close()
        try await node.stop()
        node = try await ApusNode.start(Press(), .init(data: folder, port: 0))
        let (data, _) = try await URLSession.shared.data(
            from: #require(URL(string: "\(node.address)/metrics")))
        func sum(_ start: String) -> Double {
            String(decoding: data, as: UTF8.self).split(separator: "\n").filter { $0.hasPrefix(start) }
                .compactMap { $0.split(separator: " ").last.flatMap { Double($0) } }.reduce(0, +)
        }
        #expect(sum(#"apus_runs{kind="tray","#) == 2)
        #expect(sum(#"apus_oldest_message_age_seconds{kind="tray",queue="sheets"}"#) > 0)
        #expect(sum(#"apus_queued_messages{kind="tray",queue="sheets"}"#) > 0)
        #expect(sum(#"apus_actors_needing_attention{kind="tray",reason="deadLetters"}"#) == 2)
        #expect(sum("apus_tables_bytes") >= 4_096)
        try await node.stop()
    }

    @Test("Failures of steps are counted at /metrics")
    func stepFailuresAreCounted() async throws {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent("apus-metrics-\(UUID())")
            .path
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let node = try await ApusNode.start(Press(), .init(data: folder, port: 0))
        let client = try Client(Press.self, node: node.address)
        try await client.page("a").create()
        await #expect(throws: RunFailure.self) { try await client.page("a").awaitRun() }
        await client.close()
        let (data, response) = try await URLSession.shared.data(
            from: #require(URL(string: "\(node.address)/metrics")))
        let text = String(decoding: data, as: UTF8.self)
        #expect((response as? HTTPURLResponse)?.mimeType == "text/plain")
        #expect(text.contains("# TYPE apus_step_failures_total counter\napus_step_failures_total 1\n"))
        #expect(text.contains("\napus_actors_in_memory{kind=\"page\"} 1\n"))
        try await node.stop()
    }
}
