import ApusBase

/// The status of a run (W80).
package enum StoredRunStatus: UInt8, Sendable, CaseIterable {
    case pending = 1, running, sleeping, waiting, retrying, rollingBack, paused, stalled, completed, failed,
        cancelled
    /// The actor was destroyed. Stored only in a tombstone, which retains its deduplication entries (A13).
    case destroyed

    package var name: String { Self.names[Int(rawValue) - 1] }
    /// The case names, cached because reflection is too slow to use for every actor description.
    private static let names = allCases.map { "\($0)" }

    /// Whether the run is blocked until an operator intervenes.
    package var isSuspended: Bool { self == .stalled || self == .paused }

    /// Whether the run has ended permanently (W6).
    package var hasEnded: Bool {
        switch self {
        case .completed, .failed, .cancelled, .destroyed: true
        default: false
        }
    }
}

/// The stored status and metadata of a run. Its history is stored separately.
package struct RunRecord: Hashable, Sendable {
    /// The newest version of the record's encoding. A record is written in the oldest version that can
    /// represent it.
    package static let version: UInt8 = 19
    package static let outputBytesMax = 256 << 10

    package var status: StoredRunStatus
    /// When the run entered this status, in microseconds since 1970.
    package var statusChangedAt: UInt64
    /// A human-readable description of the current wait, or of why the run needs an operator.
    package var detail: String
    /// The error that failed the run or caused its rollback.
    package var failure: FailureRecord?
    /// The number of consecutive wakes after a crash, without progress in between (W13).
    package var crashWakeCount: UInt64
    package var startedAt: UInt64
    /// Set while the actor is parked. None of its code runs, regardless of `status`.
    package var parking: Parking?
    /// The recent occasions on which the actor's code trapped or blocked a thread, oldest first.
    package var strikes: [Strike]
    /// The recent management commands, oldest first.
    package var recentCommands: [CommandRecord]
    /// The run's restarts and rewinds.
    package var lineage = RunLineage()
    /// The run's result as JSON, or nil if it has none.
    package var output: [UInt8]?
    /// The child actors whose runs are cancelled when this run ends.
    package var children: [String] = []
    /// The number of trailing elements of `children` that store a `ParentLink` to this run. The other
    /// children were started before format version 3.
    package var linkedChildCount = 0
    /// The children whose start call has not returned yet. Each moves to `children` when the call returns,
    /// unless an unrelated actor already existed at its address.
    package var startingChildren: [String] = []
    /// The unanswered calls that have cancelled children. Each is answered when its child has reversed its
    /// work.
    package var endingChildren: [SentMessage] = []
    private static let childrenMax = 10_000
    /// The parent's `start` operation, or nil if this is not a child run.
    package var parent: ParentLink?
    package var closer: RunCloser?
    package var links = RunLinks()
    package var inputDigest = InputDigest.empty
    package var pendingCommand: PendingCommand?
    /// The waits and the unfinished joins and races, as of the last `RunCore.updateStatus` call.
    package var openOperations: [ActiveOperation] = []
    package var diagnosis = RunDiagnosis()
    /// Whether the run had ended as cancelled before its rollback was retried, so that `onCancel` has run.
    package var isReopenedAfterCancellation: Bool = false
    /// The number of the actor's `OwedRollback` items, including those of earlier runs.
    package var owedRollbackCount: UInt64 = 0
    /// The highest ID that an owed rollback has had. No new history entry reuses it.
    package var lastOwedRollback: UInt64 = 0
    /// The entries up to this sequence number keep their recorded inputs and positions of generated values,
    /// whatever the code computes.
    package var lastAcceptedInput: UInt64 = 0
    /// Whether the run is stalled because the code computes another input or generates other values.
    package var isStalledByInput: Bool = false
    /// When the run next retries its deferred rollbacks, or nil if it has none.
    package var rollbackRetryTime: UInt64?
    /// From this sequence number on, an entry without generated values proves that the code generated none.
    /// It is nil until the run executes at format version 11.
    package var firstCountedEntry: UInt64?
    /// Whether code has destroyed the actor, which remains only until its rollbacks have ended (W287).
    package var isBeingDestroyed: Bool = false
    package var deferredCancellation: DeferredCancellation?
    /// Whether the parent has started the run with `rollback: true`, in a deadline or a race, or after work
    /// that it can still reverse. It is false before format version 11.
    package var isReversibleChild: Bool = false
    /// Whether a node of release 0.11 keeps the completed work of this run's unused branches. That release
    /// has two sets of rules, and its program expects the set with which it has started the run.
    package var hasEarlierRules: Bool = false

    package init(
        status: StoredRunStatus, since: UInt64, detail: String = "", failure: FailureRecord? = nil,
        crashWakes: UInt64 = 0,
        startedAt: UInt64, parking: Parking? = nil, strikes: [Strike] = [],
        steering: [CommandRecord] = []
    ) {
        self.status = status
        self.statusChangedAt = since
        self.detail = detail
        self.failure = failure
        self.crashWakeCount = crashWakes
        self.startedAt = startedAt
        self.parking = parking
        self.strikes = strikes
        self.recentCommands = steering
    }

    /// An empty history for this run.
    package var emptyHistory: WorkflowCore {
        let first: UInt64 = max(lineage.nextSequence, max(lastOwedRollback, lastAcceptedInput) + 1)
        return WorkflowCore(startedAt: startedAt, from: first, input: inputDigest)
    }

    /// Whether a failure or a cancellation has made all of the run's compensations due.
    package var isRollingBackWholeRun: Bool { !status.hasEnded && failure?.isPostponedCommand == false }

    /// Selects the current rules on a node of release 0.11, which has two sets.
    private static let rulesMarker: UInt8 = 1

    private var needsVersion17: Bool { closer != nil || !endingChildren.isEmpty }

    private var encodingVersion: UInt8 {
        if deferredCancellation != nil || isReversibleChild { return 19 }
        if firstCountedEntry != nil || isBeingDestroyed { return 18 }
        if needsVersion17 { return 17 }
        // Release 0.11 rejects a record above version 10 that has neither the marker nor a later member.
        let hasLaterMember: Bool =
            rollbackRetryTime != nil || linkedChildCount > 0 || isReopenedAfterCancellation
            || lastOwedRollback > 0 || lastAcceptedInput > 0 || isStalledByInput
        if !hasEarlierRules || hasLaterMember { return 16 }
        return diagnosis.isEmpty ? 9 : 10
    }

    package func encoded() -> [UInt8] {
        let version: UInt8 = encodingVersion
        var writer = ByteWriter(version: version, capacity: 48)
        writer.byte(status.rawValue)
        writer.varint(statusChangedAt)
        writer.string(detail)
        writer.optional(failure) { $1.writeWithMarkedValue(to: &$0) }
        writer.varint(crashWakeCount)
        writer.varint(startedAt)
        writer.optional(parking) { $1.write(to: &$0) }
        writer.varint(strikes.count)
        for strike in strikes { strike.write(to: &writer) }
        writer.varint(recentCommands.count)
        for record in recentCommands { record.write(to: &writer) }
        lineage.write(to: &writer)
        writer.optional(output) { $0.blob($1) }
        writer.varint(children.count)
        for child in children { writer.string(child) }
        writer.optional(lineage.origin) { $0.varint($1) }
        writer.fixed(inputDigest.rawValue)
        writer.optional(parent) { $1.write(to: &$0) }
        writer.optional(pendingCommand) { $1.write(to: &$0) }
        writer.varint(startingChildren.count)
        for child in startingChildren { writer.string(child) }
        writer.varint(openOperations.count)
        for operation in openOperations { operation.write(to: &writer) }
        links.write(to: &writer)
        if version == 10 { diagnosis.write(to: &writer) }
        guard version > 10 else { return writer.bytes }
        writer.bool(isReopenedAfterCancellation)
        writer.varint(owedRollbackCount)
        writer.varint(lastOwedRollback)
        writer.varint(lastAcceptedInput)
        writer.bool(isStalledByInput)
        writeVersion16(to: &writer)
        if version > 16 { writeVersion17(to: &writer) }
        if version > 17 { writeVersion18(to: &writer) }
        if version > 18 { writeVersion19(to: &writer) }
        writer.optional(diagnosis.isEmpty ? nil : diagnosis) { $1.write(to: &$0) }
        writer.varint(linkedChildCount)
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> RunRecord {
        var reader = ByteReader(bytes)
        let version = try reader.checkVersion(of: "run record", newest: Self.version)
        let status: StoredRunStatus = try reader.tag("run status")
        let since = try reader.varint()
        let detail = try reader.string()
        let failure = try reader.optional(FailureRecord.readWithMarkedValue)
        let crashWakes = try reader.varint().validatedCounter("a run's crashes")
        let startedAt = try reader.varint()
        var parking: Parking?
        var strikes: [Strike] = []
        var steering: [CommandRecord] = []
        if version > 1 {
            parking = try reader.optional { reader throws(WireError) in try Parking.read(&reader) }
            for _ in 0..<(try reader.count("strikes", limit: Strike.countMax)) {
                strikes.append(try Strike.read(&reader))
            }
        }
        if version > 2 {
            for _ in 0..<(try reader.count("steerings", limit: CommandRecord.countMax)) {
                steering.append(try CommandRecord.read(&reader))
            }
        }
        var lineage = version > 3 ? try RunLineage.read(&reader) : RunLineage()
        var output: [UInt8]?
        var children: [String] = []
        if version > 4 {
            output = try reader.optional { reader throws(WireError) in try reader.blob() }
            for _ in 0..<(try reader.count("children", limit: childrenMax)) {
                children.append(try reader.string())
            }
        }
        if version == 6 { lineage.origin = try reader.varint() }
        var record = RunRecord(
            status: status, since: since, detail: detail, failure: failure, crashWakes: crashWakes,
            startedAt: startedAt, parking: parking, strikes: strikes, steering: steering)
        (record.lineage, record.output, record.children) = (lineage, output, children)
        if version > 6 { try record.readVersion7(&reader) }
        if version > 7 { record.openOperations = try ActiveOperation.readAll(&reader) }
        if version > 8 { record.links = try RunLinks(from: &reader) }
        if version == 10 { record.diagnosis = try RunDiagnosis(from: &reader) }
        record.isReopenedAfterCancellation = version == 13
        record.hasEarlierRules = version < 16
        if version > 13 { try record.readVersion14(&reader) }
        if version > 15 { try record.readVersion16(&reader) }
        if version > 16 { try record.readVersion17(&reader) }
        if version > 17 { try record.readVersion18(&reader) }
        if version > 18 { try record.readVersion19(&reader) }
        if version > 10 { try record.readVersion11(&reader, of: version) }
        try reader.finish()
        return record
    }

    private func writeVersion19(to writer: inout ByteWriter) {
        writer.optional(deferredCancellation) { $1.write(to: &$0) }
        writer.bool(isReversibleChild)
    }

    private mutating func readVersion19(_ reader: inout ByteReader) throws(WireError) {
        deferredCancellation = try reader.optional(DeferredCancellation.init(from:))
        isReversibleChild = try reader.bool()
    }

    private func writeVersion18(to writer: inout ByteWriter) {
        writer.optional(firstCountedEntry) { $0.varint($1) }
        writer.bool(isBeingDestroyed)
    }

    private mutating func readVersion18(_ reader: inout ByteReader) throws(WireError) {
        firstCountedEntry = try reader.optional { reader throws(WireError) in try reader.varint() }
        isBeingDestroyed = try reader.bool()
    }

    private func writeVersion17(to writer: inout ByteWriter) {
        writer.optional(closer) { $0.byte($1.rawValue) }
        writer.varint(endingChildren.count)
        for call in endingChildren { call.write(to: &writer, SentMessage.versionWithoutRequest) }
    }

    private mutating func readVersion17(_ reader: inout ByteReader) throws(WireError) {
        if try reader.bool() { closer = try reader.tag("closer of a run") as RunCloser }
        for _ in 0..<(try reader.count("ending children", limit: Self.childrenMax)) {
            endingChildren.append(try SentMessage.read(&reader, SentMessage.versionWithoutRequest))
        }
    }

    private func writeVersion16(to writer: inout ByteWriter) {
        writer.optional(hasEarlierRules ? nil : Self.rulesMarker) { $0.byte($1) }
        writer.optional(rollbackRetryTime) { $0.varint($1) }
    }

    private mutating func readVersion16(_ reader: inout ByteReader) throws(WireError) {
        let marker: UInt8? = try reader.optional { reader throws(WireError) in try reader.byte() }
        hasEarlierRules = marker == nil
        rollbackRetryTime = try reader.optional { reader throws(WireError) in try reader.varint() }
    }

    private mutating func readVersion14(_ reader: inout ByteReader) throws(WireError) {
        isReopenedAfterCancellation = try reader.bool()
        owedRollbackCount = try reader.varint()
        lastOwedRollback = try reader.varint().validatedCounter("an entry's sequence")
        lastAcceptedInput = try reader.varint().validatedCounter("an entry's sequence")
        isStalledByInput = try reader.bool()
        guard owedRollbackCount <= lastOwedRollback else {
            throw .invalid("the number of a run's owed rollbacks is out of range")
        }
    }

    private mutating func readVersion11(_ reader: inout ByteReader, of version: UInt8) throws(WireError) {
        if try reader.bool() { diagnosis = try RunDiagnosis(from: &reader) }
        let countMin: Int = version > 11 ? 0 : 1
        guard let count = Int(exactly: try reader.varint()), count >= countMin, count <= children.count else {
            throw .invalid("the number of a run's linked children is out of range")
        }
        linkedChildCount = count
    }

    private mutating func readVersion7(_ reader: inout ByteReader) throws(WireError) {
        lineage.origin = try reader.optional { reader throws(WireError) in try reader.varint() }
        inputDigest = InputDigest(rawValue: try reader.fixed())
        parent = try reader.optional { reader throws(WireError) in try ParentLink(from: &reader) }
        pendingCommand = try reader.optional { reader throws(WireError) in try PendingCommand.read(&reader) }
        for _ in 0..<(try reader.count("children", limit: Self.childrenMax)) {
            startingChildren.append(try reader.string())
        }
    }
}
