import ApusActorCore

/// Identifies a piece of synchronous user code.
enum TurnSite {
    case turn(String)
    case action(String)
    /// An unnamed turn of an asynchronous action.
    case ofAction(String)
    case hook(String)
    /// The commit turn of the named step.
    case commit(String)
    /// Encoding or decoding a user's type.
    case state, value

    var isAction: Bool {
        guard case .action = self else { return false }
        return true
    }

    var description: String {
        switch self {
        case .turn(let name): "the turn \"\(name)\""
        case .action(let name): "the action \"\(name)\""
        case .ofAction(let name): "a turn of the action \"\(name)\""
        case .hook(let name): name
        case .commit(let step): "the commit turn of the step \"\(step)\""
        case .state: "the state decoder"
        case .value: "the coding implementation of a value"
        }
    }
}

/// The request or message that started a turn. It receives an error if the turn traps.
enum TurnCaller {
    case request(ShardRequest)
    /// A message from another actor. The closure acknowledges its batch. The case is indirect, because
    /// every turn copies its caller several times.
    indirect case message(ActorMessage, InboxPosition, @Sendable (BatchResult) -> Void)
}
