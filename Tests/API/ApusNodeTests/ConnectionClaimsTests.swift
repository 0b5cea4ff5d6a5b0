import Apus
import ApusBase
import ApusClient
import ApusGateway
import ApusProtocol
import ApusRuntime
import ApusServer
import Foundation
import Logging
import Synchronization
import TestSupport
import Testing

/// Tags each connection with the claim `role`.
private struct Office: DurableActor {
    struct State: DurableState { var log: [String] = [] }
    struct Events: Declarations {
        let memo = Event<String>()
        let typing = Signal<Bool>()
    }
    struct Actions: Declarations {
        let tell = Action<String, NoOutput> { turn, role in turn.broadcast(\.memo, role, to: .tag(role)) }
        let tags = Action<NoInput, [String]> { turn, _ in turn.connection?.tags.sorted() ?? [] }
        let log = Action<NoInput, [String]> { turn, _ in turn.state.log }
    }

    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: NoInput) {
        let role = turn.caller?.claims?.string("role") ?? ""
        connection.tags = [role]
        turn.state.log.append(role)
    }

    func onDisconnect(_ turn: inout Turn<Self>, _ connection: ActorConnection<Self>, reason: DisconnectReason)
    {
        turn.state.log.append(reason.name)
    }
}

private struct Offices: Registry { let office = Office() }

/// Accepts tokens of the form `SUBJECT.ROLE.ID`.
private struct RoleVerifier: JWTVerifier {
    static func claims(of token: String) -> Claims {
        let parts = token.split(separator: ".")
        return Claims(subject: String(parts[0]), json: #"{"role":"\#(parts[1])","jti":"\#(parts[2])"}"#)
    }

    func verify(_ token: String, now: Timestamp) -> VerifiedJWT {
        let claims = Self.claims(of: token)
        let grant = AccessGrant(
            digest: [], name: claims.callerName, scopes: .call, createdAt: now,
            expiresAt: now + .seconds(3_600))
        return VerifiedJWT(grant: grant, claims: claims, operations: nil, key: 0)
    }

    func trusts(key: UInt64) -> Bool { true }
    func lacksKey(for token: String) -> Bool { false }
    func reloadKeys(for token: String, completion: @escaping @Sendable () -> Void) { completion() }
}

extension Node {
    /// Sends a request of one fixed session, and returns its output or the position of its first value.
    fileprivate func call(
        _ action: String, _ input: String = "null", as token: String, after position: String? = nil
    ) async throws -> String {
        let outcome = Promise<Result<String, ActorError>>()
        var request = ActorRequest(
            target: try #require(ActorAddress(path: "office/a")),
            operation: try .init(calling: action, input: Payload(input)))
        request.context = RequestContext(connection: ConnectionID(rawValue: 1))
        request.context?.claims = RoleVerifier.claims(of: token)
        if request.operation.isConnect {
            request.stream = ReplyChannel(StreamStart(position: position)) { part in
                if case .value(_, let position?) = part { outcome.fulfil(.success(position)) }
            }
        }
        _ = host.submit(request) { result in
            outcome.fulfil(result.map { if case .output(let output) = $0 { output.text } else { "" } })
        }
        return try await outcome.value(within: .seconds(60), action).get()
    }

    @discardableResult
    fileprivate func connect(as token: String, after position: String? = nil) async throws -> String {
        try await call("apus:connect", #"{"number":1}"#, as: token, after: position)
    }
}

@Suite("The claims of a connection", .timeLimit(.minutes(3))) final class ConnectionClaimsTests {
    private let directory: String = NSTemporaryDirectory() + "apus-\(UUID())"
    private let logger: Logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
    private let signal: String = #"{"number":1,"name":"typing","payload":true}"#

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    private func withNode(version: FormatVersion = .current, _ body: (Node) async throws -> Void) async throws
    {
        var configuration = NodeConfiguration(dataDirectory: directory, port: 0)
        configuration.formatVersion = version
        try configuration.gateway.access.require(operatorToken: "the-token-of-the-operator")
        configuration.gateway.access.jwtVerifier = RoleVerifier()
        let node = try await Node.start(Offices(), configuration: configuration, logger: logger) {
            Issue.record($0)
        }
        do { try await body(node) } catch { Issue.record(error) }
        try await node.stop()
    }

    /// Checks that `request` fails with the error after which a client opens a new connection.
    private func expectNewConnection(_ request: () async throws -> String) async {
        let error = await #expect(throws: ActorError.self) { try await request() }
        #expect(error?.metadata["reason"] == DisconnectReason.timedOut.name)
    }

    @Test("A235: a client whose claims change gets a new connection, without the events of its old tags")
    func clientReconnectsWithNewClaims() async throws {
        try await withNode { node in
            let token = Mutex("ann.admin.1")
            var configuration = ClientConfiguration()
            configuration.accessTokenProvider = { token.withLock { $0 } }
            let client = try Client(
                Offices.self, node: "http://127.0.0.1:\(node.port)", configuration: configuration,
                logger: logger)
            let connection = try await client.office("a").openConnection()
            client.connection.suspend()
            token.withLock { $0 = "ann.guest.2" }
            _ = try await node.call("tell", #""admin""#, as: "bob.admin.1")
            client.connection.resume()
            for try await _ in connection.gaps { break }
            _ = try await node.call("tell", #""guest""#, as: "bob.admin.1")
            var memos = connection.events(\.memo).makeAsyncIterator()
            #expect(try await memos.next() == "guest")
            #expect(try await connection.actor.log() == ["admin", "replaced", "guest"])
            await client.close()
        }
    }

    @Test("A235: after a restart, only a token with the same lasting claims resumes or uses a connection")
    func storedConnectionKeepsItsClaims() async throws {
        var position: String?
        try await withNode { position = try await $0.connect(as: "ann.admin.1") }
        try await withNode { node in
            await expectNewConnection { try await node.connect(as: "ann.guest.2", after: position) }
            await expectNewConnection { try await node.call("apus:signal", signal, as: "ann.guest.2") }
            #expect(try await node.call("tags", as: "ann.guest.2") == "[]")
            try await node.connect(as: "ann.admin.3", after: position)
            #expect(try await node.call("apus:signal", signal, as: "ann.admin.3") == "null")
            #expect(try await node.call("tags", as: "ann.admin.3") == #"["admin"]"#)
            #expect(try await node.call("log", as: "ann.admin.3") == #"["admin"]"#)
        }
    }

    @Test("A repeated first request with other claims replaces the connection, and any claims can close it")
    func repeatedConnectRunsOnConnect() async throws {
        try await withNode { node in
            try await node.connect(as: "ann.admin.1")
            try await node.connect(as: "ann.guest.2")
            _ = try await node.call("apus:disconnect", #"{"number":1}"#, as: "ann.other.3")
            #expect(try await node.call("log", as: "ann.other.3") == #"["admin","replaced","guest","left"]"#)
        }
    }

    @Test("A connection from format version 10 belongs to the claims with which it is next resumed")
    func connectionWithoutDigestTakesClaimsOfResume() async throws {
        var position: String?
        try await withNode(version: .v10) { position = try await $0.connect(as: "ann.admin.1") }
        try await withNode(version: .v10) { try await $0.connect(as: "ann.admin.2", after: position) }
        try await withNode { node in
            let tags = try await node.call("tags", as: "ann.admin.2")
            #expect(tags == #"["admin"]"#)
            try await node.connect(as: "ann.admin.2", after: position)
        }
        try await withNode { node in
            await expectNewConnection { try await node.connect(as: "ann.guest.3", after: position) }
            try await node.connect(as: "ann.admin.4", after: position)
            #expect(try await node.call("log", as: "ann.admin.4") == #"["admin"]"#)
        }
    }
}
