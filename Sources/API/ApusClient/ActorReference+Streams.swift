import Apus
import ApusActorCore
import ApusProtocol

extension ActorReference {
    /// Follows a durable stream until its final event, without waking or creating the actor.
    ///
    /// ```swift
    /// for try await event in client.writer("w-1").events(of: Writer.story) { … }
    /// ```
    ///
    /// The sequence resumes automatically after a failover or a lost connection. It throws `stream.expired`
    /// if the stream no longer has the next event.
    /// - Parameters:
    ///   - stream: The stream.
    ///   - position: Where to start.
    ///   - waits: Whether to wait for a stream that does not exist yet, instead of throwing
    ///     `stream.not_found`.
    public func events<Value>(
        of stream: DurableStream<Value>, from position: StreamPosition = .beginning, waits: Bool = true
    ) -> StreamEvents<Value> {
        let input = StreamRequest(name: stream.name, position: position, waits: waits).document
        return StreamEvents {
            do throws(ClientError) {
                let action = OperationDefinition.readStream.action
                var values = try connection.stream(address, action, input).makeAsyncIterator()
                return { try await values.next(isolation: #isolation)?.payload }
            } catch { return { throw error.underlyingError } }
        }
    }
}
