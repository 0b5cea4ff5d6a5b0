import ApusActorCore
import ApusBase
import ApusProtocol

/// Checks the size and format version of an actor's record before it is written, so that every node can read
/// it.
///
/// `ActorCommit.seal` passes each record through `admit`. Turns and management commands also run this check
/// in advance, so that they can fail before they change anything in memory.
struct RecordAdmission {
    /// The maximum size of an actor's record. It leaves room for the operations that `Shard.append` adds.
    static let recordBytesMax = JournalRecord.bodyBytesMax - (64 << 10)
    static let operationsMax = TurnBody.operationsMax / 2
    /// The maximum bytes that one turn may write. The rest of the record is reserved for the run's status and
    /// for the deletion of expired idempotency keys.
    static let turnBytesMax = 15 << 20

    /// The categories of stored data that require format version 2.
    enum Feature {
        /// Databases, schedules and state deltas. A node that supports only format version 1 stops if it has
        /// to store such data.
        case storage
        /// Run records, history entries and calls between runs. A version 1 node stores these, but cannot
        /// load the actor.
        case runs
    }

    /// The format version of the cluster or data directory.
    var version: FormatVersion
    /// The format version 2 feature that this actor's stored data already uses, if any. The actor may keep
    /// using it at format version 1, because an earlier release wrote such data without checking the version.
    var storedFeature: Feature?

    /// Whether records that use `feature` may be written for this actor.
    func allows(_ feature: Feature) -> Bool {
        version >= .v2 || storedFeature == .storage || storedFeature == feature
    }

    /// Throws `cluster.upgrade_pending` unless the feature may be written.
    func require(_ feature: Feature, for subject: String) throws(ActorError) {
        guard allows(feature) else { throw .upgradePending(subject, needs: .v2) }
    }

    /// Checks a finished record, and removes deletions that older nodes do not understand. An oversized
    /// record is admitted only if it can be written as a `SplitRecord`.
    func admit(_ body: inout TurnBody) throws(ActorError) {
        let fits = body.byteCount <= Self.recordBytesMax && body.operationCount <= Self.operationsMax
        if fits, version >= .current { return }
        guard let (actor, operations) = try? TurnBody.decode(body.bytes) else {
            throw .recordTooLarge("the change", limit: Self.recordBytesMax)
        }
        let needed = operations.filter { !isRedundant($0) }
        try check(needed)
        if !fits {
            // An actor's ID is the position of its creation record, so that record cannot be split.
            guard !needed.contains(where: \.isCreation) else {
                throw .recordTooLarge("the initial data of the actor", limit: Self.recordBytesMax)
            }
            guard version.supports(.splitRecords) else {
                throw .upgradePending(
                    "a change larger than \(Self.recordBytesMax) bytes", needs: .splitRecords)
            }
        }
        guard needed.count < operations.count else { return }
        body = TurnBody(actor: actor)
        for operation in needed { body.append(operation) }
    }

    /// Checks the size and the format of each operation.
    func check(_ operations: [TurnOperation]) throws(ActorError) {
        for operation in operations {
            guard operation.byteCount <= Self.recordBytesMax else {
                throw .recordTooLarge(operation.subject, limit: Self.recordBytesMax)
            }
            guard let (needed, feature) = Self.format(of: operation) else { continue }
            guard needed == .v2 ? allows(feature) : version >= needed else {
                throw .upgradePending(operation.subject, needs: needed)
            }
        }
    }

    /// Whether the operation is a deletion that can be dropped, because the current format version does not
    /// allow such items to exist.
    private func isRedundant(_ operation: TurnOperation) -> Bool {
        switch operation {
        case .deleteRange(let space, _, _) where space.firstFormatVersion >= .v3:
            version < space.firstFormatVersion
        case .delete(let space, _) where space.firstFormatVersion >= .v4: version < space.firstFormatVersion
        case .delete(let space, _), .deleteRange(let space, _, _):
            [.page, .stateEdit, .schedule].contains(space) && !allows(.storage)
        default: false
        }
    }

    /// Returns the minimum format version that the operation requires, or nil for version 1. The result is
    /// derived from the encoding version in the value's first byte. Unlisted encodings require version 5.
    static func format(of operation: TurnOperation) -> (version: FormatVersion, feature: Feature)? {
        func format(
            _ value: [UInt8], v1: UInt8, v2: UInt8, v3: UInt8, v4: UInt8? = nil
        ) -> (version: FormatVersion, feature: Feature)? {
            guard let encoding = value.first, encoding > v1 else { return nil }
            if encoding <= v2 { return (.v2, .runs) }
            if encoding <= v3 { return (.v3, .runs) }
            if let v4, encoding <= v4 { return (.v4, .runs) }
            return (.v5, .runs)
        }
        switch operation {
        case .set(.run, let value) where value.first == 16 || value.first == 17: return (.v10, .runs)
        case .set(.run, let value) where value.first == 15: return (.v9, .runs)
        case .set(.run, let value) where value.first == 14: return (.v8, .runs)
        case .set(.run, let value) where value.first == 13: return (.v7, .runs)
        case .set(.run, let value) where value.first == 12: return (.v6, .runs)
        case .set(.run, let value): return format(value, v1: 1, v2: 6, v3: 11)
        case .put(.history, _, let value) where value.first == 19 || value.first == 20: return (.v10, .runs)
        case .put(.history, _, let value) where value.first == 18: return (.v9, .runs)
        case .put(.history, _, let value) where value.first == 16 || value.first == 17: return (.v8, .runs)
        case .put(.history, _, let value) where value.first == 15: return (.v7, .runs)
        case .put(.history, _, let value) where value.first == 14: return (.v6, .runs)
        case .put(.history, _, let value): return format(value, v1: 5, v2: 8, v3: 11, v4: 12)
        case .put(.message, _, let value) where value.first == 6: return (.v8, .runs)
        case .put(.message, _, let value): return format(value, v1: 2, v2: 2, v3: 5)
        case .put(.schedule, _, let value):
            switch value.first {
            case 1: return (.v2, .storage)
            case 2: return (.v3, .storage)
            case 3: return (.v8, .storage)
            default: return (.v5, .storage)
            }
        // A chunk has no encoding version.
        case .put(.blobChunk, _, _): return (.v4, .storage)
        case .put(.claim, _, let value) where value.first == 2,
            .put(.limit, _, let value) where value.first == 2:
            return (.v4, .storage)
        case .put(let space, _, let value) where space.firstFormatVersion >= .v3:
            if let encoding = value.first, encoding > 1 { return (.v5, .storage) }
            return (space.firstFormatVersion, .storage)
        case .changeDatabase, .put(.page, _, _), .put(.stateEdit, _, _): return (.v2, .storage)
        case .put(.outbox, _, let value) where value.first == 1:
            guard case .call(let action, _)? = try? ActorMessage.decode(value).content else { return nil }
            return ActorRequest.Operation.isCallableByRuns(action) ? (.v2, .runs) : nil
        case .put(.outbox, _, let value), .put(.call, _, let value):
            return format(value, v1: 1, v2: 1, v3: 3, v4: 5)
        case .put(.actionTurn, _, let value) where value.first == 2: return (.v10, .runs)
        case .put(.undelivered, _, let value) where value.first == 2: return (.v6, .runs)
        case .put(.deduplication, _, let value): return format(value, v1: 1, v2: 1, v3: 2)
        case .put(_, _, let value): return format(value, v1: 1, v2: 1, v3: 1)
        case .ofPartition(let inner): return Self.format(of: inner)
        case .create, .set, .wake, .delete, .deleteRange, .destroy: return nil
        }
    }
}

extension ItemSpace {
    /// The oldest format version that supports this item space.
    fileprivate var firstFormatVersion: FormatVersion {
        switch rawValue {
        case ...10: .v1
        case ...13: .v2
        case ...20, 23: .v3
        case 26, 27, 29, 30: .v4
        case 21: .v7
        case 37: .v8
        case 44: .v9
        default: .v5
        }
    }
}

extension TurnOperation {
    /// An upper bound on the operation's encoded size in bytes. For `create`, it does not include the actor's
    /// address.
    var byteCount: Int {
        switch self {
        case .set(_, let value), .changeDatabase(let value), .delete(_, let value): 16 + value.count
        case .put(_, let first, let second), .deleteRange(_, let first, let second):
            16 + first.count + second.count
        case .ofPartition(let inner): 1 + inner.byteCount
        case .create, .wake, .destroy: 16
        }
    }

    fileprivate var isCreation: Bool {
        guard case .create = self else { return false }
        return true
    }

    /// A description of the operation, for error messages.
    fileprivate var subject: String {
        switch self {
        case .changeDatabase, .put(.page, _, _): "writing to the actor's database"
        case .put(.stream, _, _): "writing to a stream"
        case .put(.schedule, _, _): "setting a schedule"
        case .put(.history, _, _): "recording this workflow operation"
        case .put(.deduplication, _, _): "storing the response"
        case .set(.run, _): "storing the run's result, child runs or management history"
        case .ofPartition(.put(.outbox, _, _)): "calling another run"
        default: "storing this value"
        }
    }
}

extension [TurnOperation] {
    var byteCount: Int { reduce(0) { $0 + $1.byteCount } }
}

extension ActorError {
    /// Returns the error for a change that was rejected because it does not fit in a journal record.
    static func recordTooLarge(_ subject: String, limit: Int) -> ActorError {
        var error = tooLarge(subject, limit: limit)
        error.message += "; use smaller values, or spread the data over several turns"
        error.metadata["what"] = "record"
        return error
    }

    /// The required format version if this is a `cluster.upgrade_pending` error; otherwise nil.
    var awaitedVersion: FormatVersion? {
        guard self.is(.upgradePending) else { return nil }
        return metadata["version"].flatMap { UInt8($0) }.map(FormatVersion.init)
    }

    /// Whether a record was rejected for its size or its format. A run stalls on such an error.
    var isRecordRejection: Bool {
        let isTooLarge = code == "too_large" && metadata["what"] == "record"
        return isTooLarge || awaitedVersion != nil
    }
}
