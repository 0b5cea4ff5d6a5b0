import ApusBase
import ApusProtocol
import NIOCore
import NIOHTTP1

/// Streams an HTTP request body to an actor, which stores it as a blob. Used on the connection's event loop.
///
/// The body is sent in parts, one at a time. For backpressure, the connection stops reading if the next part
/// is fully buffered while the previous part is still in flight.
final class BlobUpload {
    /// The most that an upload buffers: the part in flight, the next part, and one burst of reads.
    static let bufferBytesMax: Int = 2 * BlobWrite.nodePartBytes + (512 << 10)

    private let target: UploadTarget
    private var part: BlobWrite
    private var context: RequestContext?
    private var isBusy: Bool = false
    private var isPaused: Bool = false
    /// Deletes the incomplete blob. `nil` before the first part is sent and after the last part is stored.
    private var abort: (@Sendable () -> Void)?

    init(to target: UploadTarget, _ headers: HTTPHeaders) throws(HTTPRoute.Rejection) {
        var type = headers.first(name: "content-type")
        if type?.lowercased().hasPrefix("multipart/form-data") == true {
            throw .init(
                error: .badRequest(
                    "the body is multipart form data (curl -F); send the file itself as the body (curl -T)"))
        }
        // `curl -d` and `--data-binary` send this type by default, so treat it as unspecified.
        if type == "application/x-www-form-urlencoded" { type = nil }
        self.target = target
        part = BlobWrite(
            id: target.segment?.id ?? Blob.randomID(), name: target.name,
            contentType: target.contentType ?? type, from: .client)
        part.offset = target.segment?.offset ?? 0
        part.size = target.segment?.size
    }

    // Deletes an incomplete blob after a failure or a disconnect, once no part is in flight.
    deinit { abort?() }

    /// Sends the next part once it is fully buffered. Called when body data arrives, when the body ends, and
    /// when the previous part has been stored.
    func sendNextPart(_ exchange: HTTPExchange, _ handler: HTTPConnectionHandler) {
        let hasFullPart = exchange.body.readableBytes > BlobWrite.nodePartBytes
        guard !isBusy else { return setPaused(hasFullPart, handler) }
        setPaused(false, handler)
        guard handler.currentExchange === exchange, hasFullPart || handler.isPending(exchange) else { return }
        isBusy = true
        if target.lease == nil, context == nil {
            authorize(exchange, handler)
            return
        }
        let count = min(exchange.body.readableBytes, BlobWrite.nodePartBytes)
        let endsBlob = !hasFullPart && target.segment == nil
        part.advance(to: exchange.body.readBytes(length: count) ?? [], isLast: endsBlob)
        exchange.body.discardReadBytes()
        if part.isLast, hasFullPart {
            let error: ActorError = .validation("the body extends beyond the blob's size", field: "size")
            finish(GatewayResponse(error), exchange, handler)
            return
        }
        let reply = handler.replyCallback { [self] result in
            switch result {
            case .failure(let error): finish(GatewayResponse(error), exchange, handler)
            case .success(let reply) where part.isLast:
                abort = nil
                var answer = GatewayResponse(status: .created, body: reply.blobOutput.bytes)
                answer.headers = [("location", Blob(reply.blobOutput)?.path ?? "")]
                finish(answer, exchange, handler)
            case .success(let reply) where !hasFullPart:
                finish(GatewayResponse(status: .ok, body: reply.blobOutput.bytes), exchange, handler)
            case .success:
                isBusy = false
                sendNextPart(exchange, handler)
            }
        }
        if let lease = target.lease {
            // The end of the attempt deletes a job's incomplete blob, so it needs no abort.
            handler.admission(exchange).submit(.blob(lease, .write(part)), to: target.address, reply: reply)
            return
        }
        abort = { [service = handler.gateway.service, address = target.address, id = part.id] in
            service.submit(ActorRequest(target: address, operation: .blob(.abort(id: id)))) { _ in }
        }
        var request = ActorRequest(target: target.address, operation: .blob(.write(part)))
        request.context = context
        _ = handler.gateway.requestMonitor.submit(request, reply: reply)
    }

    private func authorize(_ exchange: HTTPExchange, _ handler: HTTPConnectionHandler) {
        handler.admission(exchange).authorize(.upload, at: target.address) { [self] result in
            do throws(ActorError) {
                let caller = try result.get()
                if case .key(let key)? = try exchange.identity {
                    let identity: String? = caller.identity
                    part.fingerprint = XXH64.hash(Array("\(identity ?? "")\0\(key)".utf8))
                }
                context = RequestContext(name: caller.name, scopes: caller.scopes, trace: exchange.trace)
                context?.claims = caller.claims
                part.size = exchange.declaredBytes
                isBusy = false
                sendNextPart(exchange, handler)
            } catch { finish(GatewayResponse(error), exchange, handler) }
        }
    }

    private func finish(_ answer: GatewayResponse, _ exchange: HTTPExchange, _ handler: HTTPConnectionHandler)
    {
        setPaused(false, handler)
        if handler.currentExchange === exchange { handler.respond(answer) }
    }

    private func setPaused(_ pauses: Bool, _ handler: HTTPConnectionHandler) {
        guard pauses != isPaused else { return }
        isPaused = pauses
        try? handler.context?.channel.syncOptions?.setOption(.autoRead, value: !pauses)
    }
}
