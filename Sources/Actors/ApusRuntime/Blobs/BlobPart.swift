import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Synchronization

/// A `PartHost` that also gives `BlobPart` access to the actor's partition and its run's history.
protocol BlobHost: PartHost {
    var partition: OwnedPartition { get }
    func storedHistory() throws -> [HistoryEntry]
}

extension LiveActor: BlobHost {}

/// Writes and deletes the blobs of one actor. Only the metadata of pending and recently changed blobs is kept
/// in memory.
///
/// `@unchecked Sendable`: other threads call only `record(of:)`, which reads `sharedState` under its lock.
final class BlobPart: ActorPart, BlobSource, @unchecked Sendable {
    private struct SharedState {
        /// Metadata changes that may not have reached the state store, by item ID. A nil record is a
        /// deletion. The position is nil until the change is known to be in the log.
        var unappliedItems: [[UInt8]: (record: BlobRecord?, position: LogPosition?)] = [:]
        var storage: (any ActorStorage)?
    }

    /// How long an upload may pause before it is deleted.
    static let uploadIdleTimeout: Duration = .hours(1)
    static let pendingBlobsMax: Int = 10_000
    /// The maximum number of unfinished client uploads. It is below `pendingBlobsMax`, so that clients cannot
    /// block the uploads of steps and webhooks.
    static let clientUploadsMax: Int = 256

    private let sharedState: Mutex<SharedState> = Mutex(SharedState())
    private var pendingBlobs: [String: BlobRecord] = [:]
    private var isTrimScheduled: Bool = false
    /// The reads of the actor's own steps and actions.
    var readWaits: ReadWaits = ReadWaits()

    var wakeTime: Timestamp? {
        pendingBlobs.isEmpty
            ? nil : pendingBlobs.values.lazy.compactMap(\.expiresAt).min().map(Timestamp.init(rawValue:))
    }
    var deadline: Timestamp? { wakeTime }

    func restore(_ host: any PartHost) throws {
        let storage = host.storage
        let prefix = BlobRecord.Prefix.pending
        sharedState.withLock { $0.storage = storage }
        var unheld: [BlobRecord] = []
        for item in try storage.items(from: prefix.itemID(""), through: prefix.lastID, in: .blob) {
            let record = try BlobRecord.decode(item.body)
            let isOfJob: Bool = host.jobs.contains {
                JobRecord.blobHolder($0.idempotencyKey) == record.holder
            }
            if record.expiresAt == nil, !isOfJob {
                unheld.append(record)
            } else {
                pendingBlobs[record.id] = record
            }
        }
        var kept: Set<String> = []
        if unheld.contains(where: { $0.holder?.hasPrefix(JobRecord.blobHolderPrefix) == true }) {
            for entry in try (host as? any BlobHost)?.storedHistory() ?? [] {
                guard case .step(_, _, let log, _) = entry.operation else { continue }
                kept.formUnion(Self.blobIDs(in: log.checkpoint))
            }
        }
        for record in unheld {
            pendingBlobs[record.id] = record
            if !kept.contains(record.id) { host.addToCommit(delete(record, host)) }
        }
    }

    /// Returns the blobs that a remote step's checkpoint keeps for later attempts (W114).
    static func blobIDs(in checkpoint: [UInt8]?) -> Set<String> {
        checkpoint.map { Set(Payload($0).blobs.map(\.id)) } ?? []
    }

    func timerFired(at time: Timestamp, _ host: any PartHost) {
        guard let wakeTime, wakeTime <= time else { return }
        let expired = pendingRecords { record in
            guard let expiresAt = record.expiresAt else { return false }
            return expiresAt <= time.rawValue
        }
        host.record(expired.flatMap { delete($0, host) }) {}
    }

    func stop(with error: ActorError, _ host: any PartHost) {
        if error.is(.actorDestroyed) { pendingBlobs = [:] }
    }

    // MARK: Lookups

    func record(of id: String) throws -> BlobRecord? { try item(.published, id) ?? item(.pending, id) }

    private func item(_ prefix: BlobRecord.Prefix, _ suffix: String) throws -> BlobRecord? {
        let id = prefix.itemID(suffix)
        let (change, storage) = sharedState.withLock { ($0.unappliedItems[id], $0.storage) }
        if let change { return change.record }
        return try storage?.item(id, in: .blob).map { try BlobRecord.decode($0) }
    }

    /// Whether a change to the blob may not have reached the state store yet. If `id` is nil, checks all
    /// blobs.
    func hasUnappliedChange(of id: String?, _ host: any BlobHost) -> Bool {
        scheduleTrim(host)
        return sharedState.withLock { shared in
            guard let id else { return !shared.unappliedItems.isEmpty }
            return [BlobRecord.Prefix.published, .pending].contains {
                shared.unappliedItems[$0.itemID(id)] != nil
            }
        }
    }

    private func pendingRecords(where isIncluded: (BlobRecord) -> Bool) -> [BlobRecord] {
        pendingBlobs.values.filter(isIncluded).sorted { $0.id < $1.id }
    }

    // MARK: Turns

    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int {
        effects.blobs.reduce(0) { total, change in
            guard case .store(let content) = change else { return total + 256 }
            return total + 2_048 + content.bytes.count + content.bytes.count / 1_024
        }
    }

    func apply(_ effects: TurnEffects, to turn: inout RecordableTurn, _ host: any TurnHost) {
        for change in effects.blobs {
            switch change {
            case .store(let (blob, bytes)):
                var record = BlobRecord(id: blob.id, name: blob.name, contentType: blob.contentType)
                turn.operations += record.append(bytes[...])
                turn.operations += publish(record, host)
            case .delete(let record): turn.operations += delete(record, host)
            }
        }
    }

    // MARK: Uploads

    /// Applies a validated part of an upload, and returns the reply and the operations to record.
    func write(_ write: BlobWrite, _ host: any PartHost) throws -> (Payload, [TurnOperation]) {
        let known = try pendingBlobs[write.id] ?? item(.published, write.id)
        if let known, known.stage != .uploading { return (reply(known, host), []) }
        if write.isLast, let earlier = try write.fingerprint.flatMap({ try item(.fingerprint, "\($0)") }) {
            return (reply(earlier, host), known.map { delete($0, host) } ?? [])
        }
        var record = try known ?? begin(write, host)
        guard write.offset <= record.size, record.size <= write.size ?? .max else {
            throw ActorError.lostUpload
        }
        var operations = record.append(write.bytes.dropFirst(record.size - write.offset))
        if record.expiresAt != nil { record.expiresAt = (host.now + Self.uploadIdleTimeout).rawValue }
        if write.isLast {
            record.stage = .held
            record.fingerprint = write.fingerprint
        }
        if write.isLast, record.holder == nil {
            operations += publish(record, host)
        } else {
            pendingBlobs[record.id] = record
            operations += set(record.itemIDs, to: record, host)
        }
        return (reply(record, host), operations)
    }

    private func begin(_ write: BlobWrite, _ host: any PartHost) throws(ActorError) -> BlobRecord {
        let isClientFull =
            write.origin == .client && !write.isLast
            && pendingBlobs.values.count { $0.holder == nil } >= Self.clientUploadsMax
        guard pendingBlobs.count < Self.pendingBlobsMax, !isClientFull else {
            let limit = isClientFull ? Self.clientUploadsMax : Self.pendingBlobsMax
            throw ActorError(.tooManyUploads, "\(host.address) already has \(limit) unfinished uploads")
        }
        let blob = BlobRecord(id: write.id, name: write.name, contentType: write.contentType ?? "")
            .reference(in: host.address)
        var record = BlobRecord(id: blob.id, name: blob.name, contentType: blob.contentType)
        record.expiresAt = host.now.rawValue
        if case .attempt(let holder) = write.origin {
            record.holder = holder
            record.expiresAt = nil
        }
        if case .webhook(let holder, _, _) = write.origin { record.holder = holder }
        return record
    }

    private func reply(_ record: BlobRecord, _ host: any PartHost) -> Payload {
        record.stage == .uploading
            ? .object(["offset": record.size]) : Payload(encoding: record.reference(in: host.address))
    }

    /// Returns the `BlobRecord.holder` value of the blobs that were uploaded for a webhook event. Returns nil
    /// if `message` is not a webhook event or has no blobs.
    /// - Throws: `lostUpload` if blobs are missing because the actor was destroyed during the delivery.
    func holder(of message: ActorRequest) throws(ActorError) -> String? {
        guard message.isWebhookEvent,
            case .session(let session, let sequence, _)? = message.identity, sequence > 1
        else { return nil }
        let holder = session.description
        let count = pendingBlobs.values.count { $0.holder == holder && $0.stage == .held }
        guard count == sequence - 1 else { throw .lostUpload }
        return holder
    }

    /// Returns the operations that publish or delete the pending blobs of a step attempt or webhook delivery.
    /// The caller adds them to the record that stores the outcome. Incomplete uploads are always deleted.
    func release(
        heldBy holder: String, publishing: Bool, except kept: Set<String> = [], _ host: any PartHost
    ) -> [TurnOperation] {
        pendingRecords { $0.holder == holder && !kept.contains($0.id) }.flatMap {
            publishing && $0.stage == .held ? publish($0, host) : delete($0, host)
        }
    }

    /// Returns the operations that publish those of `ids` that the holders have uploaded completely.
    func publish(_ ids: Set<String>, heldBy holders: Set<String>, _ host: any PartHost) -> [TurnOperation] {
        pendingRecords { ids.contains($0.id) && $0.isComplete(andHeldBy: holders) }
            .flatMap { publish($0, host) }
    }

    /// Like `publish(_:heldBy:_:)`, but for a step that has not ended. The records keep their holder, so
    /// that the step's jobs can still read and return the blobs (W95).
    func publishEarly(_ ids: Set<String>, heldBy holder: String, _ host: any PartHost) -> [TurnOperation] {
        ids.sorted().compactMap { pendingBlobs[$0] }
            .filter { $0.isComplete(andHeldBy: [holder]) }
            .flatMap { publish($0, keepingHolder: true, host) }
    }

    /// Whether a blob is published, or `publish(_:heldBy:_:)` would publish it.
    func isAvailable(_ id: String, to holders: Set<String>) throws -> Bool {
        guard let record = try record(of: id) else { return false }
        return record.stage == .published || record.isComplete(andHeldBy: holders)
    }

    func hasBlobs(heldBy holder: String) -> Bool { pendingBlobs.values.contains { $0.holder == holder } }

    // MARK: Items

    private func publish(
        _ record: BlobRecord, keepingHolder: Bool = false, _ host: any PartHost
    ) -> [TurnOperation] {
        let removal = set(pendingBlobs.removeValue(forKey: record.id)?.itemIDs ?? [], to: nil, host)
        var record = record
        record.stage = .published
        if !keepingHolder { record.holder = nil }
        record.expiresAt = nil
        return removal + set(record.itemIDs, to: record, host)
    }

    func delete(_ record: BlobRecord, _ host: any PartHost) -> [TurnOperation] {
        pendingBlobs[record.id] = nil
        return set(record.itemIDs, to: nil, host)
            + [.deleteRange(.blobChunk, from: record.chunkID(at: 0), through: record.chunkID(at: .max))]
    }

    private func set(_ ids: [[UInt8]], to record: BlobRecord?, _ host: any PartHost) -> [TurnOperation] {
        sharedState.withLock { for id in ids { $0.unappliedItems[id] = (record, nil) } }
        if let host = host as? any BlobHost { scheduleTrim(host) }
        return ids.map { id in record.map { .put(.blob, id: id, $0.encoded()) } ?? .delete(.blob, id: id) }
    }

    /// Schedules the removal of applied changes from `unappliedItems`. The removal runs between turns, when
    /// every change is either in the log or among the pending operations.
    private func scheduleTrim(_ host: any BlobHost) {
        guard !isTrimScheduled else { return }
        isTrimScheduled = true
        host.scheduleNextRound { [self] in
            isTrimScheduled = false
            guard host.id != .partition, host.pendingByteCount == 0 else { return }
            let storage = host.storage
            let end = host.partition.position
            let applied = host.partition.shard.store.appliedPosition(of: host.partition.id)
            sharedState.withLock { shared in
                shared.storage = storage
                shared.unappliedItems = shared.unappliedItems.compactMapValues { record, position in
                    (position ?? end) > applied ? (record, position ?? end) : nil
                }
            }
        }
    }

    // MARK: Retention

    static func expiryBlocker(on actor: DescribedActor) throws -> ExpiryBlocker? {
        if let part = actor.liveActor?.parts.blobs {
            return part.wakeTime == nil ? nil : ExpiryBlocker(.upload)
        }
        guard actor.wakeTime != .never else { return nil }
        let prefix = BlobRecord.Prefix.pending
        let items = try actor.storage.items(from: prefix.itemID(""), through: prefix.lastID, in: .blob)
        let isUploading: Bool = try items.contains { try BlobRecord.decode($0.body).expiresAt != nil }
        return isUploading ? ExpiryBlocker(.upload) : nil
    }
}

extension BlobRecord {
    fileprivate func isComplete(andHeldBy holders: Set<String>) -> Bool {
        stage == .held && holder.map(holders.contains) == true
    }
}
