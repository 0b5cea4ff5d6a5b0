import ApusBase

/// The recorded state of a step.
package enum StepState: Hashable, Sendable {
    /// An attempt has started. Most steps record this state only if their first attempt is slow.
    case started
    case completed(value: [UInt8])
    /// The step is retried at this time. `interruptions` counts the attempts cut short by a process exit or
    /// an ownership change. They may have had their effect, and do not count against the retry limit.
    case retrying(at: UInt64, interruptions: UInt64 = 0)
    /// A worker is running the latest attempt. `interruptions` counts only earlier attempts.
    ///
    /// A run that stops revokes its leases without changing their entries. The next replay finds no job for
    /// the lease, and records the attempt as interrupted.
    indirect case leased(AttemptLease, interruptions: UInt64)
    /// The step failed permanently. `timedOut` is true if its last attempt timed out.
    indirect case failed(FailureRecord, timedOut: Bool)
    /// The step has failed, because the turn that commits its result threw. Its body succeeded, and its
    /// result is kept for a compensation or a recovery.
    indirect case uncommitted(value: [UInt8], FailureRecord)
    /// The step's body succeeded, and its commit turn has yet to take effect. A replay retries the turn.
    indirect case commitPending(value: [UInt8], reason: String)
    /// The step can neither be repeated nor be called failed, and waits for an operator. The last failure in
    /// its log is the reason.
    case inDoubt

    /// The format stores `inDoubt` as a retry at this time, in the year 2200. Release 0.11 therefore makes no
    /// attempt either, and can settle the step.
    static let doubtRetryTime: UInt64 = 7_258_118_400_000_000

    /// Converts the stored form of `uncommitted` and `commitPending`.
    init(storedResult value: [UInt8], _ failure: FailureRecord) {
        if failure.isMarker(FailureRecord.commitPendingType) {
            self = .commitPending(value: value, reason: failure.message)
        } else {
            self = .uncommitted(value: value, failure)
        }
    }

    func write(to writer: inout ByteWriter, _ version: UInt8) {
        switch self {
        case .started: writer.byte(3)
        case .completed(let value):
            writer.byte(0)
            writer.blob(value)
        case .retrying(let at, let interruptions):
            writer.byte(1)
            writer.varint(at)
            if version > 3 { writer.varint(interruptions) }
        case .leased(let lease, let interruptions):
            // See `HistoryOperation.leaseMarker`.
            StepState.retrying(at: lease.updatedAt, interruptions: interruptions + 1).write(
                to: &writer, version)
        case .failed(let failure, let timedOut):
            writer.byte(failure.value == nil ? 2 : 5)
            failure.writeWithValue(to: &writer)
            writer.bool(timedOut)
        case .uncommitted(let value, let failure):
            writer.byte(failure.value == nil ? 4 : 6)
            writer.blob(value)
            failure.writeWithValue(to: &writer)
        case .inDoubt: StepState.retrying(at: Self.doubtRetryTime).write(to: &writer, version)
        case .commitPending(let value, let reason):
            StepState.uncommitted(value: value, .pendingCommit(because: reason)).write(to: &writer, version)
        }
    }
}

extension FailureRecord {
    fileprivate static let commitPendingType: String = "commit pending"

    /// The failure as which the history stores and shows `StepState.commitPending`.
    package static func pendingCommit(because reason: String) -> FailureRecord {
        FailureRecord(type: commitPendingType, message: reason)
    }
}

/// The assignment of a remote step's attempt to a worker.
package struct AttemptLease: Hashable, Sendable {
    package let worker: String
    /// When the worker started the attempt, in microseconds since 1970.
    package let startedAt: UInt64
    /// When the worker last stored a checkpoint, or `startedAt` if it has stored none.
    package var updatedAt: UInt64

    package init(worker: String, startedAt: UInt64, updatedAt: UInt64) {
        self.worker = worker
        self.startedAt = startedAt
        self.updatedAt = updatedAt
    }
}

/// The outcome of a run's turn. A turn that throws changes nothing, but its error is recorded so that a
/// replay takes the same path.
package enum TurnState: Hashable, Sendable {
    case completed(value: [UInt8])
    indirect case failed(FailureRecord)
}
