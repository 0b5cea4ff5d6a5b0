import ApusActorCore
import ApusBase
import ApusProtocol

/// Reads a durable stream from code that runs on a node. Deallocating the reader ends its read request.
final class LocalStreamReader {
    private let channel: ReplyChannel
    /// The buffered reply parts. Flow control limits the size of the buffer.
    private var parts: AsyncThrowingStream<ReplyPart, any Error>.Iterator

    /// Starts reading. `submit` must send the request to the node that owns the actor.
    init(
        _ wanted: StreamRequest, of address: ActorAddress,
        submit: (ActorRequest, @escaping @Sendable (Result<ActorReply, ActorError>) -> Void) -> Void
    ) {
        let (parts, continuation) = AsyncThrowingStream.makeStream(of: ReplyPart.self)
        self.parts = parts.makeAsyncIterator()
        channel = ReplyChannel { continuation.yield($0) }
        var request = ActorRequest(target: address, operation: .readStream(wanted.document))
        request.stream = channel
        submit(request) { result in
            if case .failure(let error) = result {
                continuation.finish(throwing: error)
            } else {
                continuation.finish()
            }
        }
    }

    deinit { channel.close() }

    /// Returns the JSON of the next event, or nil after the last event.
    func next() async throws -> Payload? {
        while let part = try await parts.next(isolation: #isolation) {
            channel.returnCredit(part.cost)
            if case .value(let json, _) = part { return json }
        }
        try Task.checkCancellation()
        return nil
    }
}
