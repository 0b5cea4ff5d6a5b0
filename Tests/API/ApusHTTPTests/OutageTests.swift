#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusOutsideWorldServer
import TestTiers
import Testing
import WorkflowTrials

@testable import ApusExampleActors

/// W12: runs recover from a one-hour service outage without operator action.
@Suite("The examples during a service outage", .timeLimit(.minutes(2)))
struct OutageTests {
    private static let programs: [(kind: String, queue: String?, body: String)] = [
        ("onboarding", nil, ""), ("order", "approval", #"{"approved":true}"#),
        ("worker", "tasks", #"{"url":"/jobs/1"}"#), ("emailDrip", nil, ""), ("migration", nil, ""),
        ("auction", "bids", #"{"amount":5}"#), ("checkout", "orders", #"{"id":"1"}"#),
        ("agent", "prompts", #"{"content":"hello"}"#), ("orderProcessor", nil, ""),
    ]

    /// - Parameter outage: "gone" stops the mock services, and "failing" makes them return 503.
    @Test("Runs survive an hour-long service outage", .systemTier, arguments: ["gone", "failing"])
    func runsSurviveHourLongServiceOutage(kind outage: String) async throws {
        let world = try await OutsideWorldServer.start(port: 0)
        let port = world.port
        if outage == "failing" {
            world.fail(Fault(path: "/", times: -1, status: 503))
        } else {
            try await world.stop()
        }
        let harness = WorkflowHarness { _ in
            ExampleRegistry(services: Services(baseURL: "http://127.0.0.1:\(port)"), day: .seconds(10))
        }
        let (seen, _, _) = try await harness.run(.live) { node in
            for (kind, queue, body) in Self.programs {
                try await node.create(kind, "a")
                if let queue { try await node.send(kind, "a", queue, body) }
            }
            // Advance one hour in small increments, so that each retry starts and fails.
            for _ in 0..<360 {
                node.clock.advance(by: .seconds(10))
                for (kind, _, _) in Self.programs {
                    try await node.waitFor("\(kind) waits") {
                        try await node.describe(kind, "a").status != "running"
                    }
                }
            }
            for (kind, _, _) in Self.programs {
                // The agent retries a model call with a sleep and a new step, so its status is "sleeping".
                let waiting = kind == "agent" ? "sleeping" : "retrying"
                #expect(try await node.describe(kind, "a").status == waiting, "\(kind)")
            }
            let back = outage == "failing" ? world : try await OutsideWorldServer.start(port: port)
            back.clearFaults()
            var ends: [String] = []
            for (kind, _, _) in Self.programs {
                let end = try await node.settle(kind, "a")
                #expect(end.failure.isEmpty)
                ends.append("\(kind) \(end.status)")
            }
            try await back.stop()
            return ends
        }
        #expect(
            seen == [
                "onboarding completed", "order completed", "worker waiting", "emailDrip completed",
                "migration completed", "auction completed", "checkout waiting", "agent waiting",
                "orderProcessor completed",
            ])
    }
}
#endif
