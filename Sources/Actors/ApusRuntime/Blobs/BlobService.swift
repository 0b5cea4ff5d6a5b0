import Apus
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import Logging

/// Performs the blob requests of clients and of an actor's own code. Reads use only the state store.
struct BlobService {
    typealias Completion = (Result<Payload, ActorError>) -> Void
    typealias Reply = @Sendable (Result<Payload, ActorError>) -> Void

    /// The size of the node's unapplied records above which blob writes wait for the state store to catch up.
    /// This bounds memory use.
    private static let backlogBytesMax: Int = 4 << 20

    let partition: OwnedPartition

    private var shard: Shard { partition.shard }

    // MARK: Entry points

    /// Serves a blob read without waking the actor. A write is only validated here, so that an invalid write
    /// does not create the actor.
    /// - Returns: `false` if the caller must pass the request on to the actor.
    func serve(_ use: BlobRequest, _ request: ShardRequest) throws -> Bool {
        let address = request.request.target
        let options = try shard.kind(address).options
        func existingID() throws -> ActorID? {
            try partition.actors[address]?.id
                ?? shard.store.actor(at: address, in: partition.id).flatMap { $0.isTombstone ? nil : $0.id }
        }
        if case .write(let write) = use {
            try write.validate(uploadBytesMax: options.uploadBytesMax)
            if write.offset > 0, try existingID() == nil { throw ActorError.lostUpload }
        }
        guard use.definition.idempotency == .readOnly else { return false }
        guard let id = try existingID() else { throw use.readID.map(ActorError.noBlob) ?? .notFound(address) }
        read(use, of: id, at: address) {
            shard.replyToRead(request, with: $0.map(ActorReply.output), at: .zero)
        }
        return true
    }

    /// Writes or deletes a blob for a client or a webhook. Uploads for a duplicate webhook event are ignored.
    static func perform(_ use: BlobRequest, _ request: ShardRequest, _ actor: LiveActor) {
        if case .write(let write) = use, case .webhook(_, let queue, let key) = write.origin {
            do {
                let isDuplicate = try actor.parts.deduplication.isKnown(messageKey: key, in: queue, actor)
                if isDuplicate { return request.reply(.success(.accepted(0))) }
            } catch { return request.reply(.failure(error)) }
        }
        Self(partition: actor.partition).applyChange(use, actor) { request.reply($0.map(ActorReply.output)) }
    }

    /// Performs a blob request from a step or an action. Requests for the actor's own blobs bypass routing,
    /// so that they work during a handover and cannot recreate a destroyed actor.
    static func perform(
        _ use: BlobRequest, at address: ActorAddress?, for host: any RunHost, _ call: OpenOperation<Payload>
    ) {
        guard host.isAwake else { return call.failAtEpochEnd() }
        host.perform(use, at: address) { call.resume($0.mapError { $0 }) }
    }

    static func perform(
        _ use: BlobRequest, at address: ActorAddress?, for actor: LiveActor, _ done: @escaping Reply
    ) {
        if let address, address != actor.address {
            return actor.shard.sendRequest(ActorRequest(target: address, operation: .blob(use))) { result in
                actor.executor.perform { done(result.map(\.blobOutput)) }
            }
        }
        do throws(ActorError) {
            if case .write(let write) = use {
                // Reject blob writes when disk space is low, because they could exhaust the disk reserve.
                // Other writes from running steps and actions are still allowed.
                if actor.shard.store.isLowOnDisk(actor.partition.id) { throw .lowOnDisk }
                try write.validate(uploadBytesMax: 0)
            }
        } catch { return done(.failure(error)) }
        let service = Self(partition: actor.partition)
        guard use.definition.idempotency == .readOnly else { return service.applyChange(use, actor, done) }
        actor.parts.blobs.readWaits.begin(at: actor.now)
        service.read(use, of: actor.id, at: actor.address) { result in
            actor.parts.blobs.readWaits.end(at: actor.now)
            done(result)
        }
    }

    // MARK: Changes

    private func applyChange(_ use: BlobRequest, _ actor: LiveActor, _ done: @escaping Completion) {
        let part = actor.parts.blobs
        var operations: [TurnOperation] = []
        let result = catchingErrors(at: actor.address) {
            var reply = Payload("{}")
            switch use {
            case .write(let write): (reply, operations) = try part.write(write, actor)
            case .abort(let id), .delete(let id):
                if let record = try part.record(of: id), record.stage != .published || use == .delete(id: id)
                {
                    operations = part.delete(record, actor)
                }
            case .get, .read, .list: break
            }
            return reply
        }
        actor.record(operations) {
            guard shard.store.backlogBytes > Self.backlogBytesMax else { return done(result) }
            let applied = shard.store.appliedPosition(of: partition.id)
            // Delay the reply until the state store has applied one more record, so that the next write
            // overlaps with applying the rest. If the store is far behind, wait for all committed records.
            let next = min(partition.committedPosition, LogPosition(rawValue: applied.rawValue + 1))
            let isFarBehind = shard.store.backlogBytes > 2 * Self.backlogBytesMax
            partition.whenApplied(isFarBehind ? partition.committedPosition : next) { done(result) }
        }
        actor.deadlinesChanged()
    }

    // MARK: Reads

    private func read(
        _ use: BlobRequest, of id: ActorID, at address: ActorAddress, _ done: @escaping Completion
    ) {
        let finish = {
            partition.loader.whenCached(.blob(use.readID ?? "", of: id, offset: use.readOffset)) {
                // The end of an epoch fails the open requests and calls.
                guard !partition.hasEnded else { return }
                done(catchingErrors(at: address) { try storedReply(to: use, of: id, at: address) })
            }
        }
        guard let actor = partition.actors[address],
            actor.parts.blobs.hasUnappliedChange(of: use.readID, actor)
        else { return finish() }
        let position = actor.lastPosition
        shard.whenCommitted(partition, .call { partition.whenApplied(position, finish) })
    }

    private func storedReply(
        to use: BlobRequest, of actor: ActorID, at address: ActorAddress
    ) throws -> Payload {
        if case .list(let after) = use { return try list(after: after, of: actor, at: address) }
        let id = use.readID ?? ""
        let storage = StoredItems(store: shard.store, actor: actor, partition: partition.id)
        guard let record = try storage.blobRecord(id), record.stage != .uploading else {
            throw ActorError.noBlob(id)
        }
        guard case .read(_, let offset, let isBinary) = use else {
            return Payload(encoding: record.reference(in: address))
        }
        guard offset < record.size else { return isBinary ? Payload([]) : Payload(base64: []) }
        guard var bytes = try storage.item(record.chunkID(at: offset), in: .blobChunk) else {
            throw ActorError.noBlob(id)
        }
        bytes.removeFirst(min(bytes.count, offset % BlobRecord.chunkBytes))
        return isBinary ? Payload(bytes) : Payload(base64: bytes)
    }

    /// Returns one page of blobs. Blob IDs are random, so querying one two-digit hex prefix at a time keeps
    /// each query small.
    private func list(after: String, of actor: ActorID, at address: ActorAddress) throws -> Payload {
        let start = BlobRecord.Prefix.published.itemID(after) + [0]
        var blobs: [Blob] = []
        for number in 0x100...0x1FF where blobs.count <= 1_000 {
            let first = BlobRecord.Prefix.published.itemID(String(String(number, radix: 16).dropFirst()))
            blobs += try shard.store.items(
                from: first.lexicographicallyPrecedes(start) ? start : first, through: first + [0xFF],
                of: actor, in: partition.id, space: .blob
            ).map { try BlobRecord.decode($0.body).reference(in: address) }
        }
        let page = blobs.prefix(1_000).prefix(encodedWithin: 512 << 10)
        return .object(["blobs": page, "more": page.count < blobs.count])
    }

    private func catchingErrors(
        at address: ActorAddress, _ body: () throws -> Payload
    ) -> Result<Payload, ActorError> {
        do {
            return .success(try body())
        } catch {
            if let error = error as? ActorError { return .failure(error) }
            shard.logger.error("cannot read the blobs of \(address): \(error)")
            return .failure(.hostFailure(error))
        }
    }
}

extension BlobRequest {
    fileprivate var readOffset: Int? {
        guard case .read(_, let offset, _) = self else { return nil }
        return offset
    }

    /// The blob ID of a `get` or `read` request; nil for other requests.
    fileprivate var readID: String? {
        switch self {
        case .get(let id), .read(let id, _, _): id
        default: nil
        }
    }
}
