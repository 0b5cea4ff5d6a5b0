import Apus
import ApusActorData
import ApusProtocol
import ApusStorage

extension ActorRow {
    /// Describes an actor in memory. Call it outside a turn.
    init(_ actor: LiveActor) {
        // Record pending progress first, so that a crash cannot revert a status that a client has seen.
        actor.recordProgress()
        if actor.lifecycle.isActive, !actor.isParked { actor.run.updateStatus() }
        self.init(
            actor.address, state: actor.instance.encodedState, run: actor.run.record, parking: actor.parking)
    }

    init(_ described: DescribedActor) throws {
        switch described {
        case .live(let actor): self.init(actor)
        case .stored(let actor, let partition):
            try self.init(actor, parking: partition.actors.statusOverride(of: actor.id))
        }
    }

    /// Describes an actor for an operator's request, or returns nil unless its SQL names the table.
    init?(_ actor: LiveActor, for request: DatabaseRequest) {
        guard request.command == .query, let sql = request.document["sql"]?.string, Self.isNamed(in: sql)
        else { return nil }
        self.init(actor)
    }
}
