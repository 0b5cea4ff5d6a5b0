import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Foundation

extension ActorRow {
    /// Describes an actor with the run status that its description has.
    /// - Parameter parking: The reason that the actor is parked, used if its run record contains none.
    package init(_ address: ActorAddress, state: [UInt8], run: RunRecord?, parking: Parking?) {
        let status: String? = run.map { ($0.parking ?? parking)?.statusName ?? $0.status.name }
        let key: String = Payload(encoding: address.key.parts).text
        self.init(key: key, state: DateMarker.asText(state, formatter: Self.sqlDate), status: status)
    }

    package init(_ actor: StoredActor, parking: Parking?) throws {
        self.init(actor.address, state: actor.state ?? [], run: try actor.runRecord(), parking: parking)
    }

    /// Returns the text that a database column stores for a date, or nil if it cannot store that date. Unlike
    /// the text of an HTTP response, it sorts chronologically and compares with the result of `datetime()`.
    private static func sqlDate(secondsSince2001 seconds: Double) -> String? {
        let bound: SQL = "\(Date(timeIntervalSinceReferenceDate: seconds))"
        guard case .text(let text)? = bound.parameters.first else { return nil }
        return text
    }
}
