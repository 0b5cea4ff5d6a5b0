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

    /// All values in order, except those that an abandoned attempt emitted after its last checkpoint, if any.
    public var values: [Value] {
        var discardedCounts: [Int: Int] = self.discardedCounts
        var values: [Value] = []
        for case .value(let value, let attempt) in events.lazy.reversed().map(\.kind) {
            if let attempt, let count = discardedCounts[attempt], count > 0 {
                discardedCounts[attempt] = count - 1
            } else {
                values.append(value)
            }
        }
        return values.reversed()
    }

    /// The number of latest values that each abandoned attempt loses, or `Int.max` if it loses all.
    private var discardedCounts: [Int: Int] {
        var counts: [Int: Int] = [:]
        for event in events {
            guard case .abandoned(let attempt, _) = event.kind else { continue }
            counts[attempt] = event.discardedCount ?? .max
        }
        return counts
    }

    /// The attempts that have ended, and whose values still count, at least in part.
    var keptAttempts: [Attempt] {
        let discardedCounts: [Int: Int] = self.discardedCounts
        return attempts.filter { $0.outcome != .running && discardedCounts[$0.id] != .max }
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
