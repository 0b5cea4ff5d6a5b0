/// User code that runs on a shard: an actor's turns and run, a step attempt, or an asynchronous action.
///
/// Each conforming object is the task executor of its code, so the shard can attribute every job to an actor,
/// including jobs in task groups and after suspension points.
///
/// ## Trap containment
///
/// A trap in user code costs one thread instead of the process. The stack is never unwound.
///
/// 1. `ShardExecutor` marks its thread as being in user code around each job and in `runContained`. User
///    code accesses the shard's state only through `enterRuntime`, which clears the mark.
/// 2. A trap raises a signal. If the thread is marked, the handler that `apus_traps_install` registers saves
///    the stack addresses, wakes `ShardWatchdog`, and suspends the thread forever. A trap on an unmarked
///    thread crashes the process: it is in the runtime itself, or in user code that has left these executors,
///    such as a detached task.
/// 3. The watchdog transfers ownership of the executor to a spare thread, so the shard's other actors
///    continue. It does the same for code that merely blocks, and abandons that code after
///    `blockingTimeLimit`.
/// 4. After `Trap` has symbolized the stack, the shard calls `didLoseThread`. A step attempt or an
///    asynchronous action fails. For a turn or the run's code, `CodeFaults` fails the turn's caller and
///    reloads the actor from its last record, which discards the partial changes in memory.
/// 5. The trap is stored as a strike in the run record, so it survives restarts and failovers. Three strikes
///    within an hour quarantine the actor until an operator releases it.
///
/// Continuing is safe because Swift's runtime checks stop the code before it corrupts memory. The process
/// still exits, after trying to commit the strike, in three cases: the signal suggests corruption
/// (`Trap.isFatal`), a shard has lost `ShardExecutor.trapsMax` threads, or a lock that a trapped thread still
/// holds causes a deadlock (`SuspectedDeadlock`, `OverdueTasks`). `ExitLedger` attributes the exits that
/// cannot be contained.
@usableFromInline
package protocol UserCode: TaskExecutor {
    /// The actor that owns the code, and that is blamed if the code traps or blocks.
    var blamedActor: any UserCode { get }
    /// Identifies the actor in the `ExitLedger`; 0 if there is no actor.
    var exitMark: ExitMark { get }
    /// Names the code and its actor in log and error messages. It may read the shard's state.
    func describe(isTurn: Bool) -> String
    /// How long one call may block a thread before it is abandoned; nil if another timeout applies.
    func blockingTimeLimit(isTurn: Bool) -> Duration?
    /// Called on the shard after it has moved to a new thread because this code was blocking the old one.
    func didDetach()
    /// Called on the shard as soon as this code traps. `didLoseThread` follows after symbolization.
    func didTrap()
    /// Called on the shard, on its new thread, when this code has trapped or exceeded `blockingTimeLimit`.
    func didLoseThread(_ loss: ThreadLoss, isTurn: Bool)
    /// Called on the shard before the process exits because this actor's code trapped inside a Swift actor.
    func didCauseDeadlock()
}

extension UserCode {
    package var exitMark: ExitMark { 0 }
    package func didDetach() {}
    package func didTrap() {}
    package func didCauseDeadlock() {}
}

/// The reason why a thread in user code was abandoned.
@usableFromInline
package enum ThreadLoss: Sendable {
    case trapped(Trap)
    /// The code blocked the thread for longer than this limit.
    case held(Duration)

    package var isTrap: Bool { if case .trapped = self { true } else { false } }

    /// A phrase for log and error messages.
    package var description: String {
        switch self {
        case .trapped(let trap): "trapped: \(trap.description)"
        case .held(let limit): "blocked a thread for more than \(limit)"
        }
    }
}

/// One entry into user code. The `unsafe` reference avoids reference counting; the caller keeps the object
/// alive until the code returns.
struct UserCodeCall {
    unowned(unsafe) let userCode: any UserCode
    /// Whether the host called the code synchronously, as in a turn, rather than as a job of a task.
    var isTurn = false

    var description: String { userCode.describe(isTurn: isTurn) }

    /// Retains the actor, and the code's executor if that is a different object. The caller releases both.
    func retainOwners() -> (actor: Unmanaged<AnyObject>, other: Unmanaged<AnyObject>?) {
        let actor: AnyObject = userCode.blamedActor
        return (Unmanaged.passRetained(actor), userCode === actor ? nil : Unmanaged.passRetained(userCode))
    }
}
