import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// An operation's access to the history: it finds the recorded outcome, records a new one, or stalls the run.
///
/// Like every component of a run, it is a value that refers to the host. A task or a callback that captures
/// a component therefore keeps the actor alive.
struct RunRecorder {
    typealias Node = WorkflowCore.Node

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var scheduler: RunScheduler { RunScheduler(host, shared) }
    var traces: RunTraces { RunTraces(host, shared) }
    var generatedValues: GeneratedValueCheck { GeneratedValueCheck(shared: shared, stall: stall) }
    var doubts: DoubtGate { DoubtGate(host, shared) }
    var rejections: RejectedOperations { RejectedOperations(host, shared) }
    /// The review of this replay by a deploy check. It is nil in normal execution.
    var review: ReplayReview? { host.replayCheck.map { ReplayReview(host: host, shared: shared, check: $0) } }

    /// Nil if the history has none.
    var skippedIterations: SkippedIterations? {
        shared.core.history.mayHaveSkipMarks ? SkippedIterations(in: shared.core.history) : nil
    }

    func stopsSkippedCode(in scope: Node) -> Bool { skippedIterations?.stopsReplay(in: scope) == true }

    // MARK: Scopes and stalls

    var hasOpenForks: Bool { !shared.core.forks.isEmpty }
    var status: StoredRunStatus { shared.core.record.workflowStatus }
    func path(of node: Node) -> HistoryPath { shared.core.history.path(of: node) }
    func path(of name: String, in scope: Node) -> HistoryPath {
        shared.core.history.path(of: name, in: scope)
    }
    func operation(at node: Node) -> HistoryOperation? { shared.core.history.recordedOperation(at: node) }
    func branch(of node: Node) -> Node { shared.core.history.branch(of: node) }
    func contains(_ name: String, in scope: Node) -> Bool {
        shared.core.history.node(named: name, in: scope) != nil
    }

    func isOpen(_ scope: Node) -> Bool { shared.core.isOpen(scope) }

    /// Whether an operation would execute for the first time, instead of being replayed.
    func isNewOperation(_ name: String, in scope: Node) -> Bool {
        !shared.core.history.isReplayOnly(scope) && !contains(name, in: scope)
    }

    /// Whether a scope replays only to register its compensations, which an enclosing fork or the whole run
    /// then performs. Its code must continue past its own unfinished rollbacks, to register the later ones.
    func isRegisteringCompensations(in scope: Node) -> Bool {
        guard shared.core.history.isReplayOnly(scope) else { return false }
        return shared.core.rollbackCause != nil || shared.core.history.isInEndedFork(scope)
    }

    func requireOpen(_ scope: Node) throws(RunClosed) {
        if !isOpen(scope) {
            throw RunClosed()
        }
    }

    /// Stalls the run until compatible code is deployed (W7).
    /// - Returns: the error that ends the current execution.
    @discardableResult
    func stall(_ reason: String, cause: (any Error)? = nil) -> RunClosed {
        host.execution.stall(reason, cause: cause, isQuarantined: false)
        return RunClosed()
    }

    @discardableResult
    func stall(_ divergence: Divergence) -> RunClosed {
        host.replayCheck?.finish(divergence.mismatch, advice: divergence.advice)
        return stall(explain(divergence), cause: divergence)
    }

    /// Stalls the run until the cluster has upgraded to the format version that `feature` needs.
    func requireFormat(_ feature: FormatFeature, for subject: String) throws(RunClosed) {
        guard !host.formatVersion.supports(feature) else { return }
        let error = ActorError.upgradePending(subject, needs: feature)
        throw stall(error.stallReason, cause: error)
    }

    /// Stalls the run because its history records a timeout for a wait that no longer specifies one.
    func stallForMissingTimeout(at node: WorkflowCore.Node) -> RunClosed {
        let path = path(of: node)
        return stall(
            "the history records a timeout at \"\(path)\", but the code waits there without a timeout")
    }

    func warnOnce(about subject: String, _ message: String) { host.warnOnce(about: subject, message) }

    func explain(_ divergence: Divergence) -> String {
        divergence.message(isCodeUnchanged: host.isCodeUnchanged)
    }

    // MARK: History

    /// Advances the execution to an operation, and returns its node and its recorded state, if any.
    /// - Throws: If the scope is closed or its replay ends here. A divergence, or a full history that cannot
    ///   be trimmed, also stalls the run.
    func visit(
        _ name: String, kind: OperationKind, in scope: Node
    ) throws(RunClosed) -> (node: Node, recorded: HistoryOperation?) {
        guard isOpen(scope) else {
            rejections.noteRejection(of: name, in: scope)
            throw RunClosed()
        }
        // Changed code must not continue a handler whose work is already being reversed.
        if scope != .root, shared.core.history.isInFailedHandler(scope), !contains(name, in: scope) {
            throw RunClosed()
        }
        let mayBeSkipped: Bool = shared.core.history.mayHaveSkipMarks
        if mayBeSkipped, stopsSkippedCode(in: scope) { throw RunClosed() }
        // Trim a full history only after the replay, which needs all of its entries.
        if isHistoryFull, shared.core.history.unvisitedEntryCount == 0 {
            try trimFullHistory(in: scope)
        }
        let place: (node: Node, recorded: HistoryOperation?)?
        do {
            place = try shared.core.visit(name, kind: kind, in: scope)
        } catch {
            throw stop(after: error, in: scope)
        }
        if shared.hasGeneratedValues { try generatedValues.reach(name, in: scope) }
        // The caller still registers the rollback of the operation at which skipped code stops.
        if mayBeSkipped, stopsSkippedCode(in: scope) { throw RunClosed() }
        if scope != .root, kind.hasEffect, place?.recorded?.isOpen ?? true {
            try requireLoopRule(beforeEffectIn: scope)
        }
        guard let place else {
            // The execution may only replay, and has reached the end of the recorded operations.
            review?.stop(at: name, in: scope)
            rejections.noteRejection(of: name, in: scope)
            throw RunClosed()
        }
        if let recorded = place.recorded {
            scheduler.countReplayed(recorded)
        } else if scope != .root, !shared.core.history.hasChildren(place.node) {
            try requireUnreversed(scope)
        }
        if shared.scopeEnds.hasFailedScopes { try host.execution.codeContinues(in: scope) }
        publishPosition(at: place.node)
        return place
    }

    private func requireLoopRule(beforeEffectIn scope: Node) throws(RunClosed) {
        guard let reason = LoopRuleCheck(host: host, shared: shared).stallReason(beforeEffectIn: scope),
            !isRegisteringCompensations(in: scope)
        else { return }
        throw stall(reason)
    }

    /// Stalls the run if changed code continues a scope whose work has been rolled back.
    func requireUnreversed(_ scope: Node) throws(RunClosed) {
        guard Rollbacks(in: shared.core.history).isReversed(scope), !shared.core.history.isReplayOnly(scope)
        else { return }
        throw stall(
            """
            "\(path(of: scope))" has failed and its work is rolled back, but the code now continues it; \
            deploy code that fails there, or rewind to the start of its `attempt`
            """)
    }

    private var isHistoryFull: Bool {
        HistoryLimits(options: host.options).isReached(
            entryCount: shared.core.history.entryCount, valueBytes: shared.core.history.valueBytes)
    }

    /// Removes finished iterations from a full history, and stalls the run if that is not enough.
    private func trimFullHistory(in scope: Node) throws(RunClosed) {
        guard !shared.core.history.isReplayOnly(scope) else { return }
        let options: ActorOptions = host.options
        let removed = shared.core.trimHistory(capacity: options.historyMax, bytesMax: options.historyBytesMax)
        host.addToCommit(removed.map(TurnOperation.deleteEntry))
        guard isHistoryFull else {
            try requireOpen(scope)
            return
        }
        throw stall(
            HistoryLimits(options: options).stallReason(for: shared.core.history, declared: host.kind.options)
        )
    }

    /// Returns the error that ends an execution after a divergence. Also stalls the run, except for the first
    /// few times that the code retries an operation after its replay has ended.
    private func stop(after divergence: Divergence, in scope: Node) -> RunClosed {
        // Code that catches `RunClosed` in a replay-only scope and retries repeats its names.
        let mayBeRetry = divergence.reason == .nameReused && shared.core.history.isReplayOnly(scope)
        // A deploy check must still report a duplicate name that precedes the end of the replay.
        let isUnderReview = review != nil && shared.core.history.endOfReplay == nil
        if mayBeRetry, !isUnderReview {
            let isWithinLimit = shared.lateCalls.addWithinLimit()
            if isWithinLimit { return RunClosed() }
        }
        return stall(shared.core.cause(of: divergence, in: scope))
    }

    /// Ends a scope. Stalls the run if the history has operations in it that the code did not reach.
    func leave(_ scope: Node) throws(RunClosed) {
        try requireOpen(scope)
        do {
            try shared.core.leave(scope)
        } catch {
            throw stall(error)
        }
    }

    /// Adds the outcome of an operation to the history, and returns the operation that stores it.
    func addEntry(_ operation: HistoryOperation, at node: Node) -> TurnOperation {
        put(shared.core.recordOperation(operation, at: node, time: host.now), at: node)
    }

    /// Records the state of an operation, and calls `then` after the commit.
    func record(_ operation: HistoryOperation, at node: Node, then: @escaping () -> Void = {}) {
        host.record([addEntry(operation, at: node)], then: then)
    }

    /// The error that a failed step or turn throws.
    func error(
        at node: WorkflowCore.Node, failure: FailureRecord, timedOut: Bool = false, attempts: UInt64 = 1,
        failures: [AttemptRecord] = []
    ) -> StepFailure {
        var error = StepFailure(
            step: path(of: node).description, type: failure.type,
            message: failure.message, attempts: Int(clamping: attempts), timedOut: timedOut,
            history: failures.map { "\($0.failure.type): \($0.failure.message)" }, value: failure.value,
            causeDescription: failure.errorDescription, reportFinding: host.replayCheck?.report)
        error.isOutcomeUnknown = operation(at: node)?.isOutcomeUnknown == true
        return error
    }

    /// Returns the identity of the run and of its input so far. A new operation in `scope` derives its
    /// idempotency key from these bytes and its own path.
    func executionName(in scope: Node) -> [UInt8] {
        let digest = shared.core.history.inputDigest(in: shared.core.history.branch(of: scope))
        return digest.qualifying(shared.core.record.lineage.newStepKeySeed(runName: shared.name))
    }

    /// Identifies an operation of this run to a child run.
    func parentLink(at path: HistoryPath, in scope: Node) -> ParentLink {
        let actor: [UInt8] = host.runName(shared.core.record.lineage.withoutRestarts)
        return ParentLink(actor: actor, run: executionName(in: scope), path: path)
    }

    /// Returns the operation that stores `entry`, which must already be in the in-memory history. Also
    /// publishes the branch's new time and input digest to workflow code.
    func put(_ entry: HistoryEntry, at node: Node) -> TurnOperation {
        publishPosition(at: node)
        return TurnOperation(entry)
    }

    /// Advances the replay position past a scope whose end is already recorded.
    func leaveRecordedScope(_ scope: Node) {
        shared.core.advancePast(scope)
        publishPosition(at: scope)
    }

    /// Makes the time and the input digest of the branch that contains `node` visible to workflow code.
    func publishPosition(at node: Node) {
        let (branch, time, digest) = shared.core.position(at: node)
        shared.positions.set((time, digest), of: branch)
    }
}

extension TurnOperation {
    /// Stores an entry of a run's history.
    init(_ entry: HistoryEntry) {
        self = .put(.history, id: TurnOperation.itemID(entry.sequence), entry.encoded())
    }

    /// Deletes an entry of a run's history.
    static func deleteEntry(_ sequence: UInt64) -> TurnOperation {
        .delete(.history, id: TurnOperation.itemID(sequence))
    }

    /// Deletes a queued message.
    static func deleteMessage(_ number: UInt64) -> TurnOperation { .delete(.message, id: itemID(number)) }
}
