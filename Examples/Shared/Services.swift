import Foundation

/// The external services that the examples call, such as payments and mail.
public struct Services: Sendable {
    /// The response of a service. Each example reads the members that it needs.
    public struct Response: Codable, Sendable {
        public var id: String
        public var text: String?

        public init(id: String, text: String? = nil) {
            self.id = id
            self.text = text
        }
    }

    private let send: @Sendable (_ path: String, _ body: [String: String]) async throws -> Response

    /// The value of `APUS_OUTSIDE_URL`, or else `http://127.0.0.1:7500`.
    public static var defaultURL: String {
        ProcessInfo.processInfo.environment["APUS_OUTSIDE_URL"] ?? "http://127.0.0.1:7500"
    }

    /// Sends each request with a closure.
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
