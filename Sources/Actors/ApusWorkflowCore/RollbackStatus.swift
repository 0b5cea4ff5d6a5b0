/// The recorded state of a rollback.
///
/// Each query switches over all cases, so that a new state cannot be overlooked.
package enum RollbackStatus: Hashable, Sendable {
    /// An attempt has started, or the rollback's turn awaits its calls.
    case started
    /// The next attempt is due at this time. `StepState.retrying` describes `interruptions`.
    case retrying(at: UInt64, interruptions: UInt64 = 0)
    /// The rollback is owed, and the run retries it in the background (W281). It keeps this state during
    /// those attempts.
    indirect case deferred(reason: String)
    /// The rollback is owed, and only a command retries it.
    indirect case failed(FailureRecord, timedOut: Bool)
    case completed(value: [UInt8])
    /// The rollback has ended, and its commit turn has failed. It occurs only in stored data.
    indirect case uncommitted(value: [UInt8], FailureRecord)

    /// The state of a deferred rollback whose last attempt ended with `failure`.
    package static func deferred(after failure: FailureRecord?) -> RollbackStatus {
        let cause: String = failure.map { "; last error: \($0.abridged.summary)" } ?? ""
        return .deferred(reason: "the rollback is owed, and is retried in the background" + cause)
    }

    /// Whether the compensation of an enclosing scope runs the rollback, and waits for it.
    package var isPending: Bool {
        switch self {
        case .started, .retrying: true
        case .deferred, .failed, .completed, .uncommitted: false
        }
    }

    /// Whether the run has continued without the rollback, although its operation is not reversed.
    package var isOwed: Bool {
        switch self {
        case .deferred, .failed: true
        case .started, .retrying, .completed, .uncommitted: false
        }
    }

    /// Whether the rollback can run without a command, so that every replay must register its code.
    package var needsCode: Bool {
        switch self {
        case .started, .retrying, .deferred: true
        case .failed, .completed, .uncommitted: false
        }
    }
}

/// The format stores a rollback like a step, and a deferred one as a failure of a reserved type.
extension RollbackStatus {
    /// It is not the name of a Swift type.
    private static let deferredType: String = "(deferred)"

    /// Converts the state of the step that performs a rollback.
    package init(_ state: StepState) {
        switch state {
        case .started: self = .started
        case .retrying(let time, let interruptions): self = .retrying(at: time, interruptions: interruptions)
        // No worker runs a rollback, and the format stores a lease as an interrupted attempt.
        case .leased(let lease, let interruptions):
            self = .retrying(at: lease.updatedAt, interruptions: interruptions + 1)
        case .failed(let failure, let timedOut): self = .failed(failure, timedOut: timedOut)
        case .completed(let value): self = .completed(value: value)
        // No rollback is in doubt, because an attempt with an expired key fails without sending it.
        case .inDoubt: self = .retrying(at: 0)
        case .uncommitted(let value, let failure): self = .uncommitted(value: value, failure)
        case .commitPending(let value, let reason):
            self = .uncommitted(value: value, .pendingCommit(because: reason))
        }
    }

    init(stored state: StepState) {
        guard case .failed(let failure, timedOut: false) = state, failure.isMarker(Self.deferredType) else {
            self.init(state)
            return
        }
        self = .deferred(reason: failure.message)
    }

    /// The form in which the history stores and shows this state.
    package var stored: StepState {
        switch self {
        case .started: .started
        case .retrying(let time, let interruptions): .retrying(at: time, interruptions: interruptions)
        case .deferred(let reason):
            .failed(FailureRecord(type: Self.deferredType, message: reason), timedOut: false)
        case .failed(let failure, let timedOut): .failed(failure, timedOut: timedOut)
        case .completed(let value): .completed(value: value)
        case .uncommitted(let value, let failure): .uncommitted(value: value, failure)
        }
    }
}

extension HistoryOperation {
    /// Nil unless this is a rollback.
    package var rollbackStatus: RollbackStatus? {
        guard case .rollback(let status, _, _, _) = self else { return nil }
        return status
    }

    var isDeferredRollback: Bool {
        guard case .rollback(.deferred, _, _, _) = self else { return false }
        return true
    }
}
