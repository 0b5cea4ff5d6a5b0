import Apus
import ApusBase
import ApusProtocol
import ApusTracing
import ApusTransport
import Synchronization

/// A JSON value of a streamed reply.
public struct StreamedValue: Hashable, Sendable {
    /// The encoded value.
    public var payload: Payload
    /// The position from which a new request can resume, or `nil` if the producer gave none.
    public var position: String?
}

/// The values of a streamed reply. Each iteration sends its own request.
///
/// The node sends values only as fast as you read them. Leaving the loop or cancelling its task stops the
/// producer. After a failover or a lost connection, the stream resumes if its last value had a position, and
/// otherwise throws `stream.interrupted`.
public struct ValueStream<Element: Sendable>: AsyncSequence, Sendable {
    let makeReader: @Sendable () throws -> StreamReader
    let decode: @Sendable (StreamedValue) throws -> Element

    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate let stream: ValueStream
        fileprivate var reader: StreamReader?
        fileprivate var hasEnded = false

        /// The position of the last value, from which a new stream can resume.
        public private(set) var position: String?

        public mutating func next() async throws -> Element? {
            guard !hasEnded else { return nil }
            // Set `hasEnded` and take the reader now, and restore both on success. An error then ends the
            // sequence and releases the reader, which cancels the request.
            hasEnded = true
            let current = try reader.take() ?? stream.makeReader()
            guard let value = try await withUnwrappedErrors(current.next) else { return nil }
            let element = try stream.decode(value)
            reader = current
            hasEnded = false
            position = value.position
            return element
        }
    }

    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(stream: self) }
}

/// A stream action of one actor, ready to be called.
public struct BoundStreamAction<Input: Codable & Sendable, Value: Codable & Sendable>: Sendable {
    let address: ActorAddress
    let connection: Result<ApusConnection, ClientError>
    let name: Result<String, any Error>

    /// Calls the action and streams its values. To resume, pass the `position` of the last value received.
    public func callAsFunction(_ input: Input, after position: String? = nil) -> ValueStream<Value> {
        ValueStream(
            makeReader: {
                let call = RequestFrame.Operation.call(
                    action: try name.get(), input: Payload(try PayloadCoding.encode(input)))
                return try StreamReader(
                    try connection.mapError(\.underlyingError).get(), address, call, after: position,
                    timeout: nil)
            }, decode: { try ReceivedJSON.decode(Value.self, from: $0.payload.bytes) })
    }
}

extension BoundStreamAction where Input == NoInput {
    /// Calls the action and streams its values. To resume, pass the `position` of the last value received.
    public func callAsFunction(after position: String? = nil) -> ValueStream<Value> {
        self(NoInput(), after: position)
    }
}

extension ApusConnection {
    /// Calls an action that returns a stream, with a JSON input. Creates the actor if necessary.
    /// - Parameters:
    ///   - actor: The actor.
    ///   - action: The name of the action.
    ///   - input: The action's input.
    ///   - position: The position of the last value that you already have.
    ///   - timeout: The time limit for opening the stream. `nil` selects the configuration's timeout.
    public func stream(
        _ actor: ActorAddress, _ action: String, _ input: Payload = .null, after position: String? = nil,
        timeout: Duration? = nil
    ) -> ValueStream<StreamedValue> {
        stream(actor, action, input, after: position, timeout: timeout, observer: nil)
    }

    func stream(
        _ actor: ActorAddress, _ action: String, _ input: Payload, after position: String? = nil,
        timeout: Duration? = nil, observer: StreamFlow.Observer?
    ) -> ValueStream<StreamedValue> {
        ValueStream(
            makeReader: {
                try StreamReader(
                    self, actor, .call(action: action, input: input), after: position, timeout: timeout,
                    observer: observer)
            }, decode: { $0 })
    }
}

/// One streamed request. It buffers at most `window` values, and cancels the request when it is released.
final class StreamReader: Sendable {
    private static let window: UInt64 = 64

    private let connection: ApusConnection
    private let id: UInt64
    /// The values, followed by nil or an error. Flow control bounds the buffer.
    private let results: AsyncStream<Result<StreamedValue?, ClientError>>
    /// The number of values that were read since flow-control credit was last granted to the node.
    private let pendingCredit = Atomic<UInt64>(0)

    init(
        _ connection: ApusConnection, _ actor: ActorAddress, _ operation: RequestFrame.Operation,
        after position: String?, timeout: Duration?, observer: StreamFlow.Observer? = nil
    ) throws {
        if let refusal = operation.payloadError { throw refusal }
        if let position, !ReplyPart.isValid(position: position) { throw ActorError.invalidPosition }
        self.connection = connection
        let limit = timeout ?? connection.configuration.timeout
        let trace = TraceSpan.outgoingTrace
        let (results, buffer) = AsyncStream<Result<StreamedValue?, ClientError>>.makeStream()
        self.results = results
        id = try connection.beginRequest { core, now, effects in
            let id = core.beginStream(
                actor, operation, credit: Self.window, after: position, deadline: now + limit, trace: trace,
                now: now,
                &effects, receive: { buffer.yield(.success(StreamedValue(payload: $0, position: $1))) },
                reply: {
                    buffer.yield($0.map { _ in nil })
                    buffer.finish()
                })
            core.observe(id, with: observer)
            return id
        }.get()
    }

    deinit { connection.cancel(id) }

    func next() async throws(ClientError) -> StreamedValue? {
        var iterator = results.makeAsyncIterator()
        guard !Task.isCancelled, let result = await iterator.next(isolation: #isolation) else {
            connection.cancel(id)
            throw .cancelled
        }
        if pendingCredit.add(1, ordering: .relaxed).newValue == Self.window / 2 {
            pendingCredit.store(0, ordering: .relaxed)
            connection.updateCore { [id] core, _, effects in core.grant(Self.window / 2, to: id, &effects) }
        }
        return try result.get()
    }
}
