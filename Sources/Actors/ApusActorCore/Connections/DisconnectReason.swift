import ApusBase
import ApusProtocol

/// The reason that a connection ended.
public enum DisconnectReason: Hashable, Sendable {
    /// The client closed the connection.
    case left
    /// The client was unreachable for the whole grace period, or a deploy made the connection's state
    /// unreadable.
    case timedOut
    /// The same client opened another connection to the actor.
    case replaced
    /// A turn closed the connection, with this message for the client.
    case closedByActor(String)
    /// The actor was destroyed.
    case actorDestroyed

    /// The name in `metadata.reason` of the error `connection.closed`.
    public var name: String {
        switch self {
        case .left: "left"
        case .timedOut: "timed_out"
        case .replaced: "replaced"
        case .closedByActor: "closed_by_actor"
        case .actorDestroyed: "actor_destroyed"
        }
    }

    /// The error that ends the client's stream.
    package var error: ActorError {
        let message =
            switch self {
            case .left: "the client closed the connection"
            case .timedOut:
                "the connection is not open; its grace period has ended, or the claims have changed"
            case .replaced: "the client opened another connection to this actor, or signed in as another user"
            case .closedByActor(let message): message
            case .actorDestroyed: "the connection was closed because the actor was destroyed"
            }
        return ActorError(.connectionClosed, message, metadata: ["reason": name])
    }

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .left: writer.byte(1)
        case .timedOut: writer.byte(2)
        case .replaced: writer.byte(3)
        case .closedByActor(let message):
            writer.byte(4)
            writer.string(message)
        case .actorDestroyed: writer.byte(5)
        }
    }

    init(from reader: inout ByteReader) throws(WireError) {
        switch try reader.byte() {
        case 1: self = .left
        case 2: self = .timedOut
        case 3: self = .replaced
        case 4: self = .closedByActor(try reader.string())
        case 5: self = .actorDestroyed
        case let tag: throw .unknown(what: "disconnect reason", value: UInt64(tag))
        }
    }
}
