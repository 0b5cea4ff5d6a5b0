import Apus
import ApusBase
import ApusProtocol

/// Keeps a restore or an import from reviving the work that a library stores in the actor's database, such as
/// a chat's tool calls (D330).
struct DatabaseReplacement: ActorProcedure {
    let actor: LiveActor
    private let now: Timestamp

    /// Returns nil if no library stores work in the databases of this kind.
    init?(of actor: LiveActor) {
        guard actor.kind.queues.values.contains(where: { $0 is any CleanupHook }) else { return nil }
        self.actor = actor
        now = actor.now
    }

    /// A new instance, because a parked actor has none, and its state may be unreadable.
    private func makeHooks() -> (any ReplacementHooks)? {
        actor.activation.makeInstance() as? any ReplacementHooks
    }

    /// Throws if the run would continue its current work with the new database.
    func requireIdle() throws {
        // Until its release, a restored database describes the work of the copy.
        guard !actor.hasRunEnded, run.record.parking?.isOfRestore != true else { return }
        _ = try actor.turns.perform(.hook("a database request")) { (try makeHooks()?.requireIdle(), nil) }
    }

    /// Fails the unfinished work of a restored actor, and records that turn.
    func failRestoredWork() throws {
        let hasRunEnded: Bool = actor.hasRunEnded
        let (_, turn) = try actor.turns.perform(.hook("a restore"), mayExceedOutboxLimit: true) {
            var effects: TurnEffects? = try makeHooks()?.failUnfinishedWork(now: now)
            if hasRunEnded { effects?.messages = [] }
            return ((), effects)
        }
        actor.record(turn) {}
    }

    /// Fails the unfinished work in the open transaction of an import. The run, its streams and its schedules
    /// know nothing of that work, so the only other effect is the report of attention.
    func failImportedWork() throws -> TurnEffects {
        var effects = TurnEffects()
        effects.attention = try makeHooks()?.failUnfinishedWork(now: now).attention
        return effects
    }
}
