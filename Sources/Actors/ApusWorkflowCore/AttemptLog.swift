/// The data that a step's earlier attempts leave for the next one: their input, failures and checkpoint.
package struct AttemptLog: Hashable, Sendable {
    private struct Contents: Hashable {
        var failures: [AttemptRecord] = []
        var checkpoint: [UInt8]?
        var origin: JobOrigin?
        var input: [UInt8]?
        var tail: LogTail?
        var unknownOutcome: Bool?
        var phase: IrreversiblePhase?
        var singleAttempt: Bool?
    }

    /// Keeps the log as small as a pointer, because each history entry has one and most are empty.
    private enum Storage: Hashable {
        case empty
        indirect case filled(Contents)
    }

    private var storage: Storage = .empty

    package init() {}

    var isEmpty: Bool {
        guard case .empty = storage else { return false }
        return true
    }

    package init(
        failures: [AttemptRecord], checkpoint: [UInt8]? = nil, origin: JobOrigin? = nil,
        input: [UInt8]? = nil, tail: LogTail? = nil, unknownOutcome: Bool? = nil,
        phase: IrreversiblePhase? = nil, singleAttempt: Bool? = nil
    ) {
        let hasJobData: Bool = checkpoint != nil || origin != nil
        let hasMarks: Bool = phase != nil || singleAttempt != nil
        guard !failures.isEmpty || hasJobData || input != nil || tail != nil || hasMarks else { return }
        storage = .filled(
            Contents(
                failures: failures, checkpoint: checkpoint, origin: origin, input: input, tail: tail,
                unknownOutcome: unknownOutcome, phase: phase, singleAttempt: singleAttempt))
    }

    private mutating func update(_ change: (inout Contents) -> Void) {
        var new = Contents()
        if case .filled(let contents) = storage { new = contents }
        change(&new)
        self = AttemptLog(
            failures: new.failures, checkpoint: new.checkpoint, origin: new.origin, input: new.input,
            tail: new.tail, unknownOutcome: new.unknownOutcome, phase: new.phase,
            singleAttempt: new.singleAttempt)
    }

    /// The most recent failed attempts, oldest first.
    package var failures: [AttemptRecord] {
        guard case .filled(let contents) = storage else { return [] }
        return contents.failures
    }

    /// The JSON with which a worker can resume a remote step.
    package var checkpoint: [UInt8]? {
        get {
            guard case .filled(let contents) = storage else { return nil }
            return contents.checkpoint
        }
        set { update { $0.checkpoint = newValue } }
    }

    /// The step's latest job, or nil if it has had none since format version 6.
    package var origin: JobOrigin? {
        get {
            guard case .filled(let contents) = storage else { return nil }
            return contents.origin
        }
        set { update { $0.origin = newValue } }
    }

    /// The JSON of a local step's input. A job's input is part of `origin`.
    /// A remote step uses this for an earlier attempt's input, which its rollback compares with the job's.
    package var input: [UInt8]? {
        get {
            guard case .filled(let contents) = storage else { return nil }
            return contents.input
        }
        set { update { $0.input = newValue } }
    }

    /// The lines that the attempts have logged.
    package var tail: LogTail? {
        get {
            guard case .filled(let contents) = storage else { return nil }
            return contents.tail
        }
        set { update { $0.tail = newValue } }
    }

    /// Nil unless the step is irreversible.
    package var phase: IrreversiblePhase? {
        get {
            guard case .filled(let contents) = storage else { return nil }
            return contents.phase
        }
        set { update { $0.phase = newValue } }
    }

    /// Whether the step was limited to one attempt when it failed. Requires format version 11.
    var singleAttempt: Bool? {
        get {
            guard case .filled(let contents) = storage else { return nil }
            return contents.singleAttempt
        }
        set { update { $0.singleAttempt = newValue } }
    }

    /// Whether any failed attempt may have taken effect, including those that the log no longer lists.
    package var hasUnknownOutcome: Bool { storedUnknownOutcome ?? impliesUnknownOutcome }

    /// The value of `hasUnknownOutcome`, if the failures do not imply it. Requires format version 11.
    var storedUnknownOutcome: Bool? {
        guard case .filled(let contents) = storage else { return nil }
        return contents.unknownOutcome
    }

    /// A full log may have dropped such an attempt. A lease takes the place of one failure.
    private var impliesUnknownOutcome: Bool {
        failures.count >= HistoryEntry.failuresMax - 1
            || failures.contains(where: \.failure.impliesUnknownOutcome)
    }

    mutating func setUnknownOutcome(_ isUnknown: Bool) {
        let stored: Bool? = isUnknown == impliesUnknownOutcome ? nil : isUnknown
        update { $0.unknownOutcome = stored }
    }

    /// The version of `HistoryEntry` that the log needs, if that is 15 or later.
    var entryVersion: UInt8? {
        guard case .filled(let contents) = storage else { return nil }
        if contents.singleAttempt != nil { return 24 }
        if contents.phase != nil { return 23 }
        if contents.unknownOutcome != nil { return 21 }
        if contents.tail != nil { return 17 }
        return contents.input != nil || contents.origin?.input != nil ? 15 : nil
    }

    var hasJobData: Bool {
        guard case .filled(let contents) = storage else { return false }
        return contents.checkpoint != nil || contents.origin != nil
    }

    /// The most recent error, ignoring attempts that the node interrupted.
    package var lastError: FailureRecord? {
        failures.last { $0.failure.type != FailureRecord.interrupted }?.failure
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
        update { $0.failures = $0.failures.suffix(HistoryEntry.failuresMax - 1) }
    }

    mutating func append(_ attempt: AttemptRecord) {
        makeRoomForAttempt()
        update { $0.failures.append(attempt) }
        if attempt.failure.leavesOutcomeUnknown { update { $0.unknownOutcome = nil } }
    }
}
