import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import PartitionStore
import TimeAndChance

/// The requests that an actor remembers (A13). A day of idempotency keys can be many: the actor serves
/// after the first page, and looks single keys up until the others have come, a page in each round.
extension LiveActor {
    private static let requestsPerPage = 128

    func loadRequests() throws {
        deduplication.unreadFrom = []
        repeat { try readPage() } while !deduplication.hasSessions
        guard deduplication.unreadFrom != nil else { return }
        // Turns ask for these, and a read that fails must not fail a turn.
        for item in try shard.store.requests(
            from: DeduplicationCore.firstMessageID, limit: .max, of: id, in: partition)
        {
            try deduplication.restore(id: item.id, value: item.body)
        }
        readOn()
    }

    /// What the actor knows of a request.
    func recall(_ identity: RequestIdentityID) throws(ActorError) -> DeduplicationCore.Verdict {
        do {
            if deduplication.mayLack(identity),
                let value = try shard.store.item(
                    identity.encoded, of: id, in: partition, space: .deduplication)
            {
                try deduplication.restore(id: identity.encoded, value: value)
            }
        } catch {
            shard.logger.error("cannot read a deduplication entry of \(address): \(error)")
            throw .internalError
        }
        return deduplication.check(identity)
    }

    /// Compares the request with the request that first used its idempotency key.
    func checkKey(of request: ActorRequest) throws(ActorError) -> IdempotencyKeyCheck {
        guard let key = request.clientKey else { return .accepted }
        _ = try recall(key)
        // Before format version 3, the key of a running action is known in memory only.
        if let running = actions.values.first(where: { $0.identity == key })?.requests.first {
            return running.request.fingerprint.matches(request.fingerprint) ? .accepted : .reused
        }
        return IdempotencyKeyCheck(request, against: deduplication, at: now)
    }

    /// Binds the request's idempotency key without storing a response under it.
    func bindKey(of request: ActorRequest) -> [TurnOperation] {
        guard let key = request.clientKey, let fingerprint = storableFingerprint(of: request),
            deduplication.entry(for: key)?.fingerprint != fingerprint
        else { return [] }
        return deduplication.bind(key, to: fingerprint, at: now.rawValue).map(TurnOperation.init)
    }

    private func storableFingerprint(of request: ActorRequest) -> RequestFingerprint? {
        request.clientKey != nil && shard.store.formatVersion >= .v3 ? request.fingerprint : nil
    }

    /// Answers a request that has come before.
    /// - Returns: false if it is new.
    func answerIfKnown(_ request: ShardRequest) -> Bool {
        guard let identity = request.request.identityInActor else { return false }
        do {
            switch try checkKey(of: request.request) {
            case .accepted: break
            case .expired: if identity == request.request.clientKey { return false }
            case .reused:
                shard.answerRead(request, with: .failure(.idempotencyKeyReused))
                return true
            }
            switch try recall(identity) {
            case .new: return false
            case .known(let outcome): repeatReply(outcome, request)
            case .expired: request.reply(.failure(.sessionExpired))
            }
        } catch { request.reply(.failure(error)) }
        return true
    }

    private func readPage() throws {
        guard let first = deduplication.unreadFrom else { return }
        let page = try shard.store.requests(from: first, limit: Self.requestsPerPage, of: id, in: partition)
        for item in page { try deduplication.restore(id: item.id, value: item.body) }
        deduplication.unreadFrom = page.count < Self.requestsPerPage ? nil : page.last.map { $0.id + [0] }
    }

    private func readOn() {
        readsRequests = true
        shard.executor.postToNextRound { [self] in
            whenFree { [self] in
                readsRequests = false
                guard phase == .awake, shard.live[address] === self, !shard.isStopping else { return }
                do { try readPage() } catch {
                    return shard.logger.error(
                        "cannot read the deduplication entries of \(address): \(error)")
                }
                guard deduplication.unreadFrom == nil else { return readOn() }
                // The request that woke the actor could forget nothing, and may be the only one.
                repeat {
                    recordInBatches(deduplication.sweep(now.rawValue).map(TurnOperation.init))
                } while deduplication.isSweeping
            }
        }
    }

    /// Remembers a reply in the record of its effect (A13).
    func remember(_ identity: RequestIdentityID, _ outcome: DeduplicationCore.Outcome) -> [TurnOperation] {
        // The entry keeps its fingerprint, which may not be loaded yet.
        if deduplication.mayLack(identity) { _ = try? recall(identity) }
        return deduplication.record(identity, outcome, at: now.rawValue).map(TurnOperation.init)
    }

    /// Stores the outcome of a request under its identity, and binds its idempotency key.
    func remember(_ request: ActorRequest, _ outcome: DeduplicationCore.Outcome) -> [TurnOperation] {
        guard let identity = request.identityInActor else { return [] }
        let isMessageKey = if case .message = identity { true } else { false }
        let changes = deduplication.record(
            identity, outcome, acknowledged: request.identity?.acknowledged ?? 0,
            fingerprint: isMessageKey ? nil : storableFingerprint(of: request), at: now.rawValue)
        return changes.map(TurnOperation.init) + (isMessageKey ? bindKey(of: request) : [])
    }

    func repeatReply(_ outcome: DeduplicationCore.Outcome, _ request: ShardRequest) {
        shard.counters.repliesRepeated += 1
        switch outcome {
        case .destroyed: request.reply(.failure(.destroyed(address)))
        case .message(let number):
            guard case .request(_, _, let timeout, _) = request.request.operation else {
                return request.reply(.failure(.idempotencyKeyReused))
            }
            wait(for: number, timeout, request)
        case .reply(let bytes):
            do {
                let reply = try ReplyRecord.decode(bytes)
                whenCommitted { request.reply(reply) }
            } catch {
                shard.logger.error("cannot read a stored response of \(address): \(error)")
                request.reply(.failure(.internalError))
            }
        }
    }

    /// Whether that request created this actor (A13).
    func wasCreated(by identity: RequestIdentity?) throws(ActorError) -> Bool {
        guard let identity else { return false }
        return try recall(identity.identityInActor) == .known(.reply(ReplyRecord.creation))
    }

    /// Whether that request was one of an earlier actor of this key.
    func outlives(_ identity: RequestIdentity?) throws(ActorError) -> Bool {
        guard let identity else { return false }
        return try recall(identity.identityInActor) == .known(.destroyed)
    }
}

extension ActorRequest {
    /// What the actor recognises the request by. A message's deduplication key stands above whoever sends it.
    package var identityInActor: RequestIdentityID? {
        switch operation {
        case .send(let queue, _, let options):
            if let key = options.deduplicationKey {
                return .message(queue: queue, key: key, isAwaited: false)
            }
        case .request(let queue, _, _, let options):
            if let key = options.deduplicationKey {
                return .message(queue: queue, key: key, isAwaited: true)
            }
        default: break
        }
        return identity?.identityInActor
    }
}

extension RequestIdentity {
    /// The session has the replies of all requests up to this one.
    var acknowledged: UInt64 {
        if case .session(_, _, let acknowledged) = self { acknowledged } else { 0 }
    }

    package var identityInActor: RequestIdentityID {
        switch self {
        case .session(let id, let sequence, _): .session(id, sequence: sequence)
        case .key(let key): .key(key)
        }
    }
}
