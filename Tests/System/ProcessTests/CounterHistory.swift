import Linearizability

/// The sequential model of a counter for the linearizability checker, which searches for a call order that
/// respects real time and explains every response.
enum CounterHistory: SequentialModel {
    enum Call: Hashable, Sendable {
        case add(Int)
        case read
    }

    static let initial = 0

    static func apply(_ input: Call, to state: inout Int) -> Int {
        if case .add(let delta) = input { state += delta }
        return state
    }

    /// Returns a description of the violation, or `nil` if the replies are linearizable.
    static func contradiction(in replies: [Evidence.CounterReply]) -> String? {
        let operations = replies.enumerated().map { index, reply in
            Operation<CounterHistory>(
                actor: reply.counter, client: index, reply.delta.map { .add($0) } ?? .read,
                call: UInt64(reply.startTime), .returned(reply.total, at: UInt64(reply.endTime)))
        }
        let verdict = LinearizabilityChecker.check(operations)
        if verdict.isLinearizable { return nil }
        return verdict.explanation.map { "\($0)" } ?? "undecided within the step budget"
    }
}
