#if SYSTEM_TIER
import Apus
import ApusBase
import ApusCLI
import ApusClient
import ApusNode
import ApusProtocol
import ApusServer
import ApusTransport
import ArgumentParser
import Foundation
import Logging
import NIOHTTP1
import TestSupport
import TestTiers
import Testing

private struct Parcel: DurableActor {
    var firstStep = "weigh"
    struct Queues: Declarations { let labels = Queue<String>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step(firstStep) {}
        _ = try await workflow.next("label", from: \.labels)
    }
}

private struct Depot: Registry { var parcel = Parcel() }

@Suite("Bulk management commands", .systemTier, .timeLimit(.minutes(2)))
struct BulkManagementTests {
    /// Runs the body with `count` parcels that are waiting for their labels.
    private func withDepot(
        _ count: Int, _ body: (Client<Depot>, NodeConnection) async throws -> Void
    ) async throws {
        let configuration = NodeConfiguration(
            dataDirectory: NSTemporaryDirectory() + "apus-\(UUID())", port: 0)
        defer { try? FileManager.default.removeItem(atPath: configuration.dataDirectory) }
        let node = try await Node.start(
            Depot(), configuration: configuration,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        let client = try Client(Depot.self, node: "http://127.0.0.1:\(node.port)")
        for number in 0..<count {
            let parcel = client.parcel("p/\(number) 100%")
            try await parcel.create()
            #expect(try await eventually { try await parcel.snapshot().run?.status == "waiting" })
        }
        try await body(client, NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port)))
        await client.close()
        try await node.stop()
    }

    @Test("The Swift client applies a command across pages and reports each actor's outcome")
    func clientAppliesCommandAcrossPages() async throws {
        try await withDepot(120) { client, _ in
            let parked = client.parcel("p/7 100%")
            try await parked.steer(.park(reason: "wet"), by: "bob")
            #expect(try await client.parcel.steer(.pause(reason: ""), older: .seconds(3_600)).changed == 0)
            var heard = 0
            let paused = try await client.parcel.steer(
                .pause(reason: "strike"), status: ["Waiting", "parked"], older: .zero, by: "ada"
            ) { _, _ in heard += 1 }
            #expect(paused.changed == 119 && heard == 120)
            #expect(paused.refused.map { "\($0.key.parts) \($0.value.code)" } == [#"["p/7 100%"] parked"#])
            let run = try #require(try await client.parcel("p/99 100%").snapshot().run)
            #expect(run.explanation?.hasSuffix("paused by ada: strike") == true)
            #expect(run.steering?.map { "\($0.by ?? "") \($0.command)" } == ["ada pause"])
            #expect(try await client.parcel.steer(.pause(reason: ""), status: ["paused"]).unchanged == 119)
            let resumed = try await client.parcel.steer(.resume)
            #expect(resumed.changed == 119 && resumed.unchanged == 0 && resumed.refused.isEmpty)
        }
    }

    @Test("A request that is repeated with the same idempotency key restarts each run once")
    func deduplicatesRepeatedRequest() async throws {
        try await withDepot(3) { client, node in
            let caller = HTTPCaller(host: "127.0.0.1", port: node.location.port)
            for _ in 0..<2 {
                let reply = try await caller.send(
                    .POST, "/actors?command=restart&kind=parcel", headers: [("Idempotency-Key", "once")],
                    body: Array(#"{"by":"ada","repeat":["weigh"]}"#.utf8))
                #expect(
                    try JSONValue(reply.body)["actors"]?.array?.map { $0["changed"]?.boolean } == [
                        true, true, true,
                    ])
            }
            let history = try JSONValue(await node.fetchHistory(client.parcel("p/1 100%").address))
            #expect(history["steering"]?.array?.map { $0["by"]?.string } == ["ada"])
        }
    }

    @Test("The CLI retries a restart whose response was lost, and the run restarts once")
    func cliRetryRestartsRunOnce() async throws {
        try await withDepot(1) { client, node in
            let proxy = try await CuttingProxy.start(to: node.location.port)
            let parcel = client.parcel("p/0 100%")
            proxy.dropReplies()
            async let typed: Void = Self.runCLI(
                "runs", "restart", "parcel", "p/0 100%", "--repeat", "weigh", "--node",
                "http://127.0.0.1:\(proxy.port)")
            #expect(try await eventually { try await parcel.snapshot().run?.steering != nil })
            proxy.closeConnections()
            try await typed
            #expect(try await parcel.snapshot().run?.steering?.map(\.command) == ["restart"])
            try await proxy.stop()
        }
    }

    /// Restarts the runs of all waiting `Parcel` actors through a proxy that drops the second actor's
    /// response.
    ///
    /// `meanwhile` runs after that restart, before the client detects the lost response.
    private func restartLosingResponse(
        _ direct: Client<Depot>, _ node: NodeConnection, meanwhile: () async throws -> Void = {}
    ) async throws -> SteeringReport {
        let proxy = try await CuttingProxy.start(to: node.location.port)
        let client = try Client(Depot.self, node: "http://127.0.0.1:\(proxy.port)")
        async let pending = client.parcel.steer(
            .restart(input: nil), repeating: ["weigh"], where: ActorFilter(statuses: ["waiting"])
        ) { key, _ in
            if key.parts == ["p/0 100%"] { proxy.dropReplies() }
        }
        #expect(try await eventually { try await direct.parcel("p/1 100%").snapshot().run?.steering != nil })
        try await meanwhile()
        proxy.closeConnections()
        let report = try await pending
        await client.close()
        try await proxy.stop()
        return report
    }

    @Test("Each run restarts once even if the Swift client loses one response")
    func clientRetryRestartsRunOnce() async throws {
        try await withDepot(3) { direct, node in
            let report = try await restartLosingResponse(direct, node)
            #expect(report.changed == 3)
            for number in 0..<3 {
                let run = try await direct.parcel("p/\(number) 100%").snapshot().run
                #expect(run?.steering?.map(\.command) == ["restart"])
            }
        }
    }

    @Test("A run that has left the selected status since it was listed is skipped")
    func skipsRunChangedSinceListing() async throws {
        try await withDepot(3) { direct, node in
            let last = direct.parcel("p/2 100%")
            let report = try await restartLosingResponse(direct, node) {
                try await last.steer(.cancel(rollback: false))
            }
            #expect(report.unchanged == 1)
            #expect(try await last.snapshot().run?.steering?.map(\.command) == ["cancel"])
        }
    }

    private static func runCLI(_ arguments: String...) async throws {
        var command = try #require(try OperatorCommand.parseAsRoot(arguments) as? any AsyncParsableCommand)
        try await command.run()
    }

    @Test("A misspelled or missing filter is rejected and affects no actor")
    func rejectsInvalidFilters() async throws {
        try await withDepot(1) { client, node in
            for query in [
                "command=cancel", "command=cancel&kind=parcel&staus=failed",
                "command=cancel&kind=parcel&older=1",
                "command=restore&kind=parcel", "command=cancel&kind=parcel&status=", "kind=parcel",
            ] {
                await #expect(throws: OperatorFailure.self, "\(query)") {
                    _ = try await node.send(.POST, "/actors?" + query)
                }
            }
            let run = try await client.parcel("p/0 100%").snapshot().run
            #expect(run?.status == "waiting")
        }
    }

    @Test("W72: the replay check finds saved runs that are incompatible with changed code")
    func replayCheckFindsIncompatibleRuns() async throws {
        try await withDepot(2) { _, node in
            let file = NSTemporaryDirectory() + "apus-\(UUID()).jsonl"
            defer { try? FileManager.default.removeItem(atPath: file) }
            try await Self.runCLI("runs", "save", file, "--node", "\(node.location)")
            #expect(try await ApusNode.incompatibleRuns(of: Depot(), file: file).isEmpty)
            let other = Depot(parcel: Parcel(firstStep: "measure"))
            #expect(try await ApusNode.incompatibleRuns(of: other, file: file).count == 2)
        }
    }
}
#endif
