import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Calls the hooks that report a failure or a cancellation. The caller records the returned turn together
/// with that event.
struct RunHooks {
    private struct DestructionDuringRestart: Error, CustomStringConvertible {
        let description: String = "it cannot destroy the actor, because its parent has started it again"
    }

    /// The name of the command in a `CommandRecord`.
    private static let cancelCommand: String = "cancel"

    let run: RunContext
    var mayDestroyActor: Bool = true
    private var host: any RunHost { run.host }

    func onFailure(of subject: RunFailure.Subject, _ failure: FailureRecord) -> RecordableTurn {
        let failure = RunFailure(subject, type: failure.type, message: failure.message)
        return perform("onFailure") { try host.instance.handleFailure(failure, now: run.now) }
    }

    /// Returns nil if the kind has no such hook.
    func onCancel() -> RecordableTurn? {
        guard host.kind.handlesCancellation else { return nil }
        let command = run.state.core.record.recentCommands.last { $0.command == Self.cancelCommand }
        let interrupted = InterruptedSteps(in: run.state.core.history.entries)
        let cancellation = RunCancellation(
            requestedBy: command?.requester ?? "", isRolledBack: run.state.core.record.failure != nil,
            interruptedSteps: interrupted.entries.map { "\($0.path)" })
        return perform("onCancel") { try host.instance.handleCancellation(cancellation, now: run.now) }
    }

    /// Calls the hook for the cause of a rollback during which the parent has restarted this run.
    func beforeRestart(after cause: FailureRecord) -> RecordableTurn {
        if cause.isPostponedCommand { return RecordableTurn() }
        // The parent has already received the confirmation of the new run.
        let hooks = RunHooks(run: run, mayDestroyActor: false)
        guard cause.isCancellation else { return hooks.onFailure(of: .run, cause) }
        return hooks.onCancel() ?? RecordableTurn()
    }

    /// Runs a hook as a turn. A hook that fails returns an empty turn, so that the caller's record is written
    /// without its effects.
    private func perform(_ name: String, hook: () throws -> TurnEffects) -> RecordableTurn {
        // If the hook needs a newer format version, discard this activation so that the hook runs again after
        // the upgrade.
        let failed = { (error: any Error) in
            if let error = error as? ActorError, error.awaitedVersion != nil {
                host.report(.hookAwaitsUpgrade(error))
            }
        }
        let turn = host.turns.performHook(name, in: run.traces.trace(at: .root), failed: failed) {
            let effects: TurnEffects = try hook()
            if effects.destroysActor, !mayDestroyActor { throw DestructionDuringRestart() }
            return effects
        }
        guard let turn else { return RecordableTurn() }
        if !turn.posts.isEmpty { run.outbox.markHookMessages() }
        return turn
    }
}
