import ApusBase

/// The progress of a wait for a condition on the actor's state.
package enum ConditionState: UInt8, Sendable {
    case waiting, met, timedOut

    static func read(_ reader: inout ByteReader) throws(WireError) -> ConditionState {
        let tag = try reader.byte()
        guard let state = ConditionState(rawValue: tag) else {
            throw .unknown(what: "condition state", value: UInt64(tag))
        }
        return state
    }
}
