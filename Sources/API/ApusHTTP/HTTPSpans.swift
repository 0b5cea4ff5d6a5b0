import Apus
import ApusTracing
import AsyncHTTPClient
import NIOHTTP1

/// Creates spans that follow OpenTelemetry's conventions for HTTP clients. The spans omit the request's path,
/// query and headers.
extension TraceSpan {
    static func startHTTPCall(_ method: String, to server: ServiceAddress.Server) -> TraceSpan? {
        startChild(method, kind: .client) {
            $0["http.request.method"] = method
            $0["server.address"] = server.host
            $0["server.port"] = server.port
            $0["url.scheme"] = server.isSecure ? "https" : "http"
        }
    }

    func end(_ outcome: Result<Void, any Error>, status: Int?) {
        annotate { $0["http.response.status_code"] = status }
        if let status, status >= 400 { return end(error: "\(status)") }
        if case .failure(let error) = outcome {
            end(throwing: error)
        } else {
            end()
        }
    }
}

extension HTTPClient.Request {
    /// Adds the W3C trace headers, unless the caller has set its own.
    func addingTraceHeaders(_ trace: TraceContext?) -> Self {
        guard let trace, !headers.contains(name: "traceparent") else { return self }
        var request = self
        request.headers.add(name: "traceparent", value: trace.traceparent)
        if let state = trace.tracestate { request.headers.replaceOrAdd(name: "tracestate", value: state) }
        return request
    }
}
