import Apus
import ApusClient
import Logging
import NIOCore
import NIOPosix
import Testing

private struct Forwarder: LogHandler {
    var logLevel: Logger.Level = .debug
    var metadata: Logger.Metadata = [:]
    let events: AsyncStream<LogEvent>.Continuation

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) { events.yield(event) }
}

/// Responds like a proxy that drops the `Upgrade` header.
private final class UpgradeRejecter: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let response = ByteBuffer(string: "HTTP/1.1 426 Upgrade Required\r\nContent-Length: 0\r\n\r\n")
        context.channel.writeAndFlush(response, promise: nil)
    }
}

@Suite("A worker's outages", .timeLimit(.minutes(2)))
struct OutageLogTests {
    /// With the longer delay, the test times out unless the worker limits its pauses.
    @Test(
        "A worker that cannot connect keeps trying, and warns once with the cause",
        arguments: [Duration.milliseconds(5), .seconds(600)])
    func outageCausesOneWarning(delay: Duration) async throws {
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { $0.pipeline.addHandler(UpgradeRejecter()) }
            .bind(host: "127.0.0.1", port: 0).get()
        let (events, continuation) = AsyncStream<LogEvent>.makeStream()
        var configuration = ClientConfiguration()
        configuration.backoffMin = delay
        configuration.backoffMax = delay
        var worker = try RemoteWorker(
            nodes: ["http://127.0.0.1:\(server.localAddress?.port ?? 0)"], configuration: configuration,
            logger: Logger(label: "test") { _ in Forwarder(events: continuation) })
        worker.handle(RemoteTask<Int, Int>("echo")) { _, number in number }
        let work = Task { [worker] in try await worker.run(handlesSignals: false) }
        var levels: [Logger.Level] = []
        for await event in events where event.message.description.contains("upgrade returned 426") {
            levels.append(event.level)
            if levels.count == 3 { break }
        }
        #expect(levels == [.warning, .debug, .debug])
        work.cancel()
        try await work.value
        try await server.close()
    }
}
