import ApusBase

/// The reason why an actor is parked. A parked actor runs no code until an operator releases it.
package struct Parking: Hashable, Sendable {
    package enum Cause: UInt8, Sendable, CaseIterable {
        /// The actor's code trapped or blocked a thread too often.
        case quarantined = 1
        /// An operator parked the actor.
        case byHand
    }

    package var cause: Cause
    /// A human-readable description of the fault, or of who parked the actor.
    package var reason: String
    /// When the actor was parked, in microseconds since 1970.
    package var parkedAt: UInt64
    /// Whether this represents an undeliverable schedule or message rather than a parked actor. Such values
    /// are never stored.
    package private(set) var isStall: Bool = false

    package var statusName: String { isStall ? "stalled" : cause == .quarantined ? "quarantined" : "parked" }

    package init(undeliverableWork reason: String, since: UInt64) {
        self.init(cause: .byHand, reason: reason, since: since)
        isStall = true
    }

    package init(cause: Cause, reason: String, since: UInt64) {
        self.cause = cause
        self.reason = reason
        self.parkedAt = since
    }

    func write(to writer: inout ByteWriter) {
        writer.byte(cause.rawValue)
        writer.string(reason)
        writer.varint(parkedAt)
    }

    static func read(_ reader: inout ByteReader) throws(WireError) -> Parking {
        let cause: Cause = try reader.tag("parking cause")
        return Parking(cause: cause, reason: try reader.string(), since: try reader.varint())
    }
}

/// One occasion on which an actor's code trapped or blocked a thread.
package struct Strike: Hashable, Sendable {
    /// The maximum number of strikes in a run record.
    package static let countMax = 16

    /// When the fault occurred, in microseconds since 1970.
    package var time: UInt64
    /// A human-readable description of the fault.
    package var reason: String

    package init(time: UInt64, reason: String) {
        self.time = time
        self.reason = reason
    }

    func write(to writer: inout ByteWriter) {
        writer.varint(time)
        writer.string(reason)
    }

    static func read(_ reader: inout ByteReader) throws(WireError) -> Strike {
        Strike(time: try reader.varint(), reason: try reader.string())
    }
}
