import Foundation

/// The external services that the examples call, such as payments and mail.
struct Services: Sendable {
    /// The response of a service. Each example reads the members that it needs.
    struct Response: Codable, Sendable {
        var id: String
        var text: String?
    }

    /// Performs a request. Tests substitute a fake.
    let send: @Sendable (_ path: String, _ body: [String: String]) async throws -> Response

    /// The value of `APUS_OUTSIDE_URL`, or else `http://127.0.0.1:7500`.
    static var defaultURL: String {
        ProcessInfo.processInfo.environment["APUS_OUTSIDE_URL"] ?? "http://127.0.0.1:7500"
    }

    /// Sends a request to a service.
    @discardableResult
    func post(_ path: String, _ body: [String: String] = [:]) async throws -> Response {
        try await send(path, body)
    }
}
