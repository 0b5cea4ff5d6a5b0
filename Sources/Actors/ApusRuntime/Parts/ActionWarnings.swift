import ApusActorCore
import ApusBase
import ApusProtocol

/// Warns of the forms of an asynchronous action in which a retry can repeat or skip work (A11).
struct ActionWarnings {
    /// A shared name is no remedy: a retry would take the other branch's turn for its own.
    static let adviceForAlternativeTurns: String =
        "if only one of several turns may commit, use one turn that chooses the change and returns its choice"

    private let action: RunningAction
    private let host: any PartHost

    init(_ action: RunningAction, _ host: any PartHost) {
        self.action = action
        self.host = host
    }

    private func warnOnce(about topic: String, _ message: @autoclosure () -> String) {
        host.warnOnce(about: "\(topic) of \(action.subject)", message())
    }

    func childTaskBeganUnnamedTurn() {
        warnOnce(
            about: "turn in a child task",
            """
            \(action.subject) has an unnamed turn in a child task; if a retry reaches its turns in another \
            order, it repeats one and skips another; name the turn, as in `context.turn(item.id)`
            """)
    }

    /// Called when a retry skips an unnamed turn that was read from storage. The record does not show which
    /// code has committed it.
    func retryMatchedStoredUnnamedTurn() {
        guard !host.settings.isFirstProgram else { return }
        warnOnce(
            about: "stored unnamed turn",
            """
            a retry of \(action.subject) has matched an unnamed turn by its order; if a deploy has added, \
            removed or moved an earlier turn since the first attempt, the retry repeats or skips a turn; \
            name every turn that you add
            """)
    }

    /// Called for each retry that has succeeded, because an operator may need to correct that actor.
    func retrySucceeded(bypassing turns: [ActionTurn.Name]) {
        guard let first = turns.first else { return }
        let name: String =
            switch first {
            case .given(let name): "\"\(name)\""
            case .ordinal(let position): "number \(position)"
            }
        let others: String = turns.count > 1 ? " and \(turns.count - 1) more" : ""
        host.warn(
            """
            a retry of \(action.subject) did not reach the committed turn \(name)\(others), whose changes \
            stay in effect; \(Self.adviceForAlternativeTurns)
            """)
    }

    /// Called when a streaming action that has used a turn or its idempotency key yields a position.
    func streamWithEffectsBecameResumable() {
        warnOnce(
            about: "resumption",
            """
            if a client resumes \(action.subject), its turns execute again and `context.idempotencyKey` \
            changes; derive the keys from the input, and let each turn check whether its work is done
            """)
    }

    /// Called for each stored call that fails with a node's error, because an operator may need to correct
    /// the action's effects. The call is still retried if the epoch ends before its response is committed.
    func nodeErrorFailedCall(from sender: ActorAddress, with error: ActorError) {
        host.warn(
            """
            a node error has ended \(action.subject), which \(sender) has called: \(error.message); if the \
            caller has received that error, check the action's effects; to outlast a node's failure, move \
            the work into a run, and replace `context.call` with `workflow.call`
            """)
    }

    /// Called when one of the action's own turns destroys the actor, which ends the action.
    func turnDestroyedActor() {
        warnOnce(
            about: "destruction",
            """
            \(action.subject) has destroyed its actor, so its caller receives `actor.destroyed` instead of \
            the result, and may reverse or repeat work that has succeeded; let the caller destroy the actor \
            afterward, with a synchronous action
            """)
    }

    /// Called when a call that can change its target was interrupted.
    func callHasUnknownOutcome(_ name: String, of target: ActorAddress) {
        warnOnce(
            about: "interrupted call",
            """
            a failover or a stop has interrupted the call of \(action.subject) to \(name) of \(target), \
            which may have taken effect; a retry, which can be automatic, executes that call again; use \
            `turn.call` or `workflow.call` for a call that must take effect once
            """)
    }
}
