import ApusBase
import ApusGateway
import ApusProtocol
import Testing

@Suite("Paths below /v2/actors have one meaning")
struct ActorRouteTests {
    private func address(_ parts: String...) throws -> ActorAddress {
        ActorAddress(kind: try ActorKind("note"), key: try ActorKey(parts))
    }

    private func route(_ path: String, _ method: String = "GET") throws -> HTTPRoute {
        try HTTPRoute(method: method, uri: "/v2/actors/note/" + path)
    }

    @Test("The key is one segment whatever it contains")
    func theKeyIsOneSegmentWhateverItContains() throws {
        #expect(try route("a,database") == .actor(address("a", "database"), .describe))
        #expect(try route("a/database") == .actor(address("a"), DatabaseRequest(.describe).definition))
        #expect(try route("a,events,tick") == .actor(address("a", "events", "tick"), .describe))
        #expect(try route("a%2Cb,c%2Fd,") == .actor(address("a,b", "c/d", ""), .describe))
        #expect(try route("") == .actor(address(""), .describe))
        #expect(try route("/history") == .actor(address(""), .history))
        #expect(try route("a/") == .actor(address("a"), .describe))
    }

    @Test("Names may be route words")
    func actionNamesMayMatchRouteKeywords() throws {
        #expect(
            try route("a/events/history") == .events(address("a"), "history", after: nil, unlessActor: nil))
        #expect(try route("a/actions/await", "POST") == .actor(address("a"), .action, ["name": "await"]))
    }

    @Test(
        "An unknown route is not read as a key",
        arguments: ["a/b", "a/history/b", "a/database/drop", "a/actions"])
    func anUnknownRouteIsNotReadAsAKey(path: String) {
        let refusal = #expect(throws: HTTPRoute.Rejection.self) { try route(path, "POST") }
        #expect(refusal?.error.is(.routeNotFound) == true)
    }
}
