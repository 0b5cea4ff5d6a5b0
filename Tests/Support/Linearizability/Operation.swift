/// One operation of a history: a client's request to an actor, its timing and its outcome.
///
/// All times must come from one monotonic clock, in any unit. Omit operations that are known to have had no
/// effect.
package struct Operation<Model: SequentialModel> {
    package enum Outcome {
        case returned(Model.Output, at: UInt64)
        /// The client received no response. The operation may take effect at any time after its call, or
        /// never.
        case unknown
    }

    package let actor: String
    package let client: Int
    package let input: Model.Input
    package let callTime: UInt64
    package let outcome: Outcome

    package init(actor: String, client: Int, _ input: Model.Input, call: UInt64, _ outcome: Outcome) {
        if case .returned(_, let time) = outcome {
            precondition(call <= time, "an operation of client \(client) returned before it was called")
        }
        self.actor = actor
        self.client = client
        self.input = input
        self.callTime = call
        self.outcome = outcome
    }

    /// The return time, or `.max` if the outcome is unknown.
    var end: UInt64 {
        if case .returned(_, let time) = outcome { time } else { .max }
    }

    var output: Model.Output? {
        if case .returned(let output, _) = outcome { output } else { nil }
    }
}

extension Operation: Sendable where Model.Input: Sendable, Model.Output: Sendable {}
extension Operation.Outcome: Sendable where Model.Output: Sendable {}

extension Operation: CustomStringConvertible {
    package var description: String {
        let observed = output.map { "\($0)" } ?? "unknown"
        let end = self.end == .max ? "..." : "\(self.end)"
        return "client \(client): \(input) -> \(observed) [\(callTime), \(end)]"
    }
}
