import Apus
import HTTPCalls
import NIOCore
import NIOHTTP1
import TLSChannel

/// One connection, on the loop of its server's connections.
final class HTTPConnection: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPClientRequestPart

    private let channel: any Channel
    private let connections: ServerConnections
    /// Whether its end is to be told: not while it is being made.
    var isCounted = false
    private var exchange: HTTPExchange?
    private var isFirst = true
    private var isWritten = false
    private var isKept = true
    private var answer: HTTPAnswer?

    init(_ channel: any Channel, of connections: ServerConnections) {
        self.channel = channel
        self.connections = connections
    }

    /// - Parameter isFirst: the connection was made for it.
    func perform(_ exchange: HTTPExchange, isFirst: Bool) {
        guard exchange.isOpen else { return connections.release(self) }
        (self.exchange, self.isFirst) = (exchange, isFirst)
        exchange.connection = self
        (isWritten, isKept, answer) = (false, true, nil)
        channel.write(HTTPClientRequestPart.head(exchange.head), promise: nil)
        if !exchange.call.body.isEmpty {
            let body = ByteBuffer(bytes: exchange.call.body)
            channel.write(HTTPClientRequestPart.body(.byteBuffer(body)), promise: nil)
        }
        channel.writeAndFlush(HTTPClientRequestPart.end(nil)).assumeIsolated().whenComplete { result in
            guard self.exchange === exchange else { return }
            if case .failure(let error) = result {
                self.fail(HTTPCallError.brokenOff(HTTPCaller.reason(error)))
            } else {
                self.isWritten = true
            }
        }
    }

    func close() { channel.close(promise: nil) }

    // MARK: ChannelInboundHandler

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard let exchange else { return close() }
        switch unwrapInboundIn(data) {
        case .head(let head):
            isKept = head.isKeepAlive
            answer = HTTPAnswer(
                status: Int(head.status.code), headers: head.headers.map { ($0.name, $0.value) })
        case .body(let part):
            answer?.body.append(contentsOf: part.readableBytesView)
            if answer?.body.count ?? 0 > exchange.call.answerBytesMax {
                fail(Unretryable("the response exceeds the limit of \(exchange.call.answerBytesMax) bytes"))
            }
        case .end:
            guard let answer else { return close() }
            self.exchange = nil
            exchange.connection = nil
            // An answer before the request was read to its end leaves the rest of that on its way.
            if isKept, isWritten { connections.release(self) } else { close() }
            exchange.end(.success(answer))
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        if isCounted { connections.closed(self) }
        if let exchange, exchange.isOpen, !isFirst, answer == nil, exchange.isRepeatable {
            self.exchange = nil
            exchange.connection = nil
            exchange.repeatElsewhere()
        }
        fail(HTTPCallError.brokenOff("closed by the peer"))
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        switch error {
        case let failure as TLSHandler.Failure:
            fail(
                failure.isOfHandshake
                    ? HTTPCallError.unreachable(failure.sentence) : .brokenOff(failure.sentence))
        case HTTPParserError.invalidHeaderToken:
            fail(Unretryable("a header contains invalid characters"))
        default: fail(HTTPCallError.brokenOff(HTTPCaller.reason(error)))
        }
    }

    private func fail(_ error: any Error) {
        let exchange = exchange
        self.exchange = nil
        exchange?.connection = nil
        close()
        exchange?.end(.failure(error))
    }
}
