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
    /// The lease of the job that reads the blob. `address` is then the job's actor instead of the blob's.
    let lease: Lease?

    func start(_ exchange: HTTPExchange, _ handler: HTTPConnectionHandler) {
        let described = handler.replyCallback { stream($0, exchange, handler) }
        if let lease {
            handler.admission(exchange).submit(.blob(lease, .get(id: id)), to: address, reply: described)
            return
        }
        handler.admission(exchange).authorize(.download, at: address) { result in
            switch result {
            case .failure(let error): stream(.failure(error), exchange, handler)
            case .success:
                let request = ActorRequest(target: address, operation: .blob(.get(id: id)))
                _ = handler.gateway.requestMonitor.submit(request, reply: described)
            }
        }
    }

    /// Responds with the content of a blob whose description the caller was allowed to read.
    private func stream(
        _ description: Result<ActorReply, ActorError>, _ exchange: HTTPExchange,
        _ handler: HTTPConnectionHandler
    ) {
        guard handler.isPending(exchange), let head = exchange.raw?.head else { return }
        if case .failure(let error) = description { return handler.respond(GatewayResponse(error)) }
        let port = handler.port
        let number = exchange.number
        let gateway = handler.gateway
        let channel = port.replyChannel(id: number, StreamStart(credit: BlobRecord.chunkBytes))
        exchange.channel = channel
        Task {
            do throws(ActorError) {
                guard let blob = Blob(try description.get().blobOutput) else { throw .internalError }
                try await respond(to: head, with: blob, on: channel, gateway)
                port.post(.reply(id: number, .success(.output(.null))))
            } catch { port.post(.reply(id: number, .failure(error))) }
        }
    }

    private func respond(
        to head: HTTPRequestHead, with blob: Blob, on channel: ReplyChannel, _ gateway: GatewayContext
    ) async throws(ActorError) {
        guard let owner = try? ActorAddress(kind: ActorKind(blob.kind), key: ActorKey(blob.key)) else {
            throw .internalError
        }
        let response = BlobResponse(blob, head, forcesDownload: forcesDownload)
        let (signals, continuation) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
        _ = channel.attach {
            if $0 == .closed {
                continuation.finish()
            } else {
                continuation.yield()
            }
        }
        var unsent: Range<Int> = head.method == .HEAD ? 0..<0 : response.range
        // Read the first chunk before the head is sent. Afterward, an error can only close the connection.
        var bytes: [UInt8] = try await readChunk(of: unsent, from: owner, gateway)
        channel.yield(.head(status: response.status, headers: response.headers))
        var credits = signals.makeAsyncIterator()
        while !bytes.isEmpty {
            while !channel.hasCredit {
                guard await credits.next(isolation: #isolation) != nil else { return }
            }
            channel.yield(.bytes(bytes))
            unsent = unsent.dropFirst(bytes.count)
            bytes = try await readChunk(of: unsent, from: owner, gateway)
        }
    }

    /// Returns the start of a range, up to the end of its chunk. Only an empty range has an empty result.
    private func readChunk(
        of range: Range<Int>, from owner: ActorAddress, _ gateway: GatewayContext
    ) async throws(ActorError) -> [UInt8] {
        guard !range.isEmpty else { return [] }
        let read = BlobRequest.read(id: id, offset: range.lowerBound, isBinary: true)
        var bytes: [UInt8] = try await ActorRequest(target: owner, operation: .blob(read))
            .reply(from: gateway.service.submit).blobOutput.bytes
        guard !bytes.isEmpty else { throw .noBlob(id) }
        if bytes.count > range.count { bytes.removeLast(bytes.count - range.count) }
        return bytes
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
