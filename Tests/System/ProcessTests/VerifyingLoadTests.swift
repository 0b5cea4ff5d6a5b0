import ApusCLI
import Foundation
import Synchronization
import TestSupport
import Testing

@testable import ApusLoad

extension ProcessTests {
    @Suite("apus-load across a SIGKILL")
    struct VerifyingLoadTests {
        /// W30: timers that span a restart fire once, and not early. W60, I20: transfers are applied at most
        /// once. A13: sequence numbers and idempotency keys prevent duplicates.
        @Test(
            "A13 W30 W60 I20 R6: counters, balances and timers match the model after a kill",
            .timeLimit(.minutes(2)))
        func loadSurvivesNodeKill() async throws {
            try await ProcessFixture.with { fixture in
                let port = try FreePorts.take()
                let first = try await Self.start(fixture, port)
                let load = try LoadRun(
                    Self.settings, nodes: [NodeLocation(host: "127.0.0.1", port: port)],
                    outside: NodeLocation(host: "127.0.0.1", port: fixture.servicesPort))
                async let report = load.run()
                // Wait until all timers are set and calls are in flight.
                let deadline = ContinuousClock.now + .seconds(60)
                while load.model.withLock({ $0.alarms.count(.set) < 60 || $0.acknowledgedCount < 200 }) {
                    try #require(ContinuousClock.now < deadline, "the load does not get on")
                    try await Task.sleep(for: .milliseconds(5))
                }
                first.send(SIGKILL)
                try await first.waitForExit()
                let second = try await Self.start(fixture, port)
                Self.checkReport(try await report)
                try await second.terminateAtOnce()
            }
        }

        private static var settings: LoadSettings {
            var settings = LoadSettings()
            settings.seed = UInt64.random(in: 0..<1_000_000)
            settings.counterCount = 40
            settings.concurrency = 24
            settings.keyedPercent = 10
            settings.transfersPercent = 30
            settings.accountsPerBank = 4
            settings.ordersPercent = 3
            settings.timerCount = 60
            settings.timersDue = .seconds(1) ... .seconds(3)
            settings.operationsMax = 1_200
            return settings
        }

        private static func start(_ fixture: ProcessFixture, _ port: Int) async throws -> ChildProcess {
            let process = try fixture.spawnNode(listen: "127.0.0.1:\(port)")
            _ = try await process.line(containing: "listening on ", within: .seconds(60))
            return process
        }

        private static func checkReport(_ report: LoadReport) {
            let model = report.model
            let again = "seed \(report.settings.seed): \(report.lines(.plain).joined(separator: "\n"))"
            #expect(report.exitCode == 0, "\(again)")
            #expect(
                model.unknownCount == 0 && model.counters.actualTotal == model.counters.acknowledgedTotal,
                "\(again)")
            #expect(model.transfers.count(.paid) > 0 && model.transfers.count(.overdrawn) > 0, "\(again)")
            #expect(model.transfers.moneyFound == model.transfers.moneyExpected, "\(again)")
            #expect(model.alarms.firedCount == 60, "\(again)")
        }
    }
}
