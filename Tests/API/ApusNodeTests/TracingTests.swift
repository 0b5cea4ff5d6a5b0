#if SYSTEM_TIER
import Apus
import ApusClient
import ApusHTTP
import ApusTesting
import ApusStubServer
import Synchronization
import TestSupport
import TestTiers
import Testing

private let secret = "card-4242"

/// A service that logs the `traceparent` of each request by path.
private final class Bank: Sendable {
    private let parents = Mutex<[(path: String, parent: String?)]>([])

    func serve() async throws -> StubHTTPServer {
        try await StubHTTPServer { [self] request, response in
            let path = String(request.target.prefix { $0 != "?" })
            parents.withLock { $0.append((path, request.headers["traceparent"])) }
            try await response.send(path == "/flaky" && self.parents(of: path).count == 1 ? 503 : 200)
        }
    }

    func parents(of path: String) -> [String?] {
        parents.withLock { $0.filter { $0.path == path }.map(\.parent) }
    }
    func traceIDs(of path: String) -> [String?] {
        parents(of: path).map { $0.map { "\($0.split(separator: "-")[1])" } }
    }
}

private struct Order: DurableActor {
    struct Queues: Declarations { let approvals = Queue<String>() }
    let url: String

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("charge") { [url] in _ = try await HTTP.get("\(url)/flaky?\(secret)") }
        try await workflow.sleep("wait", for: .days(1))
        try await workflow.start("ship", \Store.shipment, "s")
        _ = try await workflow.next("approval", from: \.approvals)
        try await workflow.sleep("settle", for: .days(1))
        try await workflow.step("close") { [url] in _ = try await HTTP.get("\(url)/close") }
    }
}

private struct Shipment: DurableActor {
    let url: String

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.sleep("pack", for: .hours(1))
        try await workflow.step("send") { [url] in _ = try await HTTP.get("\(url)/ship") }
    }
}

private struct Desk: DurableActor {
    struct State: DurableState { var senders: [Bool] = [] }
    struct Queues: Declarations { let jobs = Queue<String>() }
    struct Actions: Declarations {
        let forward = Action<String, NoOutput> { turn, job in
            turn.send(job, to: \.jobs, of: \Store.desk, "back")
        }
        let reject = Action<String, NoOutput> { _, text in throw ActorError("declined", text) }
        let relay = AsyncAction<String, NoOutput> { context, job in
            try await withSpan("own") { _ in try await context.turn { $0.send(job, to: \.jobs) } }
        }
        let senders = Query<[Bool]> { $0.state.senders }
    }
    let url: String

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("jobs") { [url] (loop: inout Workflow<Self>) async throws -> Void in
            let job = try await loop.next("take", from: \.jobs)
            try await loop.turn("note") { $0.state.senders.append(job.sender != nil) }
            try await loop.step("work", retry: .never, timeout: .minutes(1)) {
                _ = try await HTTP.get("\(url)/work")
            }
        }
    }
}

private struct Store: Registry {
    let order: Order
    let shipment: Shipment
    let desk: Desk

    init() { self.init(url: "") }
    init(url: String) {
        order = Order(url: url)
        shipment = Shipment(url: url)
        desk = Desk(url: url)
    }
}

@Suite("Distributed tracing", .systemTier, .timeLimit(.minutes(3)))
struct TracingTests {
    private let bank = Bank()
    private let tracer = RecordingTracer()

    private func withNode(isTraced: Bool = true, _ body: (TestNode<Store>) async throws -> Void) async throws
    {
        let server = try await bank.serve()
        let node = try await withTracer(isTraced ? tracer : NoOpTracer()) {
            try await TestNode(Store(url: server.url), timeout: .seconds(60))
        }
        do { try await body(node) } catch { Issue.record(error) }
        await node.stop()
        await server.stop()
    }

    private func send(
        _ method: String, _ path: String, _ body: String, trace: UInt64, to node: TestNode<Store>
    ) async throws {
        let headers = ["traceparent": RecordingTracer.traceparent(trace), "Content-Type": "application/json"]
        _ = try await HTTP.stream(
            HTTPCall(method, "\(node.url)/actors/\(path)", headers: headers, body: Array(body.utf8))
        ).collect()
        try await node.settle()
    }

    @Test("A run continues its trace after crashes and in child runs", arguments: [true, false])
    func aRunContinuesItsTraceAfterCrashesAndInChildRuns(isTraced: Bool) async throws {
        try await withNode(isTraced: isTraced) { node in
            try await send("PUT", "order/o", "", trace: 1, to: node)
            for _ in 0..<3 {
                try await node.advance(by: .hours(12))
                #expect(tracer.openSpans.isEmpty, "no span is open during a sleep")
                node.crash()
            }
            try await send("POST", "order/o/queues/approvals", #"{"body":"\#(secret)"}"#, trace: 2, to: node)
            node.crash()
            try await node.advance(by: .days(2))
        }
        let first = RecordingTracer.traceID(1)
        let second = RecordingTracer.traceID(2)
        #expect(bank.traceIDs(of: "/flaky") == [first, first])
        #expect(bank.traceIDs(of: "/ship") == [first])
        #expect(bank.traceIDs(of: "/close") == [second])
        guard isTraced else { return #expect(bank.parents(of: "/ship") == [RecordingTracer.traceparent(1)]) }

        // Replays after the crashes must not add spans.
        let charges = tracer.spans(named: "step order.charge")
        #expect(charges.map { $0["apus.attempt"] } == ["1", "2"])
        #expect(charges.map { $0["error.type"] } == ["HTTPStatusError", nil])
        let calls = tracer.spans(named: "GET")
        #expect(
            calls.map(tracer.path) == [
                ["create order", "step order.charge", "GET"], ["create order", "step order.charge", "GET"],
                ["create order", "step shipment.send", "GET"],
                ["send order.approvals", "step order.close", "GET"],
            ])
        #expect(calls.map { $0["http.response.status_code"] } == ["503", "200", "200", "200"])
        #expect(bank.parents(of: "/close") == calls.suffix(1).map { "00-\(second)-\($0.id)-01" })
        #expect(tracer.spans(named: "step order.close").map(\.linkedTraceIDs) == [[first]])
        #expect(tracer.spans.allSatisfy { $0.endCount == 1 && !"\($0)".contains(secret) })
    }

    @Test("Each message keeps its own trace and an actor is not a sender")
    func eachMessageKeepsItsOwnTraceAndAnActorIsNotASender() async throws {
        try await withNode { node in
            try await send("POST", "desk/front/actions/forward", #""a""#, trace: 1, to: node)
            try await send("POST", "desk/back/actions/relay", #""b""#, trace: 2, to: node)
            #expect(try await node.client.desk("back").senders() == [false, true])
        }
        #expect(bank.traceIDs(of: "/work") == [1, 2].map(RecordingTracer.traceID))
        #expect(
            tracer.spans(named: "step desk.work").map(tracer.path) == [
                ["action desk.forward", "turn desk.forward", "step desk.work"],
                ["action desk.relay", "execute desk.relay", "turn desk.relay", "step desk.work"],
            ])
        #expect(
            tracer.spans(named: "own").map(tracer.path) == [
                ["action desk.relay", "execute desk.relay", "own"]
            ])
    }

    @Test("The Swift client continues the caller's trace and errors have no messages")
    func theSwiftClientContinuesTheCallersTraceAndErrorsHaveNoMessages() async throws {
        try await withNode { node in
            await withTracer(tracer) {
                await withSpan("checkout") { _ in _ = try? await node.client.desk("a").reject(secret) }
            }
            try? await send("POST", "desk/a/actions/\(secret)", "null", trace: 1, to: node)
        }
        let turn = try #require(tracer.spans(named: "turn desk.reject").first)
        #expect(tracer.path(to: turn) == ["checkout", "action desk.reject", "turn desk.reject"])
        #expect(turn.isError && turn["error.type"] == "user.declined" && turn["apus.actor"] == "desk/a")
        #expect(tracer.spans(named: "action").map(\.isError) == [true])
        #expect(tracer.spans.allSatisfy { !"\($0)".contains(secret) })
    }

    @Test("A timed-out attempt ends its span")
    func aTimedOutAttemptEndsItsSpan() async throws {
        try await withNode { node in
            node.delay(step: "work", by: .hours(1))
            try await send("POST", "desk/a/queues/jobs", #"{"body":"a"}"#, trace: 1, to: node)
            #expect(tracer.openSpans.map(\.name) == ["step desk.work"])
            try await node.advance(by: .minutes(2))
        }
        #expect(tracer.spans(named: "step desk.work").map { $0["error.type"] } == ["timeout"])
    }
}
#endif
