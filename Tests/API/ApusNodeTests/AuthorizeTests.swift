import Apus
import ApusBase
import ApusCLI
import ApusClient
import ApusGateway
import ApusProtocol
import ApusRuntime
import ApusServer
import Foundation
import Logging
import NIOHTTP1
import Synchronization
import Testing

private let authorizeCallCount = Atomic(0)

private struct Diary: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Queues: Declarations { let notes = Queue<Int>() }
    struct Events: Declarations { let changed = Event<Int>() }
    struct Actions: Declarations {
        let add = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            return turn.state.count
        }
    }

    func authorize(_ caller: Caller, _ request: AccessRequest) throws -> Bool {
        switch request.key.parts[0] {
        case "trap": return request.key.parts[1].isEmpty
        case "slow": return sleep(5) == 0
        case "counted": return authorizeCallCount.add(1, ordering: .relaxed).newValue > 0
        case "echo": throw ActorError("seen", "\(request.operation)")
        case let owner: return owner == caller.name
        }
    }
}

private struct Vault: DurableActor {
    func authorize(_ caller: Caller, _ request: AccessRequest) throws {
        if caller.name != "ann" { throw ActorError("locked", "for ann") }
    }
}

private struct Archive: DurableActor {
    let entered = AsyncStream<Void>.makeStream()

    func authorize(_ caller: Caller, _ request: AccessRequest) async throws -> Bool {
        try await Task.sleep(for: .milliseconds(1))
        switch request.key.parts[0] {
        case "trap": return request.key.parts[1].isEmpty
        case "locked": throw ActorError("locked", "for nobody")
        case "broken": throw CancellationError()
        case "waits": return await entered.stream.first { true } != nil
        case "enters":
            entered.continuation.yield()
            return true
        case let owner: return owner == caller.name
        }
    }
}

private struct Porch: DurableActor {}

private struct House: Registry { let diary = Diary(), vault = Vault(), porch = Porch(), archive = Archive() }

@Suite("The authorize hook", .timeLimit(.minutes(2)))
struct AuthorizeTests {
    private struct Fixture: Sendable {
        var port: Int
        var tokens = ["operator": String(repeating: "k", count: 40)]

        func http(_ name: String) -> NodeConnection {
            NodeConnection(NodeLocation(host: "127.0.0.1", port: port), token: tokens[name])
        }

        func refusal(
            _ name: String, _ method: HTTPMethod, _ path: String, _ body: String = ""
        ) async throws -> ActorError? {
            do { _ = try await http(name).send(method, "/actors" + path, Array(body.utf8)) } catch {
                guard case .refused(let refusal) = error else { throw error }
                return refusal
            }
            return nil
        }
    }

    private func withFixture(
        rate: Int? = nil, actorRate: Int? = nil, _ body: (Fixture) async throws -> Void
    ) async throws {
        struct Made: Decodable { var token: String }
        var configuration = NodeConfiguration(
            dataDirectory: NSTemporaryDirectory() + "apus-\(UUID())", port: 0)
        defer { try? FileManager.default.removeItem(atPath: configuration.dataDirectory) }
        var lab = Fixture(port: 0)
        configuration.gateway.access.callerRate = rate
        configuration.gateway.access.actorRate = actorRate
        try configuration.gateway.access.require(operatorToken: #require(lab.tokens["operator"]))
        let node = try await Node.start(
            House(), configuration: configuration,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        lab.port = node.port
        for name in ["ann", "bob"] {
            let wish = Array(#"{"name":"\#(name)","may":["call","read"]}"#.utf8)
            let http = lab.http("operator")
            lab.tokens[name] = try http.decode(Made.self, from: await http.send(.POST, "/access", wish)).token
        }
        try await body(lab)
        try await node.stop()
    }

    @Test("Every route is authorized, and a rejection creates nothing")
    func everyRouteIsAuthorizedAndRejectionCreatesNothing() async throws {
        let routes: [(HTTPMethod, String, String, AccessRequest.Operation)] = [
            (.PUT, "", "", .create), (.POST, "/actions/apus:start", "", .create),
            (.POST, "/actions/add", "1", .action("add")), (.POST, "/await", "", .awaitRun),
            (.POST, "/queues/notes", #"{"body":1}"#, .send(queue: "notes")),
            (.GET, "/events/changed", "", .subscribe(event: "changed")),
            (.GET, "/events/@changes", "", .read),
            (.GET, "", "", .read), (.GET, "/history", "", .read), (.GET, "/database", "", .read),
            (.POST, "/database/query", #"{"sql":"SELECT 1"}"#, .read),
            (.POST, "/actions/apus:saved-run", "", .read),
        ]
        try await withFixture { (lab) async throws in
            for (method, path, body, operation) in routes {
                #expect(try await lab.refusal("bob", method, "/diary/ann" + path, body)?.code == "forbidden")
                #expect(
                    try await lab.refusal("bob", method, "/diary/echo" + path, body)?.message
                        == "\(operation)")
            }
            #expect(try await lab.refusal("operator", .GET, "/diary/ann")?.code == "not_found")
            #expect(try await lab.http("ann").send(.PUT, "/actors/diary/ann") == Array("{}".utf8))
            #expect(try await lab.refusal("bob", .PUT, "/vault/v")?.code == "locked")
            #expect(try await lab.refusal("ann", .PUT, "/vault/v") == nil)
            for (query, code) in [("?kind=diary", "forbidden"), ("?kind=porch", nil)] {
                #expect(try await lab.refusal("bob", .GET, query)?.code == code)
            }
            // A list across all kinds omits the kinds that have an `authorize` hook.
            _ = try await lab.http("bob").send(.PUT, "/actors/porch/p")
            let list: ListDocument = try lab.http("bob").decode(from: await lab.http("bob").get("/actors"))
            #expect(list.actors.map(\.kind) == ["porch"])
        }
    }

    @Test("An asynchronous check decides and fails closed")
    func anAsynchronousCheckDecidesAndFailsClosed() async throws {
        try await withFixture { (lab) async throws in
            let codes = [
                "ann": nil, "bob": "forbidden", "locked": "locked", "broken": "forbidden",
                "trap": "forbidden",
            ]
            for (key, code) in codes.sorted(by: { $0.key < $1.key }) {
                #expect(try await lab.refusal("ann", .PUT, "/archive/" + key)?.code == code, "\(key)")
            }
            // Ann's authorization check waits for Bob's, so it finishes only if the two run concurrently.
            async let waiting = lab.refusal("ann", .PUT, "/archive/waits")
            #expect(try await lab.refusal("bob", .PUT, "/archive/enters") == nil)
            #expect(try await waiting == nil)
        }
    }

    @Test("An asynchronous check that never ends is rejected")
    func anAsynchronousCheckThatNeverEndsIsRejected() async throws {
        let kind = try #require(try RegistryReader.kinds(of: House()).last)
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let authorizer = try #require(Authorizer(kind, logger: logger, timeout: .milliseconds(20)))
        let request = AccessRequest(key: try ActorKey(["waits"]), operation: .create)
        let rejection = await withCheckedContinuation { continuation in
            authorizer.authorize(Caller(name: "ann"), request) { continuation.resume(returning: $0) }
        }
        #expect(rejection?.code == "forbidden")
    }

    @Test("A rate-limited caller does not reach authorize")
    func rateLimitedCallerDoesNotReachAuthorize() async throws {
        try await withFixture(rate: 1) { (lab) async throws in
            var codes: [String?] = []
            while codes.count(where: { $0 != nil }) < 10 {
                codes.append(try await lab.refusal("bob", .PUT, "/diary/counted")?.code)
            }
            let asked = authorizeCallCount.load(ordering: .relaxed)
            #expect(Set(codes) == [nil, "limited"] && asked == codes.count - 10)
        }
    }

    @Test("An actor's limit ignores rejections and other actors")
    func actorsLimitIgnoresRejectionsAndOtherActors() async throws {
        try await withFixture(actorRate: 1) { (lab) async throws in
            #expect(try await lab.refusal("bob", .PUT, "/diary/ann")?.code == "forbidden")
            var refusal = try await lab.refusal("ann", .PUT, "/diary/ann")
            #expect(refusal == nil)
            for _ in 0..<100 where refusal == nil {
                refusal = try await lab.refusal("ann", .PUT, "/diary/ann")
            }
            #expect(refusal?.httpStatus == 429)
            #expect(try await lab.refusal("ann", .PUT, "/porch/ann") == nil)
        }
    }

    @Test("WebSocket requests are authorized and stay in order")
    func webSocketRequestsAreAuthorizedAndStayInOrder() async throws {
        try await withFixture { (lab) async throws in
            var configuration = ClientConfiguration()
            configuration.accessToken = lab.tokens["ann"]
            let connection = ApusConnection(host: "127.0.0.1", port: lab.port, configuration: configuration)
            let (replies, sink) = AsyncStream<Bool>.makeStream()
            for number in 1...100 {
                for key in ["ann", "bob"] {
                    let address = try #require(ActorAddress(path: "diary/" + key))
                    connection.submit(address, .call(action: "add", input: Payload("1"))) { reply in
                        sink.yield((try? reply.get()) == (key == "ann" ? .output(Payload("\(number)")) : nil))
                    }
                }
            }
            for await isRight in replies.prefix(200) { #expect(isRight) }
            await connection.close()
        }
    }

    @Test("A bug rejects its request, and costs a bounded number of threads")
    func bugRejectsItsRequestAndCostsBoundedNumberOfThreads() async throws {
        try await withFixture { (lab) async throws in
            #expect(try await lab.refusal("ann", .PUT, "/diary/slow")?.code == "forbidden")
            for _ in 0..<3 {
                #expect(try await lab.refusal("bob", .PUT, "/diary/bob") == nil)
                #expect(try await lab.refusal("bob", .PUT, "/diary/trap")?.code == "forbidden")
            }
            #expect(try await lab.refusal("bob", .PUT, "/diary/bob")?.code == "forbidden")
            #expect(try await lab.refusal("ann", .PUT, "/diary/ann") == nil)
        }
    }
}
