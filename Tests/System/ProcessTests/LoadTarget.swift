import NIOCore
import NIOHTTP1
import TestSupport
import Testing

/// A deployment that `Load` sends requests to: nodes that the test may kill, and mock services that keep
/// running.
protocol LoadTarget: Sendable {
    var servicesPort: Int { get }

    /// Sends a request, and retries it with the same idempotency key after overload, shutdown and
    /// unavailability errors.
    func sendRetrying(
        _ client: HTTPClient, _ method: HTTPMethod, _ path: String, _ body: String, key: String?
    ) async throws -> TestResponse
}

extension LoadTarget {
    func sendRetrying(
        _ client: HTTPClient, _ method: HTTPMethod, _ path: String, _ body: String = ""
    ) async throws -> TestResponse { try await sendRetrying(client, method, path, body, key: nil) }

    /// Sends a request to the mock services.
    func callServices(
        _ client: HTTPClient, _ method: HTTPMethod, _ path: String, _ body: String = ""
    ) async throws -> TestResponse {
        try await client.send(method, path, body, port: servicesPort, within: .seconds(30))
    }

    /// Polls a path until the response satisfies the predicate.
    func poll(
        _ client: HTTPClient, _ path: String, within limit: Duration = .seconds(60),
        until isWanted: (TestResponse) -> Bool
    ) async throws -> TestResponse {
        var last: TestResponse?
        try await waitUntil(
            "a change of \(path), which is \(last?.text ?? "")", within: limit, every: .milliseconds(20)
        ) {
            let response = try await sendRetrying(client, .GET, path)
            last = response
            return isWanted(response)
        }
        return try #require(last)
    }
}

/// The process that runs the mock services.
struct MockServicesProcess: Sendable {
    let process: ChildProcess
    let port: Int

    init() async throws {
        process = try ChildProcess(try Programs.path("mock-services"), ["--listen", "127.0.0.1:0"])
        port = try process.port(in: try await process.line(containing: "listening on "))
    }

    /// The environment that directs a node to these services.
    var environment: [String: String] {
        [
            "APUS_OUTSIDE_URL": "http://127.0.0.1:\(port)", "APUS_EXAMPLE_DAY_SECONDS": "0.05",
            "APUS_DATA": "", "APUS_LISTEN": "", "APUS_LOG": "error",
        ]
    }
}
