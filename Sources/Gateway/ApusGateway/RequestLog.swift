import ApusBase
import ApusProtocol
import Logging
import NIOHTTP1

/// Logs one line for each client request. It exists only if the log level is `debug` or lower.
///
/// Successful reads have the level `trace`, because an open inspector repeats them every few seconds.
struct RequestLog {
    private static let errorBytesMax: Int = 400

    private let logger: Logger

    init?(_ logger: Logger) {
        guard logger.logLevel <= .debug else { return nil }
        self.logger = logger
    }

    func add(_ exchange: HTTPExchange?, status: HTTPResponseStatus, body: [UInt8] = []) {
        guard let exchange else { return }
        // The query can contain an access token.
        let path = exchange.uri.prefix { $0 != "?" }
        let line = "\(exchange.method.rawValue) \(path) \(status.code)"
        guard status.code >= 400 else {
            logger.log(level: exchange.method == .GET ? .trace : .debug, "\(line)")
            return
        }
        let error = String(decoding: body.prefix(Self.errorBytesMax), as: UTF8.self)
        logger.debug("\(line) \(error.prefix { !$0.isNewline })")
    }

    /// Returns a function that logs the result of a WebSocket request.
    func begin(_ request: ActorRequest) -> @Sendable (Result<ActorReply, ActorError>) -> Void {
        let words = [
            "WebSocket", request.operation.definition.label, "\(request.target)",
            request.member?.debugDescription,
        ]
        let line = words.compactMap { $0 }.joined(separator: " ")
        let isRead = request.operation.definition.idempotency == .readOnly
        return { result in
            switch result {
            case .success: logger.log(level: isRead ? .trace : .debug, "\(line) ok")
            case .failure(let error): logger.debug("\(line) failed: \(error.message.debugDescription)")
            }
        }
    }
}
