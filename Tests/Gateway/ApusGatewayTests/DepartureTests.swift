import ApusGateway
import Testing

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
            let asked = ContinuousClock.now
            let called = try await next.request("POST", "/actors/counter/a/actions/increment", "4")
            #expect(called.status == 200 && called.headers["connection"] == "close")
            await running.gateway.awaitDrain(within: .seconds(30))
            // Draining waits for a quiet period after the last request. The loop below checks that health
            // checks do not restart that period.
            #expect(ContinuousClock.now - asked > .milliseconds(500))
            var shortest = Duration.seconds(30)
            for _ in 0..<5 {
                let probe = try await running.connect()
                #expect(try await probe.request("GET", "/healthz").status == 503)
                let quiet = ContinuousClock.now
                await running.gateway.awaitDrain(within: .seconds(30))
                shortest = min(shortest, .now - quiet)
            }
            #expect(shortest < .milliseconds(500))
        }
    }
}
