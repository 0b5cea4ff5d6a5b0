/// The data that a step's earlier attempts leave for the next one: their failures, and a worker's checkpoint.
package struct AttemptLog: Hashable, Sendable {
    /// Keeps the log as small as a pointer, because each history entry has one and most are empty.
    private enum Storage: Hashable {
        case empty
        indirect case filled([AttemptRecord], checkpoint: [UInt8]?)
    }

    private var storage: Storage = .empty

    package init() {}

    package init(failures: [AttemptRecord], checkpoint: [UInt8]? = nil) {
        if !failures.isEmpty || checkpoint != nil { storage = .filled(failures, checkpoint: checkpoint) }
    }

    /// The most recent failed attempts, oldest first.
    package var failures: [AttemptRecord] {
        guard case .filled(let failures, _) = storage else { return [] }
        return failures
    }

    /// The JSON with which a worker can resume a remote step.
    package var checkpoint: [UInt8]? {
        get {
            guard case .filled(_, let checkpoint) = storage else { return nil }
            return checkpoint
        }
        set { self = AttemptLog(failures: failures, checkpoint: newValue) }
    }

    package var lastFailure: FailureRecord? { failures.last?.failure }

    /// Returns the uninterrupted series of failures of one type at the end of the log, newest first.
    func consecutiveFailures(ofType type: String) -> [AttemptRecord] {
        Array(failures.reversed().prefix { $0.failure.type == type })
    }

    /// Drops the oldest failure if the log is full.
    mutating func makeRoomForAttempt() {
        self = AttemptLog(failures: failures.suffix(HistoryEntry.failuresMax - 1), checkpoint: checkpoint)
    }

    mutating func append(_ attempt: AttemptRecord) {
        makeRoomForAttempt()
        self = AttemptLog(failures: failures + [attempt], checkpoint: checkpoint)
    }
}
