import ApusActorCore
import ApusBase
import ApusProtocol

/// A fact about an actor's creation that is the same if the creation is repeated after a restore (W11).
///
/// It replaces the actor's ID in the idempotency keys, because that ID is a log position, which depends on
/// other traffic. Two different creations at one address must never have the same identity.
enum CreationIdentity {
    /// A call, request or message of another actor, whose hash is unique.
    case work([UInt8])
    /// A client's request with an idempotency key.
    case request(RequestIdentityID)
    /// Any request to a sub-agent, because the caller's prompt and its poll race to create it.
    case delegation

    /// Returns nil if a repetition of the creation cannot be distinguished from a new creation.
    init?(by caller: TurnCaller?) {
        switch caller {
        case .request(let request):
            if let work = request.workID {
                self = .work(work)
            } else if let key = request.request.clientKey {
                self = .request(key)
            } else {
                return nil
            }
        case .message(let message, let place, _):
            guard let work = message.workID(at: place) else { return nil }
            self = .work(work)
        default: return nil
        }
    }

    /// Returns the value for `RunLineage.origin`.
    func origin(of address: ActorAddress, at time: Timestamp) -> UInt64 {
        // A key or a sub-agent's address can be reused once the earlier actor's tombstone has expired, which
        // is always in a later period.
        let period: UInt64 = time.rawValue / DeduplicationCore.retentionMicros
        var writer = ByteWriter(capacity: 96)
        writer.address(address)
        switch self {
        case .work(let id):
            writer.byte(1)
            writer.raw(id)
        case .request(let key):
            writer.byte(2)
            writer.varint(period)
            writer.raw(key.encoded)
        case .delegation:
            writer.byte(3)
            writer.varint(period)
        }
        return XXH64.hash(writer.bytes)
    }
}
