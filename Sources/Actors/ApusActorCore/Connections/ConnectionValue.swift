import ApusBase
import ApusProtocol

/// Encodes the values of a connection's streamed reply. docs/reference/protocol.md describes them.
package enum ConnectionValue {
    /// Notifies the client that it missed events that are no longer in the replay log.
    static let gap = Payload(#"{"type":"gap"}"#)
    /// An empty value that only advances the client's resume position.
    static let checkpoint = Payload(#"{"type":"checkpoint"}"#)

    static func connected(_ record: ConnectionRecord) -> Payload {
        .object(["type": "connected", "id": record.id.description, "user": record.user])
    }

    static func event(_ name: String, _ payload: [UInt8]) -> Payload {
        .object(["type": "event", "name": name, "payload": JSONValue.encoded(payload)])
    }

    /// Encodes a signal. `sender` is nil if the signal comes from the actor itself.
    package static func signal(
        _ name: String, _ payload: [UInt8], from sender: ConnectionRecord?
    )
        throws(ActorError) -> Payload
    {
        try ActorError.checkSize(
            payload.count, "the signal \"\(name)\"", limit: ConnectionLimits.signalBytesMax)
        let signal: JSONMembers = ["type": "signal", "name": name, "payload": JSONValue.encoded(payload)]
        return .object(signal + ["id": sender?.id.description, "user": sender?.user])
    }

    /// Encodes a presence update. An entry with a nil value means that the user has left.
    static func presence(
        _ users: ArraySlice<(user: String, value: [UInt8]?)>, isReset: Bool, hasMore: Bool
    )
        -> Payload
    {
        let present = JSONMembers(pairs: users.map { ($0.user, $0.value.map(JSONValue.encoded)) })
        let left = users.filter { $0.value == nil }.map(\.user)
        return .object([
            "type": "presence", "reset": isReset.nilIfFalse, "users": present, "left": left,
            "more": hasMore.nilIfFalse,
        ])
    }
}
