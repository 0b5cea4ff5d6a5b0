import ApusBase
import ApusGateway
import ApusProtocol
import Logging
import Synchronization
import TestSupport
import Testing

@testable import ApusClient

func counter(_ key: String) -> ActorAddress {
    // `try!` is safe because these tests use only valid kinds and keys.
    ActorAddress(kind: try! ActorKind("counter"), key: try! ActorKey([key]))
}

func quietLogger() -> Logger {
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    return logger
}

func startGateway(_ service: FakeActorService, port: Int = 0) async throws -> ClientGateway {
    try await ClientGateway.start(service: service, host: "127.0.0.1", port: port, logger: quietLogger())
}

func client(port: Int, _ change: (inout ClientConfiguration) -> Void = { _ in }) -> ApusConnection {
    var configuration = ClientConfiguration()
    configuration.backoffMin = .milliseconds(10)
    configuration.backoffMax = .milliseconds(50)
    change(&configuration)
    return ApusConnection(host: "127.0.0.1", port: port, configuration: configuration, logger: quietLogger())
}

/// Runs a test with a gateway and a client, and then stops both.
func withClient(
    _ change: (inout ClientConfiguration) -> Void = { _ in },
    _ body: (FakeActorService, ApusConnection) async throws -> Void
) async throws {
    let service = FakeActorService()
    let gateway = try await startGateway(service)
    let connection = client(port: gateway.port, change)
    do {
        try await body(service, connection)
    } catch {
        await connection.close()
        await gateway.stop(within: .milliseconds(200))
        throw error
    }
    await connection.close()
    await gateway.stop(within: .milliseconds(200))
}

@Suite("Client") struct ClientTests {
    @Test("A2, A10, A31: each request type returns its response")
    func eachRequestReturnsItsResponse() async throws {
        try await withClient { (_, client) async throws in
            let made = try await client.create(counter("a"))
            #expect(made.isNew && made.description.text == #"{"state":{"count":0}}"#)
            let again = try await client.create(counter("a"), ifAbsent: true)
            #expect(!again.isNew)
            #expect(try await client.call(counter("a"), "increment", Payload("4")).text == "4")
            #expect(try await client.send(counter("a"), "requests", Payload("{}")) > 0)
            #expect(try await client.request(counter("a"), "requests", Payload("\"now\""))?.text == "\"now\"")
            #expect(try await client.request(counter("a"), "requests", Payload("1"), within: .zero) == nil)
            #expect(try await client.describe(counter("a")).text == #"{"state":{"count":4}}"#)
            #expect(try await client.history(counter("a")).text == #"{"entries":[]}"#)
            try await client.destroy(counter("a"))
        }
    }

    @Test("A14: a user error arrives intact and does not affect the next request")
    func userErrorArrivesIntact() async throws {
        try await withClient { (_, client) async throws in
            let expected = ActorError("out_of_paint", "no \"paint\" left", metadata: ["colour": "blue"])
            await #expect(throws: ClientError.actor(expected)) { try await client.call(counter("a"), "fail") }
            await #expect(throws: ClientError.actor(.internalError)) {
                try await client.call(counter("a"), "crash")
            }
            #expect(try await client.call(counter("a"), "count").text == "0")
        }
    }

    @Test("Invalid or oversized payloads are rejected without being sent")
    func rejectsInvalidPayloads() async throws {
        try await withClient { (service, client) async throws in
            await #expect(throws: ClientError.self) {
                try await client.call(counter("a"), "echo", Payload("{"))
            }
            let large = Payload("\"" + String(repeating: "x", count: 1 << 20) + "\"")
            await #expect(throws: ClientError.self) { try await client.call(counter("a"), "echo", large) }
            #expect(service.requests.isEmpty)
        }
    }

    @Test("A63: the status changes from idle to connected to closed")
    func statusFollowsConnection() async throws {
        try await withClient { (_, client) async throws in
            var statuses = client.statuses.makeAsyncIterator()
            #expect(await statuses.next() == .idle)
            client.connect()
            #expect(await statuses.next() == .connecting)
            #expect(await statuses.next() == .connected)
            await client.close()
            #expect(await statuses.next() == .closed)
            #expect(await statuses.next() == nil)
            await #expect(throws: ClientError.closed) { try await client.describe(counter("a")) }
        }
    }

    @Test("Requests fail on the pending limit, a timeout, cancellation or close")
    func requestsFailAtLimits() async throws {
        try await withClient {
            $0.pendingMax = 1
        } _: { (service, client) async throws in
            let held = Task { try await client.call(counter("a"), "hold") }
            await service.waitForRequests(1)
            await #expect(throws: ClientError.tooManyRequests(limit: 1)) {
                try await client.describe(counter("a"))
            }
            held.cancel()
            let cancelled = await held.result
            #expect(throws: ClientError.cancelled) { try cancelled.get() }
            // The node is notified that the request was abandoned.
            await service.waitUntil { $0.contains { if case .abandoned = $0 { true } else { false } } }
            await #expect(throws: ClientError.timedOut) {
                try await client.call(counter("a"), "hold", timeout: .milliseconds(1))
            }
            let closing = Task { try await client.call(counter("a"), "hold") }
            await service.waitForRequests(3)
            await client.close()
            let closed = await closing.result
            #expect(throws: ClientError.closed) { try closed.get() }
        }
    }

    @Test("Each pipelined call executes once and receives one reply")
    func pipelinedCallsExecuteOnce() async throws {
        try await withClient { (service, client) async throws in
            let outputs = await withCheckedContinuation { continuation in
                let all = Outputs()
                for _ in 0..<1000 {
                    client.submit(counter("a"), .call(action: "increment", input: Payload("1"))) { result in
                        if let done = all.add(result, until: 1000) { continuation.resume(returning: done) }
                    }
                }
            }
            #expect(outputs == (1...1000).map { "\($0)" })
            #expect(service.executionCount == 1000)
        }
    }

    private final class Outputs: Sendable {
        private let outputs = Mutex<[String]>([])

        func add(_ result: Result<ActorReply, ClientError>, until count: Int) -> [String]? {
            outputs.withLock { outputs in
                if case .success(.output(let output)) = result { outputs.append(output.text) }
                return outputs.count == count ? outputs : nil
            }
        }
    }

    @Test("A15: a payload that is nested too deeply is rejected before it is sent")
    func rejectsDeeplyNestedPayload() async throws {
        try await withClient { (service, client) async throws in
            func nest(_ levels: Int) -> Payload {
                Payload(String(repeating: "[", count: levels) + String(repeating: "]", count: levels))
            }
            #expect(try await client.call(counter("a"), "echo", nest(63)) == nest(63))
            await #expect(throws: ClientError.self) { try await client.call(counter("a"), "echo", nest(64)) }
            #expect(service.requests.count == 1)
        }
    }

    @Test("A40: events arrive in order, and an unknown event fails its stream")
    func eventsArriveInOrder() async throws {
        try await withClient { (service, client) async throws in
            var events = client.events(counter("a"), "changed").makeAsyncIterator()
            await service.waitUntil { $0.contains { if case .subscribed = $0 { true } else { false } } }
            for number in 1...3 { service.broadcast("changed", of: counter("a"), Payload("\(number)")) }
            for number in 1...3 { #expect(try await events.next()?.payload.text == "\(number)") }
            var unknown = client.events(counter("a"), "nope").makeAsyncIterator()
            await #expect(throws: ClientError.self) { try await unknown.next() }
        }
    }
}

@Suite("Reconnection") struct ReconnectionTests {
    @Test("A13, A63: a call whose reply was lost is resent with the same sequence and executes once")
    func resendsCallAfterLostReply() async throws {
        let service = FakeActorService()
        let gateway = try await startGateway(service)
        let proxy = try await CuttingProxy.start(to: gateway.port)
        let client = client(port: proxy.port)
        #expect(try await client.call(counter("a"), "increment", Payload("1")).text == "1")
        proxy.dropReplies()
        async let output = client.call(counter("a"), "increment", Payload("10"))
        await service.waitForRequests(2)
        proxy.closeConnections()
        #expect(try await output.text == "11")
        #expect(service.executionCount == 2)
        let sequences = service.requests.map(\.identity)
        let session = client.session
        #expect(
            sequences == [
                .session(session, sequence: 1, acknowledged: 0),
                .session(session, sequence: 2, acknowledged: 1),
                .session(session, sequence: 2, acknowledged: 1),
            ])
        await client.close()
        try await proxy.stop()
        await gateway.stop(within: .milliseconds(200))
    }

    @Test("A14: an unreadable response fails only its own call")
    func unreadableReplyFailsOneCall() async throws {
        let service = FakeActorService()
        let gateway = try await startGateway(service)
        let proxy = try await CuttingProxy.start(to: gateway.port)
        let client = client(port: proxy.port)
        async let other = client.request(counter("a"), "requests", Payload("1"))
        await service.waitForRequests(1)
        let error = await #expect(throws: ClientError.self) {
            try await client.call(counter("a"), "echo", Payload(#""spoilt""#))
        }
        guard case .actor(let told)? = error else { throw ClientError.unexpectedReply }
        #expect(told.code == "unreadable_reply")
        service.completePending(.success(.completed(Payload("2"))))
        #expect(try await other?.text == "2")
        // No request was resent.
        #expect(service.requests.count == 2)
        await client.close()
        try await proxy.stop()
        await gateway.stop(within: .milliseconds(200))
    }

    @Test(
        "A63: after a node restart, pending requests are resent and subscriptions are renewed"
    )
    func requestsAreResentAfterRestart() async throws {
        let service = FakeActorService()
        let first = try await startGateway(service)
        let client = client(port: first.port)
        var events = client.events(counter("a"), "changed").makeAsyncIterator()
        async let response = client.request(counter("a"), "requests", Payload("1"))
        await service.waitForRequests(1)
        await service.waitUntil { $0.contains { if case .subscribed = $0 { true } else { false } } }
        await first.stop(within: .milliseconds(20))
        let second = try await startGateway(service, port: first.port)
        await service.waitForRequests(2)
        await service.waitUntil { $0.count { if case .subscribed = $0 { true } else { false } } == 2 }
        service.broadcast("changed", of: counter("a"), Payload("7"))
        #expect(try await events.next()?.payload.text == "7")
        service.completePending(.success(.completed(Payload("2"))))
        #expect(try await response?.text == "2")
        #expect(Set(service.requests.map(\.identity)).count == 1)
        #expect(try await client.call(counter("a"), "increment", Payload("1")).text == "1")
        await client.close()
        await second.stop(within: .milliseconds(200))
    }

    @Test("A63: the client retries after a host name fails to resolve", .timeLimit(.minutes(1)))
    func retriesAfterDNSFailure() async throws {
        var configuration = ClientConfiguration()
        configuration.backoffMin = .milliseconds(1)
        configuration.backoffMax = .milliseconds(1)
        // A name with an empty label is invalid, so no DNS query is sent.
        let client = ApusConnection(
            host: "no..name", port: 1, configuration: configuration, logger: quietLogger())
        var statuses = client.statuses.makeAsyncIterator()
        client.connect()
        var failures = 0
        while failures < 2, let status = await statuses.next() {
            if status == .disconnected { failures += 1 }
        }
        #expect(failures == 2)
        await client.close()
    }

    @Test("A63: calls made while the node is down complete after it starts")
    func callsWaitForNodeToStart() async throws {
        let service = FakeActorService()
        let first = try await startGateway(service)
        await first.stop(within: .zero)
        let client = client(port: first.port)
        var statuses = client.statuses.makeAsyncIterator()
        async let output = client.call(counter("a"), "increment", Payload("1"))
        while let status = await statuses.next(), status != .disconnected {}
        let second = try await startGateway(service, port: first.port)
        #expect(try await output.text == "1")
        await client.close()
        await second.stop(within: .milliseconds(200))
    }
}
