import ApusBase

/// Stores the outcomes of an actor's requests, so that a repeated request is not executed twice (A13). It has
/// no I/O, and `DeduplicationPart` drives it on the actor's shard.
///
/// A session's outcomes are kept until the client acknowledges all responses up to a sequence number (Ongaro,
/// "Consensus: bridging theory and practice", 6.3). A request below that watermark is rejected. Idempotency
/// keys are kept for 24 hours of partition time, and for as long as the host will repeat their request
/// (A213).
package struct DeduplicationCore: Sendable {
    /// Returns whether the host has stored a request, and will repeat it until it ends.
    package typealias IsUnfinished = (RequestIdentityID) -> Bool

    /// The stored outcome of a request.
    package enum Outcome: Hashable, Sendable {
        /// A recorded reply, as encoded by the host.
        case reply([UInt8])
        /// The request enqueued the message with this number, and that message is not completed yet.
        case message(UInt64)
        /// The actor was destroyed before it responded, or its destruction made the stored reply obsolete.
        case destroyed
    }

    package enum CheckResult: Hashable, Sendable {
        case new
        case known(Outcome)
        case expired
    }

    /// A storage operation that the caller must add to the current record.
    package enum Change: Hashable, Sendable {
        case put(id: [UInt8], [UInt8])
        case delete(id: [UInt8])
        case deleteRange(from: [UInt8], through: [UInt8])
    }

    /// The value stored under an idempotency key or a deduplication key.
    package struct Entry: Hashable, Sendable {
        /// The request's outcome, or nil if the key is bound to a request whose outcome is not stored.
        package var outcome: Outcome?
        /// When the entry was recorded, in microseconds since 1970.
        package var recordedAt: UInt64
        /// The fingerprint of the original request. Nil for deduplication keys and for keys stored before
        /// format version 3.
        package var fingerprint: RequestFingerprint?

        /// Returns whether the entry is older than the retention period.
        package func isExpired(at now: UInt64) -> Bool {
            now > recordedAt && now - recordedAt > retentionMicros
        }
    }

    /// The newest encoding version of an entry. Version 2 adds the fingerprint; entries without one are still
    /// written as version 1.
    package static let version: UInt8 = 2
    /// How long keys and idle sessions are retained, in microseconds.
    package static let retentionMicros: UInt64 = 24 * 3600 * 1_000_000
    package static let sweepIntervalMicros: UInt64 = retentionMicros / 24
    /// The number of newly acknowledged requests after which a session's old outcomes are deleted. Batching
    /// avoids writing the watermark in every record.
    package static let trimStep: UInt64 = 64
    package static let keyBytesMax = 255
    /// The approximate maximum number of bytes that one call to `sweep` adds to a record.
    package static let sweepBytesMax = 256 << 10

    private struct Session: Sendable {
        /// The stored watermark. Outcomes up to this sequence number have been deleted.
        var watermark: UInt64
        var lastUsed: UInt64
        var outcomes: [UInt64: Outcome]
        /// The requests whose replies are only in storage, unless `outcomes` has them again.
        var unloaded: Set<UInt64> = []
    }

    private var sessions: [SessionID: Session] = [:]
    private var keys: [RequestIdentityID: Entry] = [:]
    private var nextSweep: UInt64 = 0
    /// A stack of the keys and sessions that the current sweep has yet to delete.
    private var pendingSweep: [RequestIdentityID] = []
    /// The first storage identifier that has not been loaded yet, or nil if all are loaded.
    package var firstUnloadedID: [UInt8]?
    /// Whether storage can have keys that are not in memory.
    package private(set) var hasUnloadedKeys: Bool = false
    private var hasUnloadedReplies: Bool = false

    package init() {}

    package var isEmpty: Bool { sessions.isEmpty && keys.isEmpty && !hasUnloadedKeys }

    /// The lowest storage ID of a key. Keys sort after all sessions.
    package static let firstKeyID: [UInt8] = [2]

    /// Whether all sessions have been loaded from storage. Sessions load before keys, because their storage
    /// IDs sort first.
    package var areSessionsLoaded: Bool { firstUnloadedID.map { $0.first ?? 0 > 1 } ?? true }

    /// Returns whether a request's stored item must be loaded before calling `check`.
    package func mayBeUnloaded(_ key: RequestIdentityID) -> Bool {
        guard case .session(let id, let sequence) = key else { return hasUnloadedKeys && keys[key] == nil }
        guard hasUnloadedReplies, let session = sessions[id] else { return false }
        return session.unloaded.contains(sequence) && session.outcomes[sequence] == nil
    }

    /// Returns the IDs of the stored items on which the result of `check` depends.
    package static func itemIDs(of identity: RequestIdentityID) -> [[UInt8]] {
        guard case .session(let session, _) = identity else { return [identity.encoded] }
        return [watermarkID(session), identity.encoded]
    }

    /// Ends the loading, and leaves the remaining keys in storage.
    package mutating func stopLoading() {
        assert(areSessionsLoaded, "sessions are always in memory")
        if firstUnloadedID != nil { hasUnloadedKeys = true }
        firstUnloadedID = nil
    }

    package var loadedKeyCount: Int { keys.count }
    package var loadedKeys: [RequestIdentityID] { Array(keys.keys) }

    /// Loads the stored value of a key, unless the key is in memory or is an obsolete message key.
    package mutating func load(
        _ key: RequestIdentityID, storedAs value: [UInt8], at time: UInt64
    ) throws(WireError) {
        guard keys[key] == nil else { return }
        try restore(id: key.encoded, value: value)
        guard case .message = key, let entry = keys[key] else { return }
        if Self.isObsolete(key, entry, at: time) { keys[key] = nil }
    }

    /// Drops an outcome from memory if storage has its current value, and returns whether it did.
    package mutating func unload(_ key: RequestIdentityID, storedAs value: [UInt8]?) -> Bool {
        if case .session(let id, let sequence) = key {
            var stored = DeduplicationCore()
            guard let value, (try? stored.restore(id: key.encoded, value: value)) != nil,
                stored.sessions[id]?.outcomes[sequence] == sessions[id]?.outcomes[sequence]
            else { return false }
            sessions[id]?.outcomes[sequence] = nil
            sessions[id]?.unloaded.insert(sequence)
            hasUnloadedReplies = true
            return true
        }
        guard let entry = keys[key], Self.encode(entry) == value else { return false }
        keys[key] = nil
        hasUnloadedKeys = true
        return true
    }

    /// Returns the deletions of the stored keys that are not in memory and for which `isVoid` returns true.
    package func deletions(
        ofUnloaded items: [PagedItems.Item], where isVoid: (RequestIdentityID, Entry) -> Bool
    ) throws(WireError) -> [Change] {
        var stored = DeduplicationCore()
        for item in items { try stored.restore(id: item.id, value: item.body) }
        return stored.removeKeys { keys[$0] == nil && isVoid($0, $1) }
    }

    /// Returns the deletions of the expired keys among `items` that are not in memory.
    package func sweep(
        unloaded items: [PagedItems.Item], at time: UInt64,
        keeping isUnfinished: IsUnfinished = { _ in false }
    ) throws(WireError) -> [Change] {
        try deletions(ofUnloaded: items) { Self.isObsolete($0, $1, at: time) && !isUnfinished($0) }
    }

    private static func isObsolete(_ key: RequestIdentityID, _ entry: Entry, at time: UInt64) -> Bool {
        // A run that awaits the reply finds its message under this key after a failover.
        if case .message(_, _, isAwaited: true) = key, case .message? = entry.outcome { return false }
        return entry.isExpired(at: time) && !outlivesRetention(key, entry, at: time)
    }

    private func isExpiredMessageKey(_ identity: RequestIdentityID, at time: UInt64) -> Bool {
        guard case .message = identity, let entry = keys[identity] else { return false }
        return entry.isExpired(at: time) && !Self.outlivesRetention(identity, entry, at: time)
    }

    /// Looks a request up. A message's key expires by its age alone (A210). The response to a request
    /// remains available until a sweep deletes it.
    package func check(_ identity: RequestIdentityID, at time: UInt64) -> CheckResult {
        switch identity {
        case .session(let id, let sequence):
            guard let session = sessions[id] else { return .new }
            if let outcome = session.outcomes[sequence] { return .known(outcome) }
            return sequence <= session.watermark || session.unloaded.contains(sequence) ? .expired : .new
        case .key, .message:
            if isExpiredMessageKey(identity, at: time) { return .new }
            return keys[identity]?.outcome.map { .known($0) } ?? .new
        }
    }

    /// Returns the entry of an idempotency or deduplication key. Returns nil if the key is unknown or
    /// `identity` is a session request.
    package func entry(for identity: RequestIdentityID) -> Entry? { keys[identity] }

    /// Associates an idempotency key with a request that has no outcome yet. `check` still returns `new` for
    /// the key.
    /// - Returns: The changes to store.
    package mutating func bind(
        _ key: RequestIdentityID, to fingerprint: RequestFingerprint, at time: UInt64
    ) -> [Change] {
        let entry = Entry(outcome: nil, recordedAt: time, fingerprint: fingerprint)
        keys[key] = entry
        return [.put(id: key.encoded, Self.encode(entry))]
    }

    /// Records or replaces a request's outcome.
    ///
    /// `acknowledged` is the sequence number up to which the session has received all responses.
    /// `fingerprint` binds a key to its request, and nil keeps the current binding.
    /// - Returns: the changes to store in the same record as the request's effects.
    package mutating func record(
        _ identity: RequestIdentityID, _ outcome: Outcome, acknowledged: UInt64 = 0,
        fingerprint: RequestFingerprint? = nil, at time: UInt64,
        keeping isUnfinished: IsUnfinished = { _ in false }
    ) -> [Change] {
        var entry = Entry(outcome: outcome, recordedAt: time)
        if case .key = identity { entry.fingerprint = fingerprint ?? keys[identity]?.fingerprint }
        var changes: [Change] = [.put(id: identity.encoded, Self.encode(entry))]
        switch identity {
        case .key, .message:
            keys[identity] = entry
        case .session(let id, let sequence):
            var session =
                sessions.removeValue(forKey: id) ?? Session(watermark: 0, lastUsed: time, outcomes: [:])
            session.outcomes[sequence] = outcome
            session.lastUsed = max(session.lastUsed, time)
            let cutoff = min(acknowledged, sequence > 0 ? sequence - 1 : 0)
            if cutoff >= session.watermark + Self.trimStep {
                changes.append(
                    .deleteRange(
                        from: RequestIdentityID.session(id, sequence: 0).encoded,
                        through: RequestIdentityID.session(id, sequence: cutoff).encoded))
                session.watermark = cutoff
                session.outcomes = session.outcomes.filter { $0.key > cutoff }
                if hasUnloadedReplies { session.unloaded = session.unloaded.filter { $0 > cutoff } }
                changes.append(.put(id: Self.watermarkID(id), Self.encodeWatermark(cutoff, time)))
            }
            sessions[id] = session
        }
        changes += sweep(time, keeping: isUnfinished)
        return changes
    }

    /// Returns whether this key belongs to a message whose completion another actor's workflow is awaiting.
    /// Such a key must not expire, because the workflow can wait indefinitely and resends its request after
    /// each failover.
    private static func isAwaitedByRun(_ identity: RequestIdentityID, _ outcome: Outcome?) -> Bool {
        guard case .message? = outcome, case .key(let key) = identity else { return false }
        return key.hasPrefix(RequestIdentityID.callKeyPrefix)
    }

    /// Returns whether a key must be kept beyond the usual retention period, because a run awaits it or it
    /// identifies a recent webhook event.
    private static func outlivesRetention(
        _ identity: RequestIdentityID, _ entry: Entry, at time: UInt64
    ) -> Bool {
        guard case .message(_, let key, _) = identity else { return isAwaitedByRun(identity, entry.outcome) }
        return key.hasPrefix(WebhookEventKey.prefix)
            && time - entry.recordedAt <= WebhookEventKey.retentionMicros
    }

    /// Deletes keys and sessions that have been unused for the retention period. It scans at most once an
    /// hour.
    ///
    /// One call deletes at most `sweepBytesMax` of identifiers, and later calls continue.
    package mutating func sweep(
        _ time: UInt64, keeping isUnfinished: IsUnfinished = { _ in false }
    ) -> [Change] {
        // Wait until all keys are loaded, because a later load could resurrect a deleted key.
        guard time >= nextSweep || !pendingSweep.isEmpty, firstUnloadedID == nil else { return [] }
        let cutoff = time > Self.retentionMicros ? time - Self.retentionMicros : 0
        if pendingSweep.isEmpty {
            nextSweep = time + Self.sweepIntervalMicros
            let old = keys.filter { Self.isObsolete($0.key, $0.value, at: time) }
                .keys.map { (key: $0, id: $0.encoded) }
            let idleSessions = sessions.filter { $0.value.lastUsed < cutoff }.keys.sorted(by: >)
            pendingSweep = idleSessions.map { .session($0, sequence: 0) }
            pendingSweep += old.sorted { $1.id.lexicographicallyPrecedes($0.id) }.map(\.key)
        }
        var changes: [Change] = []
        var bytes = 0
        // Check each age again, because the key or session may have been used since it was added to
        // `pendingSweep`.
        while bytes < Self.sweepBytesMax, let identity = pendingSweep.popLast() {
            let id = identity.encoded
            if case .session(let session, _) = identity {
                guard sessions[session]?.lastUsed ?? cutoff < cutoff else { continue }
                sessions[session] = nil
                changes.append(.delete(id: Self.watermarkID(session)))
                changes.append(
                    .deleteRange(
                        from: id, through: RequestIdentityID.session(session, sequence: .max).encoded))
                bytes += 96
            } else if keys[identity]?.recordedAt ?? cutoff < cutoff {
                bytes += 8 + id.count
                if isUnfinished(identity) { continue }
                keys[identity] = nil
                changes.append(.delete(id: id))
            }
        }
        if pendingSweep.isEmpty { pendingSweep = [] }
        return changes
    }

    /// Returns whether any webhook event ID must still be kept to detect duplicate deliveries.
    package func hasWebhookEvents(at time: UInt64) -> Bool {
        keys.contains { identity, entry in
            guard case .message = identity else { return false }
            return Self.outlivesRetention(identity, entry, at: max(time, entry.recordedAt))
        }
    }

    package func containsKey(where predicate: (RequestIdentityID) -> Bool) -> Bool {
        keys.keys.contains(where: predicate)
    }

    /// Whether the last `sweep` stopped at `sweepBytesMax` and has more entries to delete.
    package var isSweeping: Bool { !pendingSweep.isEmpty }

    /// Removes the keys for which `isVoid` returns true, and returns the deletions to store.
    package mutating func removeKeys(where isVoid: (RequestIdentityID, Entry) -> Bool) -> [Change] {
        let void = keys.filter { isVoid($0.key, $0.value) }.keys
        for key in void { keys[key] = nil }
        return void.map(\.encoded).sorted { $0.lexicographicallyPrecedes($1) }.map { .delete(id: $0) }
    }

    /// Sets the outcome of unfinished requests to `destroyed`, in memory only. A retry must not execute them
    /// again, because they may have committed turns whose results are deleted with the actor.
    package mutating func markPendingKeysDestroyed() {
        for (key, entry) in keys where entry.outcome == nil { keys[key]?.outcome = .destroyed }
    }

    /// Returns the deduplication state to keep when the actor is destroyed, so that a new actor with the same
    /// key does not execute retried requests again. Each outcome is mapped through `survives`, and the newest
    /// are kept up to a total size of `bytesMax`. Retries of older requests are rejected.
    package func inheritedEntries(
        bytesMax: Int, _ survives: (Outcome) -> Outcome
    ) -> (core: DeduplicationCore, changes: [Change]) {
        var candidates: [(identity: RequestIdentityID, id: [UInt8], entry: Entry)] = []
        func add(_ identity: RequestIdentityID, _ entry: Entry) {
            var entry = entry
            entry.outcome = entry.outcome.map(survives)
            candidates.append((identity, identity.encoded, entry))
        }
        for (key, entry) in keys { add(key, entry) }
        for (id, session) in sessions {
            for (sequence, outcome) in session.outcomes {
                add(.session(id, sequence: sequence), Entry(outcome: outcome, recordedAt: session.lastUsed))
            }
        }
        candidates.sort { one, other in
            one.entry.recordedAt == other.entry.recordedAt
                ? other.id.lexicographicallyPrecedes(one.id) : one.entry.recordedAt > other.entry.recordedAt
        }
        var watermarks = sessions.mapValues(\.watermark)
        var successor = DeduplicationCore()
        var changes: [Change] = []
        var withoutOutcome: [Change] = []
        var bytes = 0
        for var candidate in candidates {
            let value = Self.encode(candidate.entry)
            if bytes + candidate.id.count + value.count <= bytesMax {
                bytes += candidate.id.count + value.count
                changes.append(.put(id: candidate.id, value))
                successor.insertEntry(candidate.identity, candidate.entry)
            } else if case .session(let id, let sequence) = candidate.identity {
                watermarks[id] = max(watermarks[id] ?? 0, sequence)
            } else {
                candidate.entry.outcome = .destroyed
                withoutOutcome.append(.put(id: candidate.id, Self.encode(candidate.entry)))
                successor.insertEntry(candidate.identity, candidate.entry)
            }
        }
        for (id, watermark) in watermarks.sorted(by: { $0.key < $1.key }) where watermark > 0 {
            let time = sessions[id]?.lastUsed ?? 0
            successor.restore(id, time) { $0.watermark = watermark }
            changes.append(.put(id: Self.watermarkID(id), Self.encodeWatermark(watermark, time)))
        }
        return (successor, changes + withoutOutcome)
    }

    private mutating func insertEntry(_ identity: RequestIdentityID, _ entry: Entry) {
        switch identity {
        // Do not overwrite an entry that is already in memory, because it is newer than the stored entry.
        case .key, .message: if keys[identity] == nil { keys[identity] = entry }
        case .session(let id, let sequence):
            restore(id, entry.recordedAt) { $0.outcomes[sequence] = entry.outcome }
        }
    }

    /// Loads a stored item.
    package mutating func restore(id: [UInt8], value: [UInt8]) throws(WireError) {
        var reader = ByteReader(value)
        let version = try reader.checkVersion(of: "deduplication entry", newest: Self.version)
        let time = try reader.varint()
        if id.first == 0 {
            guard id.count == 17 else {
                throw .invalid("a session watermark ID must be 17 bytes, not \(id.count)")
            }
            var idReader = ByteReader(id[1...])
            let session = SessionID(
                high: try idReader.fixed(UInt64.self), low: try idReader.fixed(UInt64.self))
            let watermark = try reader.varint().validatedCounter("a session watermark")
            try reader.finish()
            restore(session, time) { $0.watermark = watermark }
            return
        }
        let outcome: Outcome?
        switch try reader.byte() {
        case 0: outcome = .reply(try reader.blob())
        case 1: outcome = .message(try reader.varint())
        case 2: outcome = .destroyed
        case 3 where version > 1: outcome = nil
        case let tag: throw .unknown(what: "deduplication outcome", value: UInt64(tag))
        }
        let fingerprint = version > 1 ? try RequestFingerprint(from: &reader) : nil
        try reader.finish()
        guard fingerprint == nil || id.first == 2 else {
            throw .invalid("only an idempotency key has a fingerprint")
        }
        insertEntry(
            try RequestIdentityID.decode(id),
            Entry(outcome: outcome, recordedAt: time, fingerprint: fingerprint))
    }

    /// Returns a stored item with the outcome `destroyed` in place of its response, or nil if it has no
    /// response. The item still identifies a duplicate request.
    package static func erasingResponse(id: [UInt8], value: [UInt8]) throws(WireError) -> [UInt8]? {
        guard id.first != 0 else { return nil }
        var reader = ByteReader(value)
        let version = try reader.checkVersion(of: "deduplication entry", newest: Self.version)
        let time = try reader.varint()
        guard try reader.byte() == 0 else { return nil }
        _ = try reader.blob()
        let fingerprint = version > 1 ? try RequestFingerprint(from: &reader) : nil
        return encode(Entry(outcome: .destroyed, recordedAt: time, fingerprint: fingerprint))
    }

    private mutating func restore(_ id: SessionID, _ time: UInt64, _ change: (inout Session) -> Void) {
        var session = sessions.removeValue(forKey: id) ?? Session(watermark: 0, lastUsed: time, outcomes: [:])
        session.lastUsed = max(session.lastUsed, time)
        change(&session)
        sessions[id] = session
    }

    private static func encode(_ entry: Entry) -> [UInt8] {
        var writer = ByteWriter(version: entry.fingerprint == nil ? 1 : version, capacity: 48)
        writer.varint(entry.recordedAt)
        switch entry.outcome {
        case .reply(let bytes):
            writer.byte(0)
            writer.blob(bytes)
        case .message(let number):
            writer.byte(1)
            writer.varint(number)
        case .destroyed:
            writer.byte(2)
        case nil:
            writer.byte(3)
        }
        entry.fingerprint?.write(to: &writer)
        return writer.bytes
    }

    private static func watermarkID(_ session: SessionID) -> [UInt8] {
        var writer = ByteWriter(capacity: 17)
        writer.byte(0)
        writer.fixed(session.high)
        writer.fixed(session.low)
        return writer.bytes
    }

    private static func encodeWatermark(_ watermark: UInt64, _ time: UInt64) -> [UInt8] {
        var writer = ByteWriter(version: 1, capacity: 16)
        writer.varint(time)
        writer.varint(watermark)
        return writer.bytes
    }
}
