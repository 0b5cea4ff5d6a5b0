import ApusProtocol

/// An action that streams a sequence of values to its caller. Inside an actor, write `StreamAction`.
///
/// ```swift
/// let countdown = StreamAction<Int, Int> { context, start, stream in
///     for number in (0...start).reversed() { try await stream.yield(number) }
/// }
/// ```
public struct ActorStreamAction<
    Definition: DurableActor, Input: Codable & Sendable, Value: Codable & Sendable
>: Sendable, NamedDeclaration {
    package let identity = Identity()
    package let explicitName: String?
    package let formerName: String?
    let isIdempotent: Bool
    let body: @Sendable (ActionContext<Definition>, Input, ValueWriter<Value>) async throws -> Void

    /// Declares a streaming action with an input. `name` defaults to the property's name.
    ///
    /// Pass `idempotent: true` if all turns and calls can safely execute twice. Otherwise, they throw when a
    /// client resumes the stream.
    public init(
        name: String? = nil, formerly: String? = nil, idempotent: Bool = false,
        _ body:
            @escaping @Sendable (ActionContext<Definition>, Input, ValueWriter<Value>) async throws -> Void
    ) {
        explicitName = name
        formerName = formerly
        isIdempotent = idempotent
        self.body = body
    }
}

extension ActorStreamAction where Input == NoInput {
    /// Declares a streaming action without an input.
    public init(
        name: String? = nil, formerly: String? = nil, idempotent: Bool = false,
        _ body: @escaping @Sendable (ActionContext<Definition>, ValueWriter<Value>) async throws -> Void
    ) {
        explicitName = name
        formerName = formerly
        isIdempotent = idempotent
        self.body = { context, _, stream in try await body(context, stream) }
    }
}

/// Sends the values of a stream action to its caller.
public struct ValueWriter<Value: Codable & Sendable>: Sendable {
    let driver: any ActionDriver

    /// The position of the last value that the caller received before reconnecting, or `nil` for a new
    /// stream.
    ///
    /// The caller provides this text, so validate it like any other input.
    public var position: String? { driver.streamPosition }

    /// Sends a value of up to 4 MiB of JSON. Suspends while the caller is not reading.
    ///
    /// - Parameter value: The value.
    /// - Parameter position: Up to 256 printable ASCII characters that identify the value. After a failover
    ///   or a lost connection, the action starts again with the last position that the caller received.
    /// - Throws: `CancellationError` if the caller has disconnected.
    public func yield(_ value: Value, position: String? = nil) async throws {
        if let position, !ReplyPart.isValid(position: position) { throw ActorError.invalidPosition }
        let json = try PayloadCoding.encode(value)
        try ActorError.checkSize(json.count, "a value of the stream", limit: RecordedValue.bytesMax)
        try await driver.yield(.value(Payload(json), position: position))
    }
}

extension ActorStreamAction: ErasedAsyncAction {
    var isStream: Bool { true }

    var validator: KindDefinition<Definition>.Validator {
        { bytes, origin throws(ActorError) in
            _ = try PayloadCoding.decodeInput(Input.self, from: bytes, origin: origin)
        }
    }

    var performer: KindDefinition<Definition>.AsyncPerformer {
        { instance, bytes, driver in
            let input = try PayloadCoding.decodeInput(Input.self, from: bytes, origin: .stored)
            try await driver.yield(.opened)
            try await body(
                ActionContext(instance: instance, driver: driver), input, ValueWriter(driver: driver))
            return Payload.null.bytes
        }
    }
}
