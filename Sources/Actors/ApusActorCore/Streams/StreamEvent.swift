/// One event of a durable stream: a value, the start or end of a step's attempt, or the end of the stream.
///
/// Save the `offset` of the last event that you processed, and resume with `StreamPosition.after(_:)`.
public struct StreamEvent<Value: Sendable>: Sendable {
    /// The content of an event. `attempt` identifies an attempt of a step, and is unique within the stream.
    public enum Kind: Sendable {
        /// An attempt is about to emit its first value. `number` is ``StepAttempt/number``.
        case started(attempt: Int, step: String, number: Int)
        /// A value. `attempt` is `nil` if a turn appended the value.
        case value(Value, attempt: Int?)
        /// The attempt succeeded.
        case completed(attempt: Int)
        /// The attempt did not succeed, or was rewound. Discard its values, except for those that a job
        /// has emitted up to its last checkpoint, as ``StreamContents/values`` does.
        case abandoned(attempt: Int, reason: StreamAbandonment)
        /// The final event.
        case end(StreamEnd)
    }

    /// The event's position in the stream. Pass it to `StreamPosition.after(_:)` to resume after this event.
    public var offset: StreamOffset
    /// The event's type and content.
    public var kind: Kind
    /// If an abandoned attempt keeps the values before its checkpoint, the number of its later values (W116).
    package private(set) var discardedCount: Int?

    /// Creates an event at `offset`.
    public init(offset: StreamOffset, kind: Kind) {
        self.init(offset: offset, kind: kind, discardedCount: nil)
    }

    init(offset: StreamOffset, kind: Kind, discardedCount: Int?) {
        self.offset = offset
        self.kind = kind
        self.discardedCount = discardedCount
    }

    /// The value of the event, or `nil` for the other kinds of events.
    public var value: Value? {
        guard case .value(let value, _) = kind else { return nil }
        return value
    }

    package var isEnd: Bool {
        guard case .end = kind else { return false }
        return true
    }

    /// Returns the same event with a converted value.
    ///
    /// - Parameter transform: Converts the value. It is not called for other kinds of events.
    /// - Throws: The error that `transform` throws.
    public func map<Other>(_ transform: (Value) throws -> Other) rethrows -> StreamEvent<Other> {
        let converted: StreamEvent<Other>.Kind =
            switch kind {
            case .started(let attempt, let step, let number):
                .started(attempt: attempt, step: step, number: number)
            case .value(let value, let attempt): .value(try transform(value), attempt: attempt)
            case .completed(let attempt): .completed(attempt: attempt)
            case .abandoned(let attempt, let reason): .abandoned(attempt: attempt, reason: reason)
            case .end(let end): .end(end)
            }
        return StreamEvent<Other>(offset: offset, kind: converted, discardedCount: discardedCount)
    }
}

extension StreamEvent.Kind: Equatable where Value: Equatable {}
extension StreamEvent: Equatable where Value: Equatable {}

/// An event whose value is JSON.
package typealias StreamEntry = StreamEvent<[UInt8]>

/// The reason why an attempt's values must be discarded.
public enum StreamAbandonment: String, Hashable, Sendable, CaseIterable {
    /// The attempt threw an error or timed out.
    case failed
    /// A crash, a handover or a pause stopped the attempt. The step runs again.
    case interrupted
    /// The run or the branch was cancelled, the attempt lost a race, or the stream ended.
    case cancelled
    /// An operator rewound the run to an earlier step, or a job started again without its checkpoint.
    case rewound
}

/// The outcome of a durable stream.
public enum StreamEnd: Hashable, Sendable {
    /// The actor finished the stream, or its run completed.
    case finished
    /// The actor reported a failure with this message, or its run failed.
    case failed(String)
    /// The actor cancelled the stream, or its run was cancelled, restarted or restored.
    case cancelled
    /// The actor was destroyed.
    case destroyed
}
