import Apus
import ApusActorCore
import ApusProtocol
import ApusTransport
import Observation

/// The observable values of a durable stream, which stay current across reconnections and failovers.
@MainActor @Observable
public final class LiveStream<Value: Codable & Sendable> {
    /// The stream's values in order, without those that abandoned attempts lose.
    public private(set) var values: [Value] = []
    /// The stream's outcome, or `nil` while the stream is open.
    public private(set) var end: StreamEnd?
    /// Whether the oldest values are missing, because the stream or this model has reached its limit.
    public private(set) var isTruncated: Bool = false
    /// Whether the model receives the stream's values or has read them to the end, and has skipped none.
    public var isCurrent: Bool {
        let isComplete = end != nil && subscription.status == .idle && subscription.error == nil
        return decodingError == nil && (subscription.isCurrent || isComplete)
    }
    /// The status of the client's connection, or `idle` while `follow` is not running.
    public var connectionStatus: ConnectionStatus { subscription.status }
    /// The error that keeps the model from being current, such as that of a value that it has skipped.
    public var error: (any Error)? { subscription.error ?? decodingError }

    private let subscription: LiveSubscription = LiveSubscription()
    private let valuesMax: Int
    private var decodingError: (any Error)?
    /// The offset of the first event that was read, by which the model recognizes a replaced stream.
    @ObservationIgnored private var firstOffset: StreamOffset?
    /// The attempt that wrote each element of `values`, or nil if a turn wrote it.
    @ObservationIgnored private var attempts: [Int?] = []
    @ObservationIgnored private var position: StreamPosition = .beginning

    /// Creates an empty model that keeps the latest `valuesMax` values.
    public init(valuesMax: Int = 100_000) { self.valuesMax = max(1, valuesMax) }

    /// Reads the stream from its beginning until it ends or the task is cancelled.
    ///
    /// The method also returns if you call it again or close the client, and after a permanent ``error``.
    public func follow<Definition>(_ stream: DurableStream<Value>, of actor: ActorReference<Definition>) async
    {
        await follow(stream, of: actor, untilEnd: true)
    }

    /// Reads the stream from its beginning.
    ///
    /// If `untilEnd` is false, the model checks an ended stream every two seconds until the task is
    /// cancelled. It continues after a recovery of the run, and starts over after a restart or a recreation.
    public func follow<Definition>(
        _ stream: DurableStream<Value>, of actor: ActorReference<Definition>, untilEnd: Bool
    ) async {
        let reset: @MainActor () -> Void = { [self] in restart(from: .beginning) }
        await subscription.run(on: actor, reset: reset, prepare: reset) { [self] in
            while true {
                let isReadable = end == nil ? true : try await reviewEnd(of: stream.name, at: actor)
                if isReadable {
                    try await subscription.observingFlow { try await read(stream.name, of: actor, $0) }
                }
                subscription.markCurrent()
                if untilEnd { return }
                try await Task.sleep(for: .seconds(2))
            }
        }
    }

    /// Starts over if another stream has replaced the ended one. Returns false if there is nothing to read.
    private func reviewEnd<Definition>(
        of name: String, at actor: ActorReference<Definition>
    ) async throws -> Bool {
        var isReplaced = end == .destroyed
        do {
            let request = StreamRequest(name: name, position: .oldest, waits: false)
            var events = try Self.events(request, of: actor, observer: nil).makeAsyncIterator()
            let first = try await events.next().flatMap { try StreamEntry.parse($0.payload.bytes) }
            if first?.offset != firstOffset { isReplaced = true }
        } catch let error as ActorError where error.is(.streamNotFound) {
            if !values.isEmpty { isReplaced = true }
            if !isReplaced { return false }
        } catch let error as ActorError where error.is(.actorNotFound) || error.is(.streamExpired) {
            return false
        }
        if isReplaced { restart(from: .beginning) }
        return true
    }

    private static func events<Definition>(
        _ request: StreamRequest, of actor: ActorReference<Definition>, observer: StreamFlow.Observer?
    ) throws -> ValueStream<StreamedValue> {
        let action = OperationDefinition.readStream.action
        return try actor.connection.stream(actor.address, action, request.document, observer: observer)
    }

    private func read<Definition>(
        _ name: String, of actor: ActorReference<Definition>, _ observer: @escaping StreamFlow.Observer
    ) async throws {
        while true {
            do {
                let request = StreamRequest(name: name, position: position, waits: true)
                for try await event in try Self.events(request, of: actor, observer: observer) {
                    if let entry = try StreamEntry.parse(event.payload.bytes) { receive(entry) }
                }
                return
            } catch let error as ActorError where error.is(.streamExpired) && position != .oldest {
                // A restore invalidates an offset but keeps the beginning. Retention deletes both.
                restart(from: position == .beginning ? .oldest : .beginning)
            }
        }
    }

    private func restart(from start: StreamPosition) {
        position = start
        values = []
        attempts = []
        end = nil
        firstOffset = nil
        decodingError = nil
        isTruncated = start == .oldest
    }

    private func receive(_ entry: StreamEntry) {
        position = .after(entry.offset)
        firstOffset = firstOffset ?? entry.offset
        if end != nil { end = nil }
        do {
            apply(try entry.map { try ReceivedJSON.decode(Value.self, from: $0) })
        } catch {
            // Skip the value, because later ones may match the app's types.
            decodingError = error
        }
    }

    private func apply(_ event: StreamEvent<Value>) {
        switch event.kind {
        case .value(let value, let attempt):
            if values.count == valuesMax {
                values.removeFirst()
                attempts.removeFirst()
                isTruncated = true
            }
            values.append(value)
            attempts.append(attempt)
        case .abandoned(let attempt, _):
            let emitted: [Int] = attempts.indices.filter { attempts[$0] == attempt }
            let discarded = RangeSet(emitted.suffix(max(0, event.discardedCount ?? .max)), within: attempts)
            values.removeSubranges(discarded)
            attempts.removeSubranges(discarded)
        case .end(let outcome): end = outcome
        case .started, .completed: break
        }
    }
}
