import ApusBase
import ApusHTTP
import ApusModels
import ApusProtocol
import ApusScriptedModelServer
import NIOHTTP1
import Testing

extension ProcessTests {
    @Suite("A chat in a cluster", .serialized, .timeLimit(.minutes(3)))
    struct ChatProcessTests {
        private static let actor = "/v2/actors/chat/a"

        @Test("A response that is stopped through another node stays stopped after the owner is killed")
        func stopSurvivesSigkill() async throws {
            let server = try await ScriptedModelServer.start()
            server.enqueue(ScriptedReply(text: "one two three four", fault: .stall, afterPieces: 2))
            var setup = ClusterFixture.Setup(program: "chat-node")
            setup.environment = ["CHAT_MODEL_URL": server.url, "CHAT_MODEL_API": "anthropic"]
            try await ClusterFixture.with(setup) { fixture in
                let client = HTTPClient()
                try await fixture.waitUntilBalanced(client)
                let owner = try await Self.owner(fixture)
                let others = fixture.allMembers.filter { $0.index != owner }
                func call(_ action: String, _ input: String) async throws -> RawJSON? {
                    let path = "\(Self.actor)/actions/\(action)"
                    let answer = try await fixture.sendRetrying(
                        client, .POST, path, input, key: nil, at: [others[1].index])
                    return RawJSON(bytes: answer.body)?["output"]
                }

                _ = try await call("prompt", #"{"content":"Count","id":"m"}"#)
                let url = "http://127.0.0.1:\(others[0].port)\(Self.actor)/request/chat/stream"
                var shown = ""
                for try await event in try await HTTP.stream(HTTPCall("GET", url)).events {
                    shown += RawJSON(parsing: event.data)?["delta"]?.string ?? ""
                    if shown.contains("two") { break }
                }
                #expect(try await call("stop", "null") == ["m"])
                try await fixture.kill(owner)

                let next = #"{"body":{"content":"Hello"},"wait":true}"#
                _ = try await fixture.sendRetrying(
                    client, .POST, "\(Self.actor)/queues/prompts", next, key: "next")
                let answers =
                    try await call("transcript", "null")?.elements?.compactMap { $0["answer"] } ?? []
                #expect(answers.map { $0["status"]?.string } == ["stopped", "completed"])
                #expect(answers.first?["text"]?.string == shown)
                #expect(try await call("usage", "null")?["attempts"]?.integer == 2)
            }
            #expect(server.requestCount == 2)
            #expect(server.rejections.isEmpty)
            await server.stop()
        }

        private static func owner(_ fixture: ClusterFixture) async throws -> Int {
            let answer = try await HTTPClient().send(.GET, "/cluster/map", port: fixture.allMembers[0].port)
            let map = try RoutingMap.decode(Payload(answer.text))
            let address = ActorAddress(kind: try ActorKind("chat"), key: try ActorKey(["a"]))
            let owner = map.entries[Int(map.ring.partition(of: address).rawValue)].owner
            return try #require(fixture.allMembers.firstIndex { UInt64($0.node) == owner?.rawValue })
        }
    }
}
