import NIOCore
import NIOPosix

/// One HTTP request whose response the test reads as bytes, and only as fast as it asks for them.
struct WireExchange {
    var port: Int
    var token = Deployment.operatorToken

    /// Sends a request below `/v2/actors/`, and calls `body` without reading the response.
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
    /// False if a chunked body lacks its last chunk.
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
