import ApusTransport
import NIOHTTP1
import TestSupport
import Testing

@Suite("Readiness and failover reports of a cluster", .timeLimit(.minutes(5)))
struct FailoverReportTests {
    private func get(_ path: String, at port: Int) async throws -> (status: Int, text: String) {
        let reply = try await HTTPCaller(host: "127.0.0.1", port: port, token: Deployment.operatorToken)
            .send(.GET, path, timeout: Deployment.timeout)
        return (reply.status, String(decoding: reply.body, as: UTF8.self))
    }

    /// Sums the series of a metric.
    private func metric(_ name: String, at port: Int) async throws -> Int {
        try await get("/metrics", at: port).text.split(separator: "\n").filter { $0.hasPrefix(name) }
            .compactMap { $0.split(separator: " ").last.flatMap { Int($0) } }.reduce(0, +)
    }

    private func loseAndRestartAnOwner(of deployment: Deployment) async throws {
        try await deployment.bootstrap()
        try await deployment.settle()
        let ports = deployment.ports
        var owned: [Int] = []
        for port in ports {
            try await waitUntil("the node is ready", within: Deployment.timeout, every: .milliseconds(20)) {
                try await get("/readyz", at: port).status == 200
            }
            owned.append(try await metric("apus_partitions_owned", at: port))
        }
        let lost = try #require(owned.indices.max { owned[$0] < owned[$1] })
        await deployment.crash([lost])
        try await deployment.settle()
        let one = deployment.ports[0]
        let two = deployment.ports[1]
        let failovers = "apus_failover_duration_seconds_count"
        try await waitUntil("a failover is counted", within: Deployment.timeout, every: .milliseconds(20)) {
            try await metric(failovers, at: one) + metric(failovers, at: two) > 0
        }
        for port in [one, two] { #expect(try await get("/readyz", at: port).status == 200) }

        try await deployment.start([lost])
        try await waitUntil(
            "the restarted node is ready", within: Deployment.timeout, every: .milliseconds(20)
        ) { try await get("/readyz", at: ports[lost]).status == 200 }
        #expect(try await metric("apus_partitions_at_risk", at: ports[lost]) == 0)
    }

    @Test("A survivor counts the failover and the returning node is ready when in sync")
    func aSurvivorCountsTheFailoverAndTheReturningNodeIsReadyWhenInSync() async throws {
        let deployment = try Deployment(nodes: 3, idleTimeout: .seconds(600))
        do { try await loseAndRestartAnOwner(of: deployment) } catch { Issue.record(error) }
        await deployment.remove()
    }
}
