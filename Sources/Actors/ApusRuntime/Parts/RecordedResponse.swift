import Apus
import ApusExecutor
import ApusProtocol
import Foundation

/// A complete response of `onRequest`, for the duplicates of its request (A13).
struct RecordedResponse: Sendable {
    /// The stored form, which is the output in an ordinary stored reply.
    private struct Document: Codable {
        struct Header: Codable {
            let name: String
            let value: String
        }

        let status: Int
        let headers: [Header]
        let base64: String
    }

    let status: Int
    let headers: [RawHeader]
    let body: [UInt8]

    /// The reply to store, or nil if the response is too large.
    var storedReply: ActorReply? {
        guard body.count <= RecordedValue.bytesMax else { return nil }
        let document = Document(
            status: status, headers: headers.map { Document.Header(name: $0.name, value: $0.value) },
            base64: Data(body).base64EncodedString())
        guard let json = try? PayloadCoding.encode(document), json.count <= RecordedValue.bytesMax else {
            return nil
        }
        return .output(Payload(json))
    }

    /// Sends the response as fast as the client reads it, and then ends the request. Call it on the shard.
    func send(to request: ShardRequest) { Delivery(self, to: request).start() }

    fileprivate static func decode(_ output: Payload) -> RecordedResponse? {
        guard let document = try? PayloadCoding.decode(Document.self, from: output.bytes),
            let body = Data(base64Encoded: document.base64)
        else { return nil }
        let headers: [RawHeader] = document.headers.map { RawHeader($0.name, $0.value) }
        return RecordedResponse(status: document.status, headers: headers, body: Array(body))
    }
}

extension ShardRequest {
    /// Replies with the stored response to an earlier attempt of this request.
    func repeatResponse(_ stored: Result<ActorReply, ActorError>) {
        guard case .http = request.operation, case .success(.output(let output)) = stored else {
            reply(stored)
            return
        }
        if let response = RecordedResponse.decode(output) {
            response.send(to: self)
        } else {
            reply(.failure(.internalError))
        }
    }
}

/// Sends a response without its actor, which may have been destroyed. The request's stream retains it.
///
/// `@unchecked Sendable`: the mutable state is used only on the request's shard.
private final class Delivery: @unchecked Sendable {
    private static let chunkBytesMax: Int = 32 << 10

    private let response: RecordedResponse
    private let request: ShardRequest
    private var credit: Int = 0
    private var sentBytes: Int = 0

    init(_ response: RecordedResponse, to request: ShardRequest) {
        self.response = response
        self.request = request
    }

    func start() {
        guard let stream = request.request.stream, !request.isFinished else {
            request.reply(.failure(.streamRequired))
            return
        }
        let executor: ShardExecutor? = request.ownedPartition?.shard.executor
        credit = stream.attach { signal in executor?.post { self.handle(signal) } }.credit
        request.yield(.head(status: response.status, headers: response.headers))
        sendBody()
    }

    private func handle(_ signal: StreamSignal) {
        switch signal {
        case .credit(let granted):
            credit += granted
            sendBody()
        case .closed: request.reply(.failure(.streamInterrupted))
        }
    }

    private func sendBody() {
        while sentBytes < response.body.count, credit > 0 {
            let chunk: [UInt8] = Array(response.body[sentBytes...].prefix(Self.chunkBytesMax))
            let part: ReplyPart = .bytes(chunk)
            sentBytes += chunk.count
            credit -= part.cost
            request.yield(part)
        }
        if sentBytes == response.body.count { request.reply(.success(.output(.null))) }
    }
}
