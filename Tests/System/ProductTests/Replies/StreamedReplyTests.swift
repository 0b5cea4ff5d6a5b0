import Apus
import ApusBase
import ApusClient
import ApusExecutor
import ApusProtocol
import Foundation
import Synchronization
import TestSupport
import Testing

@testable import ApusRuntime

/// Starting a cluster is slow, so all checks share one deployment. They run against every node, which also
/// covers forwarding.
@Suite("Streamed replies, onRequest and callers", .serialized, .timeLimit(.minutes(5)))
struct StreamedReplyTests {
    @Test("Every node serves streamed replies", arguments: [1, 3])
    func everyNodeServesStreamedReplies(nodes: Int) async throws {
        let deployment = try Deployment(nodes: nodes, idleTimeout: .seconds(600))
        let station = Station()
        deployment.registry = station
        do {
            try await deployment.bootstrap()
            try await deployment.settle()
            let token = try await World(deployment, isReference: false)
                .createToken(#"{"may":["call","read"],"name":"ann"}"#).secret
            for port in deployment.ports {
                let checks = try Checks(deployment, port: port, token: token, probe: station.radio.probe)
                try await checks.checkCallers()
                try await checks.checkValueStreams()
                try await checks.checkServerSentEvents()
                try await checks.checkRawRequests()
                try await checks.checkSlowReaders()
                await checks.client.close()
            }
            let checks = try Checks(
                deployment, port: deployment.ports[0], token: token, probe: station.radio.probe)
            try await checks.checkHandlerTimeout()
            try await checks.checkFailover()
            await checks.client.close()
        } catch { Issue.record(error) }
        await deployment.remove()
    }
}

private struct Checks {
    static let traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

    let deployment: Deployment
    let client: Client<Station>
    let wire: WireExchange
    let probe: RadioProbe

    init(_ deployment: Deployment, port: Int, token: String, probe: RadioProbe) throws {
        self.deployment = deployment
        self.probe = probe
        var configuration = ClientConfiguration()
        configuration.accessToken = token
        // With one connection, the client cannot bypass the node's forwarding.
        configuration.connectionsMax = 1
        configuration.backoffMin = .milliseconds(20)
        client = try Client(Station.self, node: "http://127.0.0.1:\(port)", configuration: configuration)
        wire = WireExchange(port: port, token: token)
    }

    private func collect<Value>(_ stream: ValueStream<Value>) async throws -> [Value] {
        var values: [Value] = []
        for try await value in stream { values.append(value) }
        return values
    }

    private func awaitRunning(_ count: Int) async throws {
        let isReached = try await eventually {
            try await Task.sleep(for: .milliseconds(2))
            return probe.runningCount.load(ordering: .relaxed) == count
        }
        #expect(isReached, "\(count) producers should be running")
    }

    /// Waits until the producers have stopped yielding, and returns the number of values that they yielded.
    private func awaitStall() async throws -> Int {
        var last = 0
        var stableRounds = 0
        while stableRounds < 5, last < 2_000 {
            try await Task.sleep(for: .milliseconds(10))
            let count = probe.yieldedCount.load(ordering: .relaxed)
            let isStable = count == last && count > 0
            stableRounds = isStable ? stableRounds + 1 : 0
            last = count
        }
        return last
    }

    func checkCallers() async throws {
        let radio = client.radio("callers")
        let seen = try await radio.whoami()
        #expect(seen[0] == "ann" && seen[1]?.count == 16 && seen[3] == "future", "\(seen)")
        #expect(try await radio.whoami()[1] == seen[1])
        let traced = ["traceparent: \(Self.traceparent)"]
        let response = try await wire.send("POST radio/callers/actions/whoami", headers: traced)
        #expect(response.text == #"{"output":["ann",null,"\#(Self.traceparent)",null]}"#)

        let before = try await radio.snapshot().state.senders
        _ = try await wire.send("POST radio/callers/queues/notes", #"{"body":1}"#, headers: traced)
        try await radio.note()
        // Crash with one message consumed and the other still queued. Both must keep their sender.
        if !deployment.isCluster { try await deployment.crashAndRestart() }
        try await deployment.settle()
        for _ in 0..<2 { try await deployment.advance(by: .seconds(1)) }
        let state = try await radio.snapshot().state
        #expect(state.senders == before + ["ann b7ad6b7169203331", "ann -"])
        #expect(state.creator == "ann")
        #expect(try await radio.plus(4) == 4)
    }

    func checkValueStreams() async throws {
        let radio = client.radio("values")
        // 1,200 values exceed the flow control windows of both the client and the node.
        #expect(try await collect(radio.numbers(1_200)) == Array(0..<1_200))
        #expect(try await collect(radio.numbers(5, after: "2")) == [3, 4])
        #expect(try await collect(radio.numbers(0)) == [])
        var failing = radio.countAndFail().makeAsyncIterator()
        #expect(try await failing.next() == radio.plus(0))
        let error = await #expect(throws: ActorError.self) { try await failing.next() }
        #expect(error?.code == "static")
        #expect(try await failing.next() == nil)
        let address = client.radio("absent").address
        await #expect(throws: ClientError.actor(.streamRequired)) {
            try await client.connection.call(address, "numbers", Payload("1"))
        }
        #expect(try await wire.send("GET radio/absent").status == 404)
    }

    func checkServerSentEvents() async throws {
        let route = "POST radio/values/actions/"
        let resumed = try await wire.send(route + "numbers", "3", headers: ["Last-Event-ID: 0"])
        #expect(resumed.headers["content-type"] == "text/event-stream; charset=utf-8" && resumed.isComplete)
        #expect(resumed.text == ":\n\nid: 1\ndata: 1\n\nid: 2\ndata: 2\n\nevent: end\ndata: null\n\n")
        #expect(try await wire.send(route + "numbers", "\"three\"").status == 400)
        let key = ["Idempotency-Key: \(wire.port)"]
        let failed = try await wire.send(route + "countAndFail", headers: key)
        #expect(failed.text.contains("event: error\ndata: {\"group\":\"user\",\"code\":\"static\""))
        // A retry with the same idempotency key receives the error, without incrementing the counter again.
        let retry = try await wire.send(route + "countAndFail", headers: key)
        #expect(retry.status == 422 && retry.text.contains("static"))
    }

    func checkRawRequests() async throws {
        let prefix = "radio/raw/request/"
        let bytes = (0..<100_000).map { UInt8(truncatingIfNeeded: $0) }
        let echo = try await wire.send(
            "PATCH \(prefix)echo/a%2Fb/?q=x+%C3%A9&access_token=secret", bytes: bytes)
        #expect(echo.status == 201 && echo.body == bytes)
        #expect(echo.headers["content-length"] == "100000")
        #expect(echo.headers["location"] == "/echo/a%2Fb/?q=x+%C3%A9")
        #expect(echo.headers["server"] == "PATCH ann x é")
        #expect(echo.headers["etag"] == "hidden")
        for path in ["echo", "%65cho/", "/echo"] {
            #expect(try await wire.send("DELETE \(prefix)\(path)").status == 403)
        }
        #expect(try await wire.send("GET \(prefix)%ff").status == 400)
        #expect(try await wire.send("GET silent/a/request/echo").status == 404)
        #expect(try await wire.send("GET silent/a").status == 404)
        let empty = try await wire.send("GET radio/raw/request")
        #expect(empty.status == 204 && empty.body.isEmpty)

        let key = ["Idempotency-Key: \(wire.port)"]
        let total = try await client.radio("raw").plus(5)
        for _ in 0..<2 {
            #expect(try await wire.send("POST \(prefix)add", "5", headers: key).text == "\(total)")
        }
        #expect(try await wire.send("POST \(prefix)add", "6", headers: key).status == 422)
        #expect(try await wire.send("POST \(prefix)add", "{").status == 400)

        let events = try await wire.send("GET \(prefix)events")
        #expect(events.text == ":\n\nevent: greeting\nid: 1\ndata: a\ndata: b\n\n" && events.isComplete)
        #expect(try await !wire.send("GET \(prefix)events?fail").isComplete)
        let head = try await wire.send("HEAD \(prefix)events")
        #expect(head.status == 200 && head.body.isEmpty)
    }

    /// Checks that a stalled reader blocks its own producer, but no other stream of the actor or connection.
    func checkSlowReaders() async throws {
        let radio = client.radio("slow")
        probe.yieldedCount.store(0, ordering: .relaxed)
        var stalled = Optional(radio.noise().makeAsyncIterator())
        _ = try await stalled?.next()
        // The client buffers 64 values, and the node buffers 64 KiB.
        #expect(try await awaitStall() <= 64 + 10)
        #expect(try await collect(radio.numbers(100)).count == 100)
        for _ in 0..<100 { _ = try await stalled?.next() }
        stalled = nil
        try await awaitRunning(0)

        probe.yieldedCount.store(0, ordering: .relaxed)
        try await wire.open("GET radio/slow/request/noise") { _ in
            // The producer must block once the socket buffers, which hold a few megabytes, are full.
            let count = try await awaitStall()
            #expect(count < 1_000)
            #expect(try await collect(radio.numbers(100)).count == 100)
        }
        try await awaitRunning(0)
    }

    /// Checks that `actionTimeout` applies to a handler that has not responded, but not to an open stream.
    func checkHandlerTimeout() async throws {
        var open = client.radio("timeout").noise().makeAsyncIterator()
        _ = try await open.next()
        let hanging = Task { [wire] in try await wire.send("GET radio/timeout/request/hang") }
        try await awaitRunning(2)
        deployment.clock.advance(by: .seconds(61))
        for host in deployment.hosts { host.clockDidAdvance() }
        #expect(try await hanging.value.status == 504)
        for _ in 0..<100 { #expect(try await open.next() != nil) }
    }

    /// Checks that after a failover, a stream with positions resumes without gaps or duplicates, and a stream
    /// without positions fails.
    func checkFailover() async throws {
        // In a cluster, choose an actor that the client's node does not own, so that this node survives and
        // resumes the stream.
        var key = "failover"
        var owner = 0
        while deployment.isCluster, owner == 0 {
            key += "x"
            let partition = deployment.hosts[0].ring.partition(of: client.radio(key).address)
            for (node, host) in deployment.hosts.enumerated()
            where await host.servedPartitions().contains(partition) {
                owner = node
            }
        }
        var numbers = client.radio(key).numbers(3_000).makeAsyncIterator()
        var noise = client.radio(key).noise().makeAsyncIterator()
        var received = [try await numbers.next()]
        _ = try await noise.next()
        if deployment.isCluster {
            try await deployment.stop(owner)
        } else {
            try await deployment.crashAndRestart()
        }
        while let number = try await numbers.next() { received.append(number) }
        #expect(received == Array(0..<3_000))
        await #expect(throws: ActorError.streamInterrupted) {
            for _ in 0..<1_000 { _ = try await noise.next() }
        }
    }
}
