import ApusCLI
import Foundation
import Synchronization
import TestSupport
import Testing

@testable import ApusLoad

@Suite("Three node processes under load", .timeLimit(.minutes(5)))
struct NodeLossTests {
    private let directory = NSTemporaryDirectory() + "apus-node-loss-\(UUID().uuidString)"

    @Test("R1 A13 W60: killing the first node loses and duplicates nothing")
    func killingANodeLosesNothing() async throws {
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let ports = try (0..<3).map { _ in try FreePorts.take() }
        let nodes = try ports.map(startNode)
        defer {
            for node in nodes { node.send(SIGKILL) }
        }
        for node in nodes { _ = try await node.line(containing: "listening on ", within: .seconds(60)) }
        try await bootstrap(ports.map { "http://127.0.0.1:\($0)" })

        var settings = LoadSettings()
        settings.counterCount = 40
        settings.concurrency = 16
        settings.keyedPercent = 10
        settings.transfersPercent = 20
        settings.accountsPerBank = 4
        let load = try LoadRun(settings, nodes: ports.map { NodeLocation(host: "127.0.0.1", port: $0) })
        async let running = load.run()
        try await waitForMoreResponses(to: load)
        try await nodes[0].terminateAtOnce()
        try await waitForMoreResponses(to: load)
        #expect(load.finish())

        let report = try await running
        let text = report.lines(.plain).joined(separator: "\n")
        let counters = report.model.counters
        #expect(report.exitCode == 0, "\(text)")
        #expect(report.model.unknownCount == 0, "\(text)")
        #expect(counters.actualTotal == counters.acknowledgedTotal, "\(text)")
        #expect(report.model.transfers.count(.paid) > 0, "\(text)")
        for node in nodes { try await node.terminateAtOnce() }
        for port in ports {
            let exposed = try fileModes(below: "\(directory)/\(port)").filter { $0.value & 0o007 != 0 }
            #expect(exposed.isEmpty, "other users get no permissions for a member's files")
        }
    }

    private func startNode(port: Int) throws -> ChildProcess {
        let addresses = ["--listen", "127.0.0.1:\(port)", "--mesh", "127.0.0.1:\(try FreePorts.take())"]
        return try ChildProcess(
            Programs.path("example-node"), ["serve", "--data", "\(directory)/\(port)"] + addresses)
    }

    /// Forms a cluster with the commands of the manual.
    private func bootstrap(_ urls: [String]) async throws {
        let token = directory + "/join.token"
        try await cluster("init", "--node", urls[0], "--nodes", "3", "--partitions", "16")
        try await cluster("token", "--node", urls[0], "--uses", "2", "--file", token)
        for url in urls.dropFirst() {
            try await cluster("join", urls[0], "--node", url, "--token-file", token)
        }
        try await waitUntil("a cluster that survives the loss of a node", every: .milliseconds(100)) {
            try await cluster("show", "--node", urls[0], "--json").contains(#""survivesNodeLoss":true"#)
        }
    }

    /// Runs a subcommand of `apus cluster`, and returns its output.
    @discardableResult
    private func cluster(_ arguments: String...) async throws -> String {
        let command = try ChildProcess(Programs.path("apus"), ["cluster"] + arguments)
        let exit = try await command.waitForExit(within: .seconds(60))
        try #require(exit == .exited(0), "\(command.output.text)")
        return command.output.text
    }

    private func waitForMoreResponses(to load: LoadRun) async throws {
        let target = load.model.withLock { $0.acknowledgedCount } + 300
        try await waitUntil("\(target) responses") { load.model.withLock { $0.acknowledgedCount } >= target }
    }
}
