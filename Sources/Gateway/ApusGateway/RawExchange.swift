import ApusProtocol
import NIOCore
import NIOHTTP1

/// Converts between HTTP messages and the requests and responses of an actor's `onRequest`.
struct RawExchange {
    let head: HTTPRequestHead
    /// Whether to remove the access token from the request. Actors must not see the token, because it may
    /// grant access to other actors and operations.
    let hidesToken: Bool

    /// Builds the request for the handler. `target` is the path and query after the actor's prefix.
    func request(target: String, body: ByteBuffer) -> RawRequest {
        var request = RawRequest(
            method: head.method.rawValue, target: target, headers: head.headers.map { RawHeader($0, $1) },
            body: Array(body.readableBytesView))
        guard hidesToken else { return request }
        request.headers.removeAll { $0.name.lowercased() == "authorization" }
        if let mark = target.utf8.firstIndex(of: UInt8(ascii: "?")) {
            let pairs = target[mark...].dropFirst().split(separator: "&", omittingEmptySubsequences: false)
                .filter { !$0.hasPrefix("access_token=") }
            request.target = target[..<mark] + (pairs.isEmpty ? "" : "?" + pairs.joined(separator: "&"))
        }
        return request
    }

    /// Adds response headers that allow the method and headers named in a CORS preflight request. The gateway
    /// cannot know which of them `onRequest` accepts.
    func allowPreflight(in headers: inout HTTPHeaders) {
        for (asked, allowed) in [("method", "methods"), ("headers", "headers")] {
            guard let value = head.headers.first(name: "access-control-request-\(asked)") else { continue }
            headers.replaceOrAdd(name: "access-control-allow-\(allowed)", value: value)
        }
    }

    /// Builds the response head for an `onRequest` response. The node's CORS headers replace any that the
    /// handler has set.
    static func responseHead(
        status: Int, _ headers: [RawHeader], for exchange: HTTPExchange
    ) -> HTTPResponseHead {
        var head = HTTPResponseHead(version: .http1_1, status: HTTPResponseStatus(statusCode: status))
        for header in headers where !header.name.hasPrefix("access-control-") {
            head.headers.add(name: header.name, value: header.value)
        }
        if let origin = exchange.origin {
            let names = Set(head.headers.map(\.name) + ["x-request-id"]).sorted()
            head.headers.add(name: "access-control-allow-origin", value: origin)
            head.headers.add(name: "access-control-expose-headers", value: names.joined(separator: ", "))
            head.headers.add(name: "vary", value: "Origin")
        }
        head.headers.replaceOrAdd(name: "x-request-id", value: exchange.requestID)
        // Disable MIME sniffing. If a browser treated the body as HTML, its scripts would run with the
        // inspector's origin.
        head.headers.replaceOrAdd(name: "x-content-type-options", value: "nosniff")
        // Respond as HTTP/1.0 to disable chunking. For HEAD, NIO would otherwise send an unexpected final
        // chunk.
        let isHeadWithoutLength = exchange.method == .HEAD && !head.headers.contains(name: "content-length")
        if exchange.isHTTP10 || isHeadWithoutLength {
            head.version = .http1_0
        }
        if !exchange.keepAlive || head.version == .http1_0 {
            head.headers.add(name: "connection", value: "close")
        }
        return head
    }
}
