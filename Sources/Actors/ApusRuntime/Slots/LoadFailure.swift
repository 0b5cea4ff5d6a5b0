import ApusProtocol
import ApusWorkflowCore

/// The reason that the code of this process cannot run an actor. It is not stored, so the actor's next
/// activation tries again.
struct LoadFailure {
    enum Cause: Equatable {
        case unreadableState
        case failedMigration
        case exceedsMemory
        case failedWakeHook(WakeRetry.Backoff)
    }

    let cause: Cause
    /// The status that operators see.
    let parking: Parking

    var isOfWakeHook: Bool {
        guard case .failedWakeHook = cause else { return false }
        return true
    }

    /// The error for the requests that need the actor's code. It omits the details, which may be private.
    var rejection: ActorError {
        switch cause {
        case .unreadableState: .stateUnreadable
        case .failedMigration: .databaseUnreadable
        case .exceedsMemory: .exceedsMemory
        case .failedWakeHook: .wakeHookFailed
        }
    }
}

extension ActorError {
    static let wakeHookFailed: ActorError = ActorError(
        .actorParked, "the actor is parked because `onWake` threw an error; see the node's log for details")
}
