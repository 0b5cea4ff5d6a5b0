import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Calls the hooks that report a failure or a cancellation. The caller records the returned turn together
/// with that event.
struct RunHooks {
    private struct DestructionDuringRestart: Error, CustomStringConvertible {
        let description: String = "it cannot destroy the actor, because its run has been restarted"
    }

    static let failureHook: String = "onFailure"

    /// The name of the command in a `CommandRecord`.
    private static let cancelCommand: String = "cancel"

    private var mayDestroyActor: Bool = true
    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var outbox: OutboxGate { OutboxGate(host, shared) }

    func onFailure(of subject: RunFailure.Subject, _ failure: FailureRecord) -> RecordableTurn {
        let failure = RunFailure(subject, type: failure.type, message: failure.message, value: failure.value)
        return perform(Self.failureHook) { try host.instance.handleFailure(failure, now: $0) }
    }

    /// Returns nil if the kind has no such hook and no sub-agents, or if it has already run for this
    /// cancellation.
    func onCancel() -> RecordableTurn? {
        guard host.kind.handlesCancellation || host.mayHaveSubAgents else { return nil }
        guard !shared.core.record.isReopenedAfterCancellation else { return nil }
        let command = shared.core.record.recentCommands.last { $0.command == Self.cancelCommand }
        let interrupted = InterruptedSteps(in: shared.core.history.entries)
        let cancellation = RunCancellation(
            requestedBy: command?.requester ?? "", isRolledBack: shared.core.record.failure != nil,
            interruptedSteps: interrupted.entries.map { "\($0.path)" })
        return perform("onCancel") { try host.instance.handleCancellation(cancellation, now: $0) }
    }

    /// Calls the hook for the cause of a rollback during which this run was restarted.
    func beforeRestart(after cause: FailureRecord) -> RecordableTurn {
        if cause.isPostponedCommand { return RecordableTurn() }
        // The parent or operator has already received the confirmation of the new run.
        var hooks = self
        hooks.mayDestroyActor = false
        guard cause.isCancellation else { return hooks.onFailure(of: .run, cause) }
        return hooks.onCancel() ?? RecordableTurn()
    }

    /// Runs a hook as a turn. A hook that fails returns an empty turn, so that the caller's record is written
    /// without its effects.
    private func perform(_ name: String, hook: (_ now: Timestamp) throws -> TurnEffects) -> RecordableTurn {
        // If the hook needs a newer format version, discard this activation so that the hook runs again after
        // the upgrade.
        let failed = { (error: any Error) in
            if let error = error as? ActorError, error.awaitedVersion != nil {
                host.report(.hookAwaitsUpgrade(error))
            }
        }
        let now = host.now
        let turn = host.turns.performHook(name, in: recorder.traces.trace(at: .root), failed: failed) {
            let effects: TurnEffects = try hook(now)
            if effects.destroysActor, !mayDestroyActor { throw DestructionDuringRestart() }
            return effects
        }
        guard let turn else { return RecordableTurn() }
        if !turn.posts.isEmpty { outbox.markHookMessages() }
        return turn
    }
}
