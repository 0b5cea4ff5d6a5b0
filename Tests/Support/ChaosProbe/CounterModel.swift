import Linearizability

/// The sequential specification of a counter, for the linearizability checker.
enum CounterModel: SequentialModel {
    enum Call: Hashable, Sendable {
        case add(Int)
        case read
    }

    static let initial = 0

    static func apply(_ input: Call, to state: inout Int) -> Int {
        if case .add(let delta) = input { state += delta }
        return state
    }

    /// Checks whether some total order of the calls explains every response, with each call taking effect
    /// between its start and its end.
    static func checkLinearizability(_ calls: [ProbeCall]) -> Verdict {
        let operations = calls.compactMap { call -> Operation<CounterModel>? in
            let input = call.delta.map { Call.add($0) } ?? .read
            let outcome: Operation<CounterModel>.Outcome
            if let total = call.total {
                outcome = .returned(total, at: UInt64(max(call.began, call.ended)))
            } else if call.delta == nil {
                // Omit a read that got no response, because it neither changes nor reveals the state.
                return nil
            } else {
                outcome = .unknown
            }
            return Operation(
                actor: "\(call.round)/\(call.actor)", client: call.client, input, call: UInt64(call.began),
                outcome)
        }
        return LinearizabilityChecker.check(operations, stepsMax: 100 * max(10_000, operations.count))
    }
}
