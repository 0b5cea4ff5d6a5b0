/// A snapshot of the events in a durable stream.
///
/// A step that is retried can emit values more than once. Use `values` to omit those of abandoned attempts:
///
/// ```swift
/// let contents = StreamContents<String>(events: receivedEvents)
/// let text = contents.values.joined()
/// ```
public struct StreamContents<Value: Sendable>: Sendable {
    /// The values that one attempt of a step emitted.
    public struct Attempt: Sendable {
        /// The status of an attempt.
        public enum Outcome: Hashable, Sendable {
            case running
            case completed
            case abandoned(StreamAbandonment)
        }

        /// The attempt's ID, which matches the `attempt` value in `StreamEvent.Kind`.
        public var id: Int
        /// The path that identifies the step within its workflow run.
        public var step: String
        /// The number of the attempt within its step, starting at 1.
        public var number: Int
        /// The values that the attempt wrote, in order.
        public var values: [Value] = []
        /// Whether the attempt is running, completed or abandoned.
        public var outcome = Outcome.running
    }

    /// The stream's events, in order.
    public var events: [StreamEvent<Value>]
    /// Whether some of the requested events are missing because the stream no longer retains them.
    public var isTruncated: Bool

    /// Creates contents from events that you collected from a reader.
    ///
    /// - Parameters:
    ///   - events: The events, in stream order.
    ///   - isTruncated: Whether earlier events are missing.
    public init(events: [StreamEvent<Value>] = [], isTruncated: Bool = false) {
        self.events = events
        self.isTruncated = isTruncated
    }

    /// All values in order, except the values of abandoned attempts.
    public var values: [Value] {
        var abandoned: Set<Int> = []
        for case .abandoned(let attempt, _) in events.lazy.map(\.kind) { abandoned.insert(attempt) }
        return events.compactMap { event in
            guard case .value(let value, let attempt) = event.kind else { return nil }
            return attempt.map(abandoned.contains) == true ? nil : value
        }
    }

    /// The attempts that started within these events, oldest first, including abandoned attempts.
    public var attempts: [Attempt] {
        var attempts: [Attempt] = []
        var indices: [Int: Int] = [:]
        for event in events {
            switch event.kind {
            case .started(let id, let step, let number):
                indices[id] = attempts.count
                attempts.append(Attempt(id: id, step: step, number: number))
            case .value(let value, let id?):
                if let index = indices[id] { attempts[index].values.append(value) }
            case .completed(let id): if let index = indices[id] { attempts[index].outcome = .completed }
            case .abandoned(let id, let reason):
                if let index = indices[id] { attempts[index].outcome = .abandoned(reason) }
            case .value, .end: break
            }
        }
        return attempts
    }

    /// The outcome of the stream, or `nil` if it is still open.
    public var end: StreamEnd? {
        guard case .end(let end)? = events.last?.kind else { return nil }
        return end
    }
}
