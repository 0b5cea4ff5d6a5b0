import NIOCore
import Testing

@testable import ApusGateway

@Suite("Draining before a stop")
struct DepartureTests {
    @Test("A draining node fails health checks but keeps serving requests")
    func drainingNodeKeepsServing() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            #expect(try await http.request("GET", "/healthz").status == 200)
            running.gateway.beginDraining()
            let health = try await http.request("GET", "/healthz")
            #expect(health.status == 503 && health.body.contains(#""code":"stopping""#))
            #expect(health.headers["connection"] == "close")
            let next = try await running.connect()
            let tracker = running.gateway.drainTracker
            let beforeRequest = tracker.quietAt
            let called = try await next.request("POST", "/actors/counter/a/actions/increment", "4")
            #expect(called.status == 200 && called.headers["connection"] == "close")
            let afterRequest = tracker.quietAt
            #expect(afterRequest > beforeRequest, "a request restarts the quiet period")
            await running.gateway.awaitDrain(within: .seconds(30))
            #expect(NIODeadline.now() >= afterRequest, "draining does not end before the quiet period")
            let probe = try await running.connect()
            #expect(try await probe.request("GET", "/healthz").status == 503)
            #expect(tracker.quietAt == afterRequest, "a health check does not restart the quiet period")
        }
    }

    @Test("Draining ends one second after the last request, or at its limit")
    func drainingWaitsForQuietPeriod() async {
        #expect(await drainTime(requestMillis: []) == .zero)
        #expect(await drainTime(requestMillis: [-1_000]) == .zero)
        #expect(await drainTime(requestMillis: [-300]) == .milliseconds(700))
        #expect(await drainTime(requestMillis: [0, 900, 1_800]) == .milliseconds(2_800))
        #expect(await drainTime(requestMillis: [0, 900, 1_800, 2_700]) == .seconds(3))
    }

    /// Drains on a virtual clock with a limit of three seconds. Request times are relative to the start.
    private func drainTime(requestMillis: [Int64]) async -> TimeAmount {
        let tracker = DrainTracker()
        let start = NIODeadline.uptimeNanoseconds(60_000_000_000)
        let requests: [NIODeadline] = requestMillis.map { start + TimeAmount.milliseconds($0) }
        var now = start
        func advance(by amount: TimeAmount) {
            now = now + amount
            if let latest = requests.last(where: { $0 <= now }) { tracker.recordRequest(at: latest) }
        }
        advance(by: .zero)
        await tracker.awaitQuiet(within: .seconds(3), now: { now }, sleep: { advance(by: $0) })
        return now - start
    }
}
