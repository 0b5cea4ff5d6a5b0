import Apus
import ApusCLI
import NIOHTTP1
import Testing

private struct SharedActor: DurableActor {
    struct State: DurableState { var level: Int = 1 }
    struct SearchAttributes: Declarations { let level: SearchAttribute = .init { $0.level } }

    func authorizeSearch(_ caller: Caller) async throws -> SearchPermission {
        .keys(underAnyOf: caller.name == "nobody" ? [] : ["a"])
    }
}
private struct GuardedActor: DurableActor {
    func authorize(_ caller: Caller, _ request: AccessRequest) -> Bool { true }
}
private struct Plain: DurableActor {
    struct State: DurableState { var level: Int = 1 }
    struct SearchAttributes: Declarations {
        let level: SearchAttribute = .init { $0.level }
        let rank: SearchAttribute = .init { $0.level }
    }
}
private struct Tenants: Registry {
    let shared: SharedActor = SharedActor()
    let guarded: GuardedActor = GuardedActor()
    let plain: Plain = Plain()
    let notepad: Notepad = Notepad()
}

@Suite("Searches by users", .timeLimit(.minutes(5)))
struct UserSearchTests {
    /// Each case contains a token's permissions, a query, and the expected keys, or nil if the query is
    /// rejected.
    private static let cases: [(grant: String, query: String, keys: [String]?)] = [
        (#""may":["follow"]"#, "kind=shared&attr.level=1", ["a", "a,1", "a,2"]),
        (#""may":["read"]"#, "kind=shared", ["a", "a,1", "a,2"]),
        (#""may":["read"]"#, "kind=shared&prefix=ab", []),
        (#""may":["read"],"keys":["*/1"]"#, "kind=shared", ["a,1"]),
        (#""may":["read"],"keys":["ab/%"]"#, "kind=shared", nil),
        (#""may":["read"],"kinds":["plain"]"#, "kind=shared", nil),
        (#""may":["read"],"name":"nobody""#, "kind=shared", nil),
        (#""may":["operate"]"#, "kind=shared", ["a", "a,1", "a,2", "ab,1"]),
        (#""may":["call"]"#, "kind=shared", nil), (#""may":["follow"]"#, "kind=shared&error=x", nil),
        (#""may":["follow"]"#, "kind=plain", nil), (#""may":["follow"]"#, "limit=9", nil),
        (#""may":["read"]"#, "kind=guarded", nil),
        (#""may":["read"]"#, "kind=shared&kind=plain", nil), (#""may":["read"]"#, "limit=9", ["p", "p,1"]),
        (#""may":["read"],"keys":["p/%"]"#, "kind=plain", ["p", "p,1"]),
        (#""may":["read"],"keys":["p/*","p/**"]"#, "kind=plain", ["p,1"]),
        (#""may":["operate"]"#, "key=a/%25", ["a", "a,1", "a,2"]),
        (#""may":["operate"]"#, "key=a&key=*/1", ["p,1", "a", "a,1", "ab,1"]),
        (#""may":["follow"]"#, "kind=shared&key=*/1", ["a,1"]),
        (#""may":["read"],"keys":["p/*"]"#, "key=p/%25&key=a/%25", ["p,1"]),
        (#""may":["operate"],"keys":["p/%"]"#, "key=a/%25", []),
    ]

    @Test("A search needs the permission of both the token and the kind")
    func searchNeedsThePermissionOfTheTokenAndTheKind() async throws {
        let deployment = try Deployment(nodes: 1, idleTimeout: .seconds(10))
        deployment.registry = Tenants()
        do {
            try await deployment.bootstrap()
            try await check(World(deployment, isReference: false))
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    private func check(_ world: World) async throws {
        for actor in ["shared/a", "shared/a,1", "shared/a,2", "shared/ab,1", "plain/p", "plain/p,1"] {
            #expect(try await world.send(.PUT, "/v2/actors/" + actor).isSuccess)
        }
        for (grant, query, keys) in Self.cases {
            let token = try await world.createToken("{\(grant)}").secret
            let page = try await world.get("/actors?" + query, token: token)
            let actors = page.body["actors"]?.array
            let found: [String]? = actors?.compactMap {
                $0["key"]?.array?.compactMap(\.string).joined(separator: ",")
            }
            #expect(found == keys && page.status == (keys == nil ? 403 : 200), "\(grant) \(query)")
            for actor in actors ?? [] { #expect((actor["queues"] == nil) == grant.contains("follow")) }
            let count = try await world.get("/actors/count?" + query, token: token).body["count"]?.integer
            #expect(count == keys?.count, "\(grant) \(query)")
        }
        try await checkOmittedKinds(world)
        let schema = try await world.get("/api/openapi.json").description
        #expect(schema.contains("notepad") && !schema.contains("actions/add"))
    }

    private func checkOmittedKinds(_ world: World) async throws {
        let cases: [(grant: String, query: String, omitted: [String]?)] = [
            (#""may":["read"]"#, "", ["guarded", "shared"]),
            (#""may":["read"]"#, "kind=plain", nil),
            (#""may":["read"]"#, "attr.level=1", ["shared"]), (#""may":["read"]"#, "attr.rank=1", nil),
            (#""may":["read"],"kinds":["plain","guarded"]"#, "", ["guarded"]),
            (#""may":["operate"]"#, "", nil),
        ]
        for (grant, query, omitted) in cases {
            let token = try await world.createToken("{\(grant)}").secret
            for path in ["/actors", "/actors/count", "/v2/problems"] {
                let response = try await world.get("\(path)?\(query)", token: token)
                #expect(response.isSuccess)
                #expect(
                    response.body["omittedKinds"]?.array?.compactMap(\.string) == omitted, "\(grant) \(path)")
            }
        }
    }
}
