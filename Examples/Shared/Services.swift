import ApusHTTP
import Foundation

/// The external services that the examples call, such as payments and mail.
public struct Services: Sendable {
    /// The response of a service. Each example reads the members that it needs.
    public struct Response: Codable, Sendable {
        public var id: String
        public var text: String?

        public init(id: String, text: String? = nil) { (self.id, self.text) = (id, text) }
    }

    private let send: @Sendable (_ path: String, _ body: [String: String]) async throws -> Response

    /// Calls services over HTTP. Each request carries the idempotency key of its step.
    /// - Parameter baseURL: the default is `APUS_OUTSIDE_URL`, or else `http://127.0.0.1:7500`.
    public init(baseURL: String? = nil) {
        let base =
            baseURL ?? ProcessInfo.processInfo.environment["APUS_OUTSIDE_URL"] ?? "http://127.0.0.1:7500"
        send = { path, body in
            try await HTTP.post(path.hasPrefix("http") ? path : base + path, json: body).json()
        }
    }

    /// Calls a closure instead of a service, for tests.
    public init(send: @escaping @Sendable (_ path: String, _ body: [String: String]) async throws -> Response)
    {
        self.send = send
    }

    /// Sends a request to a service.
    @discardableResult
    public func post(_ path: String, _ body: [String: String] = [:]) async throws -> Response {
        try await send(path, body)
    }
}
