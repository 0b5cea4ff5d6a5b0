import ApusBase
import ApusProtocol

extension ActorRequest.Operation {
    /// Returns the request of an operator who confirms the plan that a node has refused, and redelivers its
    /// messages. Returns nil for any other error.
    func confirmed(after error: ActorError) -> ActorRequest.Operation? {
        guard let needs = Acceptance(neededAfter: error) else { return nil }
        switch self {
        case .steer(let steering): return .steer(steering.accepting(needs, messages: .redeliverMessages))
        case .destroy: return .delete(CommandCondition(options: needs.options))
        case .delete(var condition):
            condition.options.formUnion(needs.options)
            return .delete(condition)
        default: return nil
        }
    }
}
