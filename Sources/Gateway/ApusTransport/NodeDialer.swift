import Foundation
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

/// Opens connections to the client ports of nodes, with TLS for `https` addresses.
package final class NodeDialer: Sendable {
    private let caFile: String?
    private let cachedTLS = Mutex<(any ClientTLS)?>(nil)

    /// Creates a dialer that trusts the certificate authorities in the PEM file `caFile`. If `caFile` is
    /// `nil`, uses the system's trust store.
    package init(caFile: String?) { self.caFile = caFile }

    /// Returns the TLS implementation, and creates it on first use. Throws if the program was built without
    /// TLS.
    @discardableResult
    package func loadTLS() throws(HTTPFailure) -> any ClientTLS {
        if let tls = cachedTLS.withLock({ $0 }) { return tls }
        guard let type = NSClassFromString("ApusClientTLS.NIOSSLClientTLS") as? any ClientTLS.Type else {
            throw .tls(
                """
                this program was built without TLS; depend on the ApusClient product and enable the TLS \
                trait of the apus package
                """)
        }
        let tls = try type.init(caFile: caFile)
        cachedTLS.withLock { $0 = tls }
        return tls
    }

    /// Returns a channel that is ready for HTTP. The future fails with an `HTTPFailure`.
    package func connect(
        to address: NodeAddress, on loop: any EventLoop, within limit: Duration
    ) -> EventLoopFuture<any Channel> {
        let tls: (any ClientTLS)?
        do {
            tls = address.isSecure ? try loadTLS() : nil
        } catch {
            return loop.makeFailedFuture(error)
        }
        let deadline = NIODeadline.now() + TimeAmount(limit)
        // Add handlers only after connecting. If a host has several addresses, a channel initializer would
        // also run for each failed connection attempt.
        return ClientBootstrap(group: loop)
            .connectTimeout(TimeAmount(limit))
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .connect(host: address.host, port: address.port)
            .flatMapErrorThrowing { throw HTTPFailure.unreachable(HTTPFailure.reason($0)) }
            .flatMap { channel in
                guard let tls else { return loop.makeSucceededFuture(channel) }
                let timer = Self.scheduleTimeout(channel, at: deadline)
                return tls.secure(channel, host: address.host).always { _ in timer.cancel() }.map { channel }
            }
    }

    /// Sends one request, on a new connection unless `idle` has one.
    ///
    /// The timeout covers connecting, sending and receiving. Connecting may take all of it, because a busy
    /// node accepts connections late and the kernel retries the handshake. If the server responds before the
    /// whole body has been sent, the upload stops and that response is returned.
    package func send(
        _ method: HTTPMethod, _ path: String, to address: NodeAddress, token: String? = nil,
        headers: [(String, String)] = [], json: [UInt8] = [], responseBytesMax: Int, timeout: Duration,
        reusing idle: IdleConnections? = nil
    ) async throws(HTTPFailure) -> HTTPReply {
        var head = try Self.head(
            method, path, to: address, token: token, headers: headers, bodyBytes: json.count)
        if idle == nil { head.headers.replaceOrAdd(name: "Connection", value: "close") }
        let deadline = NIODeadline.now() + TimeAmount(timeout)
        let connected: EventLoopFuture<any Channel> =
            idle?.take().map { $0.eventLoop.makeSucceededFuture($0) }
            ?? connectForHTTP(to: address, within: timeout)
        let response: EventLoopFuture<HTTPReply> = connected.flatMap { [head] channel in
            Self.exchange(head, json, on: channel, bytesMax: responseBytesMax, by: deadline).always {
                result in
                if let idle, case .success(let reply) = result, reply.isSuccess, reply.isKeepAlive {
                    idle.add(channel)
                } else {
                    channel.close(promise: nil)
                }
            }
        }
        do {
            return try await response.get()
        } catch {
            switch error {
            case let failure as HTTPFailure: throw failure
            case ChannelError.ioOnClosedChannel, HTTPParserError.invalidEOFState: throw .closedByPeer
            default: throw .brokenOff(HTTPFailure.reason(error))
            }
        }
    }

    private func connectForHTTP(
        to address: NodeAddress, within limit: Duration
    ) -> EventLoopFuture<any Channel> {
        let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
        return connect(to: address, on: loop, within: limit).flatMapThrowing { channel in
            try channel.pipeline.syncOperations.addHTTPClientHandlers()
            return channel
        }
    }

    /// Writes a request, and returns its response. Call it on the channel's event loop.
    private static func exchange(
        _ head: HTTPRequestHead, _ json: [UInt8], on channel: any Channel, bytesMax: Int,
        by deadline: NIODeadline
    ) -> EventLoopFuture<HTTPReply> {
        let response = channel.eventLoop.makePromise(of: HTTPReply.self)
        let timer = channel.eventLoop.scheduleTask(deadline: deadline) { response.fail(HTTPFailure.timedOut) }
        response.futureResult.whenComplete { _ in timer.cancel() }
        do {
            guard NIODeadline.now() < deadline else { throw HTTPFailure.timedOut }
            try channel.pipeline.syncOperations.addHandler(ResponseReceiver(response, bytesMax: bytesMax))
            channel.write(HTTPClientRequestPart.head(head), promise: nil)
            channel.write(HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(bytes: json))), promise: nil)
            channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
        } catch {
            response.fail(error)
        }
        return response.futureResult
    }

    private static func head(
        _ method: HTTPMethod, _ path: String, to address: NodeAddress, token: String?,
        headers: [(String, String)], bodyBytes: Int
    ) throws(HTTPFailure) -> HTTPRequestHead {
        // Use `URLComponents` to percent-encode characters that are not allowed in a request line.
        guard let url = URLComponents(string: "http://node" + path) else { throw .unreachable("invalid url") }
        var target: String = url.percentEncodedPath.isEmpty ? "/" : url.percentEncodedPath
        if let query = url.percentEncodedQuery { target += "?" + query }
        var host = address.authority
        let defaultPort = address.isSecure ? ":443" : ":80"
        if host.hasSuffix(defaultPort) { host.removeLast(defaultPort.count) }

        var fields: HTTPHeaders = ["Host": host]
        if bodyBytes > 0 || method == .POST || method == .PUT {
            fields.add(name: "Content-Type", value: "application/json")
            fields.add(name: "Content-Length", value: "\(bodyBytes)")
        }
        if let token { fields.add(name: "Authorization", value: "Bearer \(token)") }
        for (name, value) in headers { fields.replaceOrAdd(name: name, value: value) }
        func isControl(_ byte: UInt8) -> Bool { byte < 0x20 ? byte != 0x09 : byte == 0x7F }
        guard !fields.contains(where: { $0.value.utf8.contains(where: isControl) }) else {
            throw .unreachable("invalid header field values")
        }
        return HTTPRequestHead(version: .http1_1, method: method, uri: target, headers: fields)
    }

    private static func scheduleTimeout(_ channel: any Channel, at deadline: NIODeadline) -> Scheduled<Void> {
        channel.eventLoop.scheduleTask(deadline: deadline) {
            channel.pipeline.fireErrorCaught(HTTPFailure.timedOut)
        }
    }
}

/// Completes a promise with the first response or error, and leaves the pipeline after that response.
private final class ResponseReceiver: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPClientResponsePart
    private let promise: EventLoopPromise<HTTPReply>
    private let bytesMax: Int
    private var reply = HTTPReply(status: 0, body: [])

    init(_ promise: EventLoopPromise<HTTPReply>, bytesMax: Int) {
        self.promise = promise
        self.bytesMax = bytesMax
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head):
            reply.status = Int(head.status.code)
            reply.isKeepAlive = head.isKeepAlive
        case .body(let buffer) where reply.body.count + buffer.readableBytes > bytesMax:
            promise.fail(HTTPFailure.brokenOff("the response is too large"))
        case .body(let buffer): buffer.withUnsafeReadableBytes { reply.body.append(contentsOf: $0) }
        case .end:
            promise.succeed(reply)
            context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { promise.fail(error) }

    func handlerRemoved(context: ChannelHandlerContext) {
        promise.fail(HTTPFailure.closedByPeer)
    }
}
