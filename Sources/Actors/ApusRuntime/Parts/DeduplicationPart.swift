import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import Logging

/// Stores the responses to requests, so that a retried request is not executed twice (A13).
///
/// An actor can have many idempotency keys, so they are loaded one page per shard round. The actor serves
/// requests in the meantime, reading individual keys from storage as needed.
final class DeduplicationPart: ActorPart {
    /// The result of looking up a request.
    enum DuplicateCheck: Equatable {
        case new
        case answered
        /// The request is a duplicate whose queued message is not completed yet. The caller must wait for it.
        case awaits(message: UInt64, timeoutMillis: UInt64?)
    }

    private static let entriesPerPage = 128

    private var core = DeduplicationCore()
    private var isLoading = false

    var isEmpty: Bool { core.isEmpty }

    func isBusy(at time: Timestamp) -> Bool { isLoading }

    // MARK: Loading

    func restore(_ host: any PartHost) throws {
        guard host.settings.rules.contains(.restoresDeduplication) else { return }
        core.firstUnloadedID = []
        repeat { try readPage(host) } while !core.areSessionsLoaded
        guard core.firstUnloadedID != nil else { return }
        // Load all message keys now: turns look them up, and a failed read must not fail a turn.
        let firstMessageID = DeduplicationCore.firstMessageID
        for item in try host.storage.items(from: firstMessageID, limit: .max, in: .deduplication) {
            try core.restore(id: item.id, value: item.body)
        }
        loadNextPage(host)
    }

    private func readPage(_ host: any PartHost) throws {
        guard let first = core.firstUnloadedID else { return }
        let page = try host.storage.items(from: first, limit: Self.entriesPerPage, in: .deduplication)
        for item in page { try core.restore(id: item.id, value: item.body) }
        core.firstUnloadedID = page.count < Self.entriesPerPage ? nil : page.last.map { $0.id + [0] }
    }

    private func loadNextPage(_ host: any PartHost) {
        isLoading = true
        host.scheduleNextRound { [self] in
            isLoading = false
            guard host.isActive else { return }
            do {
                try readPage(host)
            } catch {
                return host.logger.error("cannot read the deduplication entries of \(host.address): \(error)")
            }
            guard core.firstUnloadedID == nil else { return loadNextPage(host) }
            // Sweep now, because sweeping is disabled during loading and there may be no later request to
            // trigger it.
            repeat {
                host.recordInBatches(core.sweep(host.now.rawValue).map(TurnOperation.init))
            } while core.isSweeping
        }
    }

    /// Inherits the deduplication entries of a destroyed actor with the same address, and returns the
    /// operations that store them.
    func inherit(from tombstone: Tombstone) -> [TurnOperation] {
        let inherited = tombstone.deduplication.inheritedEntries(
            bytesMax: Tombstone.inheritedBytesMax, Tombstone.outcomeAfterDestruction)
        core = inherited.core
        return inherited.changes.map(TurnOperation.init)
    }

    /// Deletes the keys of schedule firings, and of messages that are lost when the actor is restored from a
    /// backup. Otherwise reused firing numbers and redelivered messages would be dropped as duplicates.
    func forgetRestoredWork(isLost: (_ message: UInt64) -> Bool) -> [TurnOperation] {
        let messages = core.removeKeys { identity, entry in
            guard case .message = identity else { return false }
            switch entry.outcome {
            case .message(let number): return isLost(number)
            case .reply(let bytes):
                guard case .success(.accepted(let number))? = try? ReplyRecord.decode(bytes) else {
                    return false
                }
                return isLost(number)
            case .destroyed, nil: return false
            }
        }
        let firings = RequestIdentityID.key(RequestIdentityID.firingKeyPrefix).encoded
        return (messages + [.deleteRange(from: firings, through: firings + [0xFF])]).map(TurnOperation.init)
    }

    // MARK: Looking up requests

    /// Whether a message with this deduplication key was queued before.
    func isKnown(messageKey key: String?, in queue: String) -> Bool {
        key.map { core.check(.message(queue: queue, key: $0, isAwaited: false)) != .new } ?? false
    }

    func lookUp(
        _ identity: RequestIdentityID, _ host: any PartHost
    ) throws(ActorError) -> DeduplicationCore.CheckResult {
        do {
            if core.mayBeUnloaded(identity),
                let value = try host.storage.item(identity.encoded, in: .deduplication)
            {
                try core.restore(id: identity.encoded, value: value)
            }
        } catch {
            host.logger.error("cannot read a deduplication entry of \(host.address): \(error)")
            throw .hostFailure(error)
        }
        return core.check(identity)
    }

    /// Compares a request with the request that first used its idempotency key.
    /// - Parameter running: the unfinished request with that key. Before format version 3, the key of a
    ///   running action is known in memory only.
    func checkKey(
        of request: ActorRequest, running: ActorRequest?, _ host: any PartHost
    ) throws(ActorError) -> IdempotencyKeyCheck {
        guard let key = request.clientKey else { return .accepted }
        _ = try lookUp(key, host)
        if let running { return running.fingerprint.matches(request.fingerprint) ? .accepted : .reused }
        return IdempotencyKeyCheck(request, against: core, at: host.now)
    }

    /// Checks whether a request is a duplicate, and replies with its stored response if there is one. Replies
    /// with an error if a different request used its idempotency key, its session entry has expired, or the
    /// lookup fails.
    func replyIfDuplicate(
        _ request: ShardRequest, running: ActorRequest?, _ host: any PartHost
    ) -> DuplicateCheck {
        guard let identity = request.request.identityInActor else { return .new }
        do {
            switch try checkKey(of: request.request, running: running, host) {
            case .accepted: break
            case .expired: if identity == request.request.clientKey { return .new }
            case .reused:
                host.replyToRead(request, with: .failure(.idempotencyKeyReused))
                return .answered
            }
            switch try lookUp(identity, host) {
            case .new: return .new
            case .known(let outcome): return repeatResponse(outcome, to: request, host)
            case .expired: request.reply(.failure(.sessionExpired))
            }
        } catch { request.reply(.failure(error)) }
        return .answered
    }

    private func repeatResponse(
        _ outcome: DeduplicationCore.Outcome, to request: ShardRequest, _ host: any PartHost
    ) -> DuplicateCheck {
        host.increment(\.repliesRepeated)
        switch outcome {
        case .destroyed: request.reply(.failure(.destroyed(host.address)))
        case .message(let number):
            if case .request(_, _, let timeout, _) = request.request.operation {
                return .awaits(message: number, timeoutMillis: timeout)
            }
            request.reply(.failure(.idempotencyKeyReused))
        case .reply(let bytes):
            do {
                let reply = try ReplyRecord.decode(bytes)
                host.whenCommitted { request.reply(reply) }
            } catch {
                host.logger.error("cannot read a stored response of \(host.address): \(error)")
                request.reply(.failure(.internalError))
            }
        }
        return .answered
    }

    // MARK: Storing responses

    /// Returns the operations that store a request's outcome. Write them in the same record as its effects.
    func storeOutcome(
        _ identity: RequestIdentityID, _ outcome: DeduplicationCore.Outcome, _ host: any PartHost
    ) -> [TurnOperation] {
        // Load the existing entry first, so that its fingerprint is preserved.
        if core.mayBeUnloaded(identity) { _ = try? lookUp(identity, host) }
        return core.record(identity, outcome, at: host.now.rawValue).map(TurnOperation.init)
    }

    /// Stores the outcome of a request under its identity, and binds its idempotency key.
    func storeOutcome(
        _ request: ActorRequest, _ outcome: @autoclosure () -> DeduplicationCore.Outcome, _ host: any PartHost
    ) -> [TurnOperation] {
        guard let identity = request.identityInActor else { return [] }
        let isMessageKey =
            switch identity {
            case .message: true
            default: false
            }
        let changes = core.record(
            identity, outcome(), acknowledged: request.identity?.acknowledgedSequence ?? 0,
            fingerprint: isMessageKey ? nil : storableFingerprint(of: request, host), at: host.now.rawValue)
        return changes.map(TurnOperation.init) + (isMessageKey ? bindKey(of: request, host) : [])
    }

    /// Records a turn together with its response, and sends the response after the commit.
    func respond(
        to request: ShardRequest, with result: Result<ActorReply, ActorError>,
        recording turn: RecordableTurn = RecordableTurn(), _ host: any TurnHost
    ) {
        host.record(turn, also: storeOutcome(request.request, .result(result), host)) {
            request.reply(result)
        }
    }

    /// Returns the operations that reserve the request's idempotency key, so that no different request can
    /// use it. No response is stored.
    func bindKey(of request: ActorRequest, _ host: any PartHost) -> [TurnOperation] {
        guard let key = request.clientKey, let fingerprint = storableFingerprint(of: request, host) else {
            return []
        }
        if let entry = core.entry(for: key), entry.fingerprint == fingerprint,
            entry.outcome != nil || !entry.isExpired(at: host.now.rawValue)
        {
            return []
        }
        return core.bind(key, to: fingerprint, at: host.now.rawValue).map(TurnOperation.init)
    }

    /// When the key of an unfinished request was bound; nil if it is not bound.
    func bindingTime(of identity: RequestIdentityID) -> UInt64? {
        core.entry(for: identity).flatMap { $0.outcome == nil ? $0.recordedAt : nil }
    }

    private func storableFingerprint(of request: ActorRequest, _ host: any PartHost) -> RequestFingerprint? {
        request.clientKey != nil && host.admission.version >= .v3 ? request.fingerprint : nil
    }
}

extension DeduplicationCore.Outcome {
    static func result(_ result: Result<ActorReply, ActorError>) -> Self {
        .reply(ReplyRecord.encode(result))
    }
}

extension ActorRequest {
    /// The ID under which the actor deduplicates this request: the message's deduplication key if it has one,
    /// and otherwise the idempotency key or session sequence number.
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
    /// The sequence number up to which the session has received all responses, or 0 for an idempotency key.
    var acknowledgedSequence: UInt64 {
        guard case .session(_, _, let acknowledged) = self else { return 0 }
        return acknowledged
    }

    package var identityInActor: RequestIdentityID {
        switch self {
        case .session(let id, let sequence, _): .session(id, sequence: sequence)
        case .key(let key): .key(key)
        }
    }
}
