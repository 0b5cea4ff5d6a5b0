import ApusWorkflowCore

/// The ways in which a parent ends its child run. Each is delivered as a `cancel` command, and closes the
/// child.
enum ChildEnding {
    /// Cancels the child unless it has ended, because the parent has ended.
    case cancel
    /// Rolls the child back even if it has completed, because the parent compensates its `start`.
    case rollBack
    /// Changes nothing but the closure of a child that has failed or was cancelled.
    case close

    /// Returns nil for a request that starts the child.
    init?(_ request: ChildCall.Request) {
        switch request {
        case .start, .startReversible, .startAfterReversibleWork: return nil
        case .cancel: self = .cancel
        case .rollBack: self = .rollBack
        case .close: self = .close
        }
    }
}
