import ApusBase
import ApusProtocol
import NIOCore
import NIOHTTP1

/// The reason why a streamed response ends.
enum BodyEnd {
    case over(ActorError?)
    /// The client does not read fast enough.
    case tooSlow
}

/// An HTTP response body that is written incrementally. Used only on the connection's event loop.
protocol StreamedBody: AnyObject {
    /// The client's credentials, which are rechecked periodically until the response ends.
    var credentials: ClientAuth { get }
    /// Whether a server-sent events keep-alive comment can be written now without corrupting the body.
    var acceptsComment: Bool { get }
    /// Whether the body has a declared length. A stopping node lets such a response finish.
    var hasKnownLength: Bool { get }
    /// The memory to reserve before the response begins.
    var bufferBytes: Int { get }
    /// Whether all output has reached the socket.
    var isWritten: Bool { get }

    /// Removes and returns the buffered output, or `nil` if there is none. Pass `units` to `didWrite` after
    /// the write, for flow control.
    func takeOutput() -> (bytes: ByteBuffer, units: Int)?
    /// Buffers the output of a delivery. Returns `nil` if the body continues.
    func receive(_ delivery: Delivery) -> BodyEnd?
    /// Records that output has reached the socket.
    /// - Returns: `false` if the body cannot continue.
    func didWrite(bytes: Int, units: Int) -> Bool
    /// Reports an error in the body, if the body's format supports errors.
    /// - Returns: `false` if the caller must close the connection to signal that the body is incomplete.
    func fail(with error: ActorError) -> Bool
    /// Stops the source of the body's data.
    func end()
}

extension ByteBuffer {
    /// Appends a server-sent event whose data is a JSON value.
    mutating func writeEvent(json: [UInt8], name: String? = nil, id: String? = nil) {
        if let name { writeString("event: \(name)\n") }
        if let id { writeString("id: \(id)\n") }
        // Write each line of the JSON as a separate `data:` field, because a field cannot contain line
        // breaks.
        for line in DateMarker.asText(json).split(whereSeparator: { $0 == 0x0A || $0 == 0x0D }) {
            writeString("data: ")
            writeBytes(line)
            writeString("\n")
        }
        writeString("\n")
    }
}

/// Converts an actor's streamed reply into an HTTP response body. Values become server-sent events, and the
/// bytes of a raw response are passed through.
///
/// Flow control credit is returned to the producer after the output has been written to the socket.
final class ReplyBody: StreamedBody {
    private let exchange: HTTPExchange
    let head: HTTPResponseHead
    let credentials: ClientAuth
    let hasKnownLength: Bool
    let bufferBytes: Int
    private let service: any ActorService
    private let isRaw: Bool
    private let isEventStream: Bool
    private var output = ByteBuffer()
    private var outputCost = 0
    private var unwrittenCost = 0
    /// The last two bytes of a raw body. They show whether an event has just ended, which is the only place
    /// where a keep-alive comment can be inserted.
    private var tail: [UInt8] = [0x0A, 0x0A]

    /// Creates the body from the first part of a reply. A `head` part starts a raw HTTP response, and any
    /// other part starts an event stream.
    init(_ exchange: HTTPExchange, startingWith part: ReplyPart, service: any ActorService) {
        var rawHeaders: [RawHeader]?
        if case .head(let status, let headers) = part {
            rawHeaders = headers
            head = RawExchange.responseHead(status: status, headers, for: exchange)
        } else {
            head = GatewayResponse.eventStreamHead(for: exchange)
        }
        self.exchange = exchange
        self.service = service
        credentials = exchange.credentials
        isRaw = rawHeaders != nil
        func header(_ name: String) -> String? { rawHeaders?.first { $0.name == name }?.value }
        hasKnownLength = header("content-length") != nil
        // A download buffers three chunks. `onRequest` can keep its whole body until the client has read it.
        let limit: Int =
            if case .success(.download) = exchange.route {
                3 * BlobRecord.chunkBytes
            } else {
                16 << 20
            }
        bufferBytes = min(header("content-length").flatMap { Int($0) } ?? 0, limit)
        let isPlainEventStream =
            header("content-type")?.hasPrefix("text/event-stream") == true
            && header("content-encoding") == nil
        let isOpenEnded = isPlainEventStream && !hasKnownLength
        isEventStream = !isRaw || isOpenEnded
    }

    var acceptsComment: Bool { isEventStream && tail == [0x0A, 0x0A] && output.readableBytes == 0 }
    var isWritten: Bool { unwrittenCost == 0 }

    func receive(_ delivery: Delivery) -> BodyEnd? {
        if case .part(exchange.number, let part) = delivery { append(part) }
        guard case .reply(exchange.number, let result) = delivery else { return nil }
        exchange.token = nil
        do {
            finish(with: try result.get())
        } catch {
            return .over(error)
        }
        return .over(nil)
    }

    private func append(_ part: ReplyPart) {
        switch part {
        case .value(let value, let position): output.writeEvent(json: value.bytes, id: position)
        case .bytes(let bytes):
            output.writeBytes(bytes)
            tail = (tail + bytes.suffix(2)).suffix(2)
        case .opened, .head, .event: break
        }
        outputCost += part.cost
    }

    /// Appends the `end` event, by which the client distinguishes a completed stream from a lost connection.
    private func finish(with reply: ActorReply) {
        guard !isRaw else { return }
        let json =
            if case .output(let output) = reply {
                output
            } else {
                Payload.null
            }
        output.writeEvent(json: json.bytes, name: "end")
    }

    func fail(with error: ActorError) -> Bool {
        guard !isRaw else { return false }
        var json: [UInt8] = []
        JSONWriter.append(error: error, to: &json)
        output.writeEvent(json: json, name: "error")
        return true
    }

    func takeOutput() -> (bytes: ByteBuffer, units: Int)? {
        guard output.readableBytes > 0 || outputCost > 0 else { return nil }
        unwrittenCost += outputCost
        defer {
            output = ByteBuffer()
            outputCost = 0
        }
        return (output, outputCost)
    }

    func didWrite(bytes: Int, units: Int) -> Bool {
        unwrittenCost -= units
        exchange.channel?.returnCredit(units)
        return true
    }

    func end() { exchange.abandon(at: service) }
}
