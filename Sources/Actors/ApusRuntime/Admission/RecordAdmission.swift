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

    /// The format version of the cluster or data directory.
    var version: FormatVersion

    /// Checks a finished record. An oversized record is admitted only if it can be written as a
    /// `SplitRecord`.
    func admit(_ body: TurnBody) throws(ActorError) {
        let fits = body.byteCount <= Self.recordBytesMax && body.operationCount <= Self.operationsMax
        if fits, version >= .current { return }
        guard let (_, operations) = try? TurnBody.decode(body.bytes) else {
            throw .recordTooLarge("the change", limit: Self.recordBytesMax)
        }
        try check(operations)
        // An actor's ID is the position of its creation record, so that record cannot be split.
        if !fits, operations.contains(where: \.isCreation) {
            throw .recordTooLarge("the initial data of the actor", limit: Self.recordBytesMax)
        }
    }

    /// Checks the size and the format of each operation.
    func check(_ operations: [TurnOperation]) throws(ActorError) {
        for operation in operations {
            guard operation.byteCount <= Self.recordBytesMax else {
                throw .recordTooLarge(operation.subject, limit: Self.recordBytesMax)
            }
            if let needed = Self.format(of: operation), version < needed {
                throw .upgradePending(operation.subject, needs: needed)
            }
        }
    }

    /// Returns the format version that the operation requires, or nil if the previous release reads it. The
    /// result is derived from the encoding version in the value's first byte.
    static func format(of operation: TurnOperation) -> FormatVersion? {
        func format(_ value: [UInt8], newestReleased: UInt8) -> FormatVersion? {
            guard let encoding = value.first, encoding > newestReleased else { return nil }
            return .v11
        }
        switch operation {
        case .set(.run, let value): return format(value, newestReleased: 17)
        case .put(.history, _, let value): return format(value, newestReleased: 20)
        case .put(.actionTurn, _, let value): return format(value, newestReleased: 2)
        case .put(.schedule, _, let value): return format(value, newestReleased: 3)
        case .put(.message, _, let value): return format(value, newestReleased: 6)
        case .put(.outbox, _, let value): return format(value, newestReleased: 5)
        case .put(.stream, _, let value): return format(value, newestReleased: 1)
        case .ofPartition(let inner): return Self.format(of: inner)
        default: return nil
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
