import ApusBase

/// The recorded state of a step.
package enum StepState: Hashable, Sendable {
    /// An attempt has started. Most steps record this state only if their first attempt is slow.
    case started
    case completed(value: [UInt8])
    /// The step is retried at this time. `interruptions` counts the attempts cut short by a process exit or
    /// an ownership change. They may have had their effect, and do not count against the retry limit.
    case retrying(at: UInt64, interruptions: UInt64 = 0)
    /// The step failed permanently. `timedOut` is true if its last attempt timed out.
    indirect case failed(FailureRecord, timedOut: Bool)
    /// The step's body succeeded, but the turn that commits its result threw. If the failure's
    /// `isCommitPending` is true, a replay retries the turn. Otherwise, the step has failed, and its result
    /// is kept for compensation.
    indirect case uncommitted(value: [UInt8], FailureRecord)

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
        case .failed(let failure, let timedOut):
            writer.byte(failure.value == nil ? 2 : 5)
            failure.writeWithValue(to: &writer)
            writer.bool(timedOut)
        case .uncommitted(let value, let failure):
            writer.byte(4)
            writer.blob(value)
            failure.write(to: &writer)
        }
    }
}

/// The outcome of a run's turn. A turn that throws changes nothing, but its error is recorded so that a
/// replay takes the same path.
package enum TurnState: Hashable, Sendable {
    case completed(value: [UInt8])
    indirect case failed(FailureRecord)
}
