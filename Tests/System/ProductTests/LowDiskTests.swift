import ApusTransport
import NIOHTTP1
import Testing

struct LowDiskTests {
    /// With three replicas, a node that is low on disk stores every partition, so it also affects the
    /// partitions that other nodes own.
    @Test("D430: writes continue beside one low disk, and are rejected beside two")
    func writesNeedTwoDisksWithRoom() async throws {
        let deployment = try Deployment(nodes: 3, idleTimeout: .seconds(1))
        do { try await runScenario(deployment) } catch { Issue.record(error) }
        await deployment.remove()
    }

    private func runScenario(_ deployment: Deployment) async throws {
        /// Repeats a request until it returns `status`, because members learn each other's disk status only
        /// periodically.
        func expect(_ status: Int, _ method: HTTPMethod, _ path: String) async throws {
            let caller = HTTPCaller(
                host: "127.0.0.1", port: deployment.ports[0], token: Deployment.operatorToken)
            let deadline = ContinuousClock.now + Deployment.timeout
            let route = "/actors/subject/\(path)"
            while case let found = try await caller.send(method, route, timeout: Deployment.timeout).status,
                found != status
            {
                try verify(.now < deadline, "\(method) \(path) returns \(status)", "\(found)")
                try await Task.sleep(for: .milliseconds(50))
            }
        }
        let keys = (0..<12).map { "k\($0)" }
        try await deployment.bootstrap()
        for key in keys { try await expect(200, .PUT, key) }
        await deployment.crash([2])
        // These writes commit only after the node has left the in-sync sets, so it must catch up.
        for key in keys { try await expect(200, .PUT, "missed-\(key)") }
        deployment.diskReserveBytes = 1 << 60
        try await deployment.start([2])
        try await expect(507, .POST, "\(keys[0])/actions/perform")
        for key in keys { try await expect(200, .PUT, "bypassed-\(key)") }
        await deployment.crash([1])
        try await deployment.start([1])
        for key in keys {
            try await expect(507, .POST, "\(key)/actions/perform")
            try await expect(200, .GET, key)
        }
        try await expect(200, .DELETE, keys[0])
        try await expect(507, .PUT, keys[0])
        await deployment.crash([1])
        deployment.diskReserveBytes = 0
        try await deployment.start([1])
        try await expect(200, .PUT, keys[0])
    }
}
