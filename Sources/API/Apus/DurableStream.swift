import ApusActorCore
import ApusBase
import ApusProtocol

/// A named sequence of values that an actor stores, and that readers follow and resume.
///
/// Steps emit values while they run, and turns append values atomically with their other changes. A stream
/// needs no declaration: the first write creates it. `apus types` generates types for the streams that are
/// stored instance properties of a kind.
///
/// ```swift
/// static let story = DurableStream<String>("story")
///
/// // In `run`:
/// try await workflow.step("write") { attempt in
///     for try await word in model.words() { try await attempt.emit(word, to: Self.story) }
/// }
/// ```
public struct DurableStream<Value: Codable & Sendable>: Sendable {
    package let settings: StreamSettings

    /// The name, which is unique within an actor.
    public var name: String { settings.name }

    /// Describes a stream.
    /// - Parameters:
    ///   - name: The name, of 1 to 128 bytes.
    ///   - bytesMax: The size, up to 64 MiB, above which the oldest events are deleted.
    ///   - retention: How long the events are kept after the stream has ended.
    public init(_ name: String, bytesMax: Int = 8 << 20, retention: Duration = .hours(1)) {
        settings = StreamSettings(
            name: name, bytesMax: min(max(1, bytesMax), StreamRegistry.streamBytesMax),
            retentionMicros: UInt64(clamping: retention.wholeMicroseconds))
    }
}

/// Gives turns and queries read access to an actor's streams. It can be called from any thread.
package protocol StreamSource: AnyObject, Sendable {
    /// The current streams, and a function that reads their older events from the state store.
    func snapshot() -> (registry: StreamRegistry, fetch: StreamLog.Fetch)
}

extension StreamSource {
    fileprivate func read<Value>(
        _ stream: DurableStream<Value>, after offset: StreamOffset?, applying changes: [StreamChange] = [],
        at now: Timestamp
    ) throws -> StreamContents<Value> {
        var (registry, fetch) = snapshot()
        try registry.apply(changes, at: now.rawValue)
        guard let log = registry.streams[stream.name] else {
            guard offset == nil else { throw ActorError.unknownOffset(in: stream.name) }
            return StreamContents()
        }
        let contents = try log.contents(after: offset, fetch)
        let events = try contents.events.map { try $0.map { try PayloadCoding.decode(Value.self, from: $0) } }
        return StreamContents(events: events, isTruncated: contents.isTruncated)
    }
}

extension Turn {
    /// Creates a stream, or restarts a stream that has ended. Does nothing if the stream is open.
    public mutating func open<Value>(_ stream: DurableStream<Value>) {
        effects.streams.append(.open(stream.settings))
    }

    /// Appends a value to a stream when the turn commits.
    ///
    /// The turn fails with `stream.ended` if the stream was finished and has not been opened again.
    public mutating func append<Value>(_ value: Value, to stream: DurableStream<Value>) {
        do {
            effects.streams.append(.append(stream.settings, try PayloadCoding.encode(value)))
        } catch { deferredError = error }
    }

    /// Ends a stream when the turn commits. Does nothing if the stream has already ended.
    ///
    /// Running step attempts that have written to the stream are marked as abandoned, and later calls of
    /// ``StepAttempt/emit(_:to:)`` throw. If you call this method in a step's `commit:` closure, that step's
    /// attempt is marked as completed instead.
    public mutating func finish<Value>(_ stream: DurableStream<Value>, _ end: StreamEnd = .finished) {
        effects.streams.append(.finish(stream.settings, end))
    }

    /// Returns the events of a stream, including those that this turn has appended.
    /// - Parameters:
    ///   - stream: The stream to read. A stream that does not exist has no events.
    ///   - offset: The offset after which to start, or `nil` for the beginning.
    /// - Returns: The events, which are at least as recent as any that a reader has received.
    /// - Throws: `stream.expired` if the offset does not belong to the stream, or a `DecodingError`.
    public func read<Value>(
        _ stream: DurableStream<Value>, after offset: StreamOffset? = nil
    ) throws -> StreamContents<Value> {
        try streams.read(stream, after: offset, applying: effects.streams, at: now)
    }

    /// Returns the offset of a stream's last event, including this turn's changes, or `nil` if the stream
    /// does not exist.
    public func offset<Value>(of stream: DurableStream<Value>) throws -> StreamOffset? {
        var registry = streams.snapshot().registry
        try registry.apply(effects.streams, at: now.rawValue)
        return registry.streams[stream.name]?.header.last
    }
}

extension ActorView {
    /// Returns the events of a stream, from its beginning or after an offset.
    /// - Throws: `stream.expired` if the offset does not belong to the stream, or a `DecodingError`.
    public func read<Value>(
        _ stream: DurableStream<Value>, after offset: StreamOffset? = nil
    ) throws -> StreamContents<Value> {
        try streams.read(stream, after: offset, at: now)
    }

    /// Returns the offset of a stream's last event, or `nil` if the stream does not exist.
    public func offset<Value>(of stream: DurableStream<Value>) -> StreamOffset? {
        streams.snapshot().registry.streams[stream.name]?.header.last
    }
}

extension StepAttempt {
    /// Appends a value to a stream, marked with this attempt, and restarts the step's timeout.
    ///
    /// The call does not wait for the value to commit, unless storage has fallen behind. Readers receive the
    /// value after its commit, and are notified if the attempt is abandoned.
    /// - Throws: `CancellationError` if the attempt no longer runs, or ``Unretryable`` if the stream was
    ///   finished, or the value cannot be encoded or exceeds 256 KiB.
    public func emit<Value>(_ value: Value, to stream: DurableStream<Value>) async throws {
        guard let control else {
            throw Unretryable("cannot write to stream \"\(stream.name)\" outside of a step")
        }
        let json: [UInt8]
        do {
            json = try PayloadCoding.encode(value)
        } catch {
            throw Unretryable("the value for stream \"\(stream.name)\" cannot be stored: \(error)")
        }
        try await control.emit(json, to: stream.settings, attempt: number)
    }
}

extension ActionContext {
    /// Follows one of this actor's streams until its final event.
    /// - Parameters:
    ///   - stream: The stream.
    ///   - position: Where to start.
    ///   - waits: Whether to wait for a stream that does not exist yet, instead of throwing
    ///     `stream.not_found`.
    public func events<Value>(
        of stream: DurableStream<Value>, from position: StreamPosition = .beginning, waits: Bool = true
    ) -> StreamEvents<Value> {
        let request = StreamRequest(name: stream.name, position: position, waits: waits)
        return StreamEvents { [driver] in driver.readStream(request) }
    }
}
