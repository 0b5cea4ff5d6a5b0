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
        self.init(key: key, state: Self.withSQLDates(state), status: status)
    }

    package init(_ actor: StoredActor, parking: Parking?) throws {
        self.init(actor.address, state: actor.state ?? [], run: try actor.runRecord(), parking: parking)
    }

    /// Replaces the dates that `DateMarker` marks with the text that a database column stores. Unlike the
    /// text of an HTTP response, it sorts chronologically and compares with the result of `datetime()`.
    static func withSQLDates(_ json: [UInt8]) -> [UInt8] {
        var converted: [UInt8] = []
        converted.reserveCapacity(json.count)
        var rest: ArraySlice<UInt8> = json[...]
        var isInString: Bool = false
        while let byte = rest.first {
            var token: ArraySlice<UInt8> = rest.prefix(1)
            if byte == UInt8(ascii: "\"") {
                isInString.toggle()
            } else if byte == UInt8(ascii: "\\") {
                token = rest.prefix(2)
            } else if !isInString, JSONNumber.allows(byte) {
                token = rest.prefix(while: JSONNumber.allows)
            }
            if let date = sqlDate(of: token) {
                converted += "\"\(date)\"".utf8
            } else {
                converted += token
            }
            rest = rest.dropFirst(token.count)
        }
        return converted
    }

    /// Returns nil unless the token is a marked date that a column can store.
    private static func sqlDate(of token: ArraySlice<UInt8>) -> String? {
        guard token.contains(UInt8(ascii: "E")) else { return nil }
        guard let seconds = DateMarker.numbers(in: Array(token)).dates.first else { return nil }
        let bound: SQL = "\(Date(timeIntervalSinceReferenceDate: seconds))"
        guard case .text(let text)? = bound.parameters.first else { return nil }
        return text
    }
}
