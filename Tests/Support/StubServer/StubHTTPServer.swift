import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

#if canImport(Glibc)
import CNIOLinux
#else
import Darwin
#endif

/// An HTTP/1.1 server whose handler controls every part of a response, including failures.
package final class StubHTTPServer: Sendable {
    package typealias Handler = @Sendable (StubRequest, StubResponse) async throws -> Void

    private final class Connections: Sendable {
        let channels = Mutex<[ObjectIdentifier: any Channel]>([:])
        let total = Atomic(0)
    }

    package let port: Int
    private let listener: any Channel
    private let connections: Connections

    /// Starts a server. A handler that throws closes its connection.
    package init(host: String = "127.0.0.1", port: Int = 0, handler: @escaping Handler) async throws {
        let connections = Connections()
        self.connections = connections
        listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelOption(.backlog, value: 4_096)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelInitializer { channel in
                let id = ObjectIdentifier(channel)
                connections.channels.withLock { $0[id] = channel }
                channel.closeFuture.whenComplete { _ in connections.channels.withLock { $0[id] = nil } }
                return channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    // Disable pipelining assistance, because it stops reading during a response and would
                    // hide a disconnect.
                    try pipeline.configureHTTPServerPipeline(withPipeliningAssistance: false)
                    let number = connections.total.add(1, ordering: .relaxed).newValue
                    try pipeline.addHandler(RequestReader(connection: number, handler: handler))
                }
            }
            .bind(host: host, port: port).get()
        self.port = listener.localAddress?.port ?? port
    }

    package var url: String { "http://127.0.0.1:\(port)" }

    /// Closes the listener and all connections.
    package func stop() async {
        try? await listener.close()
        for channel in connections.channels.withLock({ Array($0.values) }) { try? await channel.close() }
    }
}

/// A complete request.
package struct StubRequest: Sendable {
    package var method: String
    /// The path and query.
    package var target: String
    /// The headers by lowercase name.
    package var headers: [String: String]
    package var body: [UInt8] = []
    /// The number of the request's connection, starting at 1.
    package var connection: Int
}

/// Writes one response.
package struct StubResponse: Sendable {
    fileprivate let channel: any Channel

    /// Sends a whole response.
    package func send(_ status: Int = 200, headers: [String: String] = [:], body: [UInt8] = []) async throws {
        let headers = headers.merging(["Content-Length": "\(body.count)"]) { $1 }
        let head = HTTPResponseHead(
            version: .http1_1, status: .init(statusCode: status), headers: HTTPHeaders(Array(headers)))
        // Write all parts in one event loop tick. Otherwise the client's next request could arrive before
        // this response has ended.
        try await channel.eventLoop.flatSubmit { [channel] in
            channel.write(HTTPServerResponsePart.head(head), promise: nil)
            channel.write(HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(bytes: body))), promise: nil)
            return channel.writeAndFlush(HTTPServerResponsePart.end(nil))
        }.get()
    }

    package func start(_ status: Int = 200, headers: [String: String] = [:]) async throws {
        let head = HTTPResponseHead(
            version: .http1_1, status: .init(statusCode: status), headers: HTTPHeaders(Array(headers)))
        try await channel.writeAndFlush(HTTPServerResponsePart.head(head))
    }

    /// Sends a part of the body, and returns when the socket has accepted the bytes.
    package func write(_ bytes: [UInt8]) async throws {
        try await channel.writeAndFlush(HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(bytes: bytes))))
    }

    package func end() async throws { try await channel.writeAndFlush(HTTPServerResponsePart.end(nil)) }

    /// Closes the connection without ending the response.
    /// - Parameter reset: Whether to send a TCP reset instead of closing gracefully.
    package func disconnect(reset: Bool = false) async throws {
        if reset, let socket = channel as? any SocketOptionProvider {
            try await socket.setSoLinger(.init(l_onoff: 1, l_linger: 0)).get()
        }
        try await channel.close()
    }

    /// Sends nothing until the client disconnects or the server stops.
    package func stall() async throws { try await channel.closeFuture.get() }
}

private final class RequestReader: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart

    private static let bodyBytesMax = 32 << 20
    private let connection: Int
    private let handler: StubHTTPServer.Handler
    private var request: StubRequest?

    init(connection: Int, handler: @escaping StubHTTPServer.Handler) {
        self.connection = connection
        self.handler = handler
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head):
            let headers = Dictionary(head.headers.map { ($0.lowercased(), $1) }) { "\($0), \($1)" }
            request = StubRequest(
                method: head.method.rawValue, target: head.uri, headers: headers, connection: connection)
        case .body(let part):
            request?.body.append(contentsOf: part.readableBytesView)
            if request?.body.count ?? 0 > Self.bodyBytesMax { context.close(promise: nil) }
        case .end:
            guard let request = request.take() else { return }
            let response = StubResponse(channel: context.channel)
            Task { [handler] in
                do { try await handler(request, response) } catch { try? await response.disconnect() }
            }
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
