import Foundation
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

/// An HTTP server that mocks the services used by the examples (payments, mail, warehouse). It records each
/// call and can inject failures and delays. Requests run on one event loop; the methods are thread-safe.
///
/// - `GET /_calls` lists the calls in order. Filter with `?prefix=PATH`. `DELETE /_calls` clears them.
/// - `POST /_fail` adds a `Fault`. `GET /_fail` lists the faults, and `DELETE /_fail` clears them.
/// - `POST /_release` sends the responses that are being delayed.
/// - Any other path is recorded and returns 200 with a `ServiceAnswer`.
package final class OutsideWorldServer: Sendable {
    /// Size limits. When the call log is full, further calls are rejected with 507.
    package struct Limits: Sendable {
        package var callsMax = 1_000_000
        /// The maximum total size of the recorded paths, bodies and keys.
        package var recordedBytesMax = 1 << 30
        /// The maximum request body size. A larger request receives 413, and its connection is closed.
        package var bodyBytesMax = 1 << 20
        package init() {}
    }

    /// The host given to `start`.
    package let host: String
    /// The bound port, which the system chooses if `start` was called with 0.
    package let port: Int
    private let group: MultiThreadedEventLoopGroup
    private let channel: any Channel
    private let world: World

    private init(
        host: String, port: Int, group: MultiThreadedEventLoopGroup, channel: any Channel, world: World
    ) {
        self.host = host
        self.port = port
        self.group = group
        self.channel = channel
        self.world = world
    }

    /// Starts a server that runs until `stop`. Pass port 0 to use any free port.
    package static func start(
        host: String = "127.0.0.1", port: Int, limits: Limits = Limits()
    ) async throws -> OutsideWorldServer {
        let world = World(limits: limits)
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        do {
            let channel = try await ServerBootstrap(group: group)
                .serverChannelOption(.backlog, value: 1024)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
                .childChannelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        let pipeline = channel.pipeline.syncOperations
                        try pipeline.configureHTTPServerPipeline(withErrorHandling: true)
                        try pipeline.addHandler(CallHandler(world: world))
                    }
                }
                .bind(host: host, port: port).get()
            return OutsideWorldServer(
                host: host, port: channel.localAddress?.port ?? port, group: group, channel: channel,
                world: world)
        } catch {
            try? await group.shutdownGracefully()
            throw error
        }
    }

    /// The calls received so far, in order.
    package var calls: [RecordedCall] { world.log.withLock { $0.calls } }

    /// Clears the recorded calls.
    package func clearCalls() { world.log.withLock { $0.clearCalls() } }

    /// Injects a fault into the next matching calls.
    package func fail(_ fault: Fault) { world.log.withLock { $0.add(fault) } }

    /// Removes all faults.
    package func clearFaults() { world.log.withLock { $0.clearFaults() } }

    /// Closes the listener and all connections. Delayed calls receive no response.
    package func stop() async throws {
        try? await channel.close()
        try await group.shutdownGracefully()
    }
}

/// The state shared by all connection handlers.
final class World: Sendable {
    let limits: OutsideWorldServer.Limits
    let log: Mutex<CallLog>
    /// The connections whose response is being delayed.
    let delayedChannels: Mutex<[ObjectIdentifier: any Channel]> = Mutex([:])

    init(limits: OutsideWorldServer.Limits) {
        self.limits = limits
        log = Mutex(CallLog(callsMax: limits.callsMax, bytesMax: limits.recordedBytesMax))
    }

    /// A response that is due after a delay.
    struct Response {
        var status: HTTPResponseStatus
        var json: Data
        var delayMs: Int64 = 0
    }

    func respond(to head: HTTPRequestHead, body: String) -> Response {
        let parts = head.uri.split(separator: "?", maxSplits: 1).map(String.init)
        let path = parts.first ?? "/"
        switch path {
        case "/_calls", "/_fail", "/_release":
            return control(head.method, path, query: parts.dropFirst().first, body: body)
        default: return receive(head, body: body)
        }
    }

    private func receive(_ head: HTTPRequestHead, body: String) -> Response {
        let verdict = log.withLock {
            $0.receive(
                method: head.method.rawValue, path: head.uri, body: body,
                idempotencyKey: head.headers.first(name: "Idempotency-Key"),
                at: Int64(Date().timeIntervalSince1970 * 1000))
        }
        switch verdict {
        case .answer(let answer, let delay):
            return Response(status: .ok, json: Self.encode(answer), delayMs: delay)
        case .fail(let status, let delay):
            var response = Self.refusal(.init(statusCode: status), "failing with \(status), as asked")
            response.delayMs = delay
            return response
        case .full:
            return Self.refusal(
                .insufficientStorage, "the call log is full; clear it with DELETE /_calls")
        }
    }

    private func control(_ method: HTTPMethod, _ path: String, query: String?, body: String) -> Response {
        switch (method, path) {
        case (.GET, "/_calls"):
            guard query?.hasPrefix("prefix=") ?? true else {
                return Self.refusal(.badRequest, "expected /_calls?prefix=PATH")
            }
            let prefix = query?.dropFirst("prefix=".count) ?? ""
            let calls = log.withLock { $0.calls.filter { $0.path.hasPrefix(prefix) } }
            return Response(status: .ok, json: Self.encode(calls))
        case (.DELETE, "/_calls"):
            log.withLock { $0.clearCalls() }
            return Response(status: .ok, json: Data(#"{"ok":true}"#.utf8))
        case (.GET, "/_fail"):
            return Response(status: .ok, json: Self.encode(log.withLock { $0.faults }))
        case (.DELETE, "/_fail"):
            log.withLock { $0.clearFaults() }
            return Response(status: .ok, json: Data(#"{"ok":true}"#.utf8))
        case (.POST, "/_fail"):
            guard let fault = try? JSONDecoder().decode(Fault.self, from: Data(body.utf8)) else {
                return Self.refusal(
                    .badRequest, #"expected {"path": prefix, "times": n, "status": 500, "delayMs": 0}"#)
            }
            if let validationError = fault.validationError {
                return Self.refusal(.badRequest, validationError)
            }
            log.withLock { $0.add(fault) }
            return Response(status: .ok, json: Data(#"{"ok":true}"#.utf8))
        case (.POST, "/_release"):
            for channel in delayedChannels.withLock({ Array($0.values) }) {
                channel.pipeline.fireUserInboundEventTriggered(CallHandler.Release())
            }
            return Response(status: .ok, json: Data(#"{"ok":true}"#.utf8))
        default:
            return Self.refusal(.methodNotAllowed, "\(method.rawValue) \(path) is not supported")
        }
    }

    static func refusal(_ status: HTTPResponseStatus, _ sentence: String) -> Response {
        Response(status: status, json: encode(["error": sentence]))
    }

    private static func encode(_ value: some Encodable) -> Data {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        // Encoding strings and numbers cannot fail; an empty body would show if it ever did.
        return (try? encoder.encode(value)) ?? Data()
    }
}
