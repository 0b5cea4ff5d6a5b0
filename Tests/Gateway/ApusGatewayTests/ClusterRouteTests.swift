import ApusBase
import ApusGateway
import ApusProtocol
import Logging
import Synchronization
import TestSupport
import Testing

/// Records each operation and echoes its body.
private final class EchoingAdministration: ClusterAdministration {
    let recordedOperations = Mutex<[ClusterOperation]>([])

    func perform(
        _ operation: ClusterOperation, _ body: Payload
    ) async throws(ActorError) -> Payload {
        recordedOperations.withLock { $0.append(operation) }
        if operation == .down { throw ActorError("unknown_node", "no such node", group: "cluster") }
        return Payload("{\"body\":\(body.text)}")
    }
}

@Suite("Cluster routes") struct ClusterRouteTests {
    /// Starts a gateway whose actor service is not available yet.
    private static func withGateway(
        _ body: (RawConnection, DeferredActorService, EchoingAdministration) async throws -> Void
    ) async throws {
        var logger = Logger(label: "test")
        logger.logLevel = .critical
        let (service, cluster) = (DeferredActorService(.notMember), EchoingAdministration())
        let gateway = try await ClientGateway.start(
            service: service, cluster: cluster, host: "127.0.0.1", port: 0, logger: logger)
        do {
            try await body(try await RawConnection(port: gateway.port), service, cluster)
            await gateway.stop(within: .milliseconds(200))
        } catch {
            await gateway.stop(within: .milliseconds(200))
            throw error
        }
    }

    @Test("An EventSource receives a retry delay while the node is starting")
    func startingNodeSendsRetryDelay() async throws {
        try await Self.withGateway { http, service, _ in
            service.rejectRequests(with: .startingInCluster)
            let path = "/actors/counter/a/events/changed"
            let answer = try await http.request("GET", path, headers: ["Accept: text/event-stream"])
            #expect(
                answer.status == 200 && answer.headers["content-type"] == "text/event-stream; charset=utf-8")
            #expect(answer.body.hasPrefix("retry: 1000\n: {"))
            #expect(try await http.request("GET", path).status == 503)
        }
    }

    @Test("Every command has its route, its method and its body")
    func everyCommandHasRoute() async throws {
        try await Self.withGateway { http, _, cluster in
            let routes: [(String, String, ClusterOperation)] = [
                ("GET", "/cluster", .describe), ("GET", "/cluster/nodes", .nodes),
                ("GET", "/cluster/partitions", .partitions), ("GET", "/cluster/tokens", .tokens),
                ("POST", "/cluster/init", .initialize), ("POST", "/cluster/join", .join),
                ("POST", "/cluster/tokens", .createToken), ("POST", "/cluster/admit", .admit),
                ("POST", "/cluster/promote", .promote), ("POST", "/cluster/move", .move),
                ("DELETE", "/cluster/tokens/00ff", .revokeToken("00ff")),
                ("GET", "/cluster/map", .map(after: nil, waitMillis: 0)),
                ("GET", "/cluster/map?after=17", .map(after: 17, waitMillis: 0)),
            ]
            for (method, path, _) in routes {
                let answer = try await http.request(method, path, method == "POST" ? #"{"a":1}"# : nil)
                #expect(answer.status == 200, "\(method) \(path)")
                #expect(Payload(answer.body)["body"]?.text == (method == "POST" ? #"{"a":1}"# : "null"))
                let isChange: Bool = method == "POST" && path != "/cluster/admit"
                #expect(Payload(answer.body)["ignored"]?.strings == (isChange ? ["a"] : nil))
            }
            #expect(cluster.recordedOperations.withLock { $0 } == routes.map(\.2))
            let refused = try await http.request("POST", "/cluster/down", "{}")
            #expect(refused.status == 404 && refused.body.contains(#""code":"unknown_node""#))
        }
    }

    @Test("Invalid commands are rejected by the gateway")
    func invalidCommandsAreRejected() async throws {
        try await Self.withGateway { http, _, cluster in
            let cases: [(String, String, String?, Int)] = [
                ("POST", "/cluster", "{}", 405), ("GET", "/cluster/init", nil, 405),
                ("PUT", "/cluster/tokens", "{}", 405), ("POST", "/cluster/tokens/00", "{}", 405),
                ("DELETE", "/cluster/nodes", nil, 405), ("GET", "/cluster//", nil, 404),
                ("POST", "/cluster/map", "{}", 405), ("GET", "/cluster/map?after=x", nil, 400),
                ("GET", "/cluster/other", nil, 404), ("DELETE", "/cluster/nodes/1", nil, 404),
                ("DELETE", "/cluster/tokens/", nil, 405), ("GET", "/cluster/a/b/c", nil, 404),
                ("POST", "/cluster/init", "{", 400),
            ]
            for (method, path, body, status) in cases {
                let answer = try await http.request(method, path, body)
                #expect(answer.status == status, "\(method) \(path)")
            }
            let blanks = String(repeating: " ", count: 70_000)
            #expect(try await http.request("POST", "/cluster/admit", "\(blanks)1").status == 413)
            #expect(cluster.recordedOperations.withLock { $0 }.isEmpty)
        }
    }

    @Test("Other routes return not_member until the node joins a cluster")
    func routesFailUntilNodeJoins() async throws {
        try await Self.withGateway { http, service, _ in
            let requests: [(String, String, String?)] = [
                ("GET", "/healthz", nil), ("GET", "/status", nil), ("GET", "/actors", nil),
                ("PUT", "/actors/counter/a", nil), ("GET", "/actors/counter/a", nil),
                ("POST", "/actors/counter/a/actions/increment", "1"),
            ]
            for (method, path, body) in requests {
                let answer = try await http.request(method, path, body)
                #expect(answer.status == 503, "\(method) \(path)")
                #expect(answer.body.contains(#""group":"node","code":"not_member""#), "\(answer.body)")
                #expect(answer.body.contains("apus cluster init"), "\(answer.body)")
            }
            #expect(throws: ActorError.notMember) {
                let address = ActorAddress(kind: try ActorKind("counter"), key: try ActorKey(["a"]))
                _ = try service.subscribe(to: "changed", of: address) { _ in }
            }
            service.rejectRequests(with: ActorError("starting", "a moment", group: "node"))
            #expect(try await http.request("GET", "/healthz").body.contains(#""code":"starting""#))
            let actors = FakeActorService()
            service.setService(actors)
            #expect(try await http.request("GET", "/healthz").body.hasPrefix(#"{"status":"ok""#))
            #expect(try await http.request("POST", requests[5].1, "1").body == #"{"output":1}"#)
            #expect(service.kinds == actors.kinds && actors.executionCount == 1)
        }
    }

    @Test("A single node reports that it is not in a cluster")
    func singleNodeIsNotInCluster() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            let cluster = try await http.request("GET", "/cluster")
            #expect(
                cluster.status == 200 && cluster.body.hasPrefix(#"{"member":false,"message":"this node is"#))
            #expect(cluster.body.contains(#""hasData":true"#))
            let refused = try await http.request("POST", "/cluster/init", "{}")
            #expect(refused.status == 409 && refused.body.contains("start it with --mesh"))
        }
    }
}
