import NIOCore
import NIOPosix

/// A raw HTTP client that reads response bytes only on demand, for testing backpressure.
struct WireExchange {
    var port: Int
    var token = Deployment.operatorToken

    /// Sends a request to a path under `/v2/actors/`, and passes the unread response stream to `read`.
    func open<Value>(
        _ line: String, headers: [String] = [], body: [UInt8] = [],
        _ read: (NIOAsyncChannelInboundStream<ByteBuffer>) async throws -> Value
    ) async throws -> Value {
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelOption(.socketOption(.so_rcvbuf), value: 64 << 10)
            .connect(host: "127.0.0.1", port: port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
                }
            }
        let words = line.split(separator: " ")
        let fields = headers + ["Authorization: Bearer \(token)", "Content-Length: \(body.count)"]
        let lines =
            ["\(words[0]) /v2/actors/\(words[1]) HTTP/1.1", "Host: 127.0.0.1", "Connection: close"] + fields
        return try await channel.executeThenClose { inbound, outbound in
            try await outbound.write(
                ByteBuffer(bytes: (lines.joined(separator: "\r\n") + "\r\n\r\n").utf8 + body))
            return try await read(inbound)
        }
    }

    func send(_ line: String, _ body: String = "", headers: [String] = []) async throws -> WireResponse {
        try await send(line, bytes: Array(body.utf8), headers: headers)
    }

    func send(_ line: String, bytes: [UInt8], headers: [String] = []) async throws -> WireResponse {
        try await open(line, headers: headers, body: bytes) { inbound in
            var received: [UInt8] = []
            for try await buffer in inbound { received += buffer.readableBytesView }
            return WireResponse(received[...])
        }
    }
}

struct WireResponse {
    var status = 0
    var headers: [String: String] = [:]
    var body: [UInt8] = []
    /// Whether the whole body arrived, including the final chunk of a chunked body.
    var isComplete = true

    var text: String { String(decoding: body, as: UTF8.self) }

    init(_ bytes: ArraySlice<UInt8>) {
        var rest = bytes
        func line() -> String {
            let text = rest.prefix { $0 != 0x0D }
            rest = rest.dropFirst(text.count + 2)
            return String(decoding: text, as: UTF8.self)
        }
        status = Int(line().dropFirst(9).prefix(3)) ?? 0
        while case let field = line(), let colon = field.firstIndex(of: ":") {
            headers[field[..<colon].lowercased()] = String(field[colon...].dropFirst(2))
        }
        guard headers["transfer-encoding"] == "chunked" else {
            body = Array(rest)
            return
        }
        isComplete = false
        while let count = Int(line(), radix: 16) {
            body += rest.prefix(count)
            rest = rest.dropFirst(count + 2)
            isComplete = count == 0
        }
    }
}
