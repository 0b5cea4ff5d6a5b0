/// The data that a step's earlier attempts leave for the next one: their input, failures and checkpoint.
package struct AttemptLog: Hashable, Sendable {
    /// Keeps the log as small as a pointer, because each history entry has one and most are empty.
    private enum Storage: Hashable {
        case empty
        indirect case filled([AttemptRecord], checkpoint: [UInt8]?, origin: JobOrigin?, input: [UInt8]?)
    }

    private var storage: Storage = .empty

    package init() {}

    package init(
        failures: [AttemptRecord], checkpoint: [UInt8]? = nil, origin: JobOrigin? = nil, input: [UInt8]? = nil
    ) {
        guard !failures.isEmpty || checkpoint != nil || origin != nil || input != nil else { return }
        storage = .filled(failures, checkpoint: checkpoint, origin: origin, input: input)
    }

    /// The most recent failed attempts, oldest first.
    package var failures: [AttemptRecord] {
        guard case .filled(let failures, _, _, _) = storage else { return [] }
        return failures
    }

    /// The JSON with which a worker can resume a remote step.
    package var checkpoint: [UInt8]? {
        get {
            guard case .filled(_, let checkpoint, _, _) = storage else { return nil }
            return checkpoint
        }
        set { self = AttemptLog(failures: failures, checkpoint: newValue, origin: origin, input: input) }
    }

    /// The step's latest job, or nil if it has had none since format version 6.
    package var origin: JobOrigin? {
        get {
            guard case .filled(_, _, let origin, _) = storage else { return nil }
            return origin
        }
        set { self = AttemptLog(failures: failures, checkpoint: checkpoint, origin: newValue, input: input) }
    }

    /// The JSON of a local step's input. Requires format version 7. A job's input is part of `origin`.
    package var input: [UInt8]? {
        get {
            guard case .filled(_, _, _, let input) = storage else { return nil }
            return input
        }
        set { self = AttemptLog(failures: failures, checkpoint: checkpoint, origin: origin, input: newValue) }
    }

    var hasInput: Bool {
        guard case .filled(_, _, let origin, let input) = storage else { return false }
        return input != nil || origin?.input != nil
    }

    var hasJobData: Bool {
        guard case .filled(_, let checkpoint, let origin, _) = storage else { return false }
        return checkpoint != nil || origin != nil
    }

    package var lastFailure: FailureRecord? { failures.last?.failure }

    /// Returns the uninterrupted series of failures of one type at the end of the log, newest first.
    func consecutiveFailures(ofType type: String) -> [AttemptRecord] {
        Array(failures.reversed().prefix { $0.failure.type == type })
    }

    /// Whether the log ends with `stalled` lost workers at the same checkpoint, or with `total` at any.
    func hasLostWorkers(stalled: Int, total: Int) -> Bool {
        let losses: [AttemptRecord] = consecutiveFailures(ofType: FailureRecord.workerLost)
        let latest: UInt64? = losses.first?.job?.checkpointHash
        let stalledLosses: ArraySlice<AttemptRecord> = losses.prefix { $0.job?.checkpointHash == latest }
        return stalledLosses.count >= stalled || losses.count >= total
    }

    /// Drops the oldest failure if the log is full.
    mutating func makeRoomForAttempt() {
        self = AttemptLog(
            failures: failures.suffix(HistoryEntry.failuresMax - 1), checkpoint: checkpoint, origin: origin,
            input: input)
    }

    mutating func append(_ attempt: AttemptRecord) {
        makeRoomForAttempt()
        self = AttemptLog(
            failures: failures + [attempt], checkpoint: checkpoint, origin: origin, input: input)
    }
}
