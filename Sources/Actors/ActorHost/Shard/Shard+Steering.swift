import ClientProtocol
import Identifiers
import PartitionStore
import WorkflowCore

/// What people do to an actor from outside. It takes the way of a request, so that it is performed where the
/// actor lives, once, and is there after a change of owner.
extension Shard {
    func steer(_ request: ShardRequest, _ steering: Steering) throws {
        let address = request.request.target
        // In memory, or about to leave it, which `handle` waits for.
        if let actor = live[address] { return actor.steer(steering, request) }
        guard let log = partitions[request.partition] else { throw ActorError.notOwner }
        let kind = try kind(address)
        let found = try store.actor(at: address, in: request.partition)
        guard let stored = found, !stored.isTombstone else {
            let tombstone = try found.map { try Tombstone($0, in: request.partition, store: store) }
            if let known = tombstone?.answer(to: request.request) { return request.reply(known) }
            guard case .restore(let piece, let source) = steering.command,
                try ActorImage(piece: piece, in: log).head != nil
            else { throw ActorError.notFound(address) }
            let actor = LiveActor(creating: address, kind: kind, input: nil, shard: self, in: log)
            actor.createEmpty(replacing: tombstone, for: source)
            add(created: actor, replacing: tombstone)
            return actor.steer(steering, request)
        }
        // It is steered without its code, and woken afterwards if it is to run.
        let hold = LiveActor.parking(by: steering, at: now(in: log.id))
        try activate(stored, in: log, holding: hold).steer(steering, request)
    }
}
