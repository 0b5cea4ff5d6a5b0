import ApusProtocol
import Foundation
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

/// Follows one actor over server-sent events, as `curl` would.
final class EventListener: Sendable {
    struct StreamState: Sendable {
        var status = 0
        var actor = ActorMirror()
        /// The `id` of each event.
        var ids: [String] = []
        /// Whether the response or its connection has ended.
        var hasEnded = false
    }

    private let state = Mutex(StreamState())
    private let channel: any Channel

    var snapshot: StreamState { state.withLock { $0 } }

    init(_ path: String, port: Int) async throws {
        channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHTTPClientHandlers()
                }
            }
            .connect(host: "127.0.0.1", port: port).get()
        try await channel.eventLoop.submit { [self] in
            let reader = Reader { [self] change in state.withLock { change(&$0) } }
            try channel.pipeline.syncOperations.addHandler(reader)
        }.get()
        var head = HTTPRequestHead(version: .http1_1, method: .GET, uri: path)
        head.headers.add(name: "Host", value: "127.0.0.1:\(port)")
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
        try await channel.writeAndFlush(HTTPClientRequestPart.end(nil))
    }

    func close() { channel.close(promise: nil) }

    private final class Reader: ChannelInboundHandler {
        typealias InboundIn = HTTPClientResponsePart

        private let updateState: ((inout StreamState) -> Void) -> Void
        private var text = ""

        init(_ note: @escaping ((inout StreamState) -> Void) -> Void) { self.updateState = note }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            switch unwrapInboundIn(data) {
            case .head(let head): updateState { $0.status = Int(head.status.code) }
            case .body(let part):
                text += String(buffer: part)
                while let end = text.range(of: "\n\n") {
                    handleEvent(text[..<end.lowerBound])
                    text.removeSubrange(..<end.upperBound)
                }
            case .end: updateState { $0.hasEnded = true }
            }
        }

        func channelInactive(context: ChannelHandlerContext) { updateState { $0.hasEnded = true } }

        private func handleEvent(_ event: Substring) {
            let lines = event.split(separator: "\n")
            let data = lines.filter { $0.hasPrefix("data: ") }.map { $0.dropFirst(6) }
            guard !data.isEmpty else { return }
            updateState { received in
                received.ids += lines.filter { $0.hasPrefix("id: ") }.map { String($0.dropFirst(4)) }
                try? received.actor.applyChange(Payload(data.joined(separator: "\n")))
            }
        }
    }
}
