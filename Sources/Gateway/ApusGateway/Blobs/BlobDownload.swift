import ApusBase
import ApusProtocol
import NIOCore
import NIOHTTP1

/// Streams a blob to an HTTP client. Each chunk is a separate actor request, so the download continues if the
/// actor moves to another node.
package struct BlobDownload: Hashable, Sendable {
    var address: ActorAddress
    let id: String
    /// Whether a browser should save the content even if it could display it.
    let forcesDownload: Bool

    func start(_ exchange: HTTPExchange, _ handler: HTTPConnectionHandler) {
        handler.admit(.download, at: address, exchange) { result in
            guard handler.isPending(exchange), let head = exchange.raw?.head else { return }
            if case .failure(let error) = result { return handler.respond(GatewayResponse(error)) }
            let (inbox, number, gateway) = (handler.inbox, exchange.number, handler.gateway)
            let receiver = NIOLoopBound<any DeliveryReceiver>(handler, eventLoop: inbox.loop)
            let channel = ReplyChannel(StreamStart(credit: BlobRecord.chunkBytes)) {
                inbox.post(.part(id: number, $0), to: receiver)
            }
            exchange.channel = channel
            Task {
                do throws(ActorError) {
                    try await respond(to: head, on: channel, gateway)
                    inbox.post(.reply(id: number, .success(.output(.null))), to: receiver)
                } catch { inbox.post(.reply(id: number, .failure(error)), to: receiver) }
            }
        }
    }

    private func respond(
        to head: HTTPRequestHead, on channel: ReplyChannel, _ gateway: GatewayContext
    ) async throws(ActorError) {
        let description = try await ActorRequest(target: address, operation: .blob(.get(id: id)))
            .reply(from: gateway.requestMonitor.submit)
        guard let blob = Blob(description.blobOutput) else { throw .internalError }
        let response = BlobResponse(blob, head, forcesDownload: forcesDownload)
        let (signals, continuation) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
        _ = channel.attach { if $0 == .closed { continuation.finish() } else { continuation.yield() } }
        channel.yield(.head(status: response.status, headers: response.headers))
        var (unsent, credits) = (response.range, signals.makeAsyncIterator())
        while !unsent.isEmpty, head.method != .HEAD {
            let read = BlobRequest.read(id: id, offset: unsent.lowerBound, isBinary: true)
            var bytes = try await ActorRequest(target: address, operation: .blob(read))
                .reply(from: gateway.service.submit).blobOutput.bytes
            guard !bytes.isEmpty else { throw .noBlob(id) }
            if bytes.count > unsent.count { bytes.removeLast(bytes.count - unsent.count) }
            while !channel.hasCredit {
                guard await credits.next(isolation: #isolation) != nil else { return }
            }
            channel.yield(.bytes(bytes))
            unsent = unsent.dropFirst(bytes.count)
        }
    }
}

extension ActorRequest {
    package typealias Submit = (ActorRequest, @escaping @Sendable (Result<ActorReply, ActorError>) -> Void) ->
        RequestToken

    /// Submits the request and waits for its reply.
    package func reply(from submit: Submit) async throws(ActorError) -> ActorReply {
        let result = await withUnsafeContinuation { continuation in
            _ = submit(self) { continuation.resume(returning: $0) }
        }
        return try result.get()
    }
}
