import Apus
import ApusActorCore
import ApusProtocol
import Observation

/// The observable values of a durable stream, which stay current across reconnections and failovers.
@MainActor @Observable
public final class LiveStream<Value: Codable & Sendable> {
    /// The stream's values in order, without the values of abandoned attempts.
    public private(set) var values: [Value] = []
    /// The stream's outcome, or `nil` while the stream is open.
    public private(set) var end: StreamEnd?
    /// Whether the oldest values are missing, because the stream or this model has reached its limit.
    public private(set) var isTruncated: Bool = false
    /// The status of the client's connection, or `idle` while `follow` is not running.
    public var connectionStatus: ConnectionStatus { subscription.status }
    /// The error that keeps the model from being current. The next update clears it.
    public var error: (any Error)? { subscription.error }

    private let subscription: LiveSubscription = LiveSubscription()
    private let valuesMax: Int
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
        await subscription.run(on: actor) { [self] _ in
            restart(from: .beginning)
        } receive: { [self] in
            try await read(stream, of: actor)
        }
    }

    private func read<Definition>(
        _ stream: DurableStream<Value>, of actor: ActorReference<Definition>
    ) async throws {
        while true {
            do {
                for try await event in actor.events(of: stream, from: position) { apply(event) }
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
        isTruncated = start == .oldest
    }

    private func apply(_ event: StreamEvent<Value>) {
        subscription.clearError()
        position = .after(event.offset)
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
            values = values.indices.filter { attempts[$0] != attempt }.map { values[$0] }
            attempts.removeAll { $0 == attempt }
        case .end(let outcome): end = outcome
        case .started, .completed: break
        }
    }
}
