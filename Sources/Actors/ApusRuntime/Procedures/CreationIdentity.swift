import ApusActorCore
import ApusBase
import ApusProtocol

/// Identifies an actor's creation in its idempotency keys (W11).
///
/// The actor's ID cannot serve that purpose. It is a log position, so after a restore a repeated creation can
/// get another ID, and a new creation can get the ID of a lost one.
enum CreationIdentity {
    /// A call, request or message of another actor, whose hash is unique.
    case work([UInt8])
    /// A client's request with an idempotency key.
    case request(RequestIdentityID)
    /// Any request to a sub-agent, because the caller's prompt and its poll race to create it.
    case delegation
    /// A creation that counts as new. A restored data directory has another store ID.
    case unique(StoreID, LogPosition)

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
        case .unique(let store, let position):
            writer.byte(4)
            writer.fixed(store.high)
            writer.fixed(store.low)
            writer.varint(position.rawValue)
        }
        return XXH64.hash(writer.bytes)
    }
}
