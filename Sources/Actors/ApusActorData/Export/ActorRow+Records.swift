import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

extension ActorRow {
    /// Describes an actor with the run status that its description has.
    /// - Parameter parking: The reason that the actor is parked, used if its run record contains none.
    package init(_ address: ActorAddress, state: [UInt8], run: RunRecord?, parking: Parking?) {
        let status: String? = run.map { ($0.parking ?? parking)?.statusName ?? $0.status.name }
        self.init(key: Payload(encoding: address.key.parts).text, state: state, status: status)
    }

    package init(_ actor: StoredActor, parking: Parking?) throws {
        self.init(actor.address, state: actor.state ?? [], run: try actor.runRecord(), parking: parking)
    }
}
