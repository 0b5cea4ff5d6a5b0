#if SYSTEM_TIER
import Apus
import ApusBase
import ApusCLI
import ApusClient
import ApusGateway
import ApusProtocol
import ApusServer
import Foundation
import Logging
import NIOHTTP1
import TestTiers
import Testing

/// A chat room that identifies each user by the name of their access token.
private struct Room: DurableActor {
    struct Line: Codable, Sendable, Equatable { var user: String, text: String }
    struct ConnectionPresence: Codable, Sendable {}

    struct Events: Declarations {
        let said = Event<Line>()
        let typing = Signal<Bool>()
    }

    struct Actions: Declarations {
        let whisper = Action<Line, NoOutput> { turn, line in
            let from = turn.connection?.user ?? "nobody"
            turn.broadcast(\.said, Line(user: from, text: line.text), to: .user(line.user))
        }
    }

    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: NoInput) {
        connection.presence = ConnectionPresence()
    }

    func authorize(_ caller: Caller, _ request: AccessRequest) throws -> Bool {
        request.operation != .connect || caller.name != "eve"
    }
}

private struct Rooms: Registry { let room = Room() }

@Suite("Connections on a node with storage and tokens", .systemTier, .timeLimit(.minutes(3)))
struct ConnectionNodeTests {
    private let operatorToken = String(repeating: "k", count: 40)
    private let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

    private func withNode(_ body: (Node) async throws -> Void) async throws {
        var configuration = NodeConfiguration(
            dataDirectory: NSTemporaryDirectory() + "apus-\(UUID())", port: 0)
        defer { try? FileManager.default.removeItem(atPath: configuration.dataDirectory) }
        try configuration.gateway.access.require(operatorToken: operatorToken)
        let node = try await Node.start(Rooms(), configuration: configuration, logger: logger) {
            Issue.record($0)
        }
        try await body(node)
        try await node.stop()
    }

    private func send(
        _ method: HTTPMethod, _ path: String, _ body: String = "", to node: Node
    ) async throws
        -> String
    {
        let http = NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port), token: operatorToken)
        return String(decoding: try await http.send(method, path, Array(body.utf8)), as: UTF8.self)
    }

    private func client(_ name: String, of node: Node) async throws -> Client<Rooms> {
        let created = try await send(.POST, "/access", #"{"name":"\#(name)","may":["call"]}"#, to: node)
        var configuration = ClientConfiguration()
        configuration.accessToken = created.firstMatch(of: /"token":"([^"]+)"/).map { String($0.1) }
        return try Client(node: "http://127.0.0.1:\(node.port)", configuration: configuration, logger: logger)
    }

    @Test("Tokens name the users and signals write nothing")
    func tokensNameTheUsersAndSignalsWriteNothing() async throws {
        try await withNode { node in
            let ann = try await client("ann", of: node)
            let bob = try await client("bob", of: node)
            let eve = try await client("eve", of: node)
            let anns = try await ann.room("a").openConnection()
            let bobs = try await bob.room("a").openConnection()
            #expect(bobs.presence.keys.sorted() == ["ann", "bob"])
            let rejection = await #expect(throws: ActorError.self) {
                try await eve.room("a").openConnection()
            }
            #expect(rejection?.is(.forbidden) == true)

            try await anns.actor.whisper(Room.Line(user: "bob", text: "hi"))
            var lines = bobs.events(\.said).makeAsyncIterator()
            #expect(try await lines.next() == Room.Line(user: "ann", text: "hi"))

            func records() async throws -> Substring? {
                try await send(.GET, "/metrics", to: node).firstMatch(of: /\napus_records_total (\S+)/)?.1
            }
            let before = try #require(await records())
            try await anns.signal(\.typing, true)
            var signals = bobs.signals(\.typing).makeAsyncIterator()
            #expect(try await signals.next()?.user == "ann")
            // The signal must not write a record. Allow one if the actor has hibernated in the meantime,
            // which can happen on a slow machine.
            let after = try await records()
            let description = try await send(.GET, "/actors/room/a", to: node)
            #expect(after == before || description.contains(#""awake":false"#))

            let page = try await send(.GET, "/v2/actors/room/a/connections?limit=1", to: node)
            #expect(page.contains(#""count":2"#) && page.contains(#""user":"ann""#) && !page.contains("bob"))
            #expect(try await send(.GET, "/metrics", to: node).contains("\napus_actor_connections 2"))
            let types = try await send(.GET, "/api/actors.d.ts", to: node)
            #expect(
                types.contains("signals: {\n      typing: boolean") && types.ranges(of: "typing").count == 1)
            for client in [ann, bob, eve] { await client.close() }
        }
    }

    @Test("HTTP cannot connect")
    func httpCannotConnect() async throws {
        try await withNode { node in
            let error = await #expect(throws: (any Error).self) {
                try await send(.POST, "/v2/actors/room/a/actions/apus:connect", #"{"number":1}"#, to: node)
            }
            #expect(error.map { "\($0)" }?.contains("needs a WebSocket session") == true)
        }
    }
}
#endif
