import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// The deduplication entries of a destroyed actor. A request that is retried after a lost reply still gets
/// its original response and has no effect (A13).
///
/// It is stored as the actor's row with the run status `destroyed`. Other requests see no actor. A new actor
/// at the same address inherits the entries. Otherwise they are deleted after the deduplication period.
/// The row also keeps the actor's undelivered messages until `UndeliveredTransfer` has moved them.
struct Tombstone {
    var id: ActorID
    var address: ActorAddress
    let storage: any ActorStorage
    /// The time of the lookup, which decides which keys have expired.
    let now: Timestamp

    /// The maximum total size of the responses that a new actor inherits.
    static let inheritedBytesMax = 1 << 20
    private static let loadedBytesMax: Int = 8 << 20

    /// When the tombstone can be deleted, in partition time.
    static func expiry(destroyedAt: UInt64) -> UInt64 {
        let (sum, overflow) = destroyedAt.addingReportingOverflow(DeduplicationCore.retentionMicros)
        return overflow ? .max : sum
    }

    /// Reads all entries. Only inheritance and expiry need them, so large responses beyond `loadedBytesMax`
    /// become the outcome `destroyed`, like those that exceed `inheritedBytesMax`.
    func allEntries() throws -> DeduplicationCore {
        var items: [PagedItems.Item] = []
        var byteCount: Int = 0
        try storage.forEachItem(in: .deduplication) { item in
            byteCount += item.body.count
            items.append(
                (item.id, byteCount > Self.loadedBytesMax ? try item.withoutLargeResponse : item.body))
            return .more
        }
        return try Self.decode(items)
    }

    /// Reads only the entries of the given requests.
    private func entries(of identities: [RequestIdentityID]) throws -> DeduplicationCore {
        var items: [PagedItems.Item] = []
        for id in identities.flatMap(DeduplicationCore.itemIDs) {
            if let body = try storage.item(id, in: .deduplication) { items.append((id, body)) }
        }
        return try Self.decode(items)
    }

    private static func decode(_ items: [PagedItems.Item]) throws -> DeduplicationCore {
        var deduplication = DeduplicationCore()
        for item in items { try deduplication.restore(id: item.id, value: item.body) }
        deduplication.markPendingKeysDestroyed()
        // Drop the idempotency keys of scheduled actions. They are never retried, and a new actor at this
        // address would generate the same keys.
        _ = deduplication.removeKeys { identity, _ in
            if case .key(let key) = identity {
                key.hasPrefix(RequestIdentityID.firingKeyPrefix)
            } else {
                false
            }
        }
        return deduplication
    }

    /// Deletes the tombstone. If it still holds unexpired webhook event IDs or the key of an unfinished call,
    /// only its expired entries are deleted.
    /// - Returns: The operations for each record to write, and the time of the next check.
    func expire(
        keeping isUnfinished: DeduplicationCore.IsUnfinished
    ) throws -> (records: [[TurnOperation]], next: UInt64?) {
        let now: UInt64 = now.rawValue
        var memory = try allEntries()
        guard memory.hasWebhookEvents(at: now) || memory.containsKey(where: isUnfinished) else {
            return ([[.destroy]], nil)
        }
        var records: [[TurnOperation]] = []
        // Add 1, because `sweep` keeps entries that are exactly as old as the retention period.
        repeat {
            records.append(memory.sweep(now + 1, keeping: isUnfinished).map(TurnOperation.init))
        } while memory.isSweeping
        let next = Self.expiry(destroyedAt: now)
        records[records.count - 1].append(.wake(at: next))
        return (records, next)
    }

    /// Returns the stored response to a duplicate request; nil if the request is new.
    func storedResponse(to request: ActorRequest) throws -> Result<ActorReply, ActorError>? {
        if case .blob(.write(let write)) = request.operation,
            case .webhook(_, let queue, let key) = write.origin
        {
            return try isKnown(messageKey: key, in: queue) ? .success(.accepted(0)) : nil
        }
        guard let identity = request.identityInActor else { return nil }
        var identities = [identity]
        if let key = request.clientKey, key != identity { identities.append(key) }
        let deduplication = try entries(of: identities)
        switch IdempotencyKeyCheck(request, against: deduplication, at: now) {
        case .accepted: break
        case .expired: if identity == request.clientKey { return nil }
        case .reused: return .failure(.idempotencyKeyReused)
        }
        switch deduplication.check(identity, at: now.rawValue) {
        case .new: return nil
        case .expired: return .failure(.sessionExpired)
        case .known(let outcome):
            guard case .reply(let bytes) = Self.outcomeAfterDestruction(outcome) else {
                return .failure(.destroyed(address))
            }
            do { return try ReplyRecord.decode(bytes) } catch { return .failure(.internalError) }
        }
    }

    /// Whether the actor had queued a message with the same deduplication key.
    func hasReceived(_ message: ActorMessage) throws -> Bool {
        guard case .send(let queue, _, let delivery) = message.content, let key = delivery.deduplicationKey
        else { return false }
        return try isKnown(messageKey: key, in: queue)
    }

    private func isKnown(messageKey key: String, in queue: String) throws -> Bool {
        let identity = RequestIdentityID.message(queue: queue, key: key, isAwaited: false)
        return try entries(of: [identity]).check(identity, at: now.rawValue) != .new
    }

    /// Returns the outcome that a retried request receives after the actor is destroyed. Stored replies are
    /// kept. The outcome of a pending message or of the actor's creation becomes `destroyed`, because neither
    /// the message nor the actor exists any longer.
    static func outcomeAfterDestruction(_ outcome: DeduplicationCore.Outcome) -> DeduplicationCore.Outcome {
        guard case .reply(let bytes) = outcome, bytes != ReplyRecord.creationReply else { return .destroyed }
        return outcome
    }

    /// Returns the operations that delete all of an actor's data except its deduplication entries and, if
    /// `keepsUndelivered` is true, its undelivered messages.
    /// - Parameter extra: further operations. Only deduplication and partition-level operations are kept.
    static func operations(
        hasInput: Bool, keepsUndelivered: Bool, keeping extra: [TurnOperation]
    ) -> [TurnOperation] {
        let kept: [ItemSpace] = keepsUndelivered ? [.deduplication, .undelivered] : [.deduplication]
        var operations = ItemSpace.allCases.filter { !kept.contains($0) && !$0.isPartitionLevel }.map {
            TurnOperation.deleteRange($0, from: [], through: [UInt8](repeating: 0xFF, count: 32))
        }
        operations.append(.set(.state, []))
        if hasInput { operations.append(.set(.input, [])) }
        for operation in extra {
            switch operation {
            case .put(.deduplication, _, _), .delete(.deduplication, _), .deleteRange(.deduplication, _, _):
                operations.append(operation)
            default: if operation.isPartitionLevel { operations.append(operation) }
            }
        }
        return operations
    }
}

extension Tombstone {
    init(_ stored: StoredActor, in partition: OwnedPartition) {
        let storage = StoredItems(store: partition.shard.store, actor: stored.id, partition: partition.id)
        let now: Timestamp = partition.now(partition.shard.reading)
        self.init(id: stored.id, address: stored.address, storage: storage, now: now)
    }
}

extension TurnOperation {
    init(_ change: DeduplicationCore.Change) {
        self =
            switch change {
            case .put(let id, let value): .put(.deduplication, id: id, value)
            case .delete(let id): .delete(.deduplication, id: id)
            case .deleteRange(let from, let through):
                .deleteRange(.deduplication, from: from, through: through)
            }
    }
}

extension ActorError {
    static func destroyed(_ address: ActorAddress) -> ActorError {
        ActorError(.actorDestroyed, "actor \(address) was destroyed")
    }
}

extension StoredItem {
    /// The body of a deduplication entry, with the outcome `destroyed` in place of a large response.
    var withoutLargeResponse: [UInt8] {
        get throws {
            guard body.count > DeduplicationPart.smallReplyBytesMax else { return body }
            return try DeduplicationCore.erasingResponse(id: id, value: body) ?? body
        }
    }
}
