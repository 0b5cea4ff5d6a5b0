import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import Logging

/// Stores the responses to requests, so that a retried request is not executed twice (A13).
///
/// An actor can have any number of keys, so memory has only the recently used ones, and a lookup reads the
/// others from storage. A key leaves memory only when storage has its current value (A200). `KeySweep`
/// deletes the expired keys that are only in storage. Large replies, also those of sessions, leave memory in
/// the same way.
final class DeduplicationPart: ActorPart {
    /// The result of looking up a request.
    enum DuplicateCheck: Equatable {
        case new
        case answered
        /// The request is a duplicate whose queued message is not completed yet. The caller must wait for it.
        case awaits(message: UInt64, timeoutMillis: UInt64?)
    }

    private static let entriesPerPage = 128
    private static let keysUnloadedPerRound: Int = 256

    /// The size above which a reply is read from storage for a duplicate, instead of staying in memory.
    static let smallReplyBytesMax: Int = 2 << 10
    /// The total size of the large replies at which they are dropped from memory.
    private static let largeRepliesBytesMax: Int = 2 << 20

    private var core = DeduplicationCore()
    /// The requests whose large replies have entered memory since the last were dropped.
    private var largeReplies: [RequestIdentityID] = []
    private var largeRepliesBytes: Int = 0
    private var isUnloading: Bool = false
    /// The last key that storage did not have. It saves reads, because a request looks its key up repeatedly.
    private var absentKey: RequestIdentityID?

    var isEmpty: Bool { core.isEmpty }
    var loadedKeyCount: Int { core.loadedKeyCount }

    // MARK: Loading and unloading

    func restore(_ host: any PartHost) throws {
        guard host.settings.rules.contains(.restoresDeduplication) else { return }
        core.firstUnloadedID = []
        while let first = core.firstUnloadedID, !core.areSessionsLoaded {
            let page = try readPage(from: first, host)
            for item in page.items {
                try core.restore(id: item.id, value: item.body)
                guard item.body.count > Self.smallReplyBytesMax else { continue }
                _ = core.unload(try RequestIdentityID.decode(item.id), storedAs: item.body)
            }
            core.firstUnloadedID = page.nextID
        }
        core.stopLoading()
    }

    private func readPage(
        from first: [UInt8], _ host: any PartHost
    ) throws -> (items: [PagedItems.Item], nextID: [UInt8]?) {
        let page = try host.storage.itemBatch(from: first, limit: Self.entriesPerPage, in: .deduplication)
        return (page.items.map { ($0.id, $0.body) }, page.nextID)
    }

    /// Ensures that a key is in memory until the end of the current job, if it is stored.
    private func load(_ key: RequestIdentityID, _ host: any PartHost) throws(ActorError) {
        guard core.mayBeUnloaded(key), key != absentKey else { return }
        do {
            guard let value = try host.storage.item(key.encoded, in: .deduplication) else {
                absentKey = key
                return
            }
            try core.load(key, storedAs: value, at: host.now.rawValue)
            if value.count > Self.smallReplyBytesMax { addLargeReply(to: key, bytes: value.count, host) }
        } catch {
            host.logger.error("cannot read a deduplication entry of \(host.address): \(error)")
            throw .hostFailure(error)
        }
        unloadIfFull(host)
    }

    private func addLargeReply(to request: RequestIdentityID, bytes: Int, _ host: any PartHost) {
        largeReplies.append(request)
        largeRepliesBytes += bytes
        guard largeRepliesBytes > Self.largeRepliesBytesMax else { return }
        let requests: [RequestIdentityID] = exchange(&largeReplies, with: [])
        largeRepliesBytes = 0
        host.afterRecordsAreApplied { [self] in
            guard host.isActive else { return }
            absentKey = nil
            for request in requests {
                // After a failed read, the reply stays in memory.
                let stored: [UInt8]? = try? host.storage.item(request.encoded, in: .deduplication)
                _ = core.unload(request, storedAs: stored)
            }
        }
    }

    private func unloadIfFull(_ host: any PartHost) {
        guard !isUnloading, core.loadedKeyCount > host.settings.loadedKeysMax else { return }
        isUnloading = true
        host.afterRecordsAreApplied { [self] in unload(core.loadedKeys[...], hasUnloadedAny: false, host) }
    }

    /// Drops the keys that storage has from memory, some in each round.
    private func unload(_ keys: ArraySlice<RequestIdentityID>, hasUnloadedAny: Bool, _ host: any PartHost) {
        guard !keys.isEmpty else {
            isUnloading = false
            if hasUnloadedAny { unloadIfFull(host) }
            return
        }
        host.scheduleNextRound { [self] in
            guard host.isActive else { return }
            absentKey = nil
            var hasUnloadedAny = hasUnloadedAny
            let storage = host.storage
            for key in keys.prefix(Self.keysUnloadedPerRound) {
                // After a failed read, the key stays in memory.
                let stored = try? storage.item(key.encoded, in: .deduplication)
                let isUnloaded = core.unload(key, storedAs: stored)
                hasUnloadedAny = hasUnloadedAny || isUnloaded
            }
            unload(keys.dropFirst(Self.keysUnloadedPerRound), hasUnloadedAny: hasUnloadedAny, host)
        }
    }

    /// Finds the expired keys that are not in memory, in one page of storage. Record the deletions in the
    /// same job, before a request can reuse a key.
    func sweepUnloadedKeys(from first: [UInt8], _ host: any PartHost) throws -> KeySweep.Page {
        guard core.hasUnloadedKeys else { return KeySweep.Page() }
        let page = try readPage(from: first, host)
        let deletions = try core.sweep(unloaded: page.items, at: host.now.rawValue) { host.isUnfinished($0) }
        return KeySweep.Page(deletions: [deletions], nextID: page.nextID)
    }

    /// Inherits the deduplication entries of a destroyed actor with the same address, and returns the
    /// operations that store them.
    func inherit(from tombstone: Tombstone) throws -> [TurnOperation] {
        let inherited = try tombstone.allEntries().inheritedEntries(
            bytesMax: Tombstone.inheritedBytesMax, Tombstone.outcomeAfterDestruction)
        core = inherited.core
        return inherited.changes.map(TurnOperation.init)
    }

    // MARK: Looking up requests

    /// Whether a message with this deduplication key was queued before.
    func isKnown(messageKey key: String?, in queue: String, _ host: any PartHost) throws(ActorError) -> Bool {
        guard let key else { return false }
        return try lookUp(.message(queue: queue, key: key, isAwaited: false), host) != .new
    }

    func lookUp(
        _ identity: RequestIdentityID, _ host: any PartHost
    ) throws(ActorError) -> DeduplicationCore.CheckResult {
        try load(identity, host)
        return core.check(identity, at: host.now.rawValue)
    }

    /// Returns the message that was last queued under a request's deduplication key and has no reply, even if
    /// the key has expired. Call it after `replyIfDuplicate`, which loads the key.
    func unansweredMessage(withKeyOf request: ActorRequest) -> UInt64? {
        guard let identity = request.identityInActor, case .message = identity,
            case .message(let number)? = core.entry(for: identity)?.outcome
        else { return nil }
        return number
    }

    /// Compares a request with the request that first used its idempotency key.
    /// - Parameter running: the unfinished request with that key.
    func checkKey(
        of request: ActorRequest, running: ActorRequest?, _ host: any PartHost
    ) throws(ActorError) -> IdempotencyKeyCheck {
        guard let key = request.clientKey else { return .accepted }
        _ = try lookUp(key, host)
        if let running {
            return request.repeats(running.fingerprint(numbers: .byValue)) ? .accepted : .reused
        }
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
            // The stored outcome of a running action is provisional, so the duplicate joins that action.
            if running != nil { return .new }
            if case .message = identity, let call = request.request.hostKey,
                case .known(let outcome) = try lookUp(call, host)
            {
                return repeatResponse(outcome, to: request, host)
            }
            switch try lookUp(identity, host) {
            case .new: return .new
            case .known(let outcome) where startsAgain(request.request, after: outcome, host): return .new
            case .known(let outcome): return repeatResponse(outcome, to: request, host)
            case .expired: request.reply(.failure(.sessionExpired))
            }
        } catch { request.reply(.failure(error)) }
        return .answered
    }

    /// Whether the request is for an idempotent action that other code, a restore or an earlier release has
    /// marked as interrupted.
    private func startsAgain(
        _ request: ActorRequest, after outcome: DeduplicationCore.Outcome, _ host: any PartHost
    ) -> Bool {
        guard case .action(let name, _) = request.operation, host.kind.idempotentActions.contains(name),
            case .reply(let bytes) = outcome, case .failure(let error)? = try? ReplyRecord.decode(bytes)
        else { return false }
        return error.is(.actionInterrupted)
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
                host.whenCommitted { request.repeatResponse(reply) }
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
        // Load the existing entry first, so that its fingerprint is preserved. After a failed read, the
        // outcome must still be stored, or a retry would repeat the request.
        try? load(identity, host)
        let calls: [RequestIdentityID] = storedCalls(awaitingMessageWith: identity, host)
        var changes: [DeduplicationCore.Change] = []
        for request in [identity] + calls {
            changes += core.record(request, outcome, at: host.now.rawValue) { host.isUnfinished($0) }
            if case .reply(let bytes) = outcome, bytes.count > Self.smallReplyBytesMax {
                addLargeReply(to: request, bytes: bytes.count, host)
            }
        }
        if identity.isKey { unloadIfFull(host) }
        return changes.map(TurnOperation.init)
    }

    /// Returns the calls that need the reply under their own keys, because a message's key expires by its age
    /// alone (A210).
    private func storedCalls(
        awaitingMessageWith key: RequestIdentityID, _ host: any PartHost
    ) -> [RequestIdentityID] {
        guard case .message = key, case .message(let number)? = core.entry(for: key)?.outcome else {
            return []
        }
        return host.storedCalls(awaiting: number)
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
        let outcome: DeduplicationCore.Outcome = outcome()
        let changes = core.record(
            identity, outcome, acknowledged: request.identity?.acknowledgedSequence ?? 0,
            fingerprint: isMessageKey ? nil : request.storableFingerprint, at: host.now.rawValue
        ) { host.isUnfinished($0) }
        if case .reply(let bytes) = outcome, bytes.count > Self.smallReplyBytesMax {
            addLargeReply(to: identity, bytes: bytes.count, host)
        }
        if identity.isKey { unloadIfFull(host) }
        guard isMessageKey else { return changes.map(TurnOperation.init) }
        if let call = request.hostKey, case .reply = outcome {
            return changes.map(TurnOperation.init) + storeOutcome(call, outcome, host)
        }
        // Bind nothing after a failed read. The message's own key already identifies a retry.
        let binding = try? bindKey(of: request, host)
        return changes.map(TurnOperation.init) + (binding ?? [])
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
    func bindKey(of request: ActorRequest, _ host: any PartHost) throws(ActorError) -> [TurnOperation] {
        guard let key = request.clientKey, let fingerprint = request.storableFingerprint else {
            return []
        }
        try load(key, host)
        if let entry = core.entry(for: key), entry.fingerprint.map(request.repeats) == true,
            entry.outcome != nil || !entry.isExpired(at: host.now.rawValue)
        {
            return []
        }
        let changes = core.bind(key, to: fingerprint, at: host.now.rawValue)
        unloadIfFull(host)
        return changes.map(TurnOperation.init)
    }

    // MARK: Retention

    /// The keys outlive the actor in its tombstone.
    static func expiryBlocker(on actor: DescribedActor) -> ExpiryBlocker? { nil }
}

extension ActorRequest {
    /// The fingerprint to store with the request's idempotency key, or nil if it has no key.
    fileprivate var storableFingerprint: RequestFingerprint? {
        clientKey == nil ? nil : fingerprint(numbers: .byValue)
    }
}

extension RequestIdentityID {
    /// Whether this is a key. Sessions never leave memory, so their requests skip loading and unloading.
    fileprivate var isKey: Bool {
        switch self {
        case .key, .message: true
        case .session: false
        }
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
