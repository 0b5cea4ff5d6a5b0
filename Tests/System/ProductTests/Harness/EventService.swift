import ApusHTTP
import ApusStubServer
import TestSupport

/// A real HTTP server that streams server-sent events. It has no state, so all scripts share it.
enum EventService {
    private static let server = Task {
        try await StubHTTPServer { request, response in
            try await response.start(headers: ["Content-Type": "text/event-stream"])
            try await response.write(Array("data: \(request.headers["traceparent"] ?? "none")\n\n".utf8))
            guard request.target != "/cut" else { return try await response.disconnect() }
            for byte in request.body { try await response.write(Array("data: \(byte)\n\n".utf8)) }
            try await response.end()
        }
    }

    /// Opens an event stream that echoes the request's `traceparent` header and then each of `bytes`. If
    /// `isCut` is true, the server disconnects after the first event.
    static func open(_ bytes: [UInt8] = [], isCut: Bool = false) async throws -> HTTPStream {
        let url = try await server.value.url + (isCut ? "/cut" : "/")
        return try await HTTP.stream(HTTPCall("POST", url, body: bytes, timeout: nil))
    }
}
