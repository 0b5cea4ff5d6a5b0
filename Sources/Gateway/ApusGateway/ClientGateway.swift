import ApusBase
import ApusProtocol
import Foundation
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOWebSocket
import Synchronization

/// The server for clients: HTTP/1.1, and WebSocket at `/connect`. See `docs/reference/protocol.md`.
///
/// A node starts one gateway, which runs on its own NIO event loops and passes requests to an `ActorService`.
/// Malformed input fails only the affected request or connection.
package final class ClientGateway: Sendable {
    /// The bound plain-text port, or the TLS port if the gateway serves only TLS.
    package let port: Int
    /// The bound TLS port, or `nil` if TLS is disabled.
    package let securePort: Int?
    private let servers: [any Channel]
    private let group: MultiThreadedEventLoopGroup
    private let inboxes: [LoopWorkQueue]
    private let connections: ConnectionRegistry
    private let context: GatewayContext
    var drainTracker: DrainTracker { context.drainTracker }
    private let stopTask = Mutex<Task<Void, Never>?>(nil)

    private init(
        servers: [any Channel], group: MultiThreadedEventLoopGroup, inboxes: [LoopWorkQueue],
        connections: ConnectionRegistry, context: GatewayContext
    ) {
        port = servers[0].localAddress?.port ?? 0
        securePort = context.configuration.tlsListener == nil ? nil : servers.last?.localAddress?.port
        self.servers = servers
        self.group = group
        self.inboxes = inboxes
        self.connections = connections
        self.context = context
    }

    /// The number of open connections.
    package var connectionCount: Int { connections.count }

    /// Collects all metrics of the node.
    package func metrics() async -> [NodeMetric] { await context.metrics() }

    /// Binds the ports and starts serving.
    ///
    /// Pass a `DeferredActorService` as `service` if the node is not ready yet, and 0 as `port` to use any
    /// free port. `cluster`, `access` and `backups` implement `/cluster`, `/access` and `/backup`.
    /// - Throws: `SetupError` if the address cannot be bound.
    package static func start(
        service: any ActorService, cluster: any ClusterAdministration = NoCluster(),
        access: any TokenRegistry = NoTokenRegistry(), backups: any BackupSource = NoBackups(),
        host: String, port: Int,
        configuration: GatewayConfiguration = .init(), logger: Logger
    ) async throws -> ClientGateway {
        // A node has already raised and divided the limit, but the gateway of a test has no file budget.
        _ = OpenFiles.raiseLimit()
        let connections = ConnectionRegistry(limit: configuration.connectionsMax, logger: logger)
        let group = MultiThreadedEventLoopGroup(numberOfThreads: max(1, configuration.threadCount))
        var inboxes: [ObjectIdentifier: LoopWorkQueue] = [:]
        for loop in group.makeIterator() { inboxes[ObjectIdentifier(loop)] = LoopWorkQueue(loop: loop) }
        let context = GatewayContext(
            service: service, cluster: cluster, access: access, backups: backups,
            configuration: configuration, logger: logger)
        func bootstrap(_ certificate: (any ListenerCertificate)?) -> ServerBootstrap {
            ServerBootstrap(group: group)
                .serverChannelOption(.backlog, value: configuration.backlog)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
                // Enable TCP keep-alive, to detect a dead client even if its request has no timeout.
                .childChannelOption(.socketOption(.so_keepalive), value: 1)
                .childChannelOption(.allowRemoteHalfClosure, value: true)
                .childChannelOption(.writeBufferWaterMark, value: .init(low: 32 << 10, high: 64 << 10))
                .childChannelInitializer { [inboxes] channel in
                    channel.eventLoop.makeCompletedFuture {
                        guard let inbox = inboxes[ObjectIdentifier(channel.eventLoop)] else {
                            throw ChannelError.operationUnsupported
                        }
                        let isExcess: Bool = !connections.add(channel)
                        try certificate?.secure(channel, within: configuration.deadlines.handshake)
                        try Self.addHandlers(to: channel, context: context, inbox: inbox, isExcess: isExcess)
                    }
                }
        }
        var servers: [any Channel] = []
        var place = (host: host, port: port)
        do {
            if configuration.tlsListener?.isOnlyPort != true {
                let address = try configuration.access.listenerAddress(host: host, port: port)
                servers.append(try await bootstrap(nil).bind(to: address).get())
            }
            if let secure = configuration.tlsListener {
                place = (secure.host, secure.port)
                let address = try configuration.access.listenerAddress(host: secure.host, port: secure.port)
                servers.append(try await bootstrap(secure.certificate).bind(to: address).get())
                group.next().scheduleRepeatedTask(initialDelay: .seconds(5), delay: .seconds(5)) { _ in
                    secure.certificate.renew(logger)
                }
            }
        } catch {
            for server in servers { try? await server.close().get() }
            try? await group.shutdownGracefully()
            throw Self.cannotListen(on: "\(place.host):\(place.port)", error)
        }
        let gateway = ClientGateway(
            servers: servers, group: group, inboxes: Array(inboxes.values), connections: connections,
            context: context)
        logger.info("serving clients", metadata: ["host": "\(host)", "port": "\(gateway.port)"])
        return gateway
    }

    /// Starts draining. `/healthz` returns 503 and each response closes its connection, so that load
    /// balancers stop using this node. Requests are still served.
    package func beginDraining() { drainTracker.begin() }

    /// Waits until requests stop arriving, or until `limit` has passed.
    package func awaitDrain(within limit: Duration) async { await drainTracker.awaitQuiet(within: limit) }

    /// Stops accepting connections, lets running requests finish, and closes WebSockets with code 1001. A
    /// second call waits for the first.
    /// - Parameter deadline: The time after which the remaining connections are closed forcibly.
    package func stop(within deadline: Duration) async {
        let task = stopTask.withLock { stopping in
            let task = stopping ?? Task { await self.performStop(within: deadline) }
            stopping = task
            return task
        }
        await task.value
    }

    private func performStop(within deadline: Duration) async {
        for server in servers { try? await server.close().get() }
        for channel in connections.all {
            channel.pipeline.fireUserInboundEventTriggered(GatewayStopping())
        }
        let loop = group.next()
        let allClosed = connections.whenEmpty(on: loop)
        let timer = loop.scheduleTask(in: TimeAmount(deadline)) { [connections] in
            for channel in connections.all { channel.close(promise: nil) }
        }
        try? await allClosed.get()
        timer.cancel()
        for inbox in inboxes { await inbox.close() }
        try? await group.shutdownGracefully()
        context.logger.info("no longer serving clients")
    }

    private static func cannotListen(on address: String, _ error: any Error) -> SetupError {
        if let error = error as? SetupError { return error }
        let reason: String = (error as? IOError).map { String(cString: strerror($0.errnoCode)) } ?? "\(error)"
        return SetupError("cannot listen on \(address): \(reason); free the address or choose another one")
    }

    private static func addHandlers(
        to channel: any Channel, context: GatewayContext, inbox: LoopWorkQueue, isExcess: Bool
    ) throws {
        let watch = ConnectionTimer(loop: channel.eventLoop, settings: context.configuration.deadlines)
        let activity = ActivityHandler(watch: watch)
        let encoder = HTTPResponseEncoder()
        var limits = NIOHTTPDecoderLimitConfiguration()
        limits.maxHeaderListSize = context.configuration.headBytesMax
        limits.maxHeaderFieldSize = context.configuration.headBytesMax
        limits.maxHeaderFieldCount = context.configuration.headerFieldsMax
        let decoder = ResettableDecoder { [limits] in
            HTTPRequestDecoder(leftOverBytesStrategy: .forwardBytes, limitConfiguration: limits)
        }
        let decoding = ByteToMessageHandler(decoder)
        let sequencer = RequestSequencer()
        let handler = HTTPConnectionHandler(
            gateway: context, inbox: inbox, activity: activity, sequencer: sequencer, isExcess: isExcess)
        guard !isExcess else {
            // Omit the upgrade, so that the connection cannot become a WebSocket.
            try channel.pipeline.syncOperations.addHandlers([activity, encoder, decoding, sequencer, handler])
            return
        }
        let activityBound = NIOLoopBound(activity, eventLoop: channel.eventLoop)
        let upgrader = WebSocketUpgrader(configuration: context.configuration) {
            channel, subprotocol, token in
            let decoder = BoundaryFrameDecoder(frameBytesMax: context.configuration.session.messageBytesMax)
            let handler = WebSocketConnectionHandler(
                gateway: context, inbox: inbox, activity: activityBound.value, decoder: decoder,
                credentials: ClientAuth(from: channel.remoteAddress, token: token),
                subprotocol: subprotocol)
            try channel.pipeline.syncOperations.addHandlers(ByteToMessageHandler(decoder), handler)
        }
        let gate = UpgradeGate(
            upgrader, encoder: encoder, decoder: decoder, decoding: decoding, others: [handler, sequencer])
        try channel.pipeline.syncOperations.addHandlers([
            activity, encoder, decoding, sequencer, gate, handler,
        ])
        handler.onResponseEnd = gate.responseEnded
    }
}

/// The event that every connection receives when the node begins to shut down.
struct GatewayStopping: Sendable {}
